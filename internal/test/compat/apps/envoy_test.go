package apps

import (
	"errors"
	"net"
	"os/exec"
	"testing"

	"github.com/hashicorp/consul/api"
)

// TestIntegrationEnvoy connects two services through real Envoy proxies. Debian does not package Envoy, so if the
// binary is missing, the test logs that and takes the same steps with the built-in proxy.
func TestIntegrationEnvoy(t *testing.T) {
	_, noEnvoy := exec.LookPath("envoy")
	if noEnvoy != nil {
		t.Log("no real Envoy is tested, because PATH contains no program envoy: the built-in proxy takes its place")
	}
	settings := map[string]any{"ports": map[string]any{"grpc": 8502}}
	near, far := startClientAgent(t, "envoy-near", settings), startClientAgent(t, "envoy-far", settings)
	address := registerEchoPair(t, near, far)
	from, to := "caller-"+near.name(), "called-"+far.name()
	for service, a := range map[string]*agent{from: near, to: far} {
		if noEnvoy != nil {
			startProxyProcess(t, a)
			continue
		}
		startProcess(t, t.TempDir(), shared.binary, "connect", "envoy", "-http-addr", a.p.Spec.HTTPAddr(), "-sidecar-for", service,
			"-admin-bind", net.JoinHostPort(a.host(), "19000"))
	}
	c := startTraffic(t, address, echoRoundTrip)
	c.awaitProgress(t, "the start")
	c.stop(t)

	_, err := near.api.Connect().IntentionUpsert(&api.Intention{SourceName: from, DestinationName: to, Action: api.IntentionActionDeny}, nil)
	must(t, err)
	eventually(t, "an intention denies new connections", func() error {
		if c.connectOnce() == nil {
			return errors.New("a connection was allowed")
		}
		return nil
	})
	_, err = near.api.Connect().IntentionDeleteExact(from, to, nil)
	must(t, err)
	eventually(t, "connections are allowed again", c.connectOnce)
}
