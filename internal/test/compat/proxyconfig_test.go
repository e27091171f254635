package compat

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

// watchProxyConfig watches a proxy's configuration until test cleanup. The returned function waits for a matching
// snapshot.
func watchProxyConfig(t *testing.T, v *testAgent, proxy string) (await func(what string, met func(*proxycfg.Snapshot) bool)) {
	endpoint := client.Endpoint{URL: "http://" + v.proc.Spec.HTTPAddr(), HTTP: http.DefaultClient}
	w := proxycfg.New(proxycfg.Config{API: client.New(client.SendFunc(endpoint.Send)), ID: proxy, L4Only: true})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := w.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return func(what string, met func(*proxycfg.Snapshot) bool) {
		t.Helper()
		eventually(t, what, func() error {
			state := w.State.Get()
			if state.Snapshot == nil || !met(state.Snapshot) {
				return fmt.Errorf("the snapshot is %+v, error %w", state.Snapshot, state.Err)
			}
			return nil
		})
	}
}

// TestSidecarProxyConfig watches a sidecar's configuration over HTTP, as an out-of-process proxy does.
func TestSidecarProxyConfig(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		name := strings.ToLower(strings.NewReplacer("/", "-", "_", "-").Replace(t.Name()))
		web, backend := name+"-web", name+"-api"
		register := func(s *api.AgentServiceRegistration) {
			t.Helper()
			if err := v.api.Agent().ServiceRegister(s); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = v.api.Agent().ServiceDeregister(s.Name) })
		}
		sidecar := func(upstreams ...api.Upstream) *api.AgentServiceConnect {
			// Without a check: nothing listens.
			return &api.AgentServiceConnect{SidecarService: &api.AgentServiceRegistration{
				Proxy:  &api.AgentServiceConnectProxyConfig{Upstreams: upstreams},
				Checks: api.AgentServiceChecks{{Name: "up", TTL: "1h", Status: "passing"}},
			}}
		}
		register(&api.AgentServiceRegistration{Name: web, Port: 80, Connect: sidecar(api.Upstream{DestinationName: backend, LocalBindPort: 9191})})

		await := watchProxyConfig(t, v, web+"-sidecar-proxy")
		await("there is a snapshot with a chain", func(s *proxycfg.Snapshot) bool {
			return s.Node == v.proc.Spec.Name && strings.HasSuffix(s.Leaf.URI, "/svc/"+web) && s.Rules.AuthorizeConnection(backend).Allow && s.Mesh == nil &&
				len(s.Upstreams) == 1 && s.Upstreams[0].Chain != nil && s.Upstreams[0].Err == nil
		})
		register(&api.AgentServiceRegistration{Name: backend, Port: 81, Connect: sidecar()})
		await("the proxy of the upstream is known", func(s *proxycfg.Snapshot) bool {
			for _, e := range s.Upstreams[0].Endpoints {
				return len(e.Instances) == 1 && e.Instances[0].Service == backend && e.Instances[0].Passing && e.Instances[0].Port >= 21000
			}
			return false
		})
		deny := &api.Intention{SourceName: backend, DestinationName: web, Action: api.IntentionActionDeny}
		if _, err := v.api.Connect().IntentionUpsert(deny, nil); err != nil {
			t.Fatal(err)
		}
		await("the denial is known", func(s *proxycfg.Snapshot) bool { return !s.Rules.AuthorizeConnection(backend).Allow })
		if _, err := v.api.Connect().IntentionDeleteExact(backend, web, nil); err != nil {
			t.Fatal(err)
		}
		await("calls are allowed again", func(s *proxycfg.Snapshot) bool { return s.Rules.AuthorizeConnection(backend).Allow })
		transparent := sidecar()
		transparent.SidecarService.Proxy.Mode = api.ProxyModeTransparent
		register(&api.AgentServiceRegistration{Name: web, Port: 80, Connect: transparent})
		await("the upstream has a virtual address", func(s *proxycfg.Snapshot) bool {
			return s.Virtual != nil && slices.Contains(slices.Collect(maps.Values(s.Virtual.Services)), backend)
		})
	})
}

// TestGatewayProxyConfig watches the configuration of an ingress gateway and a terminating gateway.
func TestGatewayProxyConfig(t *testing.T) {
	v := agentsByRole(t)[2]
	register := func(s *api.AgentServiceRegistration) {
		t.Helper()
		if err := v.api.Agent().ServiceRegister(s); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = v.api.Agent().ServiceDeregister(s.Name) })
	}
	write := func(e api.ConfigEntry) {
		t.Helper()
		if _, _, err := v.api.ConfigEntries().Set(e, nil); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = v.api.ConfigEntries().Delete(e.GetKind(), e.GetName(), nil) })
	}
	register(&api.AgentServiceRegistration{Name: "gw-outside", Port: 81})
	register(&api.AgentServiceRegistration{Name: "gw-in", Kind: api.ServiceKindIngressGateway, Port: 8443})
	register(&api.AgentServiceRegistration{Name: "gw-out", Kind: api.ServiceKindTerminatingGateway, Port: 8444})
	in, out := watchProxyConfig(t, v, "gw-in"), watchProxyConfig(t, v, "gw-out")
	in("there is a gateway without an entry", func(s *proxycfg.Snapshot) bool { return s.Gateway != nil && s.Gateway.Entry == nil })
	write(&api.IngressGatewayConfigEntry{Kind: api.IngressGateway, Name: "gw-in", Listeners: []api.IngressListener{
		{Port: 9000, Protocol: "tcp", Services: []api.IngressService{{Name: "gw-outside"}}},
	}})
	write(&api.TerminatingGatewayConfigEntry{Kind: api.TerminatingGateway, Name: "gw-out", Services: []api.LinkedService{{Name: "gw-outside", SNI: "a.example"}}})
	out("the service outside the mesh is known", func(s *proxycfg.Snapshot) bool {
		services := s.Gateway.Services
		return len(services) == 1 && services[0].Link.SNI == "a.example" && services[0].Endpoints != nil && len(services[0].Endpoints.Instances) == 1
	})
	in("the listener leads to the terminating gateway", func(s *proxycfg.Snapshot) bool {
		if len(s.Gateway.Listeners) != 1 || len(s.Gateway.Listeners[0].Upstreams) != 1 {
			return false
		}
		for _, e := range s.Gateway.Listeners[0].Upstreams[0].Endpoints {
			return len(e.Instances) == 1 && e.Instances[0].Service == "gw-outside" && e.Instances[0].Port == 8444
		}
		return false
	})
}
