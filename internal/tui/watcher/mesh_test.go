package watcher_test

import (
	"encoding/json"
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

// meshed is an agent with a service mesh, which refuses the requests for some paths.
type meshed struct {
	agent
	requests atomic.Int64 // for the page of the mesh
	refuse   atomic.Pointer[string]
}

const intentions = "/v1/connect/intentions"

func (m *meshed) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(r.URL.Path, "/v1/con") {
		return m.agent.RoundTrip(r)
	}
	m.requests.Add(1)
	if text := *m.refuse.Load(); text != "" && strings.HasPrefix(r.URL.Path, text) {
		return &http.Response{StatusCode: 500, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("Connect must be enabled")), Request: r}, nil
	}
	return m.agent.RoundTrip(r)
}

func TestMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &meshed{}
		a.answers = map[string]string{
			intentions: `[{"SourceName":"web","DestinationName":"db","Action":"allow","Precedence":9,"Description":"orders"},
				{"SourceName":"*","SourcePeer":"east","DestinationName":"db","Permissions":[{"Action":"deny"}],"Precedence":8},
				{"SourceName":"*","DestinationName":"*","Action":"deny","Precedence":5}]`,
			intentions + "/check": `{"Allowed":true}`,
			"/v1/config/": `[{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":true},"Hash":1},
				{"Kind":"inline-certificate","Name":"site","PrivateKey":"SECRET","Certificate":"","ModifyIndex":7},
				{"Kind":"service-intentions","Name":"db"},
				{"Kind":"service-router","Name":"web","Routes":[{},{}],"Meta":{"a.b":"c"},"CreateIndex":5}]`,
		}
		refuse := func(prefix string) { a.refuse.Store(&prefix) }
		refuse("")
		s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: a}}}})
		if err != nil {
			t.Fatal(err)
		}
		defer start(s)()
		time.Sleep(time.Minute)
		if n := a.requests.Load(); n != 0 {
			t.Errorf("%d requests while the page is closed", n)
		}

		visit := source.Interest{Sections: source.SectionMesh}
		s.SetInterest(visit)
		time.Sleep(time.Second)
		m := s.Current().Mesh
		var rows []string
		for _, o := range m.Rows {
			rows = append(rows, o.Kind+" "+o.Name+": "+o.Summary)
		}
		want := `intention * => *: 
intention east/* => db: 
intention web => db: orders
mesh mesh: TransparentProxy.MeshDestinationsOnly true
inline-certificate site: 
service-router web: Routes 2, Meta.a.b c`
		if got := strings.Join(rows, "\n"); got != want || m.Phase != source.Ready || m.Default != source.Allow {
			t.Errorf("phase %v, default %q, rows:\n%s\nwant:\n%s", m.Phase, m.Default, got, want)
		}
		text, err := json.Marshal(m.Rows)
		if err != nil || strings.Contains(string(text), "SECRET") || strings.Contains(string(text), "Hash") || !strings.Contains(string(text), `"Meta":{"a.b":"c"}`) {
			t.Errorf("JSON %s, error %v", text, err)
		}
		time.Sleep(time.Minute)
		if now := s.Current().Mesh; now.Phase != source.Ready || len(now.Rows) != len(m.Rows) {
			t.Errorf("after a minute: %+v", now)
		}

		for _, c := range []struct {
			name, refuse string
			phase        source.Phase
			rows         int
			missing      bool
		}{
			{"intentions fail after they were read", intentions, source.Failed, 6, false},
			{"all work again", "", source.Ready, 6, false},
			{"all fail", "/v1/con", source.Failed, 6, false},
		} {
			refuse(c.refuse)
			time.Sleep(30 * time.Second)
			checkMesh(t, c.name, s, c.phase, c.rows, c.missing)
		}

		s.SetInterest(source.Interest{})
		time.Sleep(time.Second)
		before := a.requests.Load()
		time.Sleep(time.Minute)
		if n := a.requests.Load() - before; n != 0 {
			t.Errorf("%d requests after the page was closed", n)
		}
	})
}

// TestAgentWithoutMesh reads configuration entries from an agent that refuses intentions.
func TestAgentWithoutMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &meshed{}
		a.answers = map[string]string{"/v1/config/": `[{"Kind":"service-defaults","Name":"web","Protocol":"http"}]`}
		refused := intentions
		a.refuse.Store(&refused)
		s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: a}}}})
		if err != nil {
			t.Fatal(err)
		}
		defer start(s)()
		for _, visit := range []string{"first visit", "second visit"} {
			s.SetInterest(source.Interest{Sections: source.SectionMesh})
			time.Sleep(3 * time.Second)
			checkMesh(t, visit, s, source.Ready, 1, true)
			version := s.Current().Mesh.Version
			time.Sleep(5 * time.Second)
			if s.Current().Mesh.Version != version {
				t.Errorf("%s: a repeated refusal changes the page", visit)
			}
			s.SetInterest(source.Interest{})
			time.Sleep(time.Second)
		}
	})
}

func checkMesh(t *testing.T, name string, s *watcher.Watcher, phase source.Phase, rows int, missing bool) {
	t.Helper()
	m := s.Current().Mesh
	if m.Phase != phase || len(m.Rows) != rows || (m.Missing != nil) != missing || (m.Problem != nil) != (phase == source.Failed) {
		t.Errorf("%s: phase %v, %d rows, problem %+v, missing %+v; want phase %v, %d rows, missing %t", name, m.Phase, len(m.Rows), m.Problem, m.Missing, phase, rows, missing)
	}
}
