package stream

import (
	"crypto/sha256"
	"slices"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file edit.go -o edit_gen.go -io=false -tests=false
//msgp:ignore Digest Item

// Edit describes the next items of a list in terms of the previous list. A sequence of Edits describes a whole list.
//
// If Count is positive, the next items are the Count previous ones that start at position From. Otherwise the next item
// is Text, between the first Prefix and the last Suffix bytes of the previous item at From.
type Edit struct {
	From   int    `msg:"f,omitempty"`
	Count  int    `msg:"n,omitempty"`
	Prefix int    `msg:"p,omitempty"`
	Suffix int    `msg:"s,omitempty"`
	Text   []byte `msg:"t,omitempty"`
}

// ApplyEdits calls keep for each run previous[from:to] that the new list reuses, and add for each of its other items,
// in the order of the new list. add owns its argument. ApplyEdits returns the first error of add, or an Invalid error if
// an edit does not fit previous.
func ApplyEdits(previous [][]byte, edits []Edit, keep func(from, to int), add func(item []byte) error) error {
	for _, e := range edits {
		if min(e.From, e.Count, e.Prefix, e.Suffix) < 0 || e.Count > len(previous)-e.From {
			return errEditOutOfRange
		}
		if e.Count > 0 {
			keep(e.From, e.From+e.Count)
			continue
		}
		var base []byte
		if e.From < len(previous) {
			base = previous[e.From]
		}
		if e.Prefix > len(base)-e.Suffix {
			return errEditOutOfRange
		}
		if err := add(slices.Concat(base[:e.Prefix], e.Text, base[len(base)-e.Suffix:])); err != nil {
			return err
		}
	}
	return nil
}

var errEditOutOfRange = failure.New(failure.Invalid, "an edit refers to data that the previous list does not have")

// DigestSize is the size of a Digest in bytes.
const DigestSize = 8

// Digest identifies the content of an item on every agent. It is the start of the content's SHA-256 hash.
type Digest [DigestSize]byte

// NewDigest returns the digest of an item's content.
func NewDigest(content []byte) Digest {
	sum := sha256.Sum256(content)
	return Digest(sum[:DigestSize])
}

// Item is an element of a [List]. It is immutable.
type Item struct {
	key     string
	content []byte
	guard   any
	digest  Digest
}

// NewItem returns an item. key identifies it across changes. guard determines who may see it; it is passed to the
// subscribers' filters, and must be determined by content. content must not be modified afterward.
func NewItem(key string, content []byte, guard any) *Item {
	return &Item{
		key:     key,
		content: content,
		guard:   guard,
		digest:  NewDigest(content),
	}
}

func (i *Item) equal(other *Item) bool { return i == other || i.digest == other.digest }

// diffItems returns the edits that turn before into after.
func diffItems(before, after []*Item) []Edit {
	var edits []Edit
	var positions map[string]int // in before; needed only if items were added or removed
	at := 0
	for _, item := range after {
		if at == len(before) || before[at] != item && before[at].key != item.key {
			if positions == nil {
				positions = make(map[string]int, len(before))
				for i, old := range before {
					positions[old.key] = i
				}
			}
			found, ok := positions[item.key]
			if !ok {
				edits = append(edits, Edit{Text: item.content})
				continue
			}
			at = found
		}
		if before[at].equal(item) {
			edits = appendCopy(edits, at, 1)
		} else {
			edits = append(edits, newPatch(at, before[at].content, item.content))
		}
		at++
	}
	return edits
}

// appendCopy appends an edit that reuses count items, or extends the last edit.
func appendCopy(edits []Edit, from, count int) []Edit {
	if n := len(edits) - 1; n >= 0 && edits[n].Count > 0 && edits[n].From+edits[n].Count == from {
		edits[n].Count += count
		return edits
	}
	if count == 0 {
		return edits
	}
	return append(edits, Edit{From: from, Count: count})
}

// newPatch returns the edit that turns before, the item at from, into after.
func newPatch(from int, before, after []byte) Edit {
	e := Edit{From: from}
	common := min(len(before), len(after))
	for e.Prefix < common && before[e.Prefix] == after[e.Prefix] {
		e.Prefix++
	}
	for e.Suffix < common-e.Prefix && before[len(before)-1-e.Suffix] == after[len(after)-1-e.Suffix] {
		e.Suffix++
	}
	e.Text = after[e.Prefix : len(after)-e.Suffix]
	return e
}
