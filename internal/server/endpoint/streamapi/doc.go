// Package streamapi serves the change stream: the route /v1/ctl/stream, and the RPC with which a client agent reads a
// stream from a server and forwards it.
//
// The agent that receives the request produces the topics about itself (members, log). A server produces the topics of
// the replicated state; a client agent forwards them without decoding them. Every row is checked against the token's
// permissions.
//
// It also serves the subscriptions with which agents keep their caches up to date; see [Subscriptions].
//
// Source: docs/reference/stream.md.
package streamapi
