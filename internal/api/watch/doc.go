// Package watch watches a key, a service or a cluster-wide list, and calls a handler after each change. A handler runs
// a command or sends an HTTP request.
//
// A watch compares content, not indexes, so a reload, a timeout or a leader change does not call the handler. The
// initial content counts as a change. After a failure the watch retries; all changes since the last response are then
// reported as one.
//
// Source: the public documentation of Consul's watches.
package watch
