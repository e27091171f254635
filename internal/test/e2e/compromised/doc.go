// Package compromised tests what an attacker can do after taking over a client host in a cluster created by `ctl init`.
//
// The attacker has that host's files: the gossip key, the client certificate and the node's token. The voters, the ACL
// mode, and the catalog entries of servers and external nodes must not change, writes must continue, and the attacker
// must not see another token.
package compromised
