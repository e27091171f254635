// Package ca holds the replicated state of the cluster's CA: its roots, settings and private key.
//
// It creates no keys and signs nothing, because that needs randomness and a clock: package signer does it on the
// leader. Keys, serial numbers and times are part of the commands. Invariants:
//
//   - The private key has its own table, so that code that reads roots or settings never sees
//     it; only the signer reads it (SigningKey).
//   - A serial number is allocated for one root, and rejected if another one is active, so that a
//     replaced root never signs a certificate.
//   - A replaced root stays listed until all its leaves have expired; its key is deleted
//     immediately.
//
// The state, and therefore every snapshot and the log, contains the active root's private key: everyone who can read a
// server's data directory can sign certificates.
//
// Source: the public documentation of Consul's CA, and RFC 5280.
package ca
