// Package secrets tests what a cluster with access control writes down: its audit logs have each change of a client once, and
// no secret is in its logs, metrics, errors and diagnostic data.
package secrets
