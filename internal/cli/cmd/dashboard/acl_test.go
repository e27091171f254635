package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// TestACLPage prints the ACL page for agents with and without ACLs.
func TestACLPage(t *testing.T) {
	const selfToken = `{"AccessorID":"4b7c9a1e","SecretID":"a-secret","Description":"operator","Policies":[{"ID":"77aa","Name":"all"}]}`
	denied := "Permission denied: token with AccessorID '4b7c9a1e' lacks permission 'acl:read'"
	for _, c := range []struct {
		name   string
		status int
		self   string
		lists  string
		want   []string
	}{
		{"off", http.StatusUnauthorized, "ACL support disabled", "ACL support disabled", []string{"ACLs are disabled", "ctl acl init"}},
		{"own token only", http.StatusForbidden, selfToken, denied, []string{"operator", "listing requires acl:read"}},
		{"all", http.StatusOK, selfToken, "[" + selfToken + "]", []string{"tokens 1", "operator", "yes"}},
	} {
		for _, output := range []string{"table", "json"} {
			t.Run(c.name+" "+output, func(t *testing.T) {
				t.Parallel()
				responses := minimalAgentResponses()
				srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					body, status := responses[r.URL.Path], http.StatusOK
					switch {
					case r.URL.Path == "/v1/acl/token/self":
						if body = c.self; c.self != selfToken {
							status = c.status
						}
					case strings.HasPrefix(r.URL.Path, "/v1/acl/"):
						body, status = c.lists, c.status
					case body == "":
						body, status = "Invalid URL path: not a recognized HTTP API endpoint", http.StatusNotFound
					}
					w.Header().Set("X-Consul-Index", "42")
					if r.URL.Query().Get("index") == "42" {
						<-r.Context().Done()
						return
					}
					w.WriteHeader(status)
					_, _ = fmt.Fprint(w, body) // the client may have disconnected
				}))
				t.Cleanup(srv.Close)
				got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"dash", "acl", "--once", "-o", output, "--http-addr=" + srv.URL}, Env: map[string]string{"XDG_CONFIG_HOME": t.TempDir()}})
				if got.Code != 0 || strings.Contains(got.Out, "a-secret") {
					t.Fatalf("exit code %d, or a secret is shown: %s\n%s", got.Code, got.Err, got.Out)
				}
				for _, text := range c.want {
					if output == "table" && !strings.Contains(got.Out, text) {
						t.Errorf("%q is not on the page:\n%s", text, got.Out)
					}
				}
			})
		}
	}
}

// TestEnteredToken checks that an entered token is sent with all later requests to its context.
func TestEnteredToken(t *testing.T) {
	var mu sync.Mutex
	sent := map[string]bool{}
	seen := make(chan struct{}, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "{}") // the client may have disconnected
		if r.URL.Path == "/v1/agent/self" {
			mu.Lock()
			sent[r.Header.Get("X-Consul-Token")] = true
			mu.Unlock()
			select {
			case seen <- struct{}{}:
			default:
			}
		}
	}))
	defer srv.Close()
	env := map[string]string{"CTL_HTTP_ADDR": srv.URL, "XDG_CONFIG_HOME": t.TempDir()}
	streams, _, _ := iostreams.NewForTest("")
	f := &cli.Factory{Streams: streams, LookupEnv: func(name string) (string, bool) {
		v, ok := env[name]
		return v, ok
	}}
	initial, err := f.Target("")
	if err != nil {
		t.Fatal(err)
	}
	o := &options{f: f, once: true}
	for _, to := range []page.Switch{{Token: "entered"}, {Datacenter: "dc2"}} {
		s, err := o.openSessionForSwitch(initial, to)
		if err != nil {
			t.Fatal(err)
		}
		<-seen
		s.Close()
		o.feeds.Wait()
		select {
		case <-seen: // from a second request
		default:
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if len(sent) != 1 || !sent["entered"] {
		t.Errorf("the tokens of the requests are %v", sent)
	}
}
