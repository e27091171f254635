// Package model stores the known state of a cluster, in sections, along with its changes during the last few minutes.
//
// Each section has a file and a line in newSections. It defines which change stream topics it needs, how it is read
// from agents without a stream, and its part of a State. Package watcher connects to agents and guards a [Model] with
// its lock.
package model
