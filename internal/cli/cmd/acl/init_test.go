package acl_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/acl"
)

// TestMembersGetNoSecrets puts an impostor at the address of member db.
func TestMembersGetNoSecrets(t *testing.T) {
	t.Parallel()
	responses := map[string]string{
		"/v1/ctl/acl/phase":  `{"Phase":"permissive"}`,
		"/v1/acl/token/self": `{"Policies":[{"Name":"global-management"}]}`,
		"/v1/agent/self":     `{"Config":{"NodeName":"s1"}}`,
		"/v1/agent/members":  `[{"Name":"db","Addr":"10.0.0.66","Status":1}]`,
		"/v1/ctl/credential": `{"Credential":"one-request"}`,
		"/v1/acl/tokens": `[{"Description":"Agent db","AccessorID":"a1","SecretID":"secret-of-db"},
			{"Description":"DNS of all agents","AccessorID":"a2","SecretID":"secret-of-dns"}]`,
	}
	for _, args := range []string{"init -token-out " + filepath.Join(t.TempDir(), "token"), "refused", "enforce -yes"} {
		other := clitest.NewAgent(t, nil)
		server := clitest.ServeInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if response, ok := responses[r.URL.Path]; ok {
				fmt.Fprint(w, response)
			} else if strings.HasPrefix(r.URL.Path, "/v1/acl/policy/name/") {
				http.NotFound(w, r)
			} else {
				fmt.Fprint(w, "{}")
			}
		}))
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasPrefix(address, "10.0.0.66:") {
				return (&net.Dialer{}).DialContext(ctx, network, strings.TrimPrefix(other.URL, "http://"))
			}
			return server(ctx, network, address)
		}
		got := clitest.Do(t, acl.NewCommand, clitest.Run{Args: strings.Fields("acl " + args + " -token secret-of-root"), Dial: dial})
		seen := fmt.Sprint(other.Requests())
		if strings.Contains(seen, "secret-of-") || !strings.Contains(seen, "one-request") {
			t.Errorf("acl %s (%+v): the host got %s, want a credential and no secret", args, got, seen)
		}
	}
}

func TestViolationsAreUnknownIfNoAgentResponds(t *testing.T) {
	t.Parallel()
	server := clitest.ServeInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/ctl/acl/phase":
			fmt.Fprint(w, `{"Phase":"permissive"}`)
		case "/v1/agent/members":
			fmt.Fprint(w, `[{"Name":"db","Addr":"10.0.0.66","Status":1}]`)
		default:
			http.Error(w, "Permission denied", http.StatusForbidden)
		}
	}))
	got := fmt.Sprintf("%+v", clitest.Do(t, acl.NewCommand, clitest.Run{Args: []string{"acl", "denied"}, Dial: server}))
	if !strings.Contains(got, "Cannot determine") || strings.Contains(got, "No requests lacked") {
		t.Errorf("got %s, want an unknown result", got)
	}
}
