// Package fleet measures what the agents of a large cluster cost its servers: connections, messages, bytes, processor
// time and memory, while nothing changes, after the leader was killed, and after all servers were killed.
//
// The servers are processes. The agents run in this process, with the real code for anti-entropy, coordinates, blocking
// queries and connections, but without the list of members: n copies of n members would need more memory than a machine has.
// An agent answers the probes of servers, and takes part in exchanges of members. Three agents probe a server each, because a
// server is probed once in each interval, however large the cluster is. The messages of other members about a new one are
// replaced by as many copies from the new one.
//
// The page docs/explanation/large-clusters.md compares the results with a calculation.
package fleet
