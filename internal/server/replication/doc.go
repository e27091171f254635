// Package replication replicates the state that the primary datacenter owns to every other one: ACLs, configuration
// entries and intentions.
//
// The leader of a secondary datacenter waits for changes with a blocking query to the primary. It compares the hashes
// of all rows, fetches those that differ, and writes them to its own log. Therefore it writes nothing while nothing
// differs, and a replica that was corrupted or restored from a snapshot becomes correct again.
//
//	client > leader of the secondary datacenter > leader of the primary datacenter
//
// Client writes take this path. The response waits until the replica contains the change, so that a client can read its
// own writes.
//
// All requests to the primary datacenter pass through a lineageapi.Guard, so a primary that has lost its data neither
// erases the replicas nor receives writes.
//
// Resources describe what they share as an endpoint.Shared. This package knows none of them.
package replication
