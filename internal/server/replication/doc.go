// Package replication keeps a copy of the state that belongs to the primary datacenter in every other one: ACLs,
// configuration entries and intentions.
//
// The leader of a secondary datacenter waits for changes with a blocking read at the primary one. It compares the hashes of
// all rows, gets those that differ, and writes them to its own log. Therefore it writes nothing while nothing differs, and a
// copy that was damaged or restored from a snapshot becomes correct again.
//
//	client > leader of the secondary datacenter > leader of the primary datacenter
//
// Changes by clients take this way. The response waits until the copy contains the change, so that a client can read what it
// has written.
//
// All requests to the primary datacenter pass through a lineageapi.Guard, so a primary that has lost its data neither erases
// the replicas nor receives writes.
//
// Nouns describe what they share as an endpoint.Shared. This package knows none of them.
package replication
