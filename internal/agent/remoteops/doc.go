// Package remoteops lets operators act on any node through any agent of the datacenter: set the
// maintenance mode of a node or service, and read the log of an agent.
//
//	asked agent > server > server with the agent's connection > agent
//
// Only the agent of a node can do this, and its HTTP API is usually not reachable from other machines. With
// remote_acts, a client agent therefore keeps a connection to one server, and answers requests over it. A
// server that is asked for an agent without a connection to it asks the other servers. A request takes the
// steps of this chain that it needs; each has the same call, of which the answer is a stream. Rules:
//
//   - An agent without remote_acts refuses all requests of other agents.
//   - A [Request] names an act, never a path of the HTTP API, so that no other route can be reached.
//   - The agent of the node checks permissions, but never gets the token: a credential for this one request travels
//     in its place (package delegation).
//   - A connection is used for a node only if name, id and gossip address of its agent are those in gossip,
//     so that one of two machines with the same name or id never answers for the other.
//   - Repeating a request has no further effect. It is therefore repeated by the asked agent for some
//     seconds, while servers fail or the agent of the node connects to another server.
package remoteops
