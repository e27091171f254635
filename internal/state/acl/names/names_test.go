package names

import (
	"strings"
	"testing"
)

func TestNames(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 128)
	for _, c := range []struct {
		name                           string
		policy, role, method, identity bool
	}{
		{name: ""},
		{"web-1_a", true, true, true, true},
		{"Web", true, true, true, false},
		{"-web", true, true, true, false},
		{"web_", true, true, true, false},
		{name: "team/web", policy: true},
		{name: "a/b/c"},
		{name: "/"},
		{name: "/web"},
		{name: "web/", policy: true},
		{name: "a b"},
		{name: "é"},
		{long, true, true, true, true},
		{long + "a", true, true, false, true},
		{long + long, true, true, false, true},
		{name: long + long + "a"},
	} {
		if got := [4]bool{ValidPolicy(c.name), ValidRole(c.name), ValidAuthMethod(c.name), ValidIdentity(c.name)}; got != [4]bool{c.policy, c.role, c.method, c.identity} {
			t.Errorf("%q as the name of a policy, role, auth method, identity = %v", c.name, got)
		}
	}
}
