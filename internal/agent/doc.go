// Package agent runs one process of the cluster: it creates the components from a resolved configuration, and starts
// and stops them in order.
//
// An agent is a server or a client. Both take part in gossip and serve the HTTP API; a server stores the state and
// takes part in consensus, a client forwards requests. This is the only package that wires the configuration to all
// components; each component's settings are derived from it in one place.
//
// Invariants:
//
//   - Everything that can fail at startup fails in New: locking the data directory, the node ID,
//     every port.
//   - Components start in order and stop in reverse order; no goroutine outlives Run.
//   - Errors contain the action that the operator must take.
package agent
