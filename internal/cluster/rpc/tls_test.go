package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/raft"
)

// pki is a CA and the files with its certificates.
type pki struct {
	t   testing.TB
	dir string
	ca  *certgen.CA
}

func newPKI(t testing.TB) *pki {
	t.Helper()
	ca, err := certgen.NewCA(certgen.CAOptions{Domain: "consul", NotBefore: time.Now().Add(-100 * time.Hour), Validity: 1000 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	p := &pki{t, t.TempDir(), ca}
	p.writeFile("ca.pem", ca.CertPEM)
	return p
}

func (p *pki) writeFile(name string, data []byte) string {
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		p.t.Fatal(err)
	}
	return path
}

// issueCertFiles issues a certificate and returns its files.
func (p *pki) issueCertFiles(name string, o certgen.Options) (cert, key string) {
	p.t.Helper()
	o.Domain = "consul"
	if o.Validity == 0 {
		o.Validity = time.Hour
	}
	if o.Datacenter == "" {
		o.Datacenter = "dc1"
	}
	c, k, err := p.ca.Issue(o)
	if err != nil {
		p.t.Fatal(err)
	}
	return p.writeFile(name+".pem", c), p.writeFile(name+"-key.pem", k)
}

func (p *pki) issueKeyPair(name string, o certgen.Options) *tls.Certificate {
	cert, key := p.issueCertFiles(name, o)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		p.t.Fatal(err)
	}
	return &pair
}

// newTLSStore returns the TLS settings of one agent, with full verification.
func (p *pki) newTLSStore(log *slog.Logger, change func(*tlsconf.Config)) *tlsconf.Store {
	p.t.Helper()
	cert, key := p.issueCertFiles("own", certgen.Options{Role: certgen.Server})
	c := tlsconf.Config{
		InternalRPC: tlsconf.Settings{
			CAFile: filepath.Join(p.dir, "ca.pem"), CertFile: cert, KeyFile: key,
			VerifyIncoming: true, VerifyOutgoing: true, VerifyServerHostname: true,
		},
		Server: true, Datacenter: "dc1", Domain: "consul.", Logger: log,
	}
	if change != nil {
		change(&c)
	}
	s, err := tlsconf.New(c)
	if err != nil {
		p.t.Fatal(err)
	}
	return s
}

// logLines is a log whose lines a test can wait for.
type logLines chan string

func newLogLines() (logLines, *slog.Logger) {
	l := make(logLines, 1000)
	return l, slog.New(slog.NewTextHandler(l, nil))
}

func (l logLines) Write(b []byte) (int, error) { l <- string(b); return len(b), nil }

// waitForLine waits for a line that contains all texts.
func (l logLines) waitForLine(t *testing.T, texts ...string) {
	t.Helper()
	late := time.NewTimer(time.Minute)
	defer late.Stop()
	var seen []string
	for {
		select {
		case line := <-l:
			seen = append(seen, line)
			all := true
			for _, x := range texts {
				all = all && strings.Contains(line, x)
			}
			if all {
				return
			}
		case <-late.C:
			t.Fatalf("no line with %q in the log, only:\n%s", texts, strings.Join(seen, ""))
		}
	}
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
}

var forServers = Method[testMessage, testMessage]{Name: "test.servers"}

// port is a shared port with its listeners for Raft and gRPC.
type port struct {
	addr string
	raft *RaftLayer[raft.ServerAddress]
	log  logLines
}

func startPort(t testing.TB, s *tlsconf.Store, log *slog.Logger, l logLines) *port {
	t.Helper()
	cfg := MuxConfig{Logger: log, HandshakeTimeout: time.Minute}
	if s != nil {
		cfg.Security = s
	}
	m, _ := startMux(t, cfg)
	srv, err := NewServer(ServerConfig{Listener: m.GRPCListener(), Logger: log}, Handle(echo, echoHandler), Handle(forServers, echoHandler))
	if err != nil {
		t.Fatal(err)
	}
	startComponent(t, srv.Run)
	return &port{m.cfg.Listener.Addr().String(), NewRaftLayer[raft.ServerAddress](m), l}
}

