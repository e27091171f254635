package proxyless

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// TestReservedHeaders checks permissions that would make gRPC reject all of a server's rules.
func TestReservedHeaders(t *testing.T) {
	permission := func(action string, headers ...entry.HeaderMatch) *entry.Permission {
		return &entry.Permission{Action: action, HTTP: &entry.PermissionHTTP{PathPrefix: "/a", Header: headers}}
	}
	tenant := entry.HeaderMatch{Name: "tenant", Exact: "a"}
	for _, c := range []struct {
		name     string
		p        *entry.Permission
		want     []*entry.Permission
		problems int
	}{
		{"other headers", permission("allow", tenant), []*entry.Permission{permission("allow", tenant)}, 0},
		{"a scheme that all calls have", permission("allow", entry.HeaderMatch{Name: ":scheme", Exact: "https"}, tenant), []*entry.Permission{permission("allow", tenant)}, 0},
		{"a scheme that no call has", permission("deny", entry.HeaderMatch{Name: ":Scheme", Exact: "http"}), nil, 0},
		{"any other scheme", permission("deny", entry.HeaderMatch{Name: ":scheme", Exact: "http", Invert: true}), []*entry.Permission{permission("deny")}, 0},
		{"allow with a header of gRPC", permission("allow", entry.HeaderMatch{Name: "GRPC-Timeout", Present: true}, tenant), []*entry.Permission{permission("deny", tenant)}, 1},
		{"deny with a header of gRPC", permission("deny", entry.HeaderMatch{Name: "grpc-timeout", Present: true}), []*entry.Permission{permission("deny")}, 1},
	} {
		tr := &translation{Snapshot: snapshotWithUpstream(nil, nil, nil)}
		tr.Rules = &intention.Rules{Intentions: []intention.Intention{{SourceName: "web", Permissions: []*entry.Permission{c.p}}}}
		if diff := cmp.Diff(c.want, tr.enforceableIntentions().Intentions[0].Permissions); diff != "" {
			t.Errorf("%s (- want, + got):\n%s", c.name, diff)
		}
		if len(tr.problems) != c.problems || c.problems > 0 && !strings.Contains(tr.problems[0].Error(), "grpc-timeout") {
			t.Errorf("%s: problems %v, want %d that name the header", c.name, tr.problems, c.problems)
		}
		if tr.Rules.Intentions[0].Permissions[0] != c.p {
			t.Errorf("%s: the snapshot was changed", c.name)
		}
	}
}
