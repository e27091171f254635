// Package dnswire parses DNS queries and packs responses, without allocations once a Message has
// reached its maximum size. Responses of other servers are parsed by package dns.
//
// Names with a common suffix share it. Pack stores the offset at which it wrote each part, so it
// needs no search to write a compression pointer instead of the same part again:
//
//	names of a message                                  packed response to a query for SRV
//
//	"web.service" ----------------+                     12  3web 7service 6consul 0    question
//	                              +--> "consul"         54  2n1 4node 3dc1 6consul 0   target
//	"n1" --> "node" --> "dc1" ----+                     74  pointer to 54              owner of its address
//
// BenchmarkPack compares the package with package dns: it takes about a tenth of the time. A query
// over UDP takes a third less time, client included.
//
// Source: RFC 1035, 2782, 3596, 6891, 7871; docs/decisions/0010-write-dns-messages-by-hand.md.
package dnswire
