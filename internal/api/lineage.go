package api

import (
	"errors"
	"fmt"
	"time"
)

// ForeignError reports that a datacenter is a different cluster from the one its data was replicated from. It is always
// wrapped with the kind failure.Conflict.
type ForeignError struct {
	// Datacenter is the name of the source.
	Datacenter string
	// Pinned is the ID of the cluster that the replicas came from.
	Pinned string
	// Found is the ID of the cluster that responds now; empty if its version does not report it.
	Found string
	// Command is the command that accepts the new cluster; empty if the pins are not stored.
	Command string
}

// Error implements error.
func (e *ForeignError) Error() string {
	found, accept := "cluster "+e.Found, "run this command again"
	if e.Found == "" {
		found = "a cluster running an older version"
	}
	if e.Command != "" {
		accept = "run `" + e.Command + "`"
	}
	return fmt.Sprintf("datacenter %[1]s is now %[2]s instead of cluster %[3]s. The data replicated from the original cluster "+
		"has been kept. Restore a snapshot of the original cluster in %[1]s, or %[4]s to replace the replicated "+
		"data with the new cluster's data",
		e.Datacenter, found, e.Pinned, accept)
}

// ReplicationRetryDelay returns how long to wait before retrying a request that failed with err: delay, but at most a
// second for a ForeignError. Such requests are cheap, and replication should resume right after a restore.
func ReplicationRetryDelay(err error, delay time.Duration) time.Duration {
	if _, foreign := errors.AsType[*ForeignError](err); foreign {
		return min(delay, time.Second)
	}
	return delay
}
