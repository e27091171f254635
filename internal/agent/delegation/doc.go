// Package delegation lets an operator send one request to the agent of one node without giving it their token.
//
// Any client host can choose the address that gossip and the catalog report for a node, so a token must never be sent
// there. The operator gets a credential for the request from a server, and sends that in place of the token:
//
//	operator > server: token, node, request       the server encrypts the token into a credential
//	operator > agent:  request, credential
//	agent    > server: credential, node, request  the server returns the permissions that the request needs
//
// A credential is not a token. Servers do not store it, and it cannot be resolved or forwarded. Invariants:
//
//   - It is valid for one method, path and query on one node, for [Lifetime]. Only the requests in operations.go can
//     be delegated.
//   - It grants only permissions that the token has when the credential is redeemed.
//   - Only the server that issued it can decrypt it, with a key that never leaves that process. An agent redeems it
//     only at an address of the Raft configuration.
//   - A token that is meant for a node is returned only to a caller that may act as this node.
//
// See docs/decisions/0061-delegate-one-request.md.
package delegation
