// Package dnsserver answers DNS queries for nodes and services, over UDP and TCP.
//
// A Lookup (package cache) provides the data, and package dnswire parses and packs messages. Invariants:
//
//   - A cache hit is answered by the goroutine that read the query, with almost no allocations.
//   - A query that must block is passed to a bounded set of goroutines, with a per-client rate
//     limit. Above the limits it is rejected with SERVFAIL.
//   - Size limits apply to the encoded message.
//   - Queries for the server's zones are never forwarded.
//   - Names are case-insensitive, and the response preserves the case of the question.
//
// Source: RFC 1034, 1035, 2782, 3596, 6891, 7871; the public documentation of Consul's DNS interface.
package dnsserver
