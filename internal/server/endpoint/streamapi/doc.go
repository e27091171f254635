// Package streamapi is the edge of the change stream: the route /v1/ctl/stream, and the request
// with which a client agent reads a stream from a server and forwards it.
//
// The agent that receives the request creates the topics about itself (members, log). A server
// creates those of the replicated state; a client agent forwards them without decoding them. Every
// row is checked against the permissions of the token.
//
// Source: docs/reference/stream.md.
package streamapi
