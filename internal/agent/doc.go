// Package agent runs one process of the cluster: it creates the components from a resolved configuration, and starts
// and stops them in order.
//
// An agent is a server or a client. Both take part in gossip and serve the HTTP API; a server stores the state and
// takes part in consensus, a client forwards requests. This is the only package that wires the configuration to all
// components; each component's settings are derived from it in one place. To read it, start with [New], which lists
// the construction steps, and Agent.components, which lists the start order.
//
// Invariants:
//
//   - Everything that can fail at startup fails in New: locking the data directory, the node ID,
//     every port.
//   - A component is complete when it is built. Cycles between components go through backRef.
//   - Components start in order and stop in reverse order; no goroutine outlives Run.
//   - Errors contain the action that the operator must take.
package agent
