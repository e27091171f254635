// Package subprocess contains the behavior common to all processes that an agent or a command starts: each has its own
// process group, which is killed as a whole, and only the tail of its output is kept.
//
// It does not decide which processes are allowed to run. On Linux, RunAsInit reaps their orphans in a container.
package subprocess
