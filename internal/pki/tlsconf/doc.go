// Package tlsconf creates TLS configurations from the agent's certificate files, identifies the
// other side of a connection, and reloads the files when they change.
//
// It does not issue certificates (package issue does) and does not handle the identities of
// services.
//
// Rules:
//
//   - The active certificates and settings are one value, which is only replaced as a whole. A
//     file that cannot be used changes nothing. A change does not affect open connections.
//   - An error names the setting and the file, what is wrong and what to do. An error about a
//     peer explains what is wrong with its certificate.
//   - No text contains a private key.
//   - [Store.identify] decides what a peer may do, for both directions. A certificate of the
//     cluster's own authority identifies a client agent, whatever names it contains, because the
//     agent itself requested these names.
//
// Source: Consul's agent configuration reference, "tls"; RFC 5280, RFC 8446.
package tlsconf
