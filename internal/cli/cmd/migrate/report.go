package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/migrate"
)

// maxAlike is the number of objects with the same reason that a brief report lists.
const maxAlike = 10

// report writes the events of a migration. A brief one only counts the copied objects.
type report struct {
	sink  *cli.Sink[migrate.Event]
	bar   *cli.Bar // while objects are copied; may be nil
	brief bool
	verb  string // such as "Copied"

	copied  map[string]int // by kind, in a brief report
	left    map[string]int // by kind and reason
	refused int
	err     error // the first one of the output
}

func (r *report) add(e migrate.Event) {
	switch e.Action {
	case migrate.Create, migrate.Update, migrate.Delete:
		r.bar.Add(1, 0)
		if r.brief {
			if r.copied == nil {
				r.copied = map[string]int{}
			}
			r.copied[e.Kind]++
			return
		}
	case migrate.Leave, migrate.Fail:
		if e.Action == migrate.Fail {
			r.refused++
		}
		alike := e.Kind + ": " + e.Reason
		if r.left[alike]++; r.brief && r.left[alike] > maxAlike {
			return
		}
	}
	r.write(e)
}

func (r *report) write(e migrate.Event) {
	if err := cmp.Or(r.sink.Add(e), r.sink.Flush()); r.err == nil {
		r.err = err
	}
}

// summary writes what a brief report has counted.
func (r *report) summary() error {
	if !r.brief {
		return r.err
	}
	for _, alike := range slices.Sorted(maps.Keys(r.left)) {
		if n := r.left[alike] - maxAlike; n > 0 {
			r.write(migrate.Event{Reason: fmt.Sprintf("and %d more of kind %s (-v lists all)", n, alike)})
		}
	}
	all := 0
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(r.copied)) {
		all += r.copied[kind]
		parts = append(parts, fmt.Sprintf("%s %d", kind, r.copied[kind]))
	}
	text := "Nothing to copy: the new cluster has everything"
	if len(r.left) > 0 {
		text = "Nothing to copy, but the objects above were left: the clusters differ in them"
	}
	if all > 0 {
		text = fmt.Sprintf("%s %s: %s", r.verb, cli.Count(all, "object", "objects"), strings.Join(parts, ", "))
	}
	r.write(migrate.Event{Reason: text})
	r.copied, r.left = nil, map[string]int{}
	return r.err
}

// close writes the summary and ends the output.
func (r *report) close() error { return cmp.Or(r.summary(), r.sink.Close()) }
