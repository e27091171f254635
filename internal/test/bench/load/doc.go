// Package load has the clients of measurements: a closed loop, and connections for HTTP/1.1 and DNS.
//
// It starts no servers and knows no scenarios; package loadgen does. Rules that keep it right: each client sends a
// request only after the last answer, so that rates and latencies belong together; errors are counted and reported apart
// from latencies; the clients use little processor time, so that they do not limit the result.
package load
