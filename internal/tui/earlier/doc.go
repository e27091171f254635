// Package earlier reconstructs what happened before the dashboard was opened from the history that the servers keep:
// events, check statuses, and past contents of the lists.
//
// It does no I/O. It uses the local clock: [NewClusterHistory] converts the servers' timestamps. The history covers
// changes to health, instances, members and servers; everything else, such as KV keys, is unknown for that period.
package earlier
