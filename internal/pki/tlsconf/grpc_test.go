package tlsconf

import (
	"crypto/tls"
	"strings"
	"testing"
)

func TestGRPCHasItsOwnSettings(t *testing.T) {
	own, other := newCertDir(t), newCertDir(t)
	c := other.config()
	c.HTTPS.VerifyIncoming = false
	c.GRPC, c.ServesGRPC = own.settings("server"), true
	c.GRPC.MinVersion = "TLSv1_3"
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	// connect verifies the server with the CA of server, and presents the certificate of client, which may be nil.
	connect := func(server, client *certDir, version uint16) bool {
		t.Helper()
		configOf := func(f *certDir) *tls.Config {
			store, err := New(Config{InternalRPC: f.settings("client"), Datacenter: "dc1"})
			if err != nil {
				t.Fatal(err)
			}
			return store.ClientConfig()
		}
		config := &tls.Config{RootCAs: configOf(server).RootCAs, ServerName: "server.dc1.consul", MaxVersion: version}
		if client != nil {
			cert := configOf(client).Certificates[0]
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		}
		_, _, serverErr, clientErr := runHandshake(t, s.GRPCConfig(), config)
		return serverErr == nil && clientErr == nil
	}
	for _, test := range []struct {
		name    string
		client  *certDir
		version uint16
		want    bool
	}{
		{"certificate of its CA", own, tls.VersionTLS13, true},
		{"no certificate", nil, tls.VersionTLS13, false},
		{"certificate of the CA for HTTPS", other, tls.VersionTLS13, false},
		{"old version", own, tls.VersionTLS12, false},
	} {
		if got := connect(own, test.client, test.version); got != test.want {
			t.Errorf("%s: accepted %t, want %t", test.name, got, test.want)
		}
	}
	commit, err := s.PrepareReload(c.InternalRPC, c.HTTPS, other.settings("server"))
	if err != nil {
		t.Fatal(err)
	}
	commit()
	if !connect(other, other, tls.VersionTLS13) || connect(other, own, tls.VersionTLS13) {
		t.Error("a reload did not replace the certificate and the CA")
	}
	c.GRPC.CAFile = ""
	if _, err := New(c); err == nil || !strings.Contains(err.Error(), "tls.grpc.verify_incoming") {
		t.Errorf("without a CA: got %v, want an error that names the setting", err)
	}
}
