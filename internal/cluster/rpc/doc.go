// Package rpc makes typed calls between agents, over gRPC, on a port that is shared with Raft.
//
// A [Method] defines the request and response types. [Handle] binds a handler to a method, and [NewServer] gets the
// list of bound handlers. Messages are encoded with msgp. Package routing chooses servers and retries calls.
// Invariants:
//
//   - Responses carry the kind of a failure; callers decide by kind only.
//   - A call that was certainly not executed fails with a kind for which failure.Kind.Retryable is
//     true. A write whose request may have been sent, but whose response did not arrive, fails with
//     failure.OutcomeUnknown.
//   - The deadline and the cancellation of a call also apply on the server.
//   - Every resource that another agent can use is bounded: connections per address, connections
//     that have sent nothing yet, handshakes per second, streams, message sizes, and time. Requests are
//     bounded in nesting and list lengths, and a host that is not a server has quotas for streams and
//     bytes in flight.
//
// The dialer of a [Pool] or [Mux] adds TLS on the client side, the mux's [Security] on the server side; gRPC sees plain
// connections. Every method and stream declares its [Callers]. By default it denies callers without a server
// certificate.
package rpc
