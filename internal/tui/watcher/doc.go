// Package watcher reads the state of a cluster through one agent's HTTP API, keeps it up to date, and provides it as an
// immutable source.State.
//
// Invariants:
//
//   - The watcher never waits for its consumers. There is at most one pending signal; a consumer
//     that was blocked for an hour gets the newest state.
//   - If the connection is lost, it reconnects until it is stopped.
//
// It uses the agent's change stream (/v1/ctl/stream, see docs/reference/stream.md). For agents without one, it uses
// blocking queries, a few at a time, and polls data that has no index.
package watcher
