package tlsconf

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net/url"
	"testing"
)

func TestWhatACertificateProves(t *testing.T) {
	f := newCertDir(t)
	s, err := New(f.config())
	if err != nil {
		t.Fatal(err)
	}
	uris := func(text string) []*url.URL {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return []*url.URL{u}
	}
	named := func(names ...string) *x509.Certificate { return &x509.Certificate{DNSNames: names} }
	agent := func(datacenter, subject string, names ...string) *x509.Certificate {
		c := named(names...)
		c.URIs, c.Subject = uris("spiffe://x.consul/agent/client/dc/"+datacenter+"/id/abc"), pkix.Name{CommonName: subject}
		return c
	}
	for _, c := range []struct {
		name         string
		leaf         *x509.Certificate
		intermediate *x509.Certificate
		want         Peer
		rejected     bool
	}{
		{name: "server", leaf: named("server.dc1.consul", "s1.server.dc1.consul"), want: Peer{Server: true}},
		{name: "server of another datacenter", leaf: named("server.dc2.consul"), want: Peer{RemoteServer: true}},
		{name: "server of another domain", leaf: named("server.dc2.example")},
		{name: "client with a node", leaf: named("client.dc1.consul", "Web.client.dc1.consul"), want: Peer{Node: "web"}},
		{name: "client on the node server", leaf: named("server.client.dc1.consul"), want: Peer{Node: "server"}},
		{name: "client with only a host name", leaf: named("client.dc1.consul", "web")},
		{name: "client with a wildcard", leaf: named("*.client.dc1.consul")},
		{name: "client of another datacenter", leaf: named("client.dc2.consul", "web.client.dc2.consul")},
		{name: "automatic", leaf: agent("dc1", "Web"), want: Peer{AutoEncrypt: true, Node: "web"}},
		{name: "automatic, of another datacenter", leaf: agent("dc2", "web"), want: Peer{AutoEncrypt: true}},
		{
			name: "automatic, with names that the agent chose",
			leaf: agent("dc1", "", "db.client.dc1.consul", "server.dc1.consul", "server.dc2.consul"),
			want: Peer{AutoEncrypt: true},
		},
		{
			name:         "server below the operator's intermediate",
			leaf:         named("server.dc1.consul"),
			intermediate: &x509.Certificate{},
			want:         Peer{Server: true},
		},
		{
			name:         "server below the mesh intermediate of a secondary datacenter",
			leaf:         named("server.dc1.consul"),
			intermediate: &x509.Certificate{URIs: uris("spiffe://x.consul")},
			rejected:     true,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			chain := []*x509.Certificate{c.leaf, f.ca.Cert}
			if c.intermediate != nil {
				chain = []*x509.Certificate{c.leaf, c.intermediate, f.ca.Cert}
			}
			got, err := s.identifyPeer(s.current.Load(), chain[:1], [][]*x509.Certificate{chain})
			got.Name = ""
			if (err != nil) != c.rejected || err == nil && got != c.want {
				t.Errorf("got %+v, %v, want %+v, refused = %v", got, err, c.want, c.rejected)
			}
		})
	}
}
