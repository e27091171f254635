// Package watch follows the content of a key, a service or a list of the cluster, and calls
// a handler after each change. A handler runs a program or sends a request to a URL.
//
// A watch compares content, not indexes, so a reload, a timeout or a leader change does not
// call the handler. The first content counts as a change. After a failure the watch retries;
// all changes since the last answer are then reported as one.
//
// Source: the public documentation of Consul's watches.
package watch
