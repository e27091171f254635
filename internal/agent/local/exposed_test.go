package local_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// targetRecorder is a Runner that records where the last start of each check connects to.
type targetRecorder map[string]string

func (p targetRecorder) Start(id string, d *checks.Definition, _ checks.Notifier) {
	p[id] = d.HTTP + d.GRPC
	if through := d.ProxyHTTP + d.ProxyGRPC; through != "" {
		p[id] = through
	}
}

func (p targetRecorder) Stop(id string) { delete(p, id) }

func (targetRecorder) Report(string, string, string) error { return nil }

// TestExposedChecks lets proxies expose the checks of a service, with two ports.
func TestExposedChecks(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	runner := targetRecorder{}
	open := func() *local.State {
		s := local.New(local.Config{
			Node: local.Node{Name: "n1"}, Dir: dir, ExposedPorts: local.PortRange{Min: 21500, Max: 21501}, ProxyDefaults: true,
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		}, runner)
		must(t, s.Load())
		return s
	}
	s := open()
	expect := func(when, want string) {
		t.Helper()
		var list []string
		for id, c := range s.Checks() {
			list = append(list, fmt.Sprintf("%s=%d", id, c.ExposedPort))
		}
		slices.Sort(list)
		for _, id := range []string{"a", "b"} {
			list = append(list, runner[id])
		}
		if got := strings.Join(list, " "); got != want {
			t.Errorf("%s:\n got %s\nwant %s", when, got, want)
		}
	}
	register := func(text string) {
		t.Helper()
		must(t, s.RegisterService(mustParseService(t, text), local.FromAPI, false, nil))
	}
	entries := func(expose string) {
		found := &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{"web": {}}}
		if expose != "" {
			found.Services["web"].Expose.Checks = true
		}
		s.SetDefaults("", []string{"web"}, found)
	}
	const proxy = `{"name":"%s","kind":"connect-proxy","port":2,"address":"%s","proxy":{"destination_service_name":"web","destination_service_id":"1","expose":{"checks":%t}}}`

	register(`{"name":"web","id":"1","checks":[{"id":"a","http":"http://app:80/x?y","interval":"1s"},{"id":"b","grpc":"app:80/s","interval":"1s"},{"id":"c","tcp":"app:80","interval":"1s"}]}`)
	entries("")
	const direct = "a=0 b=0 c=0 http://app:80/x?y app:80/s"
	expect("without a proxy", direct)
	register(fmt.Sprintf(proxy, "p", "10.0.0.1", true))
	expect("with a proxy", "a=21500 b=21501 c=0 http://10.0.0.1:21500/x?y 10.0.0.1:21501/s")
	want := []local.ExposePath{
		{ListenerPort: 21500, Path: "/x", LocalPathPort: 80, Protocol: "http", ParsedFromCheck: true},
		{ListenerPort: 21501, Path: "/grpc.health.v1.Health/Check", LocalPathPort: 80, Protocol: "http2", ParsedFromCheck: true},
	}
	if got := local.ExposedChecks(s, "p"); !slices.Equal(got, want) {
		t.Errorf("the proxy must expose %+v, want %+v", got, want)
	}
	if got := local.ExposedChecks(s, "1"); len(got) > 0 {
		t.Errorf("a service without a proxy must expose %+v", got)
	}
	register(fmt.Sprintf(proxy, "o", "::1", true))
	expect("with two proxies", "a=21500 b=21501 c=0 http://[::1]:21500/x?y [::1]:21501/s")
	must(t, s.DeregisterService("o", nil))

	must(t, s.RegisterCheck(mustParseCheck(t, `{"id":"d","name":"d","service_id":"1","http":"http://app","interval":"1s"}`), local.FromAPI, nil))
	expect("without a free port", "a=21500 b=21501 c=0 d=0 http://10.0.0.1:21500/x?y 10.0.0.1:21501/s")
	if want := "check=d"; !strings.Contains(log.String(), want) {
		t.Errorf("log %q, want a warning with %s", log.String(), want)
	}
	must(t, s.DeregisterCheck("a", nil))
	must(t, s.RegisterCheck(mustParseCheck(t, `{"id":"d","name":"d","service_id":"1","http":"http://app","interval":"1s"}`), local.FromAPI, nil))
	expect("after a port was given back", "b=21501 c=0 d=21500  10.0.0.1:21501/s")

	must(t, s.Close())
	s = open()
	expect("after a restart", "b=21500 c=0 d=21501  10.0.0.1:21500/s")
	must(t, s.DeregisterCheck("d", nil))
	register(fmt.Sprintf(proxy, "p", "", false))
	expect("after the proxy stopped exposing", "b=0 c=0  app:80/s")
	for _, item := range s.Pending() {
		s.Acknowledge(&item)
	}
	entries("checks")
	expect("exposed by a configuration entry", "b=21500 c=0  127.0.0.1:21500/s")
	if got, want := pendingIDs(s), "p b"; got != want {
		t.Errorf("%q is sent to the catalog, want %q", got, want)
	}
	entries("")
	expect("after the entry has changed", "b=0 c=0  app:80/s")
	entries("checks")
	must(t, s.DeregisterService("p", nil))
	expect("without the proxy", "b=0 c=0  app:80/s")
	must(t, s.DeregisterService("1", nil))
}
