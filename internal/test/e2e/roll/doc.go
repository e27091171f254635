// Package roll tests that `ctl roll` restarts or upgrades a cluster from `ctl init` without its users noticing.
//
// Three servers and five client agents run in a network namespace under writers, lock holders and DNS clients. A client
// may retry at another agent only while its own agent restarts. By default the agents are restarted with the same
// binary; `make long roll` upgrades them from an older one.
package roll
