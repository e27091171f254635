// Package tenants fuzzes the permissions of the HTTP API.
//
// Two tenants, "attacker" and "victim", own the objects in objects.txt. The victim also owns the two agents and
// everything that only operators may write. The fuzzer mutates the attacker's legitimate requests (the rows of
// ../permissions/permissions.txt and objects.txt) and sends them to a server and to a client agent under default deny,
// without a token or with one of the attacker's. Fields and parameters come from the OpenAPI document, and an operation
// without a seed request fails the test.
//
// During each episode, the attacker also holds mutated subscriptions open on the server's RPC port, as a compromised
// client host could. Their updates count as responses.
//
// The oracle uses only the HTTP API and the names of objects, and imports no code of the agent. It reports:
//
//   - a change of the victim's state, in the catalog or local to an agent, and any change by an anonymous caller
//   - a canary in a response: a value that only the victim's objects contain and the attacker never sends
//   - a successful request to a route that requires operator permissions
//   - a name of the victim in a report on callers, limits or health, which one caller reads with operator:read
//
// It does not detect what can be inferred from status codes, indexes or timing. Consul's cascades are not violations,
// so no object of the victim is on a node of the attacker or locked by one of its sessions.
//
// A run consists of episodes. Each starts from the same objects, and its requests depend only on the seed and its
// number. A violation is reduced to the requests that cause it; then the objects are restored and the run continues.
//
//	go test ./internal/test/compat/tenants -v -requests=100000 -seed=7 -binary=/path/to/ctl
package tenants
