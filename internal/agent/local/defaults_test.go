package local_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// pendingIDs returns the ids of the services and checks that must be sent to the catalog.
func pendingIDs(s *local.State) string {
	var list []string
	for _, item := range s.Pending() {
		if item.Service != nil {
			list = append(list, item.Service.ID)
		}
		for _, c := range item.Checks {
			list = append(list, c.CheckID)
		}
	}
	return strings.Join(list, " ")
}

// TestProxiesWaitForDefaults registers a proxy whose settings depend on config entries.
func TestProxiesWaitForDefaults(t *testing.T) {
	dir := t.TempDir()
	open := func() *local.State {
		s := local.New(local.Config{Node: local.Node{Name: "n1"}, Dir: dir, ProxyDefaults: true}, checks.New(checks.Config{}))
		must(t, s.Load())
		return s
	}
	s := open()
	must(t, s.RegisterService(mustParseService(t, `{"name":"web"}`), local.FromAPI, false, nil))
	must(t, s.RegisterService(mustParseService(t, `{"name":"p","kind":"connect-proxy","port":1,"token":"s","check":{"id":"c","ttl":"1h"},
		"proxy":{"destination_service_name":"Web","config":{"a":1},"upstreams":[{"destination_name":"db","local_bind_port":2}]}}`), local.FromAPI, false, nil))
	if got, want := pendingIDs(s), "web"; got != want {
		t.Errorf("before the entries are known, %q is sent to the catalog, want %q", got, want)
	}
	if got, want := fmt.Sprint(s.DefaultsNeeded(true)), "map[s:[db web]]"; got != want {
		t.Errorf("needs the entries of %s, want %s", got, want)
	}
	config := func() string {
		text, err := json.Marshal(s.Service("p").Proxy.Config)
		must(t, err)
		return string(text)
	}
	protocol := func(name string) *proxydefaults.Entries {
		return &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{"web": {Protocol: name}}}
	}
	s.SetDefaults("other", []string{"db", "web"}, protocol("grpc"))
	s.SetDefaults("s", []string{"db", "web"}, protocol("http"))
	if got, want := pendingIDs(s), "p c web"; got != want {
		t.Errorf("%q is sent to the catalog, want %q", got, want)
	}
	if got, want := config(), `{"a":1,"protocol":"http"}`; got != want {
		t.Errorf("settings %s, want %s", got, want)
	}
	for _, item := range s.Pending() {
		s.Acknowledge(&item)
	}
	s.SetDefaults("s", []string{"db", "web"}, protocol("http"))
	if got := pendingIDs(s); got != "" {
		t.Errorf("%q is sent to the catalog without a change", got)
	}
	s.SetDefaults("s", []string{"db", "web"}, protocol(""))
	if got, want := pendingIDs(s)+" "+config(), `p {"a":1}`; got != want {
		t.Errorf("after the entry was deleted: got %s, want %s", got, want)
	}
	s.SetDefaults("s", []string{"db", "web"}, protocol("http2"))
	must(t, s.Close())
	s = open()
	if got, want := config(), `{"a":1}`; got != want {
		t.Errorf("after a restart: settings %s, want those of the registration, %s", got, want)
	}
	if got, want := fmt.Sprint(s.DefaultsNeeded(true)), "map[s:[db web]]"; got != want {
		t.Errorf("after a restart: needs the entries of %s, want %s", got, want)
	}
	must(t, s.DeregisterService("p", nil))
	if got := s.DefaultsNeeded(false); len(got) > 0 {
		t.Errorf("without proxies: needs the entries of %v", got)
	}
}
