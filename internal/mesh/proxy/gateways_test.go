package proxy_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// TestIngressGateway has a gateway with ports for TCP, TLS and HTTP.
func TestIngressGateway(t *testing.T) {
	t.Parallel()
	a, db := newAuthority(t), newApplication(t)
	dbProxy := startSidecar(t, a, "db", db.port(), allow(false, "front"))
	dbProxy.logged("the proxy accepts connections", 1)
	listener := func(protocol string, secure bool) *proxycfg.GatewayListener {
		port := freePort(t)
		return &proxycfg.GatewayListener{
			Port: port, Protocol: protocol, TLS: secure,
			Upstreams: []*proxycfg.Upstream{upstream(port, []proxycfg.Endpoint{instance(dbProxy.port)})},
		}
	}
	plain, secure, http := listener("tcp", false), listener("tcp", true), listener("http", false)
	listeners := func(all ...*proxycfg.GatewayListener) func(*proxycfg.Snapshot) {
		return func(s *proxycfg.Snapshot) {
			s.Registration.Kind, s.Rules = proxycfg.IngressGateway, nil
			s.Gateway = &proxycfg.Gateway{Entry: &entry.IngressGateway{TLS: entry.GatewayTLS{TLSMinVersion: "TLSv1_3"}}, Listeners: all}
		}
	}
	front := startSidecar(t, a, "front", 1, listeners(http, plain, secure))
	client := connect(t, plain.Port)
	exchange(t, client, nil, "hello")
	server := db.next()
	expect(t, server, "hello")
	exchange(t, server, client, "a response")

	config := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the test checks the certificate
	encrypted := tls.Client(connect(t, secure.Port), config)
	exchange(t, encrypted, nil, "with TLS")
	server = db.next()
	expect(t, server, "with TLS")
	exchange(t, server, encrypted, "a response")
	if got := encrypted.ConnectionState().PeerCertificates[0].URIs[0].String(); got != uri("front") {
		t.Errorf("clients get the certificate of %s, want that of the gateway", got)
	}
	old := tls.Client(connect(t, secure.Port), &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}) //nolint:gosec // it must fail
	if err := old.Handshake(); err == nil {
		t.Error("a client can use a version of TLS that the entry excludes")
	}

	front.change(listeners(http, plain))
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(http.Port)); err == nil {
		t.Errorf("the port for HTTP is open: %v", c.Close())
	}
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(secure.Port)); err == nil {
		t.Errorf("a removed port is open: %v", c.Close())
	}
	if n := front.log.count("its protocol is http, for which the gateway needs Envoy: use ctl connect envoy -proxy-id front-proxy"); n != 1 {
		t.Errorf("the log contains %d times that HTTP needs Envoy, want once", n)
	}
}

// nameOf returns the server name of a service.
func nameOf(service string) string { return service + ".default.dc1.internal." + domain }

// leadsTo is a change that makes the proxy a terminating gateway.
func leadsTo(all ...*proxycfg.GatewayService) func(*proxycfg.Snapshot) {
	return func(s *proxycfg.Snapshot) {
		s.Registration.Kind, s.Rules = proxycfg.TerminatingGateway, nil
		s.Gateway = &proxycfg.Gateway{Services: all}
	}
}

// outside returns a service outside the mesh, which web may call.
func outside(a authority, link entry.LinkedService, port int) *proxycfg.GatewayService {
	s := &proxycfg.Snapshot{}
	allow(false, "web")(s)
	return &proxycfg.GatewayService{Link: link, Leaf: a.leaf(uri(link.Name)), Rules: s.Rules, Endpoints: to(port)}
}

