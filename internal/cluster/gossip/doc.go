// Package gossip makes this agent a member of a Serf pool: the LAN pool of all agents in a datacenter, or the WAN pool
// of the servers in all datacenters.
//
// A [Pool] reports which members are alive and how they describe themselves (tags). It joins, leaves, and changes the
// gossip encryption keys. [RetryJoin] finds the first members after startup.
//
// Gossip is only a hint about the cluster's state: it takes seconds to arrive, and any host with the gossip key can
// forge it. Data on which servers agree is in the Raft log.
//
// Invariants:
//
//   - Serf's events are always consumed immediately, so that no reader of a [Pool] slows gossip down.
//     Readers see the latest state, not a list of changes.
//   - A member must belong to the same datacenter and cluster (LAN) or be a server (WAN). Its name
//     must be safe to store. Its name and node ID must differ from those of all other alive members.
//   - A join is complete when the peer lists this agent. A response does not prove that, because
//     memberlist responds before it decides whether to admit the agent.
//   - Only this package and its subpackages import serf and memberlist.
//
// The subpackages know nothing about members: transport carries the messages, keyring stores the encryption keys,
// serflog interprets the two libraries' error and log messages, and memnet is an in-memory network for tests.
//
// The behavior matches the Serf and memberlist documentation and Consul's pages about gossip. File names, tags and
// statistics are those of Consul agents.
package gossip
