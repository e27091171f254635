// Package simulation plays the schedules of package schedule on complete agents in one process under fake time.
//
// The agents run production code and write real files; only their network is in memory. Minutes of cluster time take a
// fraction of a second. Tests that need a real process, kernel or disk, such as signals, sockets, power cuts or a full
// disk, belong in package chaos.
package simulation
