// Package tui measures the dashboard: the real binary on a pseudo-terminal, with a real agent on this host. It supports
// only Linux.
//
// Times are measured from the system call that starts the process or sends a request to the byte on the terminal. CPU
// is the dashboard's CPU time, relative to one core. The goals are for an otherwise idle host.
package tui
