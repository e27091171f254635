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
			if want := resolveInModel(model, name); err != nil || got != want {
				t.Fatalf("step %d: Resolve(%q) = %q, %v; want %q", step, name, got, err, want)
			}
		}
	}
	storetest.CheckDeterminism(t, log, modules...)
}

func resolveInModel(model map[string]*preparedquery.Query, name string) (id string) {
	if model[name] != nil {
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

func TestRequestedNamesAreOnlyData(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ rule, text, name, want string }{
		{"a name is not expanded again", "${name.suffix}", "geo-${name.full}", "${name.full}"},
		{"a name cannot add JSON fields", "${match(1)}", `geo-","Peer":"x`, `","Peer":"x`},
		{"a name shorter than the prefix has no suffix", "<${name.suffix}>", "g", "<>"},
		{"groups out of range are empty", "<${match(-1)}${match(2)}>", "geo-a", "<>"},
		{"a name that does not match has no groups", "<${match(0)}>", "GEO-a", "<>"},
		{"an escaped expression is kept", "$${name.full}${ name.prefix }", "geo-a", "${name.full}geo-"},
	} {
		d := newTemplate("geo-", c.text)
		got, err := d.RenderTemplate(c.name)
		if err != nil || got.Service.Service != c.want || got.Service.Tags[0] != c.want || got.Service.Peer != "" {
			t.Errorf("%s: %q for %q: got %+v, %v; want service and tag %q", c.rule, c.text, c.name, got, err, c.want)
		}
		if d.Service.Tags[0] != c.text {
			t.Errorf("%s: the template's tag became %q, want %q", c.rule, d.Service.Tags[0], c.text)
		}
	}
}

// A write validates a template with its own name only, so no other name may make it fail.
func TestTemplateErrorsDoNotDependOnTheName(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 4))
	parts := []string{"${", "}", "$", "name.suffix", "match(", "1", ")", "${match(1)}", "${name.suffix}", " ", "é"}
	generate := func() string {
		var b strings.Builder
		for range random.IntN(6) {
			b.WriteString(parts[random.IntN(len(parts))])
		}
		return b.String()
	}
	for range 1000 {
		d, name := newTemplate("geo-", generate()), "geo-"+generate()
		_, want := d.RenderTemplate(d.Name)
		_, got := d.RenderTemplate(name)
		if (got == nil) != (want == nil) || got != nil && !failure.Is(got, failure.Invalid) {
			t.Fatalf("template %q for %q: got %v, want %v", d.Service.Service, name, got, want)
		}
	}
}
