// Package dnsserver answers DNS queries for nodes and services, over UDP and TCP.
//
// A Lookup (package view) provides the data, package dnswire parses and packs messages. Rules: a
// query that can be answered from memory is answered by the goroutine that read it, with almost no
// allocations; a query that must wait is passed to one of a limited number of goroutines, with a
// rate limit per client, and refused (SERVFAIL) above the limits; size limits apply to the encoded
// message; queries for the own zones are never forwarded; names are case-insensitive, and the
// response repeats the name as in the query.
//
// Source: RFC 1034, 1035, 2782, 3596, 6891, 7871; the public documentation of
// Consul's DNS interface.
package dnsserver
