// Package fleet measures what the agents of a large cluster cost its servers in connections, messages, bytes, CPU time
// and memory: while idle, while a large service changes, after the leader is killed, and after all servers are killed.
//
// The servers are processes. The agents run in worker processes of a lower priority, with the real code for anti-
// entropy, coordinates, the cache, the server roster and connections, but without the member list: n copies of n
// members would need more memory than a host has. So their gossip always reports the servers as alive. An agent
// responds to the servers' probes and takes part in push/pull syncs. Three agents probe one server each, because a
// server is probed once per interval however large the cluster is. One agent has the member list, and passes it to
// servers that restart. Instead of other members gossiping about a new one, the new member sends the same number of
// messages itself.
//
// The cluster has no TLS, ACLs or gossip encryption. docs/development/benchmarks.md compares the results with a model.
package fleet
