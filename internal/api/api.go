// Package api defines the wire types and constants of the HTTP API that more than one package uses. It has no
// behavior and does not import net/http, so that the state machine can use it. Package client sends requests.
package api

// An index is only meaningful in the cluster that returned it. Servers therefore send their cluster ID in ClusterHeader
// when an agent reads on its own behalf, and the agent sends it back in ClusterParam along with the index. A different
// cluster, such as one that was rebuilt empty, then responds immediately instead of blocking.
const (
	ClusterHeader = "X-Ctl-Cluster"
	ClusterParam  = "ctl-cluster"
)
