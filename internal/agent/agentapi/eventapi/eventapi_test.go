package eventapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/agent/agentapi/eventapi"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

type localDispatcher struct{}

func (localDispatcher) CanServeLocally(w httpapi.Placement, _ string) bool { return w == httpapi.Local }
func (localDispatcher) Forward(_ context.Context, _ httpapi.Placement, dc string, _ *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return &httpapi.WireResponse{Status: 200, Body: []byte("sent to " + dc)}, nil
}

// fakePool is a gossip pool of agents with a message size limit.
type fakePool struct {
	t      *testing.T
	agents []*eventapi.API
	ltime  uint64
}

func (p *fakePool) fireEvent(name string, payload []byte) error {
	if len(name)+len(payload) > 512 {
		return errors.New("user event exceeds configured limit of 512 bytes before encoding")
	}
	p.ltime++
	for _, a := range p.agents {
		a.Receive(name, payload, p.ltime)
	}
	return nil
}

func (p *fakePool) addAgent(node string, services ...eventapi.Service) http.Handler {
	p.t.Helper()
	a := &eventapi.API{
		Fire: p.fireEvent, Services: func() []eventapi.Service { return services }, NodeName: node, Datacenter: "dc1", Authz: authz.Open{},
		Logger: slog.New(slog.DiscardHandler), DefaultWait: time.Minute, MaxWait: time.Hour,
	}
	p.agents = append(p.agents, a)
	mux, err := httpapi.NewMux(httpapi.Config{Routes: a.Routes(), Dispatcher: localDispatcher{}})
	if err != nil {
		p.t.Fatal(err)
	}
	return mux
}

func doRequest(h http.Handler, method, path, body string) (status int, respBody, index string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, "/v1/event/"+path, strings.NewReader(body)))
	return w.Code, strings.TrimSpace(w.Body.String()), w.Header().Get("X-Consul-Index")
}

// listEventNames returns the names of the events that an agent has, and checks their index.
func listEventNames(t *testing.T, h http.Handler, query string) string {
	t.Helper()
	_, respBody, index := doRequest(h, "GET", "list"+query, "")
	var list []*api.UserEvent
	if err := json.Unmarshal([]byte(respBody), &list); err != nil {
		t.Fatal(err)
	}
	names, want := "", uint64(1)
	for _, e := range list {
		names += e.Name + " "
		want = (&api.Event{}).IDToIndex(e.ID)
	}
	if index != fmt.Sprint(want) {
		t.Errorf("index %s, clients calculate %d", index, want)
	}
	return strings.TrimSpace(names)
}

func TestFilters(t *testing.T) {
	p := &fakePool{t: t}
	db := p.addAgent("db-1", eventapi.Service{ID: "redis", Tags: []string{"main"}}, eventapi.Service{ID: "web-1", Tags: []string{"v1"}})
	web := p.addAgent("web-1", eventapi.Service{ID: "web-2", Tags: []string{"v2"}})
	for _, c := range []struct {
		filter  string
		db, web bool
	}{
		{"", true, true},
		{"node=^db", true, false},
		{"service=web", true, true},
		{"service=web&tag=v2", false, true},
		{"service=web&tag=main", false, false}, // the tag belongs to another service
		{"node=web&service=redis", false, false},
		{"node=db&service=redis&tag=main", true, false},
	} {
		name := fmt.Sprintf("e%x", c.filter)
		if status, respBody, _ := doRequest(db, "PUT", "fire/"+name+"?"+c.filter, "x"); status != 200 {
			t.Fatalf("%d %s", status, respBody)
		}
		if a, b := listEventNames(t, db, "?name="+name) != "", listEventNames(t, web, "?name="+name) != ""; a != c.db || b != c.web {
			t.Errorf("%q reached db %t, web %t; want %t, %t", c.filter, a, b, c.db, c.web)
		}
	}
}

func TestResponses(t *testing.T) {
	p := &fakePool{t: t}
	h := p.addAgent("s1")
	for _, c := range []struct {
		path, body string
		status     int
		want       string
	}{
		{"fire/deploy", "hello", 200, `"Name":"deploy","Payload":"aGVsbG8=","NodeFilter":"","ServiceFilter":"","TagFilter":"","Version":1,"LTime":0}`},
		{"fire/deploy?node=s.*&service=web&tag=v1", "", 200, `"Name":"deploy","Payload":null,"NodeFilter":"s.*","ServiceFilter":"web","TagFilter":"v1","Version":1,"LTime":0}`},
		{"fire/_x", "", 200, `"LTime":0}`},
		{"fire/", "", 400, "Missing name"},
		{"fire/x?tag=a", "", 500, "Cannot provide tag filter without service filter"},
		{"fire/x?node=(", "", 500, "Invalid node filter: error parsing regexp: missing closing ): `(`"},
		{"fire/x?service=(", "", 500, "Invalid service filter: error parsing regexp: missing closing ): `(`"},
		{"fire/x", strings.Repeat("x", 600), 500, "error broadcasting event: user event exceeds configured limit of 512 bytes before encoding"},
		{"fire/x?dc=dc2", "", 200, "sent to dc2"},
		{"fire/x?dc=DC1", "", 200, `"LTime":0}`},
	} {
		if status, respBody, _ := doRequest(h, "PUT", c.path, c.body); status != c.status || !strings.HasSuffix(respBody, c.want) {
			t.Errorf("%s: %d %s, want %d %s", c.path, status, respBody, c.status, c.want)
		}
	}
	if got := listEventNames(t, h, ""); got != "deploy _x x" {
		t.Errorf("events %q", got)
	}
	if _, respBody, index := doRequest(p.addAgent("s2"), "GET", "list", ""); respBody != "[]" || index != "1" {
		t.Errorf("an agent without events answers %s, index %s", respBody, index)
	}
}

func TestOnlyTheLastEventsAreKept(t *testing.T) {
	p := &fakePool{t: t}
	h := p.addAgent("s1")
	for i := range 300 {
		doRequest(h, "PUT", fmt.Sprint("fire/e", i), "")
	}
	names := strings.Fields(listEventNames(t, h, ""))
	if len(names) != 256 || names[0] != "e44" || names[255] != "e299" {
		t.Errorf("%d events from %s", len(names), names[0])
	}
}

func TestReadsBlockWhileTheIndexIsEqual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePool{t: t}
		h := p.addAgent("s1")
		got := make(chan string, 1)
		read := func(index string) {
			go func() {
				_, respBody, at := doRequest(h, "GET", "list?name=a&wait=10s&index="+index, "")
				got <- fmt.Sprint(strings.Count(respBody, "ID"), " ", at != index)
			}()
			synctest.Wait()
		}
		read("1")
		doRequest(h, "PUT", "fire/b", "")
		synctest.Wait()
		if len(got) > 0 {
			t.Error("an event with another name ends the wait")
		}
		doRequest(h, "PUT", "fire/a", "")
		if s := <-got; s != "1 true" {
			t.Errorf("got %q", s)
		}
		read("7") // any other index
		if s := <-got; s != "1 true" {
			t.Errorf("got %q", s)
		}
		_, _, index := doRequest(h, "GET", "list?name=a", "")
		begin := time.Now()
		read(index)
		if s := <-got; s != "1 false" || time.Since(begin) < 10*time.Second {
			t.Errorf("got %q after %v", s, time.Since(begin))
		}
	})
}
