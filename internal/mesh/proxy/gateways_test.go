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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// TestIngressGateway has a gateway with ports for TCP, TLS and HTTP.
func TestIngressGateway(t *testing.T) {
	t.Parallel()
	a, db := newCA(t), newApplication(t)
	dbProxy := startSidecar(t, a, "db", db.port(), withIntentions(false, "front"))
	dbProxy.waitForLog("proxy is listening", 1)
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
			s.Registration.Kind, s.Rules = api.KindIngressGateway, nil
			s.Gateway = &proxycfg.Gateway{Entry: &entry.IngressGateway{TLS: entry.GatewayTLS{TLSMinVersion: "TLSv1_3"}}, Listeners: all}
		}
	}
	front := startSidecar(t, a, "front", 1, listeners(http, plain, secure))
	client := connect(t, plain.Port)
	sendText(t, client, nil, "hello")
	server := db.next()
	expectText(t, server, "hello")
	sendText(t, server, client, "a response")

	config := &tls.Config{InsecureSkipVerify: true} // the test checks the certificate
	encrypted := tls.Client(connect(t, secure.Port), config)
	sendText(t, encrypted, nil, "with TLS")
	server = db.next()
	expectText(t, server, "with TLS")
	sendText(t, server, encrypted, "a response")
	if got := encrypted.ConnectionState().PeerCertificates[0].URIs[0].String(); got != serviceURI("front") {
		t.Errorf("clients get the certificate of %s, want that of the gateway", got)
	}
	old := tls.Client(connect(t, secure.Port), &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12})
	if err := old.Handshake(); err == nil {
		t.Error("a client can use a version of TLS that the entry excludes")
	}

	front.updateSnapshot(listeners(http, plain))
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(http.Port)); err == nil {
		t.Errorf("the port for HTTP is open: %v", c.Close())
	}
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(secure.Port)); err == nil {
		t.Errorf("a removed port is open: %v", c.Close())
	}
	if n := front.log.count("protocol http requires Envoy; run ctl connect envoy -proxy-id front-proxy"); n != 1 {
		t.Errorf("the log contains %d times that HTTP needs Envoy, want once", n)
	}
}

// serverNameFor returns the server name of a service.
func serverNameFor(service string) string { return service + ".default.dc1.internal." + domain }

// withTerminatingServices is a snapshot change that makes the proxy a terminating gateway.
func withTerminatingServices(all ...*proxycfg.GatewayService) func(*proxycfg.Snapshot) {
	return func(s *proxycfg.Snapshot) {
		s.Registration.Kind, s.Rules = api.KindTerminatingGateway, nil
		s.Gateway = &proxycfg.Gateway{Services: all}
	}
}

// externalService returns a service outside the mesh that web is allowed to reach.
func externalService(a testCA, link entry.LinkedService, port int) *proxycfg.GatewayService {
	s := &proxycfg.Snapshot{}
	withIntentions(false, "web")(s)
	return &proxycfg.GatewayService{Link: link, Leaf: a.leaf(serviceURI(link.Name)), Rules: s.Rules, Endpoints: endpointsAt(port)}
}