// refused reports whether a TLS server has ended the connection instead of waiting for data.
func refused(t *testing.T, port int, config *tls.Config) bool {
	t.Helper()
	c := tls.Client(connect(t, port), config)
	_, err := c.Read(make([]byte, 1)) // in TLS 1.3, the client is ready first
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

// TestTerminatingGateway has a gateway that leads to two services. Only one has instances in the catalog.
func TestTerminatingGateway(t *testing.T) {
	t.Parallel()
	a, db, mail := newAuthority(t), newApplication(t), newApplication(t)
	toDB, toMail := outside(a, entry.LinkedService{Name: "db"}, db.port()), outside(a, entry.LinkedService{Name: "mail"}, mail.port())
	toMail.Endpoints, toMail.Destination = nil, &entry.Destination{Addresses: []string{"127.0.0.1"}, Port: mail.port()}
	gateway := startSidecar(t, a, "outside", 1, leadsTo(toDB, toMail))
	gateway.logged("the proxy accepts connections", 1)

	at := instance(gateway.port)
	at.Gateway = true
	u := upstream(freePort(t), []proxycfg.Endpoint{at})
	u.Chain.Targets["0"].SNI = nameOf("db")
	startSidecar(t, a, "web", freePort(t), calls(u))
	web := connect(t, u.LocalBindPort)
	exchange(t, web, nil, "hello")
	server := db.next()
	expect(t, server, "hello")
	exchange(t, server, web, "a response")
	named := func(caller, service string) *tls.Config {
		c := client(a.leaf(uri(caller)))
		c.ServerName = nameOf(service)
		return c
	}
	other := tls.Client(connect(t, gateway.port), named("web", "mail"))
	exchange(t, other, nil, "hello")
	second := mail.next()
	expect(t, second, "hello")
	if got := other.ConnectionState().PeerCertificates[0].URIs[0].String(); got != uri("mail") {
		t.Errorf("the gateway has the certificate of %s, want that of mail", got)
	}

	address := named("web", "mail")
	address.ServerName = "destination.127-0-0-1." + nameOf("mail")
	transparent := tls.Client(connect(t, gateway.port), address)
	exchange(t, transparent, nil, "to an address")
	expect(t, mail.next(), "to an address")

	for name, config := range map[string]*tls.Config{
		"a denied caller":    named("shop", "db"),
		"an unknown service": named("web", "other"),
		"no certificate":     {ServerName: nameOf("db"), InsecureSkipVerify: true}, //nolint:gosec // it must fail
	} {
		if !refused(t, gateway.port, config) {
			t.Errorf("%s is not refused", name)
		}
	}
	gateway.logged("the gateway does not lead to the service that the client names", 1)

	// New rules concern only their service.
	denied := *toDB
	denied.Rules = &intention.Rules{}
	gateway.change(leadsTo(&denied, toMail))
	expectEnd(t, web, true)
	expectEnd(t, server, true)
	exchange(t, second, other, "still open")
	gateway.change(leadsTo(&denied))
	expectEnd(t, second, true)
	if !refused(t, gateway.port, named("web", "mail")) {
		t.Error("the gateway leads to a removed service")
	}
	if n := len(db.accepted) + len(mail.accepted); n != 0 {
		t.Errorf("%d refused connections reached a service", n)
	}
}

// TestTerminatingGatewayWithTLS connects to a service that requires TLS with a certificate of the client.
func TestTerminatingGatewayWithTLS(t *testing.T) {
	t.Parallel()
	a, theirs := newAuthority(t), newAuthority(t)
	certificate, err := theirs.IssueURI("https://db.example", []string{"db.example"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(theirs.Cert)
	db := newApplication(t)
	service := &tls.Config{Certificates: []tls.Certificate{*certificate}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: pool}
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	cert, key, err := theirs.Issue(certgen.Options{Role: certgen.Client, Datacenter: "dc1", Domain: "consul", Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	ca := write("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: theirs.Cert.Raw}))
	link := entry.LinkedService{Name: "db", CAFile: ca, CertFile: write("cert.pem", cert), KeyFile: write("key.pem", key), SNI: "db.example"}
	gateway := startSidecar(t, a, "outside", 1, leadsTo(outside(a, link, db.port())))
	caller := client(a.leaf(uri("web")))
	caller.ServerName = nameOf("db")
	for _, tt := range []struct {
		name   string
		change func(*entry.LinkedService)
		log    string // "" if the connection must work
	}{
		{"all settings", func(*entry.LinkedService) {}, ""},
		{"no name", func(l *entry.LinkedService) { l.SNI = "" }, ""},
		{"another name", func(l *entry.LinkedService) { l.SNI = "mail.example" }, "not mail.example"},
		{"another authority", func(l *entry.LinkedService) {
			l.SNI, l.CAFile = "", write("other.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.Cert.Raw}))
		}, "certificate signed by unknown authority"},
		{"a missing file", func(l *entry.LinkedService) { l.CAFile = "missing.pem" }, "read CAFile of the terminating gateway's entry"},
		{"a file without a certificate", func(l *entry.LinkedService) { l.CAFile = l.KeyFile }, "contains no certificate in PEM format"},
		{"a missing key", func(l *entry.LinkedService) { l.KeyFile = "missing.pem" }, "read CertFile and KeyFile"},
	} {
		next := link
		tt.change(&next)
		gateway.change(leadsTo(outside(a, next, db.port())))
		c := tls.Client(connect(t, gateway.port), caller)
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}
		if tt.log == "" {
			exchange(t, c, nil, tt.name)
			server := tls.Server(db.next(), service)
			expect(t, server, tt.name)
			exchange(t, server, c, "a response")
			continue
		}
		go func() {
			select {
			case c := <-db.accepted:
				_ = tls.Server(c, service).Handshake() // it fails
				_ = c.Close()
			case <-t.Context().Done():
			}
		}()
		if _, err := c.Read(make([]byte, 1)); err == nil {
			t.Errorf("%s: the connection works", tt.name)
		}
		gateway.logged(tt.log, 1)
	}
}

// TestTerminatingGatewayForOtherClusters checks that other clusters only call services that are exported to them.
func TestTerminatingGatewayForOtherClusters(t *testing.T) {
	t.Parallel()
	other := strings.Replace(domain, "1111", "9999", 1)
	a, west, db, mail := newAuthority(t), authorityOf(t, other), newApplication(t), newApplication(t)
	service := func(name string, port int, exported bool) *proxycfg.GatewayService {
		s := &proxycfg.Snapshot{}
		knows("west", other, west, exported)(s)
		g := outside(a, entry.LinkedService{Name: name}, port)
		g.Rules, g.Peers = &intention.Rules{Allow: true}, s.Peers
		return g
	}
	gateway := startSidecar(t, a, "outside", 1, leadsTo(service("db", db.port(), true), service("mail", mail.port(), false)))
	caller := client(west.leaf(strings.Replace(uri("web"), domain, other, 1)))
	caller.ServerName = nameOf("db")
	c := tls.Client(connect(t, gateway.port), caller)
	exchange(t, c, nil, "hello")
	expect(t, db.next(), "hello")
	caller = caller.Clone()
	caller.ServerName = nameOf("mail")
	if !refused(t, gateway.port, caller) {
		t.Error("another cluster can call a service that is not exported to it")
	}
}
