// Package fleet measures what the agents of a large cluster cost its servers in connections, messages, bytes, CPU time
// and memory: while idle, after the leader is killed, and after all servers are killed.
//
// The servers are processes. The agents run in this process, with the real code for anti-entropy, coordinates, blocking
// queries and connections, but without the member list: n copies of n members would need more memory than a host has.
// An agent responds to the servers' probes and takes part in push/pull syncs. Three agents probe one server each,
// because a server is probed once per interval however large the cluster is. Instead of other members gossiping about a
// new one, the new member sends the same number of messages itself.
//
// docs/development/benchmarks.md compares the results with a model.
package fleet
