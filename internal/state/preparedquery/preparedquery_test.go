package preparedquery_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func newTemplate(name, service string) *preparedquery.Definition {
	return &preparedquery.Definition{
		Name:     name,
		Template: preparedquery.Template{Type: preparedquery.NamePrefixMatch, Regexp: "^geo-(.*)$"},
		Service:  preparedquery.Service{Service: service, Tags: []string{service}},
	}
}

// The model is a list of queries; a lookup scans it.
func TestRandomChangesResolveLikeTheModel(t *testing.T) {
	t.Parallel()
	modules := []store.Module{catalog.Module(), kv.Module(), session.Module(), preparedquery.Module()}
	db, random := storetest.Open(t, modules...), rand.New(rand.NewPCG(1, 2))
	names := []string{"", "a", "A", "ab", "aB", "abc", "t", "b"}
	model := map[string]*preparedquery.Query{}
	var log []store.Entry
	for step := range uint64(600) {
		d := newTemplate(names[random.IntN(len(names))], "web")
		d.ID = fmt.Sprint("id", random.IntN(6))
		if random.IntN(2) == 0 {
			d.Template = preparedquery.Template{}
		}
		row, err := d.ToRow()
		if err != nil {
			t.Fatal(err)
		}
		taken := false
		for id, q := range model {
			same := id != row.ID && q.Template == row.Template && strings.EqualFold(q.Name, row.Name)
			taken = taken || same && (q.Name != "" || q.Template)
		}
		switch {
		case random.IntN(5) == 0:
			row.Definition, taken = nil, false
			delete(model, row.ID)
		case !taken:
			model[row.ID] = row
		}
		body, err := codec.Encode(&preparedquery.Change{Query: *row})
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, store.Entry{Index: step + 1, Type: preparedquery.TypeChange, Body: body})
		if err := db.Apply(log[step:])[0].Err; (err != nil) != taken {
			t.Fatalf("step %d: write of %+v: got %v, want rejected = %t", step, d, err, taken)
		}
		tx, _ := db.Read()
		for _, name := range append(names[1:], "ABCD", "a\x00", "x", "id0") {
			q, err := preparedquery.Resolve(tx, name)
			got := ""
			if q != nil {
				got = q.ID
			}
			if q := model[name]; q != nil && q.Template && failure.Is(err, failure.Invalid) {
				continue
			}
			if want := resolveInModel(model, name); err != nil || got != want {
				t.Fatalf("step %d: Resolve(%q) = %q, %v; want %q", step, name, got, err, want)
			}
		}
	}
	storetest.CheckDeterminism(t, log, modules...)
}

func resolveInModel(model map[string]*preparedquery.Query, name string) (id string) {
	if q := model[name]; q != nil && !q.Template {
		return name
	}
	longest := -1
	for _, q := range model {
		if !q.Template && strings.EqualFold(q.Name, name) {
			return q.ID
		}
		if q.Template && strings.HasPrefix(strings.ToLower(name), strings.ToLower(q.Name)) && len(q.Name) > longest {
			id, longest = q.ID, len(q.Name)
		}
	}
	return id
}

// Entries of earlier versions, which rejected most expressions when they applied an entry, must keep their outcome.
func TestExpressionsRequireTheNewLogFormat(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]uint64{
		"$${x}${ name.suffix }${match( 1 )}": 0,
		`${name.suffix == "" ? "a" : "b"}`:   7,
		"${match(1+1)}":                      7,
	} {
		db := storetest.Open(t, catalog.Module(), kv.Module(), session.Module(), preparedquery.Module())
		tx, _ := db.Read()
		d := newTemplate("geo-", text)
		d.ID = "id"
		change, err := preparedquery.NewChange(tx, d)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := change.RequiredFormat(); got != want {
			t.Errorf("%s: requires format %d, want %d", text, got, want)
		}
		_, err = storetest.TryApply(t, db, 1, preparedquery.TypeChange, &preparedquery.Change{Query: change.Query})
		if rejected := want == 7; (err != nil) != rejected {
			t.Errorf("%s in an old entry: got %v, want rejected = %t", text, err, rejected)
		}
		if _, err := storetest.TryApply(t, db, 2, preparedquery.TypeChange, change); err != nil {
			t.Errorf("%s in a new entry: %v", text, err)
		}
	}
}
