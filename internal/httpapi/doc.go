// Package httpapi is the engine of the HTTP API: the route table for all resources, and all request and response
// processing that is not specific to a resource.
//
// A resource's endpoint provides [Route] values and never uses net/http. The engine implements everything else once:
// routing, methods, options (datacenter, token, consistency, blocking), bodies and their limits, headers, JSON,
// compression, errors, forwarding and connection limits.
//
// # The path of a request
//
// Start reading at runStages in serve.go. It calls the stages in order, and passes them the request's state, an
// exchange. A stage that rejects the request skips the later ones.
//
//	ServeHTTP (client)   ServeWire (another agent)   Do (this agent)                   serve.go
//	     |                       |                       |
//	     +-----------------------+-----------------------+
//	     v
//	matchRoute              path and method                                            match.go
//	rejectDisallowedSender  may this sender use the route?                             origin.go
//	parseRequest            query string and options                                   parse.go
//	selectToken             which token applies                                        authenticate.go
//	throttleCaller          an operator's limit on the token or node                   throttle.go
//	readBodyAndApplyLimits  read the body; count a blocking query                      limit.go
//	serveFromCache          ?cached and shared blocking queries; a hit skips dispatch  cache.go
//	dispatch                one of:                                                    dispatch.go
//	  forwardRequest        to ServeWire on another agent                              forward.go
//	  handleLocally         rate and input limits, then Route.Handle in runHandler     handle.go
//	fallBackToCache         stale-if-error                                             cache.go
//	suspendedOutcome        a query that must block returns to the entry point         block.go
//	encodeResult            the body                                                   encode.go
//	     |
//	     v
//	respondToClient or respondToAgent: audit log, headers, gzip, metrics, usage        write.go
//
// A handler can run more than once for a request. Each reason has one loop:
//
//   - A blocking query was parked and wakes up. The entry point runs all stages again, from a checkpoint: in the loop
//     of [Mux.Do], or for a client's connection in parkedRequest.resumeAndRespond (park.go). If the connection cannot
//     be parked, the loop of [Mux.ServeHTTP] runs the query again, and it waits in its handler.
//   - There is no leader or no server: the loop in dispatch, which waits in Config.Await.
//   - The ACLs changed while a read was waiting: the loop in runHandler.
//   - A forwarded response needs a memory reservation first: the loop in forwardRequest.
//
// # Context values
//
// The stages keep no state in the context. These values cross code outside this package:
//
//   - authz.Trace goes through the handler to the ACL resolver and the Raft log, which record and require permissions.
//   - query.Parking goes through the handler or the [Cache] to the code that waits. *query.Parked comes back the same
//     way, as an error; newResult makes it a return value.
//   - query.WithForwarded goes through the handler to the query engine.
//   - [Waiter] and [WithBackgroundRetry] come through the API client, from its callers in this agent.
//   - Package httpserver passes the connection and the shutdown signal through net/http.
//   - Config.Context adds the client's address, for the ACL resolver.
//
// # Rules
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
// # Paths
//
// KV keys in paths: a pattern that ends with "{name...}" matches the rest of the path unchanged, percent-decoded once,
// so "a//b", "a/../b" and paths with percent-encoded bytes are different keys. Consul redirects such paths to a cleaned
// one, which merges distinct keys. A literal slash right after the prefix ("/v1/kv//a") is redirected to the path
// without it, as in Consul, because keys do not begin with a slash; "%2Fa" reaches the handler. All other paths with
// "//", "/./" or "/../" are redirected to the cleaned path: a GET with 301, and other requests with 307, which
// preserves method and body.
//
// Differences from Consul: an invalid query string or a path with unprintable characters gets an explanation instead of
// an empty body, and ns=default and partition=default are accepted.
//
// Source: the public HTTP API documentation and the observed behavior of released agents.
package httpapi
