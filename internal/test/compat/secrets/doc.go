// Package secrets tests what a cluster with ACLs records: its audit logs contain each client write exactly once, and no
// secret appears in its logs, metrics, errors or diagnostic data.
package secrets
