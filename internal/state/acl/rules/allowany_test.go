package rules_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

func TestAllowAny(t *testing.T) {
	for text, want := range map[string]string{ // the resources that may be written
		``:                                   "",
		`node_prefix "" { policy = "read" }`: "",
		`key_prefix "" { policy = "deny" } key "a" { policy = "write" }`: "key",
		`service "a" { policy = "write" }`:                               "service",
		`service_prefix "a" { policy = "read" intentions = "write" }`:    "intention",
		`operator = "write" peering = "read"`:                            "mesh operator",
	} {
		parsed, err := rules.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		set := rules.NewSet([]rules.Policy{{Rules: parsed}}, false)
		var got []string
		for _, r := range authz.Resources {
			if set.AllowAny(r, authz.Write) {
				got = append(got, string(r))
			}
		}
		if strings.Join(got, " ") != want || set.AllowAny("", authz.Write) != (want != "") {
			t.Errorf("%s: may write %q, and anything: %t; want %q", text, got, set.AllowAny("", authz.Write), want)
		}
	}
}
