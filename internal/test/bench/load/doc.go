// Package load provides the benchmark clients: a closed loop, and connections for HTTP/1.1 and DNS.
//
// It starts no servers and knows no scenarios; package bench does. Each client sends a request only after the previous
// response, so that rates and latencies correspond. Errors are counted and reported separately from latencies. The
// clients use little CPU time, so that they do not limit the result.
package load
