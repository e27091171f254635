// Package gossip makes this agent a member of a Serf pool: the LAN pool of all agents of a
// datacenter, or the WAN pool of the servers of all datacenters.
//
// A [Pool] reports which members are alive and how they describe themselves (tags). It joins and
// leaves, and changes the gossip keys. [RetryJoin] finds the first members after a start.
//
// Gossip is only a hint about the state of the cluster: it arrives after seconds, and any host with
// the gossip key can forge it. Data on which servers agree is in the Raft log.
//
// Rules:
//
//   - Serf's events are always received at once, so that no reader of a [Pool] slows gossip down.
//     Readers see the latest state, not a list of changes.
//   - A member must belong to the same datacenter and cluster (LAN) or be a server (WAN). Its name
//     must be safe to store. Name and node id must differ from those of all other alive members.
//   - A join is complete when the other side lists this agent. An answer does not prove that, because
//     memberlist answers before it decides about the agent.
//   - Only this package and those below it import serf and memberlist.
//
// The packages below are independent of the members: transport carries the messages, keyring
// stores the keys, libtext interprets the texts of the two libraries, and memnet is a network
// in memory for tests.
//
// The behaviour follows the documentation of Serf and memberlist and Consul's pages about gossip.
// File names, tags and statistics are those of Consul agents.
package gossip
