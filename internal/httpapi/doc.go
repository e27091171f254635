// Package httpapi is the engine of the HTTP API: the route table for all resources, and all request and response
// processing that is not specific to a resource.
//
// A resource's endpoint provides [Route] values and never uses net/http. The engine implements everything else once:
// routing, methods, options (datacenter, token, consistency, blocking), bodies and their limits, headers, JSON,
// compression, errors, forwarding and connection limits. Rules:
//
//   - A request is served on the agent that its route requires ([Placement]). Any other agent
//     forwards the whole request and returns the response unchanged; the receiving agent performs
//     the same steps ([Mux.ServeWire]).
//   - A body is read completely before the handler runs, so an incomplete or oversized body has no
//     effect.
//   - The engine fails closed: a handler that succeeds without resolving the request's token is an
//     error, unless its route is Public.
//   - Input is bounded before it is authorized: a large body or filter is decoded only for a caller
//     with a relevant permission, and nesting, list lengths and in-flight bodies are limited.
//   - An error's kind determines the status, by the table in package failure; other statuses use a
//     [StatusError].
//   - A write with an unknown outcome is never reported as failed: it is a 503 with "X-Ctl-Outcome:
//     unknown". While there is no leader, requests that were definitely not applied are retried for
//     some time by the agent that received them.
//
// KV keys in paths: a pattern that ends with "{name...}" matches the rest of the path unchanged, percent-decoded once,
// so "a//b", "a/../b" and paths with percent-encoded bytes are different keys. Consul redirects such paths to a cleaned
// one, which merges distinct keys. A literal slash right after the prefix ("/v1/kv//a") is redirected to the path
// without it, as in Consul, because keys do not begin with a slash; "%2Fa" reaches the handler. All other paths with
// "//", "/./" or "/../" are redirected to the cleaned path with 307, which preserves method and body.
//
// Differences from Consul: an invalid query string or a path with unprintable characters gets an explanation instead of
// an empty body, and ns=default and partition=default are accepted.
//
// Source: the public HTTP API documentation and the observed behavior of released agents.
package httpapi
