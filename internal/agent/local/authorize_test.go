package local_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	writeWeb = `service_prefix "web" { policy = "write" } `
	readDB   = `service "db" { policy = "read" } `
	readNode = `node "n1" { policy = "read" } `
)

func newAuthorizer(t *testing.T, text string) authz.Authorizer {
	t.Helper()
	list, err := rules.Parse(text)
	must(t, err)
	return rules.NewSet([]rules.Policy{{Name: "p", Rules: list}}, false)
}

// fixedResolver resolves every token to the same result, which a test can change.
type fixedResolver struct {
	mu   sync.Mutex
	auth authz.Authorizer
	err  error
}

func (o *fixedResolver) Resolve(context.Context, string) (authz.Authorizer, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.auth, o.err
}

func (o *fixedResolver) set(auth authz.Authorizer, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.auth, o.err = auth, err
}

// startAuthorizing opens a State whose aliases are authorized by tokens until stop is called.
func startAuthorizing(t *testing.T, dir string, tokens *fixedResolver) (s *local.State, stop func()) {
	t.Helper()
	s = local.New(local.Config{
		Node:         local.Node{Name: "n1"},
		Dir:          dir,
		Authz:        tokens,
		SidecarPorts: local.PortRange{Min: 21000, Max: 21009},
	}, targetRecorder{})
	must(t, s.Load())
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.AuthorizeAliases(ctx, func() {}) }()
	return s, func() {
		cancel()
		must(t, <-done)
		must(t, s.Close())
	}
}

func mustRegister(t *testing.T, s *local.State, text string) {
	t.Helper()
	must(t, s.RegisterService(mustParseService(t, text), local.FromAPI, false, nil))
}

func expectOutput(t *testing.T, s *local.State, id, when, want string) {
	t.Helper()
	synctest.Wait()
	if got := s.Check(id).Status + ": " + s.Check(id).Output; got != want {
		t.Errorf("%s: %s is %q, want %q", when, id, got, want)
	}
}

func TestLocalAliasTracksTokenPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			id      = "service:web"
			hidden  = "critical: Service db1 could not be found on node n1"
			visible = `critical: Aliased check "login" failing: `
		)
		dir, tokens := t.TempDir(), &fixedResolver{auth: newAuthorizer(t, writeWeb)}
		s, stop := startAuthorizing(t, dir, tokens)
		mustRegister(t, s.WithAuthorizer(tokens.auth), `{"Name":"web","Token":"t","Check":{"AliasService":"db1"}}`)
		mustRegister(t, s, `{"ID":"db1","Name":"db","Check":{"Name":"login","TTL":"1h"}}`)
		expectOutput(t, s, id, "after the target was registered", hidden)
		stop()

		s, stop = startAuthorizing(t, dir, tokens)
		expectOutput(t, s, id, "after a restart", hidden)
		tokens.set(newAuthorizer(t, writeWeb+readDB), nil)
		time.Sleep(31 * time.Second)
		expectOutput(t, s, id, "with permission", visible)
		mustRegister(t, s, `{"ID":"db1","Name":"vault","Check":{"Name":"login","TTL":"1h"}}`)
		expectOutput(t, s, id, "after another service took the ID", hidden)
		mustRegister(t, s, `{"ID":"db1","Name":"db","Check":{"Name":"login","TTL":"1h"}}`)
		expectOutput(t, s, id, "after a readable service took the ID", visible)
		tokens.set(nil, failure.New(failure.NoLeader, "no leader"))
		time.Sleep(time.Minute)
		expectOutput(t, s, id, "without servers", visible)
		stop()

		s, stop = startAuthorizing(t, dir, tokens)
		defer stop()
		expectOutput(t, s, id, "after a restart without servers", "critical: ")
		tokens.set(newAuthorizer(t, writeWeb+readDB), nil)
		time.Sleep(2 * time.Second)
		expectOutput(t, s, id, "when the servers are back", visible)
		tokens.set(nil, failure.New(failure.PermissionDenied, "ACL not found"))
		time.Sleep(31 * time.Second)
		expectOutput(t, s, id, "after the token was deleted", hidden)
	})
}