// tryProtocol opens a connection for Raft or makes a call, and returns an error if the other side
// refuses.
func (p *port) tryProtocol(t *testing.T, protocol string, dial Dialer, method Method[testMessage, testMessage]) error {
	t.Helper()
	if protocol == "RPC" {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		got, err := Call(ctx, newPool(t, PoolConfig{Dial: dial}), p.addr, method, &testMessage{ID: 7})
		if err == nil && got.ID != 7 {
			t.Errorf("got %+v", got)
		}
		return err
	}
	layer := &RaftLayer[raft.ServerAddress]{dial: dial}
	c, err := layer.Dial(raft.ServerAddress(p.addr), time.Minute)
	if err != nil {
		return err
	}
	defer c.Close()
	// Only a response proves that the connection was accepted: a client's TLS handshake completes before the server
	// verifies its certificate.
	in := make(chan net.Conn, 1)
	go func() { // exits when the mux stops
		if c, err := p.raft.Accept(); err == nil {
			in <- c
		}
	}()
	read := make(chan error, 1)
	go func() { // exits when the connection is closed
		_, err := c.Read(make([]byte, 1))
		read <- err
	}()
	select {
	case conn := <-in:
		if _, err := conn.Write([]byte{1}); err != nil {
			return err
		}
		err := <-read
		conn.Close()
		return err
	case err := <-read:
		return err
	}
}

// overTLS returns a dialer that verifies no certificate.
func overTLS(protocol string, cert *tls.Certificate) Dialer {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}}
		if cert != nil {
			c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
		}
		return (&tls.Dialer{Config: c}).DialContext(ctx, "tcp", addr)
	}
}

// invalidCerts returns certificates that must be rejected.
func invalidCerts(t *testing.T, p *pki) map[string]*tls.Certificate {
	other := newPKI(t)
	return map[string]*tls.Certificate{
		"expired":              p.issueKeyPair("expired", certgen.Options{Role: certgen.Server, NotBefore: time.Now().Add(-2 * time.Hour)}),
		"not yet valid":        p.issueKeyPair("early", certgen.Options{Role: certgen.Server, NotBefore: time.Now().Add(time.Hour)}),
		"of another authority": other.issueKeyPair("foreign", certgen.Options{Role: certgen.Server}),
		"for another host":     p.issueKeyPair("dc2", certgen.Options{Role: certgen.Server, Datacenter: "dc2"}),
		"of a client":          p.issueKeyPair("client", certgen.Options{Role: certgen.Client}),
		"of the command line":  p.issueKeyPair("cli", certgen.Options{Role: certgen.CLI}),
	}
}

// TestWrongPeersAreRejected connects with every wrong certificate, for both protocols of the port.
// The log must contain the peer and the reason.
func TestWrongPeersAreRejected(t *testing.T) {
	p := newPKI(t)
	log, logger := newLogLines()
	port := startPort(t, p.newTLSStore(logger, nil), logger, log)
	bad := invalidCerts(t, p)
	why := map[string]string{
		"expired": "expired", "not yet valid": "is not valid until", "of another authority": "does not trust",
		"for another host": "server.dc2.consul, localhost, 127.0.0.1, not server.dc1.consul", "of a client": "client.dc1.consul", "of the command line": "cli.dc1.consul",
	}
	for name, protocol := range map[string]string{"Raft": tlsconf.ProtocolRaft, "RPC": tlsconf.ProtocolRPC} {
		t.Run(name+" with the right certificate", func(t *testing.T) {
			if err := port.tryProtocol(t, name, p.newTLSStore(logger, nil).Dialer(protocol, dialTCP), forServers); err != nil {
				t.Error(err)
			}
		})
		for what, cert := range bad {
			t.Run(name+" with a certificate "+what, func(t *testing.T) {
				err := port.tryProtocol(t, name, overTLS(protocol, cert), forServers)
				if err == nil {
					t.Fatal("the connection was accepted")
				}
				authentic := what == "for another host" || what == "of a client" || what == "of the command line"
				if name == "RPC" && authentic { // it may call methods that are not for servers only
					if !failure.Is(err, failure.PermissionDenied) {
						t.Errorf("got %v", err)
					}
					log.waitForLine(t, "denied a server-only RPC request", "127.0.0.1:", cert.Leaf.DNSNames[0])
					if err := port.tryProtocol(t, name, overTLS(protocol, cert), echo); err != nil {
						t.Errorf("a method for all agents: %v", err)
					}
					return
				}
				log.waitForLine(t, "rejected RPC connection", "peer=127.0.0.1:", why[what])
			})
		}
		t.Run(name+" without a certificate", func(t *testing.T) {
			if err := port.tryProtocol(t, name, overTLS(protocol, nil), echo); err == nil {
				t.Error("the connection was accepted")
			}
			log.waitForLine(t, "rejected", "peer=127.0.0.1:", "did not present a certificate")
		})
		t.Run(name+" in plain text", func(t *testing.T) {
			if err := port.tryProtocol(t, name, dialTCP, echo); err == nil {
				t.Error("the connection was accepted")
			}
			log.waitForLine(t, "rejected", "peer=127.0.0.1:", "peer sent "+name+" traffic without TLS")
		})
		t.Run(name+" announced as the other protocol", func(t *testing.T) {
			lie := map[string]string{"Raft": tlsconf.ProtocolRPC, "RPC": tlsconf.ProtocolRaft}[name]
			if err := port.tryProtocol(t, name, overTLS(lie, p.issueKeyPair("s", certgen.Options{Role: certgen.Server})), echo); err == nil {
				t.Error("the connection was accepted")
			}
			log.waitForLine(t, "rejected", "negotiated "+lie)
		})
		t.Run(name+" over TLS without a protocol", func(t *testing.T) {
			dial := func(ctx context.Context, addr string) (net.Conn, error) {
				return (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*p.issueKeyPair("s", certgen.Options{Role: certgen.Server})}}}).DialContext(ctx, "tcp", addr)
			}
			if err := port.tryProtocol(t, name, dial, echo); err == nil {
				t.Error("the connection was accepted")
			}
			log.waitForLine(t, "rejected", "did not negotiate a supported ALPN protocol")
		})
	}
	t.Run("signing while it is disabled", func(t *testing.T) {
		if err := port.tryProtocol(t, "RPC", overTLS(tlsconf.ProtocolSign, nil), echo); err == nil {
			t.Error("the connection was accepted")
		}
		log.waitForLine(t, "rejected", "could not agree on an application protocol")
	})
}

