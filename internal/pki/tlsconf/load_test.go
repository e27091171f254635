package tlsconf

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestTrustedCertificates(t *testing.T) {
	t.Parallel()
	f := newCertDir(t)
	if err := os.MkdirAll(f.path("cas/sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(f.path("cas/sub/ca.pem"), f.ca.CertPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		settings Settings
		warning  string
	}{
		{Settings{CAPath: f.path("cas")}, ""},
		{Settings{CAFile: f.path("ca.pem"), CAPath: f.path("gone")}, "using only ca_file"},
		{Settings{CAFile: f.path("server.pem")}, "not a CA certificate"},
	} {
		m, warnings, err := loader{rpcName, time.Now()}.load(c.settings)
		if err != nil || len(m.roots) != 1 || !strings.Contains(strings.Join(warnings, "\n"), c.warning) {
			t.Errorf("%+v: got %d certificates, warnings %q, error %v; want 1 certificate and a warning with %q",
				c.settings, len(m.roots), warnings, err, c.warning)
		}
	}
}
