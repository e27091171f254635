// Package compromised tests what an attacker can do who controls a client host of a cluster created by `ctl init`.
//
// The attacker has the files of that host: the gossip key, the client certificate and the node's token. The voters, the
// ACL mode, and the catalog entries of servers and external nodes must not change, writes must continue, and the attacker
// must not see another token.
package compromised