// startImpostor accepts connections like a server, with any certificate.
func startImpostor(t *testing.T, cert *tls.Certificate, protocol string) string {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{*cert}, NextProtos: []string{protocol}})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_ = c.(*tls.Conn).Handshake() // must fail
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return l.Addr().String()
}

// TestWrongServersAreRejected connects to servers with every wrong certificate.
func TestWrongServersAreRejected(t *testing.T) {
	p := newPKI(t)
	why := map[string]string{
		"expired": "expired on", "not yet valid": "is not valid until", "of another authority": "does not trust",
		"for another host": "not server.dc1.consul", "of a client": "not server.dc1.consul", "of the command line": "not server.dc1.consul",
	}
	log, logger := newLogLines()
	s := p.newTLSStore(logger, nil)
	for name, protocol := range map[string]string{"Raft": tlsconf.ProtocolRaft, "RPC": tlsconf.ProtocolRPC} {
		for what, cert := range invalidCerts(t, p) {
			t.Run(name+" to a server with a certificate "+what, func(t *testing.T) {
				addr := startImpostor(t, cert, protocol)
				_, err := s.Dialer(protocol, dialTCP)(t.Context(), addr)
				if err == nil || !strings.Contains(err.Error(), addr) || !strings.Contains(err.Error(), why[what]) {
					t.Errorf("got %v", err)
				}
				log.waitForLine(t, "failed to open TLS connection to server", "peer="+addr, why[what])
			})
		}
		t.Run(name+" to a port of another program", func(t *testing.T) {
			addr := startImpostor(t, p.issueKeyPair("web", certgen.Options{Role: certgen.Server}), "h2")
			if _, err := s.Dialer(protocol, dialTCP)(t.Context(), addr); err == nil || !strings.Contains(err.Error(), "could not agree on an application protocol") {
				t.Errorf("got %v", err)
			}
		})
		t.Run(name+" over TLS to a port in plain text", func(t *testing.T) {
			theirs, theirLogger := newLogLines()
			plainPort := startPort(t, nil, theirLogger, theirs)
			err := plainPort.tryProtocol(t, name, s.Dialer(protocol, dialTCP), echo)
			if err == nil || !strings.Contains(err.Error(), "or not using TLS on this port") {
				t.Errorf("got %v", err)
			}
			theirs.waitForLine(t, "rejected", "peer=127.0.0.1:", "peer uses TLS, but this server has no certificate")
		})
	}
}

