// Package locks tests `ctl lock` with real processes: handovers under faults, and competition with the official Go
// client.
//
// `make long handovers` runs 200 handovers. Partitions need Linux and root; without them, agents are stopped instead.
package locks
