// Package subprocess contains the common behaviour of all programs that an agent or a command starts:
// each has its own process group, which is ended as a whole, and only the end of its output is
// kept.
//
// It does not start programs and does not decide which ones may run.
package subprocess
