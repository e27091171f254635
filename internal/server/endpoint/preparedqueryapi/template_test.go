package preparedqueryapi

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/state/preparedquery"
)

func TestRequestedNamesAreOnlyData(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ rule, text, name, want string }{
		{"a name is not expanded again", "${name.suffix}", "geo-${name.full}", "${name.full}"},
		{"a name cannot add JSON fields", "${match(1)}", `geo-","Peer":"x`, `","Peer":"x`},
		{"a prefix in another case is not removed", "<${name.suffix}>", "GEO-a", "<GEO-a>"},
		{"groups out of range are empty", "<${match(-1)}${match(2)}>", "geo-a", "<>"},
		{"a name that does not match has no groups", "<${match(0)}>", "GEO-a", "<>"},
		{"a name can be compared", `${match(1) == "db" ? "primary" : "any"}`, "geo-db", "primary"},
		{"an escaped expression is kept", "$${name.full}${ name.prefix }", "geo-a", "${name.full}geo-"},
	} {
		d := &preparedquery.Definition{
			Name:     "geo-",
			Template: preparedquery.Template{Type: preparedquery.NamePrefixMatch, Regexp: "^geo-(.*)$"},
			Service:  preparedquery.Service{Service: c.text, Tags: []string{c.text}},
		}
		got, err := renderTemplate(d, c.name)
		if err != nil || got.Service.Service != c.want || got.Service.Tags[0] != c.want || got.Service.Peer != "" {
			t.Errorf("%s: %q for %q: got %+v, %v; want service and tag %q", c.rule, c.text, c.name, got, err, c.want)
		}
		if d.Service.Tags[0] != c.text {
			t.Errorf("%s: the template's tag became %q, want %q", c.rule, d.Service.Tags[0], c.text)
		}
	}
}