func TestTLSIsOptionalWhileItIsIntroduced(t *testing.T) {
	p := newPKI(t)
	log, logger := newLogLines()
	mixed := p.newTLSStore(logger, func(c *tlsconf.Config) { c.InternalRPC.VerifyIncoming = false })
	port := startPort(t, mixed, logger, log)
	for name, protocol := range map[string]string{"Raft": tlsconf.ProtocolRaft, "RPC": tlsconf.ProtocolRPC} {
		for how, dial := range map[string]Dialer{
			"plain text": p.newTLSStore(logger, func(c *tlsconf.Config) {
				c.InternalRPC.VerifyIncoming, c.InternalRPC.VerifyOutgoing, c.InternalRPC.VerifyServerHostname = false, false, false
			}).Dialer(protocol, dialTCP),
			"TLS": p.newTLSStore(logger, nil).Dialer(protocol, dialTCP),
		} {
			t.Run(name+" in "+how, func(t *testing.T) {
				if err := port.tryProtocol(t, name, dial, forServers); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// TestRejectedAgentLogsTheReason requires that a rejected agent also logs the rejection, although its side of the
// handshake had succeeded.
func TestRejectedAgentLogsTheReason(t *testing.T) {
	p := newPKI(t)
	theirs, theirLogger := newLogLines()
	port := startPort(t, p.newTLSStore(theirLogger, nil), theirLogger, theirs)
	log, logger := newLogLines()
	bare := p.newTLSStore(logger, func(c *tlsconf.Config) {
		c.Server, c.InternalRPC.CertFile, c.InternalRPC.KeyFile = false, "", ""
	})
	for name, protocol := range map[string]string{"Raft": tlsconf.ProtocolRaft, "RPC": tlsconf.ProtocolRPC} {
		if err := port.tryProtocol(t, name, bare.Dialer(protocol, dialTCP), echo); err == nil {
			t.Errorf("the connection for %s was accepted", name)
		}
		log.waitForLine(t, "server rejected this agent", "peer="+port.addr, "the remote side requires a client certificate")
	}
}

// TestPlainTextToAPortWithTLS connects without TLS to a server that requires it. The server only closes the connection,
// so the dialing agent's error must name the possible cause.
func TestPlainTextToAPortWithTLS(t *testing.T) {
	p := newPKI(t)
	log, logger := newLogLines()
	port := startPort(t, p.newTLSStore(logger, nil), logger, log)
	plain := p.newTLSStore(slog.New(slog.DiscardHandler), func(c *tlsconf.Config) {
		c.Server, c.InternalRPC = false, tlsconf.Settings{}
	})
	for name, protocol := range map[string]string{"Raft": tlsconf.ProtocolRaft, "RPC": tlsconf.ProtocolRPC} {
		err := port.tryProtocol(t, name, plain.Dialer(protocol, dialTCP), echo)
		if err == nil || !strings.Contains(err.Error(), "it may require TLS, which is not enabled on this agent (see tls.internal_rpc.verify_outgoing)") {
			t.Errorf("%s: %v", name, err)
		}
	}
	open := startPort(t, plain, logger, log)
	if err := open.tryProtocol(t, "RPC", plain.Dialer(tlsconf.ProtocolRPC, dialTCP), echo); err != nil {
		t.Errorf("in plain text on both sides: %v", err)
	}
}

func TestTLSHandshakeIsBounded(t *testing.T) {
	p := newPKI(t)
	log, logger := newLogLines()
	cfg := MuxConfig{Logger: logger, HandshakeTimeout: 50 * time.Millisecond, Security: p.newTLSStore(logger, nil)}
	m, _ := startMux(t, cfg)
	c := mustDial(t, m.cfg.Listener.Addr().String())
	if _, err := c.Write([]byte{firstByteTLS, 3, 1}); err != nil { // the rest of the handshake never follows
		t.Fatal(err)
	}
	wantClosedByPeer(t, c)
	log.waitForLine(t, "rejected", "timed out")
}

func TestExplainedErrorsKeepTheirCause(t *testing.T) {
	p := newPKI(t)
	addr := startImpostor(t, newPKI(t).issueKeyPair("x", certgen.Options{Role: certgen.Server}), tlsconf.ProtocolRPC)
	_, err := p.newTLSStore(nil, nil).Dialer(tlsconf.ProtocolRPC, dialTCP)(t.Context(), addr)
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); !ok {
		t.Errorf("got %v", err)
	}
	_, err = p.newTLSStore(nil, nil).Dialer(tlsconf.ProtocolRPC, dialTCP)(t.Context(), closedAddress)
	if _, ok := errors.AsType[*net.OpError](err); !ok {
		t.Errorf("got %v", err)
	}
}
