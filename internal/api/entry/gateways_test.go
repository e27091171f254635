package entry

import (
	"strings"
	"testing"
)

func TestAPIGatewayTLSDefaults(t *testing.T) {
	t.Parallel()
	e := &APIGateway{
		Head:      Head{Kind: KindAPIGateway, Name: "gw"},
		TLS:       &GatewayTLS{Enabled: true},
		Listeners: []APIListener{{Name: "a", Port: 443, Protocol: "http"}},
	}
	if got, want := strings.Join(Warnings(e), "\n"), "port 443 will not be opened"; !strings.Contains(got, want) {
		t.Errorf("TLS without certificates: got warnings %q, want %q", got, want)
	}
	e.TLS.TLSMinVersion = "1.3"
	if err := e.normalizeAndValidate(); err == nil || !strings.Contains(err.Error(), "no matching TLS version") {
		t.Errorf("TLSMinVersion 1.3: got %v, want an error about the version", err)
	}
}
