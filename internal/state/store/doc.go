// Package store holds the replicated state in memory: tables of immutable rows. Commands from the log change them;
// queries read snapshots and can watch them for changes.
//
// The package is independent of resources. Each resource declares a Module: its tables, the commands that change them,
// and the triggers that run when rows of another resource's table are deleted. Data that is not replicated, such as an
// agent's local services and caches, does not belong here.
//
// Applying the same entries in the same order must give the same state on every server, byte for byte. Therefore the
// package uses no I/O, clock or random numbers; package storetest checks the result for every module.
//
// Invariants:
//
//   - A row is never changed after Put. To change it, put a modified copy.
//   - An entry is applied atomically, including its triggers, at one index. A rejected command
//     changes neither rows nor indexes.
//   - A watch channel and the data that it watches come from the same snapshot, so no change between them is
//     missed.
//
// Package tables provides the underlying row storage.
package store
