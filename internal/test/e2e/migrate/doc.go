// Package migrate tests the migration from Consul that docs/how-to/migrate-from-consul.md describes, using the page's own
// commands. The old cluster is a recording of a real one or, with -consul, a running one.
package migrate