// isRejected reports whether a TLS server closed the connection instead of waiting for data.
func isRejected(t *testing.T, port int, config *tls.Config) bool {
	t.Helper()
	c := tls.Client(connect(t, port), config)
	_, err := c.Read(make([]byte, 1)) // in TLS 1.3, the client finishes the handshake first
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

// TestTerminatingGateway has a gateway with two linked services. Only one has instances in the catalog.
func TestTerminatingGateway(t *testing.T) {
	t.Parallel()
	a, db, mail := newCA(t), newApplication(t), newApplication(t)
	toDB, toMail := externalService(a, entry.LinkedService{Name: "db"}, db.port()), externalService(a, entry.LinkedService{Name: "mail"}, mail.port())
	toMail.Endpoints, toMail.Destination = nil, &entry.Destination{Addresses: []string{"127.0.0.1"}, Port: mail.port()}
	gateway := startSidecar(t, a, "outside", 1, withTerminatingServices(toDB, toMail))
	gateway.waitForLog("proxy is listening", 1)

	at := instance(gateway.port)
	at.Gateway = true
	u := upstream(freePort(t), []proxycfg.Endpoint{at})
	u.Chain.Targets["0"].SNI = serverNameFor("db")
	startSidecar(t, a, "web", freePort(t), withUpstreams(u))
	web := connect(t, u.LocalBindPort)
	sendText(t, web, nil, "hello")
	server := db.next()
	expectText(t, server, "hello")
	sendText(t, server, web, "a response")
	named := func(clientCfg, service string) *tls.Config {
		c := clientTLSConfig(a.leaf(serviceURI(clientCfg)))
		c.ServerName = serverNameFor(service)
		return c
	}
	other := tls.Client(connect(t, gateway.port), named("web", "mail"))
	sendText(t, other, nil, "hello")
	second := mail.next()
	expectText(t, second, "hello")
	if got := other.ConnectionState().PeerCertificates[0].URIs[0].String(); got != serviceURI("mail") {
		t.Errorf("the gateway has the certificate of %s, want that of mail", got)
	}

	address := named("web", "mail")
	address.ServerName = "destination.127-0-0-1." + serverNameFor("mail")
	transparent := tls.Client(connect(t, gateway.port), address)
	sendText(t, transparent, nil, "to an address")
	expectText(t, mail.next(), "to an address")

	for name, config := range map[string]*tls.Config{
		"a denied caller":    named("shop", "db"),
		"an unknown service": named("web", "other"),
		"no certificate":     {ServerName: serverNameFor("db"), InsecureSkipVerify: true},
	} {
		if !isRejected(t, gateway.port, config) {
			t.Errorf("%s is not refused", name)
		}
	}
	gateway.waitForLog("the requested service is not linked to this gateway", 1)

	// New intentions affect only their service.
	denied := *toDB
	denied.Rules = &intention.Rules{}
	gateway.updateSnapshot(withTerminatingServices(&denied, toMail))
	expectClosed(t, web, true)
	expectClosed(t, server, true)
	sendText(t, second, other, "still open")
	gateway.updateSnapshot(withTerminatingServices(&denied))
	expectClosed(t, second, true)
	if !isRejected(t, gateway.port, named("web", "mail")) {
		t.Error("the gateway leads to a removed service")
	}
	if n := len(db.accepted) + len(mail.accepted); n != 0 {
		t.Errorf("%d refused connections reached a service", n)
	}
}

// TestTerminatingGatewayWithTLS connects to a service that requires mTLS.
func TestTerminatingGatewayWithTLS(t *testing.T) {
	t.Parallel()
	a, externalCA := newCA(t), newCA(t)
	certificate, err := externalCA.IssueURI("https://db.example", []string{"db.example"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(externalCA.Cert)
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
	cert, key, err := externalCA.Issue(certgen.Options{Role: certgen.Client, Datacenter: "dc1", Domain: "consul", Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	ca := write("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: externalCA.Cert.Raw}))
	link := entry.LinkedService{Name: "db", CAFile: ca, CertFile: write("cert.pem", cert), KeyFile: write("key.pem", key), SNI: "db.example"}
	gateway := startSidecar(t, a, "outside", 1, withTerminatingServices(externalService(a, link, db.port())))
	clientCfg := clientTLSConfig(a.leaf(serviceURI("web")))
	clientCfg.ServerName = serverNameFor("db")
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
		{"a missing file", func(l *entry.LinkedService) { l.CAFile = "missing.pem" }, "read CAFile from the terminating-gateway config entry"},
		{"a file without a certificate", func(l *entry.LinkedService) { l.CAFile = l.KeyFile }, "no PEM certificates found"},
		{"a missing key", func(l *entry.LinkedService) { l.KeyFile = "missing.pem" }, "read CertFile and KeyFile"},
	} {
		next := link
		tt.change(&next)
		gateway.updateSnapshot(withTerminatingServices(externalService(a, next, db.port())))
		c := tls.Client(connect(t, gateway.port), clientCfg)
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}
		if tt.log == "" {
			sendText(t, c, nil, tt.name)
			server := tls.Server(db.next(), service)
			expectText(t, server, tt.name)
			sendText(t, server, c, "a response")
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
		gateway.waitForLog(tt.log, 1)
	}
}

// TestTerminatingGatewayForPeers checks that peers reach only the services exported to them.
func TestTerminatingGatewayForPeers(t *testing.T) {
	t.Parallel()
	other := strings.Replace(domain, "1111", "9999", 1)
	a, west, db, mail := newCA(t), newCAForDomain(t, other), newApplication(t), newApplication(t)
	service := func(name string, port int, exported bool) *proxycfg.GatewayService {
		s := &proxycfg.Snapshot{}
		withPeer("west", other, west, exported)(s)
		g := externalService(a, entry.LinkedService{Name: name}, port)
		g.Rules, g.Peers = &intention.Rules{Allow: true}, s.Peers
		return g
	}
	gateway := startSidecar(t, a, "outside", 1, withTerminatingServices(service("db", db.port(), true), service("mail", mail.port(), false)))
	clientCfg := clientTLSConfig(west.leaf(strings.Replace(serviceURI("web"), domain, other, 1)))
	clientCfg.ServerName = serverNameFor("db")
	c := tls.Client(connect(t, gateway.port), clientCfg)
	sendText(t, c, nil, "hello")
	expectText(t, db.next(), "hello")
	clientCfg = clientCfg.Clone()
	clientCfg.ServerName = serverNameFor("mail")
	if !isRejected(t, gateway.port, clientCfg) {
		t.Error("another cluster can call a service that is not exported to it")
	}
}
