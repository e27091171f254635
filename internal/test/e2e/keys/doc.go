// Package keys tests the end and the past of keys on real servers, while the leader is killed, a backup is
// restored and all servers are restarted.
//
// A key with a TTL must never be missing before its end, and must be deleted soon after it. Its earlier
// versions must stay the same, and a listing read page by page must contain each standing key once. Exact
// times are tested with fake time in package kvapi; here, -within=1s bounds them on a quiet machine.
package keys
