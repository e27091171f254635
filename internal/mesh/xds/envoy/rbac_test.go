package envoy

import (
	"strings"
	"testing"

	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// TestPermissionsThatCannotBeChecked compares permissions that Envoy cannot check with those that deny the same
// requests.
func TestPermissionsThatCannotBeChecked(t *testing.T) {
	token := pathPermission("allow", "/admin")
	token.JWT = &entry.IntentionJWT{Providers: []*entry.IntentionJWTProvider{{Name: "okta"}}}
	for _, c := range []struct {
		name      string
		p, denies *entry.Permission
	}{
		{"a token", token, pathPermission("deny", "/admin")},
		{"an invalid path", &entry.Permission{Action: "allow", HTTP: &entry.PermissionHTTP{PathRegex: "("}}, &entry.Permission{Action: "deny"}},
		{
			"an invalid header",
			&entry.Permission{Action: "allow", HTTP: &entry.PermissionHTTP{Header: []entry.HeaderMatch{{Name: "x", Regex: "("}}}},
			&entry.Permission{Action: "deny"},
		},
	} {
		for _, byDefault := range []bool{true, false} {
			rules := func(p *entry.Permission) *rbac.RBAC {
				r := &intention.Rules{Allow: byDefault, Intentions: []intention.Intention{intentionFrom("web", "", p, pathPermission("allow", "/"))}}
				return RBACRules(r, "TD.consul", true)
			}
			if got, want := rules(c.p), rules(c.denies); !proto.Equal(got, want) {
				t.Errorf("%s, default %t: rules %v, want %v", c.name, byDefault, got, want)
			}
		}
	}
}

// TestInvalidPermissionIsReported checks that one invalid permission does not prevent the other rules.
func TestInvalidPermissionIsReported(t *testing.T) {
	broken := &entry.Permission{Action: "allow", HTTP: &entry.PermissionHTTP{PathRegex: "("}}
	var x Translator
	all, problems := x.Translate(snapshot("api", 21000, map[string]any{"protocol": "http"}, &intention.Rules{
		Intentions: []intention.Intention{intentionFrom("web", "", broken)},
	}))
	if len(problems) != 1 || !strings.Contains(problems[0].Error(), "web => ") || len(all[xds.Listeners]) != 1 {
		t.Errorf("listeners %v, problems %v, want one listener, and one problem that names the intention", all[xds.Listeners], problems)
	}
}