func TestSidecarAliasOutlivesItsTokenAndHidesNodeChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "service:web-sidecar-proxy:2"
		tokens := &fixedResolver{auth: newAuthorizer(t, writeWeb+readNode)}
		s, stop := startAuthorizing(t, "", tokens)
		defer stop()
		mustRegister(t, s.WithAuthorizer(tokens.auth), `{"Name":"web","Port":1,"Token":"t","Connect":{"SidecarService":{}}}`)
		must(t, s.RegisterCheck(mustParseCheck(t, `{"Name":"disk","TTL":"1h"}`), local.FromAPI, nil))
		expectOutput(t, s, id, "with node:read", `critical: Aliased check "disk" failing: `)
		tokens.set(nil, failure.New(failure.PermissionDenied, "ACL not found"))
		time.Sleep(31 * time.Second)
		expectOutput(t, s, id, "without node:read",
			`critical: Aliased check "node check" failing: output hidden: the alias check's token lacks node:read`)
		must(t, s.DeregisterCheck("disk", nil))
		expectOutput(t, s, id, "without a token", "passing: No checks found.")
	})
}

// tokenRecorder is a Runner that records the token with which each check runs.
type tokenRecorder struct{ targetRecorder }

func (p tokenRecorder) Start(id string, d *checks.Definition, _ checks.Notifier) {
	p.targetRecorder[id] = d.Token
}

func TestRemoteAliasRunsWithTokenOfRegistration(t *testing.T) {
	dir := t.TempDir()
	for _, when := range []string{"after the registration", "after a restart"} {
		runner := tokenRecorder{targetRecorder{}}
		s := local.New(local.Config{Node: local.Node{Name: "n1"}, Dir: dir}, runner)
		must(t, s.Load())
		if s.Service("web") == nil {
			mustRegister(t, s, `{"Name":"web","Token":"t","Checks":[{"AliasNode":"n2"},{"AliasNode":"n2","Token":"own"}],
				"Connect":{"SidecarService":{"Port":2,"Check":{"AliasNode":"n2"}}}}`)
		}
		const want = "map[service:web-sidecar-proxy:t service:web:1:t service:web:2:own]"
		if got := fmt.Sprint(runner.targetRecorder); got != want {
			t.Errorf("%s: got tokens %s, want %s", when, got, want)
		}
		must(t, s.Close())
	}
}

func TestProxyExposesOnlyChecksOfTheServiceItRepresents(t *testing.T) {
	dir, runner := t.TempDir(), targetRecorder{}
	open := func() *local.State {
		s := local.New(local.Config{Dir: dir, ExposedPorts: local.PortRange{Min: 21500, Max: 21509}}, runner)
		must(t, s.Load())
		return s
	}
	s := open()
	expect := func(when, want string, paths int) {
		t.Helper()
		if got, exposed := runner["c"], local.ExposedChecks(s, "a"); got != want || len(exposed) != paths {
			t.Errorf("%s: the check connects to %s and the proxy has %v, want %s and %d paths", when, got, exposed, want, paths)
		}
	}
	const proxy = `{"ID":%q,"Name":"%[2]s-proxy","Kind":"connect-proxy","Port":1,"Address":%[3]q,
		"Proxy":{"DestinationServiceName":%[2]q,"DestinationServiceID":"1","Expose":{"Checks":true}}}`
	mustRegister(t, s.WithAuthorizer(newAuthorizer(t, writeWeb)), fmt.Sprintf(proxy, "a", "web", "10.0.0.66"))
	mustRegister(t, s, `{"ID":"1","Name":"db","Check":{"ID":"c","HTTP":"http://db/","Interval":"1s"}}`)
	expect("after the service was registered", "http://db/", 0)
	must(t, s.Close())
	s = open()
	expect("after a restart", "http://db/", 0)
	mustRegister(t, s, `{"ID":"1","Name":"web"}`)
	expect("after it got the name", "http://10.0.0.66:21500/", 1)
	mustRegister(t, s, `{"ID":"1","Name":"Web"}`)
	expect("with the name in another case", "http://db/", 0)
	mustRegister(t, s, `{"ID":"1","Name":"db"}`)
	mustRegister(t, s, fmt.Sprintf(proxy, "b", "db", "10.0.0.1"))
	expect("with a proxy of its own", "http://10.0.0.1:21500/", 0)
	must(t, s.Close())
}

