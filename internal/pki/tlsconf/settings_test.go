package tlsconf

import (
	"crypto/tls"
	"slices"
	"testing"
)

func TestECDHCurvesAreUsed(t *testing.T) {
	t.Parallel()
	set := newCertDir(t).settings("server")
	set.ECDHCurves = "x25519mlkem768, P-384,CurveP521"
	s, err := New(Config{InternalRPC: set, HTTPS: set, ServesHTTPS: true, Datacenter: "dc1", Domain: "consul"})
	if err != nil {
		t.Fatal(err)
	}
	st, want := s.current.Load(), []tls.CurveID{tls.X25519MLKEM768, tls.CurveP384, tls.CurveP521}
	for name, c := range map[string]*tls.Config{
		"incoming": st.incoming, "outgoing": st.outgoing[ProtocolRPC], "HTTPS": st.httpsConfig, "checks": s.ClientConfig(),
	} {
		if !slices.Equal(c.CurvePreferences, want) {
			t.Errorf("%s with %q: got %v, want %v", name, set.ECDHCurves, c.CurvePreferences, want)
		}
	}
}
