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

// maxListedPerReason is the number of objects with the same reason that a brief report lists.
const maxListedPerReason = 10

// eventReporter writes the events of a migration. In brief mode it only counts the copied objects.
type eventReporter struct {
	sink  *cli.Sink[migrate.Event]
	bar   *cli.Bar // while objects are copied; may be nil
	brief bool
	verb  string // such as "Copied"

	copied     map[string]int // by kind, in a brief report
	skipped    map[string]int // by kind and reason
	rejected   int
	leftBehind int   // skipped without an error
	err        error // first output error
}

func (r *eventReporter) countOrWriteEvent(e migrate.Event) {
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
			r.rejected++
		} else {
			r.leftBehind++
		}
		group := e.Kind + ": " + e.Reason
		if r.skipped[group]++; r.brief && r.skipped[group] > maxListedPerReason {
			return
		}
	}
	r.writeEvent(e)
}

func (r *eventReporter) writeEvent(e migrate.Event) {
	if err := cmp.Or(r.sink.Add(e), r.sink.Flush()); r.err == nil {
		r.err = err
	}
}

// writeSummary writes what a brief report has counted.
func (r *eventReporter) writeSummary() error {
	if !r.brief {
		return r.err
	}
	for _, group := range slices.Sorted(maps.Keys(r.skipped)) {
		if n := r.skipped[group] - maxListedPerReason; n > 0 {
			r.writeEvent(migrate.Event{Reason: fmt.Sprintf("and %d more of kind %s (use -v to list all)", n, group)})
		}
	}
	all := 0
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(r.copied)) {
		all += r.copied[kind]
		parts = append(parts, fmt.Sprintf("%s %d", kind, r.copied[kind]))
	}
	text := "Nothing to copy: the new cluster is up to date"
	if len(r.skipped) > 0 {
		text = "Nothing to copy, but the skipped objects above still differ between the clusters"
	}
	if all > 0 {
		text = fmt.Sprintf("%s %s: %s", r.verb, cli.Pluralize(all, "object", "objects"), strings.Join(parts, ", "))
	}
	r.writeEvent(migrate.Event{Reason: text})
	r.copied, r.skipped = nil, map[string]int{}
	return r.err
}

// close writes the summary and closes the output.
func (r *eventReporter) close() error { return cmp.Or(r.writeSummary(), r.sink.Close()) }
