package programs

import (
	"errors"
	"net"
	"os/exec"
	"testing"

	"github.com/hashicorp/consul/api"
)

// TestEnvoy connects two services through real Envoy proxies. Debian has no package of Envoy, so the test is skipped without the
// program, also in CI.
func TestEnvoy(t *testing.T) {
	if _, err := exec.LookPath("envoy"); err != nil {
		t.Skip("no real Envoy was tested, because PATH contains no program envoy")
	}
	settings := map[string]any{"ports": map[string]any{"grpc": 8502}}
	near, far := newNode(t, "envoy-near", settings), newNode(t, "envoy-far", settings)
	address := connected(t, near, far)
	from, to := "caller-"+near.name(), "echo-"+far.name()
	for service, a := range map[string]*agent{from: near, to: far} {
		launch(t, t.TempDir(), shared.binary, "connect", "envoy", "-http-addr", a.p.Spec.HTTPAddr(), "-sidecar-for", service,
			"-admin-bind", net.JoinHostPort(a.host(), "19000"))
	}
	c := newCaller(t, address)
	c.continues(t, "the start")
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
