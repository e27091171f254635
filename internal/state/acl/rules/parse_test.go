package rules

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestInvalidRulesAreRejected(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{`key "a" { policy = "foo" }`, `Invalid key policy: at 1:20: the string "foo" is not a valid access level; valid levels are read, list, write and deny`},
		{`key "a" { }`, `Invalid key policy: at 1:5: the rule for "a" is missing the policy field`},
		{`key "a" "b" { policy = "read" }`, `Invalid key policy`},
		{`agent "a" { policy = "list" }`, `Invalid agent policy`},
		{`service "a" { intentions = "read" }`, `Invalid service policy`},
		{`service "a" { policy = "read" intentions = "x" }`, `Invalid service intentions policy`},
		{`{"service":[{"app":[{"policy":"write"}],"intentions":"read"}]}`, "service requires a name"},
		{`acl = "list"`, `Invalid acl policy`},
		{`operator = "x"`, `Invalid operator policy`},
		{`acl { policy = "read" }`, `Invalid acl policy`},
		{`key "a" { policy = read }`, "Failed to parse ACL rules: At 1:20"},
		{`key "a" { policy = "read" };`, "Failed to parse ACL rules: At 1:28"},
		{`acl: "read"`, "Failed to parse ACL rules: At 1:4"},
		{`key = 1`, "Failed to parse ACL rules: At 1:7"},
		{`[]`, "Failed to parse ACL rules: At 1:1"},
		{`key { policy = "deny" }`, "key requires a name"},
		{"\n" + `serivce "a" { policy = "deny" }`, `At 2:1: unknown resource "serivce"; did you mean service?`},
		{`service "a" { polciy = "deny" }`, `unknown field "polciy"; did you mean policy?`},
		{`acl_prefix "" { policy = "Deny" }`, `unknown resource "acl_prefix"`},
		{`service "a" { policy = "write" intention = "deny" }`, `unknown field "intention"; did you mean intentions?`},
		{`key "a" { policy = "read" key "b" { policy = "deny" } }`, `unknown field "key"`},
		{`{"acl":"read" "operator":"deny"}`, "Failed to parse ACL rules: At 1:15"},
		{`{"acl":"read"} {"operator":"deny"}`, "Failed to parse ACL rules: At 1:16"},
		{`key "a" { policy = "" }`, "missing the policy field"},
		{"# ]]]]\nx = [[[[[[[[[1]]]]]]]]]", "nested brackets"},
		{"a = <<E\n/*\nE\nx = [[[[[[[[[1]]]]]]]]] # */", "nested brackets"},
		{`a = "${"}" x = [[[[[[[[[1]]]]]]]]] # "`, "Failed to parse ACL rules"},
		{`{"a":"${","x":[[[[[[[[[1]]]]]]]]]}`, "nested brackets"},
	} {
		_, err := Parse(c.text)
		if err == nil || !strings.Contains(err.Error(), c.want) || !failure.Is(err, failure.Invalid) {
			t.Errorf("%s: %v, want %s", c.text, err, c.want)
		}
	}
}

func TestIgnoredRules(t *testing.T) {
	for _, text := range []string{
		"", "{}", "# c", "// c\n/* c */", `identity "a" { policy = "read" }`, `partition "default" { mesh = "read" }`,
		`namespace_prefix "" { acl = "deny" }`, `bogus "a" { policy = "write" }`, `id = 1`, `acl = ""`, `{"acl":null}`, "{",
		"# [[[[[[[[[[",
	} {
		if rules, err := Parse(text); err != nil || len(rules) != 0 {
			t.Errorf("%s: %v, %v", text, rules, err)
		}
	}
}

// Consul ignores these deny rules.
func TestCapitalizedDenyAlwaysWins(t *testing.T) {
	rules, err := Parse(`operator = "Deny" key "a" { policy = "DENY" } key "a" { policy = "write" }`)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSet([]Policy{{Rules: rules}}, true)
	if s.Allow(authz.Operator, "", authz.Read) || s.Allow(authz.Key, "a", authz.Read) {
		t.Errorf("%v allow a read, want none", rules)
	}
}

