// Package bench measures running agents: rates, latencies and the servers' processor
// time under closed-loop load, and the times of starts, failovers and answers to blocking
// queries.
//
// It starts the agents as processes on loopback addresses. Their data is on disk, and they
// flush every write. The clients are those of package load. The kernel measures the processor
// time of the agents, without that of the clients.
package bench
