package watcher_test

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

// aclAgent is an agent that responds to all ACL requests with one status code.
type aclAgent struct {
	fakeAgent
	status atomic.Int64
}

// aclErrorBodies are aclAgent's response bodies by status code.
var aclErrorBodies = map[int]string{
	401: "ACL support disabled",
	403: "Permission denied: anonymous token lacks permission 'acl:read'",
	500: "a disk is broken",
}

func (g *aclAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(r.URL.Path, "/v1/acl/") {
		return g.fakeAgent.RoundTrip(r)
	}
	code := int(g.status.Load())
	return &http.Response{StatusCode: code, Status: http.StatusText(code), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(aclErrorBodies[code])), Request: r}, nil
}

// TestACLSectionTracksAgentResponses changes how the agent responds, including while the page is closed: the page must
// show the latest response.
func TestACLSectionTracksAgentResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &aclAgent{}
		s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: g}}}})
		if err != nil {
			t.Fatal(err)
		}
		g.status.Store(403)
		defer runInBackground(s)()
		visit := source.Interest{Sections: source.SectionACL}
		for _, c := range []struct {
			name   string
			status int64
			closed bool // the page is closed first
			phase  source.Phase
			off    bool
			text   string
		}{
			{"refused", 403, false, source.Failed, false, "acl:read"},
			{"refused at the next visit", 403, true, source.Failed, false, "acl:read"},
			{"no access control", 401, false, source.Ready, true, ""},
			{"introduced while the page is open", 403, false, source.Failed, false, "acl:read"},
			{"another error", 500, false, source.Failed, false, "disk"},
			{"refused again", 403, false, source.Failed, false, "acl:read"},
			{"no access control again", 401, false, source.Ready, true, ""},
			{"an error, then no access control", 500, false, source.Failed, false, "disk"},
			{"none at the next visit", 401, true, source.Ready, true, ""},
		} {
			if c.closed {
				s.SetInterest(source.Interest{})
				time.Sleep(3 * time.Second)
			}
			g.status.Store(c.status)
			s.SetInterest(visit)
			time.Sleep(3 * time.Second)
			got := s.Current().ACL
			if got.Phase != c.phase || got.Off != c.off || (got.Problem == nil) != (c.text == "") || got.Problem != nil && !strings.Contains(got.Problem.Text, c.text) {
				t.Errorf("%s: phase %v, off %t, problem %+v", c.name, got.Phase, got.Off, got.Problem)
			}
			version := got.Version
			time.Sleep(10 * time.Second)
			if s.Current().ACL.Version != version {
				t.Errorf("%s: a repeated answer changes the page", c.name)
			}
		}
	})
}
