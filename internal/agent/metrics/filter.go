package metrics

import (
	"fmt"
	"strings"
)

// A Filter determines which metrics are exported, by the longest prefix that matches a name. The
// zero Filter allows all metrics.
type Filter struct {
	rules []filterRule
	deny  bool // deny names that match no rule
}

type filterRule struct {
	prefix string
	allow  bool
}

// ParseFilter returns the Filter for prefix_filter and filter_default. Rules have the form
// "+prefix" or "-prefix", where a prefix is the beginning of a full name ("consul.raft"). allow
// applies to names that match no rule. Invalid rules are ignored and returned as warnings.
func ParseFilter(rules []string, allow bool) (Filter, []string) {
	f := Filter{deny: !allow}
	var warnings []string
	for _, r := range rules {
		switch {
		case strings.HasPrefix(r, "+"):
			f.rules = append(f.rules, filterRule{r[1:], true})
		case strings.HasPrefix(r, "-"):
			f.rules = append(f.rules, filterRule{r[1:], false})
		default:
			warnings = append(warnings, fmt.Sprintf("Filter rule must begin with either '+' or '-': %q", r))
		}
	}
	return f, warnings
}

// allows reports whether the metric with a full name is exported. If two rules have the same prefix, the deny rule
// wins.
func (f *Filter) allows(name string) bool {
	allow, longest := !f.deny, -1
	for _, r := range f.rules {
		if !strings.HasPrefix(name, r.prefix) || len(r.prefix) < longest {
			continue
		}
		if len(r.prefix) == longest {
			allow = allow && r.allow
		} else {
			allow, longest = r.allow, len(r.prefix)
		}
	}
	return allow
}
