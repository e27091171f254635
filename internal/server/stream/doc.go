// Package stream converts state commits into streams of changed rows, for readers that subscribe to a topic, such as
// all services or the KV keys below a prefix.
//
// It does not know resources or transports: a [Topic] defines how its rows are read from the state. Invariants:
//
//   - A commit produces one batch of events, which is created and encoded once for all readers. The
//     cost of a reader grows with the changes, not with the size of the state.
//   - Events contain whole rows as of an index, never differences, so that a repeated event is
//     harmless.
//   - A reader has a position in the topic's log, not a queue. The logs are bounded; a reader that
//     falls behind the oldest event starts again with the whole state.
//   - Applying the log never waits: a commit is appended to a list, and another goroutine processes
//     it. If the list grows too long, all readers start again.
//   - Without readers no work is done.
//
// Agents replicate a [List], such as the instances of a service, instead. It has no log: the hub keeps its current
// items, encoded once, and a [Subscriber] turns the version that an agent has into the current one with [Edit] values.
// A commit reads and encodes only the items that it affects, however many lists there are. See
// docs/decisions/0076-send-deltas-to-agents.md.
package stream
