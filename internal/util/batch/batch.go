// Package batch divides items into batches that are bounded in number and in bytes.
//
// Clients choose the length of keys and names, so a bound on the number of items alone does not bound a log entry or a
// request. A batch always has at least one item, however large, so that the caller makes progress.
package batch

import "iter"

// Limit bounds a batch.
type Limit struct {
	Items int
	Bytes int // the sum of the sizes that the caller reports
}

// LogEntryLimit returns the limit for the items of one Raft log entry. Larger entries delay other writes and Raft
// heartbeats; smaller ones cost more fsyncs.
func LogEntryLimit() Limit { return Limit{Items: 1024, Bytes: 1 << 20} }

// Reached reports whether a batch with this number of items and bytes is full. It is for callers that take items from a
// queue and learn their size only then: their batch exceeds Bytes by at most its last item.
func (l Limit) Reached(items, bytes int) bool { return items >= l.Items || bytes >= l.Bytes }

// First returns the longest prefix of items that is within the limit, or else the first item alone. size returns the
// bytes of an item.
func First[T any](l Limit, items []T, size func(T) int) []T {
	bytes := 0
	for n, item := range items {
		if bytes += size(item); n > 0 && (n >= l.Items || bytes > l.Bytes) {
			return items[:n:n]
		}
	}
	return items
}

// Split yields all items in order, in batches like those of [First]. It yields nothing for no items.
func Split[T any](l Limit, items []T, size func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for rest := items; len(rest) > 0; {
			first := First(l, rest, size)
			if !yield(first) {
				return
			}
			rest = rest[len(first):]
		}
	}
}

// StringSize is the size function for strings.
func StringSize(s string) int { return len(s) }
