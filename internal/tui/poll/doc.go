// Package poll reads from an agent repeatedly: with blocking queries, which return when the data changes, or at
// intervals if the data has no index.
package poll
