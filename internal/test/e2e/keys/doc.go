// Package keys tests KV key expiry and history on real servers, while the leader is killed, a backup is restored and
// all servers are restarted.
//
// A key with a TTL must never be missing before it expires, and must be deleted soon after. Its history must not
// change, and a paginated listing must contain each permanent key once. Exact times are tested with fake time in
// package kvapi; here, -within=1s bounds them on an idle host.
package keys
