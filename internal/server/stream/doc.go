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
package stream
