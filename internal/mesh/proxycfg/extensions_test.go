package proxycfg_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

const requiredExtension = `"EnvoyExtensions":[{"Name":"builtin/ext-authz","Required":true}]`

func TestStoredRequiredExtensionDeniesAllTraffic(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		for _, c := range []struct {
			name, extensions string
			open             bool
		}{
			{"required", requiredExtension, false},
			{"optional", `"EnvoyExtensions":[{"Name":"builtin/ext-authz"}]`, true},
			{"for other proxies", `"EnvoyExtensions":[{"Required":true,"Arguments":{"ProxyType":"api-gateway"}}]`, true},
		} {
			f.set(registrationPath, strings.Replace(registration(apiUpstream), `"Proxy":{`, `"Proxy":{`+c.extensions+",", 1))
			time.Sleep(10 * time.Second)
			state := w.state()
			s := state.Snapshot
			if s.Rules.AuthorizeConnection("any").Allow != c.open || (len(s.Upstreams) > 0) != c.open || (state.Err == nil) != c.open {
				t.Errorf("%s: got the rules %+v, %d upstreams, error %v; want open: %t", c.name, s.Rules, len(s.Upstreams), state.Err, c.open)
			}
		}
	})
}

func TestStoredRequiredExtensionAtGateways(t *testing.T) {
	withGatewayWatcher(t, api.KindTerminatingGateway, map[string]string{
		"/v1/config/terminating-gateway/gw": `{"Kind":"terminating-gateway","Name":"gw","Services":[{"Name":"web"}]}`,
		"/v1/catalog/gateway-services/gw":   `[{"Service":{"Name":"web"}}]`,
		"/v1/discovery-chain/web":           chain("web"),
		"/v1/health/service/web":            `[]`,
		"/v1/config/service-defaults/web":   `{"Kind":"service-defaults","Name":"web",` + requiredExtension + `}`,
	}, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		state := w.state()
		if rules := state.Snapshot.Gateway.Services[0].Rules; rules.AuthorizeConnection("any").Allow || state.Err == nil {
			t.Errorf("extension of a service: got the rules %+v, error %v; want a denial and its reason", rules, state.Err)
		}
		f.set(registrationPath, `{"Kind":"terminating-gateway","ID":"web-proxy","Service":"gw","Datacenter":"dc1",
			"Proxy":{"EnvoyExtensions":[{"Required":true,"Arguments":{"proxy_type":"terminating-gateway"}}]}}`)
		time.Sleep(10 * time.Second)
		if services := w.snapshot().Gateway.Services; len(services) > 0 {
			t.Errorf("extension of the gateway: got the services %+v, want none", services)
		}
	})
}

func TestSDSImpliesTLS(t *testing.T) {
	const sds = `"TLS":{"SDS":{"ClusterName":"c","CertResource":"r"}}`
	withGatewayWatcher(t, api.KindIngressGateway, map[string]string{
		"/v1/config/ingress-gateway/gw": `{"Kind":"ingress-gateway","Name":"gw","Listeners":[
			{"Port":1},{"Port":2,` + sds + `},{"Port":3,"Services":[{"Name":"api",` + sds + `}]}]}`,
		"/v1/catalog/gateway-services/gw": `[]`,
	}, func(t *testing.T, _ *fakeAgent, w *runningWatcher) {
		l := w.snapshot().Gateway.Listeners
		if got, want := fmt.Sprint(l[0].TLS, l[1].TLS, l[2].TLS), "false true true"; got != want {
			t.Errorf("TLS of the ports: got %s, want %s", got, want)
		}
	})
}
