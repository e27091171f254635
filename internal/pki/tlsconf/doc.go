// Package tlsconf builds TLS configurations from the agent's certificate files, identifies peers, and reloads the files
// when they change.
//
// It does not issue certificates (package certgen does) and does not handle service identities.
//
// Rules:
//
//   - The active certificates and settings are one value, which is replaced atomically. An
//     invalid file changes nothing. A change does not affect open connections.
//   - An error names the setting and the file, what is wrong and what to do. An error about a
//     peer explains what is wrong with its certificate.
//   - No message contains a private key.
//   - [Store.identifyPeer] determines a peer's role, for both directions. A certificate from the
//     cluster's built-in CA identifies a client agent, whatever names it contains, because the
//     agent itself requested these names.
//
// Source: Consul's agent configuration reference, "tls"; RFC 5280, RFC 8446.
package tlsconf