func TestLargePolicies(t *testing.T) {
	const n = 20_000
	for _, text := range []string{
		strings.Repeat(`key "a" { policy = "read" } acl = "read" # comment`+"\n", n),
		`{"acl":"read","key":{` + strings.Repeat(`"a":{"policy":"read"},`, n) + "}}",
	} {
		if rules, err := Parse(text); len(rules) != n+1 || err != nil {
			t.Errorf("%.60s…: got %d rules, %v; want %d", text, len(rules), err, n+1)
		}
	}
}

// parseResourceSpec parses a letter and a name, such as k:a for the key a, or the name of a resource without names.
func parseResourceSpec(t *testing.T, q string) (authz.Resource, string) {
	t.Helper()
	letter, name, found := strings.Cut(q, ":")
	if !found {
		return authz.Resource(q), ""
	}
	r, ok := map[string]authz.Resource{
		"k": authz.Key, "s": authz.Service, "i": authz.Intention, "n": authz.Node, "g": authz.Agent, "e": authz.Event,
	}[letter]
	if !ok {
		t.Fatalf("unknown question %s", q)
	}
	return r, name
}

// TestRecordedDecisions checks against decisions recorded from Consul 1.16. A "|" separates a token's policies; the
// letters are the allowed access types: read, list, write.
func TestRecordedDecisions(t *testing.T) {
	for _, c := range []struct{ rules, want string }{
		{`key_prefix "" { policy = "deny" } key "a" { policy = "read" }`, "k:a=r k:ab=-"},
		{`key_prefix "" { policy = "read" } key_prefix "a" { policy = "write" } key_prefix "ab" { policy = "deny" }`, "k:x=r k:a=rlw k:abc=- k:ac=rlw"},
		{`key "a" { policy = "read" } | key "a" { policy = "write" }`, "k:a=rlw"},
		{`key "a" { policy = "write" } | key "a" { policy = "deny" }`, "k:a=-"},
		{`key_prefix "a" { policy = "list" } | key_prefix "a" { policy = "read" }`, "k:a=rl"},
		{`key "a" { policy = "list" }`, "k:a=rl"},
		{`key "a" { policy = "write" } key "a" { policy = "read" }`, "k:a=rlw"},
		{`acl = "write" acl = "read"`, "acl=r"},
		{`acl = "write" | acl = "read"`, "acl=rw"},
		{`acl = "write" | acl = "deny"`, "acl=-"},
		{`service "a" { policy = "write" }`, "s:a=rw i:a=r"},
		{`service "a" { policy = "read" }`, "s:a=r i:a=r"},
		{`service "a" { policy = "deny" intentions = "write" }`, "s:a=- i:a=rw"},
		{`service "a" { policy = "write" } | service_prefix "" { policy = "read" intentions = "write" }`, "i:a=r i:b=rw"},
		{`service_prefix "" { policy = "read" intentions = "write" }`, "i:*=rw"},
		{`service_prefix "" { policy = "read" intentions = "write" } service "db" { policy = "deny" intentions = "deny" }`, "i:*=r i:db=- i:web=rw"},
		{`service_prefix "" { policy = "read" intentions = "write" } service "db" { policy = "write" }`, "i:*=r"},
		{`service_prefix "" { policy = "read" intentions = "write" } | service_prefix "d" { policy = "read" intentions = "deny" }`, "i:*=r"},
		{`service_prefix "" { policy = "read" intentions = "write" } service "*" { policy = "deny" }`, "i:*=r"},
		{`service_prefix "" { policy = "write" }`, "i:*=r"},
		{`service "*" { policy = "write" intentions = "write" }`, "i:*=r i:db=-"},
		{`service "db" { policy = "write" }`, "i:*=r i:web=-"},
		{`service "db" { policy = "read" intentions = "deny" }`, "i:*=-"},
		{`service_prefix "" { policy = "deny" } service "db" { policy = "read" }`, "i:*=r"},
		{`operator = "write"`, "operator=rw mesh=rw peering=rw keyring=- acl=-"},
		{`operator = "read"`, "mesh=r peering=r keyring=-"},
		{`operator = "write" mesh = "deny"`, "mesh=- peering=rw"},
		{`mesh = "write"`, "mesh=rw operator=- peering=-"},
		{`KEY "a" { POLICY = "read" }`, "k:a=r"},
		{`key "${x}" { policy = "read" }`, "k:${x}=r k:x=-"},
		{`agent_prefix "" { policy = "read" }`, "g:a=r n:a=-"},
		{`{"key":{"a":{"policy":"read"}, "b":{"policy":"write"}}}`, "k:a=r k:b=rlw"},
		{`{"key":[{"a":[{"policy":"read"}]}]}`, "k:a=r"},
		{`key = { "a" = { policy = "read" } }`, "k:a=r"},
		{"key a { policy = \"read\", } # end", "k:a=r"},
		{`key "a" { policy = "Read" } key "b" { policy = "LIST" } key "c" { policy = "Write" }`, "k:a=r k:b=rl k:c=rlw"},
		{`key_prefix "" { policy = "write" } key "a" { policy = "Deny" }`, "k:a=-"},
		{`key "a" { policy = "Write" } | key "a" { policy = "read" }`, "k:a=r"},
		{`key "a" { policy = "Read" } key "a" { policy = "Write" }`, "k:a=r"},
		{`acl = "Write" operator = "Read"`, "acl=- operator=-"},
		{`service "a" { policy = "Write" }`, "s:a=rw i:a=-"},
		{`service "a" { policy = "read" intentions = "Write" }`, "i:a=rw"},
		{`service "a" { policy = "read" intentions = "" }`, "i:a=r"},
		{`acl = "write" acl = ""`, "acl=-"},
		{`acl = "x" acl = "read"`, "acl=r"},
		{`key "a" { policy = "read" intentions = "deny" note = "x" }`, "k:a=r"},
		{`key { policy = "read" }`, "k:policy=r k:a=-"},
		{`key "a" { policy = "read" } acl =`, "k:a=r"},
		{`{"key_prefix":{"":{"policy":"read",},"a":{"policy":"deny"},},}`, "k:b=r k:a=-"},
		{`{"key":{"a":{"policy":"read"}} "acl":"read"}`, "k:a=r acl=-"},
		{`default=allow`, "acl=- operator=rw keyring=rw mesh=rw peering=rw k:a=rlw s:a=rw i:a=rw n:a=rw g:a=rw e:a=rw"},
		{`default=allow | operator = "deny"`, "operator=- mesh=- peering=- keyring=rw"},
		{`default=allow | service "a" { policy = "write" }`, "s:a=rw i:a=r i:*=r"},
		{`default=allow | service "a" { policy = "deny" intentions = "write" }`, "i:*=rw"},
		{`default=allow | service_prefix "" { policy = "deny" }`, "i:*=-"},
	} {
		allow := false
		var policies []Policy
		for text := range strings.SplitSeq(c.rules, " | ") {
			if text == "default=allow" {
				allow = true
				continue
			}
			rules, err := Parse(text)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			policies = append(policies, Policy{Rules: rules})
		}
		s := NewSet(policies, allow)
		for want := range strings.FieldsSeq(c.want) {
			q, letters, _ := strings.Cut(want, "=")
			if i := strings.LastIndex(want, "="); i >= 0 {
				q, letters = want[:i], want[i+1:]
			}
			r, name := parseResourceSpec(t, q)
			got := ""
			for _, a := range []authz.Access{authz.Read, authz.List, authz.Write} {
				if (a != authz.List || r == authz.Key) && s.Allow(r, name, a) {
					got += string(a)[:1]
				}
			}
			if got == "" {
				got = "-"
			}
			if got != letters {
				t.Errorf("%s: %s=%s, want %s", c.rules, q, got, letters)
			}
		}
	}
}
