// Package usage counts requests by caller, and reports the heaviest callers of a datacenter for `ctl top`.
//
//	client agent: Meter --report--> server: Meter + reports --> window <--query-- any server <-- GET /v1/ctl/top
//
// The agent that answers a request counts it, so servers count what agents forward to them, and client agents only what
// never reaches a server: DNS queries, cache hits and their own routes. Invariants:
//
//   - Memory is fixed. Each grouping keeps its heaviest rows; see table.
//   - Nothing is written to the Raft log or to metric labels, and nothing needs a leader.
//   - Secrets identify tokens only until a server has replaced them with AccessorIDs. A compromised client host can
//     therefore inflate only the rows of its own node and of the tokens that it has seen.
//
// The package does not limit requests.
package usage
