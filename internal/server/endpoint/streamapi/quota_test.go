package streamapi

import (
	"context"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// accessorResolver resolves each secret to a token with the same accessor. Only "operator" has a permission.
type accessorResolver struct{}

type namedToken struct {
	allowList
	accessor string
}

func (n namedToken) Subject() string { return n.accessor }

func (accessorResolver) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	if token == "unknown" {
		return nil, failure.New(failure.PermissionDenied, failure.TextACLNotFound)
	}
	return namedToken{allowList{"operator ": token == "operator"}, token}, nil
}

func TestStreamQuotas(t *testing.T) {
	a := &API{Authz: accessorResolver{}}
	var releases []func()
	for range 2 {
		for _, c := range []struct {
			token string
			want  int
		}{
			{"", maxAnonymousStreams},
			{api.AnonymousAccessorID, 0},
			{"unknown", 0},
			{"a", maxTokenStreams},
			{"b", maxTokenStreams},
			{"c", maxTenantStreams - 2*maxTokenStreams - maxAnonymousStreams},
			{"d", 0},
			{"operator", MaxStreams - maxTenantStreams},
		} {
			got := 0
			for ; got <= MaxStreams; got++ {
				release, err := a.acquireQuotas(a.quotasForToken(t.Context(), c.token))
				if err != nil {
					break
				}
				releases = append(releases, release)
			}
			if got != c.want {
				t.Errorf("token %q opens %d streams, want %d", c.token, got, c.want)
			}
		}
		for _, release := range releases {
			release()
		}
		releases = nil
	}
}
