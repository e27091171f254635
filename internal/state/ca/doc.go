// Package ca holds the rules of the cluster's certificate authority: its roots, settings and
// private key as replicated state.
//
// It creates no keys and signs nothing, because that needs randomness and a clock: package issue
// does it on the leader. Keys, serial numbers and times are part of the commands. Rules:
//
//   - The private key has its own table, so that code that reads roots or settings never sees
//     it; only the signer reads it (SigningKey).
//   - A serial number is assigned for one root, and refused if another one is active, so that a
//     replaced root never signs a certificate.
//   - A replaced root stays listed until all its leaves have expired; its key is deleted
//     immediately.
//
// The state, and therefore every snapshot and the log, contains the private key of the active root:
// everyone who can read a server's data directory can sign certificates.
//
// Source: the public documentation of Consul's certificate authority, and
// RFC 5280.
package ca
