// Package remoteops lets operators run operations on any node through any agent in the datacenter: set the maintenance
// mode of a node or service, and stream an agent's log.
//
//	origin agent > server > server with the target's connection > target agent
//
// Only a node's agent can perform these operations, and its HTTP API is usually not reachable from other hosts. With
// remote_operations, a client agent therefore keeps a connection to one server, and serves requests over it. A server without
// a connection from the target agent forwards the request to the other servers. A request takes only the hops that it
// needs; each uses the same streaming RPC. Invariants:
//
//   - An agent without remote_operations rejects all requests from other agents.
//   - A [Request] names an operation, never an HTTP API path, so that no other route can be reached.
//   - The target agent checks permissions, but never gets the token: a credential for this one request
//     is sent in its place (package delegation).
//   - A connection is used for a node only if its agent's name, ID and gossip address match gossip,
//     so that one of two hosts with the same name or ID never responds for the other.
//   - Requests are idempotent. The origin agent therefore retries for some seconds, while servers
//     fail or the target agent connects to another server.
package remoteops
