// Package bench measures running agents: rates, latencies and server CPU time under closed-loop load, and the duration
// of startups, failovers and blocking query wake-ups.
//
// It starts the agents as processes on loopback addresses. Their data is on disk, and they fsync every write. The
// clients come from package load. The kernel measures the agents' CPU time, excluding that of the clients.
package bench
