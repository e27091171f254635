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

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

// meshAgent is an agent with a service mesh that rejects requests for some paths.
type meshAgent struct {
	fakeAgent
	requests     atomic.Int64 // made by the mesh page
	rejectPrefix atomic.Pointer[string]
}

const intentions = "/v1/connect/intentions"

func (m *meshAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(r.URL.Path, "/v1/con") {
		return m.fakeAgent.RoundTrip(r)
	}
	m.requests.Add(1)
	if text := *m.rejectPrefix.Load(); text != "" && strings.HasPrefix(r.URL.Path, text) {
		return &http.Response{StatusCode: 500, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("Connect must be enabled")), Request: r}, nil
	}
	return m.fakeAgent.RoundTrip(r)
}

func TestMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &meshAgent{}
		a.responses = map[string]string{
			intentions: `[{"SourceName":"web","DestinationName":"db","Action":"allow","Precedence":9,"Description":"orders"},
				{"SourceName":"*","SourcePeer":"east","DestinationName":"db","Permissions":[{"Action":"deny"}],"Precedence":8},
				{"SourceName":"*","DestinationName":"*","Action":"deny","Precedence":5}]`,
			intentions + "/check": `{"Allowed":true}`,
			"/v1/config/": `[{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":true},"Hash":1},
				{"Kind":"inline-certificate","Name":"site","PrivateKey":"SECRET","Certificate":"","ModifyIndex":7},
				{"Kind":"service-intentions","Name":"db"},
				{"Kind":"service-router","Name":"web","Routes":[{},{}],"Meta":{"a.b":"c"},"CreateIndex":5}]`,
		}
		reject := func(prefix string) { a.rejectPrefix.Store(&prefix) }
		reject("")
		s, err := watcher.New(watcher.Config{Endpoints: []tuiapi.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: a}}}})
		if err != nil {
			t.Fatal(err)
		}
		defer runInBackground(s)()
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
		if got := strings.Join(rows, "\n"); got != want || m.Phase != source.Ready || m.Default != api.IntentionAllow {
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
			name, rejectPrefix string
			phase              source.Phase
			rows               int
			missing            bool
		}{
			{"intentions fail after they were read", intentions, source.Failed, 6, false},
			{"all work again", "", source.Ready, 6, false},
			{"all fail", "/v1/con", source.Failed, 6, false},
		} {
			reject(c.rejectPrefix)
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

// TestAgentWithoutMesh reads config entries from an agent that rejects requests for intentions.
func TestAgentWithoutMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &meshAgent{}
		a.responses = map[string]string{"/v1/config/": `[{"Kind":"service-defaults","Name":"web","Protocol":"http"}]`}
		rejected := intentions
		a.rejectPrefix.Store(&rejected)
		s, err := watcher.New(watcher.Config{Endpoints: []tuiapi.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: a}}}})
		if err != nil {
			t.Fatal(err)
		}
		defer runInBackground(s)()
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
