// Package migrate tests the way from Consul that the how-to page move-from-consul.md describes, with its own commands. The old
// cluster is the recording of a real one or, with -consul, a running one.
package migrate
