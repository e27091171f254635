package agent

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
)

// TestRoutesDoNotConflict builds an agent's route table: no two endpoints may declare the same path.
func TestRoutesDoNotConflict(t *testing.T) {
	if _, err := httpapi.NewMux(httpapi.Config{Routes: Routes()}); err != nil {
		t.Error(err)
	}
}

// TestRoutesAreInPermissionsTable looks up every route in the permissions table, whose test sends a request to each.
func TestRoutesAreInPermissionsTable(t *testing.T) {
	text, err := os.ReadFile("../test/compat/permissions/permissions.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if columns := strings.Split(line, "|"); len(columns) > 2 {
			request := append(strings.Fields(columns[0]), "", "")
			path, _, _ := strings.Cut(request[1], "?")
			listed[request[0]+" "+cmp.Or(strings.TrimSpace(columns[1]), path)] = true
		}
	}
	for _, r := range Routes() {
		if name := r.Method + " " + r.Pattern; !listed[name] && !r.Internal {
			t.Errorf("%s has no row in internal/test/compat/permissions/permissions.txt", name)
		}
	}
}

// localDispatcher is the Dispatcher of an agent that serves all requests itself.
type localDispatcher struct{ httpapi.Dispatcher }

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }

// TestRoutesRejectCrossOriginRequests sends requests from foreign web pages to every route.
func TestRoutesRejectCrossOriginRequests(t *testing.T) {
	reached := false
	routes := slices.DeleteFunc(Routes(), func(r httpapi.Route) bool { return r.Internal })
	for i := range routes {
		routes[i].Handle = func(context.Context, *httpapi.Request) (*httpapi.Response, error) {
			reached = true
			return nil, nil
		}
	}
	m, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	type headers map[string]string
	wildcard := regexp.MustCompile(`{.*}`)
	for _, c := range []struct {
		name        string
		host        string
		headers     headers
		read, write int
	}{
		{"a program", "consul.example.com", headers{}, 200, 200},
		{"the agent's own page", "localhost:8500", headers{"Accept-Language": "en", "Origin": "http://localhost:8500", "Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "cors"}, 200, 200},
		{"another page", "localhost:8500", headers{"Accept-Language": "en", "Origin": "http://evil.example", "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}, 403, 403},
		{"another page, to an address over HTTP", "10.0.0.1:8500", headers{"Accept-Language": "en", "Origin": "http://evil.example"}, 200, 403}, // the page cannot read the response
		{"a rebound page", "evil.example:8500", headers{"Accept-Language": "en", "Origin": "http://evil.example:8500"}, 421, 421},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, route := range routes {
				r := httptest.NewRequest(route.Method, wildcard.ReplaceAllLiteralString(route.Pattern, "x"), nil)
				r.Host = c.host
				for key, value := range c.headers {
					r.Header.Set(key, value)
				}
				want := c.write
				if route.Method == http.MethodGet {
					want = c.read
				}
				reached = false
				w := httptest.NewRecorder()
				m.ServeHTTP(w, r)
				if w.Code != want || reached != (want == http.StatusOK) {
					t.Errorf("%s %s: status %d, handler reached: %t; want status %d", route.Method, route.Pattern, w.Code, reached, want)
				}
			}
		})
	}
}
