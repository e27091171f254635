package local_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
)

// meshState returns a State with three ports for sidecars.
func meshState(t *testing.T, dir string, log *strings.Builder) *local.State {
	t.Helper()
	s := local.New(local.Config{
		Node: local.Node{Name: "n1"}, Dir: dir, SidecarPorts: local.PortRange{Min: 21000, Max: 21002}, Logger: slog.New(slog.NewTextHandler(log, nil)),
	}, checks.New(checks.Config{}))
	must(t, s.Load())
	return s
}

// servicePorts returns the services as id=port, separated by spaces.
func servicePorts(s *local.State) string {
	var list []string
	for id, row := range s.Services() {
		list = append(list, fmt.Sprintf("%s=%d", strings.Replace(id, "-sidecar-proxy", "~", 1), row.Port))
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func TestSidecarPorts(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	s := meshState(t, dir, &log)
	register := func(text, want string) {
		t.Helper()
		must(t, s.RegisterService(mustParseService(t, text), local.FromAPI, false, nil))
		if got := servicePorts(s); got != want {
			t.Errorf("after %s: got %s, want %s", text, got, want)
		}
	}
	const sidecar = `"port":1,"connect":{"sidecar_service":{}}}`
	register(`{"name":"a",`+sidecar, "a=1 a~=21000")
	register(`{"name":"other","port":21001}`, "a=1 a~=21000 other=21001")
	register(`{"name":"b",`+sidecar, "a=1 a~=21000 b=1 b~=21002 other=21001")
	must(t, s.DeregisterService("a", nil))
	register(`{"name":"b",`+sidecar, "b=1 b~=21002 other=21001")
	register(`{"name":"c",`+sidecar, "b=1 b~=21002 c=1 c~=21000 other=21001")
	err := s.RegisterService(mustParseService(t, `{"name":"d",`+sidecar), local.FromAPI, false, nil)
	if want := "no port provided for sidecar_service and none left in the configured range [21000, 21002]"; err == nil || err.Error() != want {
		t.Errorf("without a free port: error %v, want %s", err, want)
	}
	if s.Service("d") != nil {
		t.Error("registered a service without its sidecar")
	}
	if strings.Contains(log.String(), "same port") {
		t.Errorf("log: %s", log.String())
	}
	const same = `{"name":"e","connect":{"sidecar_service":{"port":21002}}}`
	register(same, "b=1 b~=21002 c=1 c~=21000 e=0 e~=21002 other=21001")
	register(`{"name":"e","connect":{"sidecar_service":{"port":21002,"address":"10.0.0.9"}}}`, "b=1 b~=21002 c=1 c~=21000 e=0 e~=21002 other=21001")
	must(t, s.DeregisterService("e", nil))
	before := servicePorts(s)
	must(t, s.Reload([]*local.ServiceDefinition{mustParseService(t, same)}, nil))
	if want := "two sidecar proxies use the same port"; !strings.Contains(log.String(), want) {
		t.Errorf("log %q, want %q", log.String(), want)
	}
	must(t, s.Close())
	if got := servicePorts(meshState(t, dir, &log)); got != before {
		t.Errorf("after a restart: got %s, want %s", got, before)
	}
}

// TestSidecarSettings derives the settings of proxies from their services, as Consul does.
func TestSidecarSettings(t *testing.T) {
	var log strings.Builder
	for text, want := range map[string]string{
		`{"name":"a","id":"1","port":5,"connect":{"sidecar_service":{}}}`:                                                       `{"DestinationServiceName":"a","DestinationServiceID":"1","LocalServiceAddress":"127.0.0.1","LocalServicePort":5,`,
		`{"name":"a","socket_path":"/a","connect":{"sidecar_service":{}}}`:                                                      `{"DestinationServiceName":"a","DestinationServiceID":"a","LocalServiceSocketPath":"/a",`,
		`{"name":"a","port":5,"connect":{"sidecar_service":{"proxy":{"destination_service_name":"b","local_service_port":6}}}}`: `{"DestinationServiceName":"b","DestinationServiceID":"a","LocalServiceAddress":"127.0.0.1","LocalServicePort":6,`,
	} {
		s := meshState(t, "", &log)
		d := mustParseService(t, text)
		must(t, s.RegisterService(d, local.FromAPI, false, nil))
		got, err := json.Marshal(s.Service(d.ID + "-sidecar-proxy").Proxy)
		if err != nil || !strings.HasPrefix(string(got), want) {
			t.Errorf("%s: got %s, %v, want %s", text, got, err, want)
		}
	}
}

// TestSidecarDeregistration deregisters services in all ways, also after a restart.
func TestSidecarDeregistration(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	const with, without = `{"name":"a","port":1,"connect":{"sidecar_service":{}}}`, `{"name":"a","port":1}`
	s := meshState(t, dir, &log)
	must(t, s.RegisterService(mustParseService(t, with), local.FromAPI, false, nil))
	must(t, s.RegisterService(mustParseService(t, without), local.FromAPI, true, nil))
	if got, want := servicePorts(s), "a=1 a~=21000"; got != want {
		t.Errorf("registered again without a sidecar: got %s, want %s", got, want)
	}
	must(t, s.Close())
	s = meshState(t, dir, &log)
	must(t, s.DeregisterService("a", nil))
	if len(s.Services())+len(s.Checks()) > 0 {
		t.Errorf("left after the deregistration: %s, %s", servicePorts(s), checkStatuses(s))
	}

	must(t, s.RegisterService(mustParseService(t, `{"id":"p-sidecar-proxy","name":"p","kind":"connect-proxy","port":2,"proxy":{"destination_service_name":"p"}}`), local.FromAPI, false, nil))
	must(t, s.RegisterService(mustParseService(t, `{"name":"p","port":1}`), local.FromAPI, false, nil))
	must(t, s.DeregisterService("p", nil))
	if got, want := servicePorts(s), "p~=2"; got != want {
		t.Errorf("a proxy that was registered by itself: got %s, want %s", got, want)
	}
	must(t, s.DeregisterService("p-sidecar-proxy", nil))

	must(t, s.Reload([]*local.ServiceDefinition{mustParseService(t, with)}, nil))
	must(t, s.Reload([]*local.ServiceDefinition{mustParseService(t, with)}, nil))
	if got, want := servicePorts(s), "a=1 a~=21000"; got != want {
		t.Errorf("files with a sidecar: got %s, want %s", got, want)
	}
	if got, want := checkStatuses(s), "service:a-sidecar-proxy:1=critical service:a-sidecar-proxy:2=passing"; got != want {
		t.Errorf("checks of files with a sidecar: got %s, want %s", got, want)
	}
	must(t, s.Reload([]*local.ServiceDefinition{mustParseService(t, without)}, nil))
	if got, want := servicePorts(s), "a=1"; got != want {
		t.Errorf("files without the sidecar: got %s, want %s", got, want)
	}
}

// TestRemovedWithSidecar lets another client remove a service with a sidecar from the catalog.
func TestRemovedWithSidecar(t *testing.T) {
	var log strings.Builder
	s := meshState(t, "", &log)
	must(t, s.RegisterService(mustParseService(t, `{"name":"a","port":1,"connect":{"sidecar_service":{}}}`), local.FromAPI, false, nil))
	for _, item := range s.Pending() {
		s.Acknowledge(&item)
	}
	rows := s.Services()
	delete(rows, "a")
	s.Compare(&local.Remote{
		Node: &local.RemoteNode{}, Services: slices.Collect(maps.Values(rows)),
		Removed: local.Removed{Services: map[string]bool{"a": true}, Checks: map[string]bool{"service:a-sidecar-proxy:1": true}},
	})
	if len(s.Services())+len(s.Checks()) > 0 {
		t.Errorf("left: %s, %s", servicePorts(s), checkStatuses(s))
	}
	var deleted []string
	for _, item := range s.Pending() {
		deleted = append(deleted, item.DeletedService+item.DeletedCheck)
	}
	if !slices.Contains(deleted, "a-sidecar-proxy") {
		t.Errorf("deregisters %v from the catalog, want the sidecar, too", deleted)
	}
}

func TestSidecarPortsSurviveRestart(t *testing.T) {
	var log strings.Builder
	dir := t.TempDir()
	s := meshState(t, dir, &log)
	define := func(name string) *local.ServiceDefinition {
		return mustParseService(t, `{"name":"`+name+`","connect":{"sidecar_service":{}}}`)
	}
	load := func(restart bool, want string, names ...string) {
		t.Helper()
		if restart {
			must(t, s.Close())
			s = meshState(t, dir, &log)
		}
		var files []*local.ServiceDefinition
		for _, name := range names {
			files = append(files, define(name))
		}
		must(t, s.Reload(files, nil))
		if got := strings.NewReplacer("a=0 ", "", "b=0 ", "", "c=0 ", "", "d=0 ", "").Replace(servicePorts(s)); got != want {
			t.Errorf("files %v, restart %t: got %s, want %s", names, restart, got, want)
		}
	}
	load(false, "c~=21000", "c")
	load(true, "b~=21001 c~=21000", "b", "c")
	must(t, s.DeregisterService("b", nil)) // its port stays reserved while a file defines it
	must(t, s.RegisterService(define("d"), local.FromAPI, false, nil))
	load(false, "b~=21001 c~=21000 d~=21002", "b", "c")
	load(true, "b~=21001 c~=21000 d~=21002", "b", "c")
	load(true, "a~=21001 c~=21000 d~=21002", "a", "c") // the port of a removed file is free
	load(true, "a~=21001 c~=21000 d~=21002", "a", "c", "d")
	load(true, "d~=21002", "d")
}

func TestOnlyNamesWarnAboutDNS(t *testing.T) {
	for text, want := range map[string]bool{`{"name":"web","tags":["traefik.enable=true"]}`: false, `{"name":"a b"}`: true} {
		var log strings.Builder
		must(t, meshState(t, "", &log).RegisterService(mustParseService(t, text), local.FromAPI, false, nil))
		if got := strings.Contains(log.String(), "DNS"); got != want {
			t.Errorf("%s: got log %q, want a warning: %t", text, log.String(), want)
		}
	}
}
