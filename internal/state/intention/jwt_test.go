package intention_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// TestJWTRequirements checks that neither the default nor another permission allows what needs a JSON Web Token.
func TestJWTRequirements(t *testing.T) {
	t.Parallel()
	token := &entry.IntentionJWT{Providers: []*entry.IntentionJWTProvider{{Name: "okta"}}}
	admin := &entry.Permission{Action: "allow", HTTP: &entry.PermissionHTTP{PathPrefix: "/admin"}, JWT: token}
	all := &entry.Permission{Action: "allow", HTTP: &entry.PermissionHTTP{PathPrefix: "/"}}
	const problem = "requests require a JWT from okta"
	for _, byDefault := range []bool{true, false} {
		r := &intention.Rules{Allow: byDefault, Intentions: []intention.Intention{
			{SourceName: "web", Permissions: []*entry.Permission{admin}},
			{SourceName: "api", Permissions: []*entry.Permission{admin, all}},
			{SourceName: "app", Action: "allow", JWT: token},
		}}
		for _, source := range []string{"web", "api", "app"} {
			if d := r.AuthorizeRequest(source, intention.Request{Method: "GET", Path: "/admin"}); d.Allow || d.Problem != problem {
				t.Errorf("default %t, request of %s: %+v, want that it is refused because %s", byDefault, source, d, problem)
			}
		}
		if d := r.AuthorizeRequest("api", intention.Request{Method: "GET", Path: "/"}); !d.Allow {
			t.Errorf("default %t, request without a protected path: %+v, want that it is allowed", byDefault, d)
		}
		if d := r.AuthorizeConnection("app"); d.Allow || d.Problem != problem {
			t.Errorf("default %t, connection: %+v, want that it is refused because %s", byDefault, d, problem)
		}
	}
}