func TestServiceInheritsNothingFromAnotherClient(t *testing.T) {
	dir := t.TempDir()
	s := newState(t, dir)
	mustRegister(t, s, `{"ID":"db","Name":"web","Token":"web","Checks":[
		{"ID":"planted","TTL":"1s","DeregisterCriticalServiceAfter":"1m"},
		{"ID":"service:db","TTL":"1h","Status":"passing"},
		{"ID":"kept","TTL":"1h","Token":"db"}]}`)
	mustRegister(t, s, `{"Name":"web2","Token":"web","Check":{"ID":"moved","TTL":"1h","Status":"passing"}}`)
	mustRegister(t, s, `{"Name":"db","Token":"db","Check":{"TTL":"1h"}}`)
	must(t, s.RegisterCheck(mustParseCheck(t, `{"Name":"moved","ServiceID":"db","TTL":"1h"}`), local.FromAPI, nil))
	for _, when := range []string{"before a restart", "after a restart"} {
		if got, want := checkStatuses(s), "kept=critical moved=critical service:db=critical"; got != want {
			t.Errorf("%s: got checks %s, want %s", when, got, want)
		}
		err := s.WithAuthorizer(newAuthorizer(t, writeWeb)).UpdateTTL("kept", api.Passing, "")
		if !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("%s: the former owner updates a check: got %v, want a denial", when, err)
		}
		must(t, s.Close())
		s = newState(t, dir)
	}
	must(t, s.Close())
}

func TestFullSyncCopiesNothingFromAnotherService(t *testing.T) {
	s := newState(t, "")
	mustRegister(t, s, `{"ID":"1","Name":"web","EnableTagOverride":true,"Check":{"ID":"c","TCP":"web:1","Interval":"1h"}}`)
	s.Compare(&local.Remote{
		Services: []*local.Service{{ID: "1", Service: "db", Tags: []string{"secret"}}},
		Checks:   []*local.Check{{Check: api.Check{CheckID: "c", ServiceID: "1", ServiceName: "db", Status: api.Passing, Output: "secret"}}},
	})
	if tags, output := s.Service("1").Tags, s.Check("c").Output; len(tags) > 0 || output != "" {
		t.Errorf("web has the tags %q and the output %q of db, want neither", tags, output)
	}
}

// hookedAuthorizer is an Authorizer that calls a function at each decision.
type hookedAuthorizer struct {
	authz.Authorizer
	hook func()
}

func (i hookedAuthorizer) Allow(r authz.Resource, name string, a authz.Access) bool {
	i.hook()
	return i.Authorizer.Allow(r, name, a)
}

// TestAuthorizationAndChangeAreAtomic starts to register db while a change of the same ID is being authorized for web.
func TestAuthorizationAndChangeAreAtomic(t *testing.T) {
	web := mustParseService(t, `{"ID":"1","Name":"web","Check":{"TTL":"1h"}}`)
	db := mustParseService(t, `{"ID":"1","Name":"db","Token":"db","Check":{"TTL":"1h"}}`)
	extra := mustParseCheck(t, `{"Name":"extra","ServiceID":"1","TTL":"1h","Token":"web"}`)
	web.Token = "web"
	for name, change := range map[string]func(*local.State) error{
		"register":       func(s *local.State) error { return s.RegisterService(web, local.FromAPI, true, nil) },
		"deregister":     func(s *local.State) error { return s.DeregisterService("1", nil) },
		"register check": func(s *local.State) error { return s.RegisterCheck(extra, local.FromAPI, nil) },
		"remove check":   func(s *local.State) error { return s.DeregisterCheck("service:1", nil) },
		"update TTL":     func(s *local.State) error { return s.UpdateTTL("service:1", api.Passing, "") },
		"maintenance":    func(s *local.State) error { return s.SetServiceMaintenance("1", true, "", nil) },
	} {
		s := newState(t, "")
		must(t, s.RegisterService(web, local.FromAPI, false, nil))
		done := make(chan error, 1)
		registerDB := sync.OnceFunc(func() {
			go func() { done <- s.RegisterService(db, local.FromAPI, false, nil) }()
			for range 100 { // it would finish now if nothing blocked it
				runtime.Gosched()
			}
		})
		must(t, change(s.WithAuthorizer(hookedAuthorizer{newAuthorizer(t, writeWeb), registerDB})))
		must(t, <-done)
		if row := s.Service("1"); row == nil || row.Service != "db" || checkStatuses(s) != "service:1=critical" {
			t.Errorf("%s: got %+v with checks %s, want db as it was registered", name, row, checkStatuses(s))
		}
	}
}

func TestNestedSidecarsAreNotDecoded(t *testing.T) {
	const levels = 200 // with an error at the end, each used to multiply the work
	text := strings.Repeat(`{"Name":"w","Connect":{"SidecarService":`, levels) + `{"Unknown":1}` + strings.Repeat("}}", levels)
	d, err := local.ParseService([]byte(text))
	must(t, err)
	if err := d.Validate(); err == nil || !strings.Contains(err.Error(), "cannot have a nested SidecarService") {
		t.Errorf("got %v, want the error for a nested sidecar", err)
	}
}
