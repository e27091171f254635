package tlsconf

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// The protocols over TLS on the port that agents share, with their ALPN names. Agents of different
// versions use the same names: never change one.
const (
	ProtocolRaft = "ctl-raft" // between servers
	ProtocolRPC  = "ctl-rpc"  // calls of any agent to a server
	// ProtocolSign is the only call that an agent without a certificate may make. It requests one.
	ProtocolSign = "ctl-sign"
)

// Config describes a Store.
type Config struct {
	// InternalRPC is for the port that agents share, HTTPS for the HTTP API.
	InternalRPC, HTTPS Settings
	// ServesHTTPS is whether the agent serves HTTPS. If not, the settings of HTTPS are ignored.
	ServesHTTPS bool
	// GRPC is for proxies on ports.grpc_tls. It is ignored unless ServesGRPC is true.
	GRPC       Settings
	ServesGRPC bool
	// Server is whether this agent is a server. Its certificate must then have the server's name if
	// verify_server_hostname is set.
	Server             bool
	Datacenter, Domain string
	// Automatic is whether this agent gets its certificate from the servers: see SetAutomatic.
	Automatic bool
	// Signs is whether this server signs certificates for agents without one.
	Signs bool
	// HandshakeTimeout limits the handshakes that this agent begins; zero is 5 s.
	HandshakeTimeout time.Duration
	Logger           *slog.Logger
	// Now is the clock; nil is the system's.
	Now func() time.Time
}

// Store holds the active certificates. The TLS configurations that it returns always use them. Any
// number of goroutines may call its methods.
type Store struct {
	cfg     Config
	log     *slog.Logger
	journal *Journal
	rules   struct{ rpc, https, grpc rules }

	mu   sync.Mutex // held while a new state is created from the old one
	now  atomic.Pointer[state]
	last error // error of the last reload; guarded by mu
	woke chan struct{}
}

// state has everything that is active at one moment. It never changes.
type state struct {
	rpc, https, grpc Settings // the files
	files            [3]material

	automatic *tls.Certificate    // from the servers; nil if there is none
	trusted   []*x509.Certificate // authorities of the cluster

	incoming  *tls.Config // for the shared port; nil without a certificate
	signing   *tls.Config // for ProtocolSign; nil if that is disabled
	secure    *tls.Config // for HTTPS; nil without a certificate
	proxies   *tls.Config // for gRPC; nil without a certificate
	outgoing  map[string]*tls.Config
	fileRoots *x509.CertPool // from files, for internal_rpc; nil if there are none
	autoRoots *x509.CertPool // of the cluster; nil if there are none
}

const (
	rpcName   = "tls.internal_rpc"
	httpsName = "tls.https"
	grpcName  = "tls.grpc"
)

// New reads the files and returns a Store. It fails if a file cannot be used or if settings
// contradict each other. The error names the setting and the file.
func New(cfg Config) (*Store, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.HandshakeTimeout == 0 {
		cfg.HandshakeTimeout = 5 * time.Second
	}
	cfg.HTTPS, cfg.GRPC = ifServed(cfg.ServesHTTPS, cfg.HTTPS), ifServed(cfg.ServesGRPC, cfg.GRPC)
	s := &Store{cfg: cfg, log: cfg.Logger, journal: NewJournal(cfg.Logger), woke: make(chan struct{}, 1)}
	var err error
	if s.rules.rpc, err = cfg.InternalRPC.rules(rpcName); err != nil {
		return nil, err
	}
	if s.rules.https, err = cfg.HTTPS.rules(httpsName); err != nil {
		return nil, err
	}
	if s.rules.grpc, err = cfg.GRPC.rules(grpcName); err != nil {
		return nil, err
	}
	if err := s.consistent(); err != nil {
		return nil, err
	}
	first, err := s.read(&state{}, cfg.InternalRPC, cfg.HTTPS, cfg.GRPC)
	if err != nil {
		return nil, err
	}
	s.now.Store(first)
	return s, nil
}

// ifServed returns the settings of a protocol, or none if the agent does not serve it.
func ifServed(served bool, s Settings) Settings {
	if !served {
		return Settings{}
	}
	return s
}

// consistent checks the settings that depend on each other.
func (s *Store) consistent() error {
	rpc, https := s.cfg.InternalRPC, s.cfg.HTTPS
	const nothing = "is set, but neither ca_file nor ca_path is: certificates cannot be verified; set one of them"
	switch {
	case s.cfg.Server && rpc.VerifyIncoming && !rpc.hasCA():
		return fmt.Errorf("%s.verify_incoming %s", rpcName, nothing)
	case s.cfg.Server && rpc.VerifyIncoming && !rpc.HasCertificate():
		return fmt.Errorf("%s.verify_incoming is set, but cert_file and key_file are not: no agent could connect to this server; set them", rpcName)
	case s.outgoingTLS() && !rpc.hasCA():
		return fmt.Errorf("%s %s", s.whyOutgoing(), nothing)
	case s.cfg.Signs && !rpc.HasCertificate():
		return fmt.Errorf("auto_encrypt.allow_tls is set, but this server has no certificate: set %s.cert_file and key_file, or those of tls.defaults", rpcName)
	case s.cfg.ServesHTTPS && !https.HasCertificate() && !s.cfg.Automatic:
		return fmt.Errorf("ports.https is on, but the agent has no certificate for it: set %s.cert_file and key_file, or those of tls.defaults", httpsName)
	case s.cfg.ServesHTTPS && https.VerifyIncoming && !https.hasCA():
		return fmt.Errorf("%s.verify_incoming %s", httpsName, nothing)
	case s.cfg.GRPC.VerifyIncoming && !s.cfg.GRPC.hasCA():
		return fmt.Errorf("%s.verify_incoming %s", grpcName, nothing)
	}
	return nil
}

// outgoingTLS reports whether connections to servers use TLS.
func (s *Store) outgoingTLS() bool {
	return s.cfg.InternalRPC.VerifyOutgoing || s.cfg.InternalRPC.VerifyServerHostname || s.cfg.Automatic
}

// whyOutgoing returns the setting that requires TLS for them.
func (s *Store) whyOutgoing() string {
	switch {
	case s.cfg.InternalRPC.VerifyOutgoing:
		return rpcName + ".verify_outgoing"
	case s.cfg.InternalRPC.VerifyServerHostname:
		return rpcName + ".verify_server_hostname"
	}
	return "auto_encrypt.tls"
}

// demandsRole reports whether servers must prove their role.
func (s *Store) demandsRole() bool {
	return s.cfg.InternalRPC.VerifyServerHostname && s.cfg.InternalRPC.VerifyIncoming
}

// ServerName returns the name that a server's certificate must contain.
func (s *Store) ServerName() string { return certgen.Server.DNSName(s.cfg.Datacenter, s.cfg.Domain) }

// read returns a new state from the files, with the other values of old.
func (s *Store) read(old *state, rpc, https, grpc Settings) (*state, error) {
	now := s.cfg.Now()
	next := &state{rpc: rpc, https: https, grpc: grpc, automatic: old.automatic, trusted: old.trusted}
	var warnings []string
	for i, b := range []struct {
		name string
		set  Settings
	}{{rpcName, rpc}, {httpsName, https}, {grpcName, grpc}} {
		m, more, err := loader{b.name, now}.load(b.set)
		if err != nil {
			return nil, err
		}
		next.files[i] = m
		warnings = append(warnings, more...)
	}
	if err := s.ownRole(next.files[0]); err != nil {
		return nil, err
	}
	s.build(next)
	if !next.differs(old) {
		return next, nil // the warnings have been logged already
	}
	for _, w := range slices.Compact(warnings) {
		s.log.Warn(w)
	}
	if m := next.files[0]; m.cert != nil && next.fileRoots != nil {
		if err := s.leadsTo(m.cert.Leaf, intermediatesOf(m.cert), next.fileRoots, x509.ExtKeyUsageAny, ""); err != nil {
			s.log.Warn("the agent's certificate was not issued by its own authorities: agents with the same ca_file refuse it", "file", m.source, "error", Explain(err))
		}
	}
	return next, nil
}

// differs reports whether the files have other contents than in old.
func (st *state) differs(old *state) bool {
	return !slices.EqualFunc(st.files[:], old.files[:], func(a, b material) bool { return a.digest == b.digest })
}

// ownRole fails if this server's own certificate is not one of a server.
func (s *Store) ownRole(m material) error {
	if !s.cfg.Server || m.cert == nil {
		return nil
	}
	leaf := m.cert.Leaf
	for _, u := range []struct {
		usage x509.ExtKeyUsage
		text  string
	}{{x509.ExtKeyUsageServerAuth, "server"}, {x509.ExtKeyUsageClientAuth, "client"}} {
		used := s.cfg.InternalRPC.VerifyIncoming || u.usage == x509.ExtKeyUsageServerAuth
		if used && len(leaf.ExtKeyUsage) > 0 && !slices.Contains(leaf.ExtKeyUsage, u.usage) && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny) {
			return fmt.Errorf("%s.cert_file: %s: the certificate cannot be used as a TLS %s (extended key usage), which a server needs", rpcName, m.source, u.text)
		}
	}
	if !s.cfg.InternalRPC.VerifyServerHostname {
		return nil
	}
	if err := leaf.VerifyHostname(s.ServerName()); err != nil {
		return fmt.Errorf("%s.cert_file: %s: the certificate is for %s, not for %s, as verify_server_hostname requires for a server; create one with ctl tls cert create -server -dc %s -domain %s",
			rpcName, m.source, names(leaf), s.ServerName(), s.cfg.Datacenter, certgen.NormalizeDomain(s.cfg.Domain))
	}
	return nil
}

// intermediatesOf returns the intermediate certificates of a chain.
func intermediatesOf(c *tls.Certificate) []*x509.Certificate {
	var out []*x509.Certificate
	for _, der := range c.Certificate[1:] {
		if x, err := x509.ParseCertificate(der); err == nil { // cannot fail: the bytes have been parsed before
			out = append(out, x)
		}
	}
	return out
}

func poolOf(lists ...[]*x509.Certificate) *x509.CertPool {
	p, n := x509.NewCertPool(), 0
	for _, list := range lists {
		for _, c := range list {
			p.AddCert(c)
			n++
		}
	}
	if n == 0 {
		return nil
	}
	return p
}

// build creates the TLS configurations of a state.
func (s *Store) build(st *state) {
	rpc := st.files[0]
	st.fileRoots, st.autoRoots = poolOf(rpc.roots), poolOf(st.trusted)
	base := func(r rules, cert *tls.Certificate) *tls.Config {
		c := &tls.Config{MinVersion: r.min, CipherSuites: r.suites, Time: s.cfg.Now} //nolint:gosec // chosen by the operator
		if cert != nil {
			c.Certificates = []tls.Certificate{*cert}
			// Sessions can be resumed while this state is active, but not after a change of
			// certificates or authorities.
			var key [32]byte
			rand.Read(key[:]) // never fails: it ends the process instead
			c.SetSessionTicketKeys([][32]byte{key})
		}
		return c
	}
	if rpc.cert != nil {
		st.incoming = base(s.rules.rpc, rpc.cert)
		st.incoming.NextProtos = []string{ProtocolRPC, ProtocolRaft}
		if s.cfg.InternalRPC.VerifyIncoming {
			st.incoming.ClientAuth = tls.RequireAndVerifyClientCert
			st.incoming.ClientCAs = poolOf(rpc.roots, st.trusted)
		}
		st.incoming.VerifyConnection = func(c tls.ConnectionState) error { return s.admit(st, c) }
		if s.cfg.Signs {
			st.signing = base(s.rules.rpc, rpc.cert)
			st.signing.NextProtos = []string{ProtocolSign}
		}
	}
	forClients := func(r rules, set Settings, m material) *tls.Config {
		own := cmp.Or(m.cert, st.automatic)
		if own == nil {
			return nil
		}
		c := base(r, own)
		c.NextProtos = []string{"h2", "http/1.1"}
		if set.VerifyIncoming {
			c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, poolOf(m.roots)
		}
		return c
	}
	st.secure = forClients(s.rules.https, s.cfg.HTTPS, st.files[1])
	st.proxies = forClients(s.rules.grpc, s.cfg.GRPC, st.files[2])
	if !s.outgoingTLS() {
		return
	}
	st.outgoing = map[string]*tls.Config{}
	for _, protocol := range []string{ProtocolRPC, ProtocolRaft, ProtocolSign} {
		c := base(s.rules.rpc, nil)
		c.NextProtos = []string{protocol}
		c.ClientSessionCache = tls.NewLRUClientSessionCache(64)
		c.ServerName = s.ServerName()
		// The code below verifies the chain, because a server is identified by its role, not by its
		// address.
		c.InsecureSkipVerify = true //nolint:gosec // see VerifyConnection
		c.VerifyConnection = func(cs tls.ConnectionState) error { return s.trust(st, protocol, cs) }
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			switch {
			case protocol == ProtocolSign:
			case st.automatic != nil:
				return st.automatic, nil
			case rpc.cert != nil:
				return rpc.cert, nil
			}
			return &tls.Certificate{}, nil
		}
		st.outgoing[protocol] = c
	}
}

// admit decides whether to accept a connection to the shared port.
func (s *Store) admit(st *state, c tls.ConnectionState) error {
	id, err := s.identify(st, c.PeerCertificates, c.VerifiedChains)
	if err != nil {
		return err
	}
	if c.NegotiatedProtocol == ProtocolRaft && s.demandsRole() && !id.Server {
		return notServer(c.PeerCertificates, s.ServerName(), "only servers take part in Raft")
	}
	return nil
}

func notServer(certs []*x509.Certificate, want, why string) error {
	if len(certs) == 0 {
		return &explained{text: "it presents no certificate; " + why, err: errRole}
	}
	return &explained{text: fmt.Sprintf("its certificate is for %s, not for %s; %s", names(certs[0]), want, why), err: errRole}
}

var errRole = errors.New("tls: the certificate is not a server's")

// trust decides whether to use a connection to a server.
func (s *Store) trust(st *state, protocol string, c tls.ConnectionState) error {
	if len(c.PeerCertificates) == 0 {
		return errors.New("it presents no certificate")
	}
	leaf, rest := c.PeerCertificates[0], c.PeerCertificates[1:]
	roots := poolOf(st.files[0].roots, st.trusted)
	host := ""
	if s.cfg.InternalRPC.VerifyServerHostname {
		host = c.ServerName // that of the server's datacenter
	}
	chains, err := s.chains(leaf, rest, roots, x509.ExtKeyUsageServerAuth, host)
	if err != nil {
		return err
	}
	id, err := s.identify(st, c.PeerCertificates, chains)
	if err != nil {
		return err
	}
	if id.Automatic {
		return notServer(c.PeerCertificates, s.ServerName(), "a client agent cannot act as a server")
	}
	if c.NegotiatedProtocol != protocol {
		return &explained{text: "it uses TLS, but is not the cluster port of an agent", err: errRole}
	}
	return nil
}

func (s *Store) chains(leaf *x509.Certificate, rest []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage, host string) ([][]*x509.Certificate, error) {
	if roots == nil {
		roots = x509.NewCertPool() // no authority; nil would be those of the system
	}
	middle := x509.NewCertPool()
	for _, c := range rest {
		middle.AddCert(c)
	}
	return leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: middle, CurrentTime: s.cfg.Now(), KeyUsages: []x509.ExtKeyUsage{usage}, DNSName: host,
	})
}

func (s *Store) leadsTo(leaf *x509.Certificate, rest []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage, host string) error {
	_, err := s.chains(leaf, rest, roots, usage, host)
	return err
}

// Peer is the holder of a verified certificate.
type Peer struct {
	// Name is the name in texts.
	Name string
	// Server is whether the peer may act as a server.
	Server bool
	// Automatic is whether the cluster's own authority signed the certificate. The holder is then a
	// client agent.
	Automatic bool
	// RemoteServer is whether the peer is a server of another datacenter. It never implies Server.
	RemoteServer bool
	// Node is the node of this datacenter that the certificate of a client agent proves, in lower case. It is "" if
	// the certificate has no node identity.
	Node string
}

// identify returns the holder of a verified certificate. chains are the chains that verified it;
// there are none if no certificate was required.
func (s *Store) identify(st *state, certs []*x509.Certificate, chains [][]*x509.Certificate) (Peer, error) {
	if len(certs) == 0 {
		return Peer{}, nil
	}
	leaf := certs[0]
	p := Peer{Name: names(leaf), Server: leaf.VerifyHostname(s.ServerName()) == nil}
	p.Automatic = !slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool {
		// The leader of a secondary datacenter has such an intermediate, and can sign any name with it.
		if len(chain) > 2 && slices.ContainsFunc(chain[1:len(chain)-1], isMeshCA) {
			return false
		}
		root := chain[len(chain)-1]
		// An operator may use the authority of the files as the cluster's root. The certificates
		// that it signs for the cluster always contain an identity.
		byHand := len(leaf.URIs) == 0 && slices.ContainsFunc(st.files[0].roots, root.Equal)
		return byHand || !slices.ContainsFunc(st.trusted, root.Equal)
	})
	var datacenter string // of a client agent with a certificate from the cluster's CA
	client := slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool {
		ofAgent := u.Scheme == "spiffe" && strings.HasPrefix(u.Path, "/agent/client/")
		if ofAgent {
			datacenter, _, _ = strings.Cut(strings.TrimPrefix(u.Path, "/agent/client/dc/"), "/")
		}
		return ofAgent
	})
	service := slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool {
		return u.Scheme == "spiffe" && strings.HasPrefix(u.Path, "/ns/") && strings.Contains(u.Path, "/svc/")
	})
	if service || p.Automatic && !client {
		return p, &explained{text: fmt.Sprintf("its certificate is for %s: the cluster's authority issued it for a service, not for an agent", names(leaf)), err: errRole}
	}
	if !client {
		p.Node = certgen.ClientNodeName(leaf, s.cfg.Datacenter, s.cfg.Domain)
		p.RemoteServer = !p.Server && certgen.HasServerName(leaf, s.cfg.Domain)
		return p, nil
	}
	p.Server, p.Automatic = false, true
	if strings.EqualFold(datacenter, s.cfg.Datacenter) {
		// The agent chose the DNS names and the node ID itself. Only the subject was authorized by the leader.
		p.Node = strings.ToLower(leaf.Subject.CommonName)
	}
	return p, nil
}

// isMeshCA reports whether c is a CA certificate that a cluster created for its trust domain.
func isMeshCA(c *x509.Certificate) bool {
	return slices.ContainsFunc(c.URIs, func(u *url.URL) bool {
		return u.Scheme == "spiffe" && strings.HasSuffix(u.Host, ".consul")
	})
}

// Peer returns the other side of a connection to the shared port. Without TLS or a required
// certificate the other side is unknown; Server is then true if servers do not have to prove their
// role.
func (s *Store) Peer(c *tls.ConnectionState) Peer {
	var p Peer
	if c != nil {
		p, _ = s.identify(s.now.Load(), c.PeerCertificates, c.VerifiedChains) // admit has checked it
	}
	if !s.demandsRole() && !p.Automatic {
		p.Server, p.RemoteServer = true, false
	}
	return p
}

// Incoming returns the configuration of the shared port, or nil if this agent has no certificate
// for it. Each handshake uses the state at its beginning.
func (s *Store) Incoming() *tls.Config {
	if s.now.Load().incoming == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { //nolint:gosec // the inner configuration has the version
		st := s.now.Load()
		if st.signing != nil && slices.Contains(hello.SupportedProtos, ProtocolSign) {
			return st.signing, nil
		}
		return st.incoming, nil
	}}
}

// HTTPS returns the configuration of the HTTP API over TLS. Handshakes fail until there is a
// certificate, which the agent may still be requesting from the servers.
func (s *Store) HTTPS() *tls.Config {
	return s.forClients(func(st *state) *tls.Config { return st.secure })
}

// GRPC is like HTTPS, for the connections of proxies.
func (s *Store) GRPC() *tls.Config {
	return s.forClients(func(st *state) *tls.Config { return st.proxies })
}

// forClients returns a configuration that selects one of the current state for each handshake.
func (s *Store) forClients(of func(*state) *tls.Config) *tls.Config {
	return &tls.Config{ //nolint:gosec // the inner configuration has the version
		NextProtos: []string{"h2", "http/1.1"},
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			if c := of(s.now.Load()); c != nil {
				return c, nil
			}
			return nil, errors.New("this agent has no certificate yet")
		},
	}
}

// Client returns a configuration for connections from this agent to other programs than agents. It
// has the agent's certificate, and trusts the authorities in its files or else those of the system.
// It is a copy of the current state, which the caller may change.
func (s *Store) Client() *tls.Config {
	st := s.now.Load()
	c := &tls.Config{MinVersion: s.rules.rpc.min, CipherSuites: s.rules.rpc.suites, Time: s.cfg.Now, RootCAs: st.fileRoots} //nolint:gosec // the operator's choice
	own := st.files[0].cert
	if own == nil {
		own = st.automatic
	}
	if own != nil {
		c.Certificates = []tls.Certificate{*own}
	}
	return c
}

// Required reports whether the shared port accepts only TLS.
func (s *Store) Required() bool { return s.cfg.InternalRPC.VerifyIncoming }

// Journal returns the log of refused connections.
func (s *Store) Journal() *Journal { return s.journal }

// Dial is a function that opens a connection.
type Dial = func(ctx context.Context, addr string) (net.Conn, error)

// Dialer returns a function that opens connections to servers for a protocol. They are those of
// dial, with TLS if the settings require it. The journal logs failed handshakes.
func (s *Store) Dialer(protocol string, dial Dial) Dial { return s.DialerTo("", protocol, dial) }

// DialerTo is like Dialer for the servers of another datacenter.
func (s *Store) DialerTo(datacenter, protocol string, dial Dial) Dial {
	if !s.outgoingTLS() {
		return detectTLS(dial)
	}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if s.cfg.Automatic && protocol != ProtocolSign && !s.hasOwn() {
			return nil, errors.New("this agent has no certificate yet: it is requesting one from the servers (auto_encrypt)")
		}
		raw, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		conn := tls.Client(raw, s.outgoing(datacenter, protocol))
		ctx, cancel := context.WithTimeout(ctx, s.cfg.HandshakeTimeout)
		defer cancel()
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = raw.Close() // it is of no use
			if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				err = fmt.Errorf("the TLS handshake timed out: %w", err)
			} else {
				s.journal.RefusedBy("could not open a TLS connection to a server", addr, err)
			}
			return nil, fmt.Errorf("TLS with the server at %s: %w", addr, Explain(err))
		}
		return &outgoingConn{Conn: conn, addr: addr, journal: s.journal}, nil
	}
}

// outgoing returns the settings for connections to the servers of a datacenter; "" is this agent's.
func (s *Store) outgoing(datacenter, protocol string) *tls.Config {
	c := s.now.Load().outgoing[protocol]
	if datacenter != "" {
		c = c.Clone()
		c.ServerName = certgen.Server.DNSName(datacenter, s.cfg.Domain)
	}
	return c
}

// hasOwn reports whether this agent has a certificate.
func (s *Store) hasOwn() bool {
	st := s.now.Load()
	return st.automatic != nil || st.files[0].cert != nil
}

// outgoingConn detects a server that refuses this agent. With TLS 1.3 the refusal arrives only
// after the handshake has ended on this side.
type outgoingConn struct {
	*tls.Conn
	addr    string
	journal *Journal
	begun   bool // whether data was received; only Read uses it, in one goroutine at a time
}

// Read implements net.Conn.
func (c *outgoingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.begun {
		if err != nil && strings.Contains(err.Error(), "remote error: tls:") {
			c.journal.RefusedBy("a server refused this agent", c.addr, err)
			err = Explain(err)
		}
		c.begun = n > 0
	}
	return n, err
}

// SetAutomatic activates a certificate from the servers, and trusts the authorities of the cluster.
func (s *Store) SetAutomatic(cert *tls.Certificate, trusted []*x509.Certificate) {
	s.change(func(st *state) { st.automatic, st.trusted = cert, trusted })
}

// SetTrusted replaces the authorities of the cluster. They sign certificates of client agents,
// never of servers.
func (s *Store) SetTrusted(trusted []*x509.Certificate) {
	s.change(func(st *state) { st.trusted = trusted })
}

func (s *Store) change(set func(*state)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.now.Load()
	next := &state{rpc: old.rpc, https: old.https, grpc: old.grpc, files: old.files, automatic: old.automatic, trusted: old.trusted}
	set(next)
	s.build(next)
	s.now.Store(next)
}

// Prepare reads the files of a new configuration. If one of them cannot be used, it fails and
// changes nothing. Otherwise commit activates them. The new settings only determine the files;
// rules change with a restart.
func (s *Store) Prepare(rpc, https, grpc Settings) (commit func(), err error) {
	old := s.now.Load()
	rpc, https = withFiles(s.cfg.InternalRPC, rpc), withFiles(s.cfg.HTTPS, ifServed(s.cfg.ServesHTTPS, https))
	grpc = withFiles(s.cfg.GRPC, ifServed(s.cfg.ServesGRPC, grpc))
	for _, b := range []struct {
		name     string
		old, new Settings
	}{{rpcName, old.rpc, rpc}, {httpsName, old.https, https}, {grpcName, old.grpc, grpc}} {
		if b.old.HasCertificate() != b.new.HasCertificate() || b.old.hasCA() != b.new.hasCA() {
			return nil, fmt.Errorf("%s: a reload cannot enable or disable TLS: restart the agent", b.name)
		}
	}
	fresh, err := s.read(old, rpc, https, grpc)
	if err != nil {
		return nil, err
	}
	return func() { s.commit(fresh) }, nil
}

func withFiles(rules, files Settings) Settings {
	rules.CAFile, rules.CAPath, rules.CertFile, rules.KeyFile = files.CAFile, files.CAPath, files.CertFile, files.KeyFile
	return rules
}

// commit activates a new state.
func (s *Store) commit(fresh *state) {
	s.mu.Lock()
	old := s.now.Load()
	changed := fresh.differs(old)
	if changed || old.rpc != fresh.rpc || old.https != fresh.https || old.grpc != fresh.grpc {
		next := &state{rpc: fresh.rpc, https: fresh.https, grpc: fresh.grpc, files: fresh.files, automatic: old.automatic, trusted: old.trusted}
		s.build(next)
		s.now.Store(next)
	}
	s.last = nil
	s.mu.Unlock()
	if changed {
		for _, c := range s.certificates() {
			s.log.Info("loaded a certificate", "file", c.source, "subject", c.cert.Leaf.Subject.String(), "until", day(c.cert.Leaf.NotAfter))
		}
	}
	select {
	case s.woke <- struct{}{}: // the set of files may have changed
	default:
	}
}

// certificates returns this agent's own certificates, each file once.
func (s *Store) certificates() []material {
	var all []material
	st := s.now.Load()
	for _, m := range st.files {
		if m.cert != nil && !slices.ContainsFunc(all, func(o material) bool { return o.source == m.source }) {
			all = append(all, m)
		}
	}
	if st.automatic != nil {
		all = append(all, material{cert: st.automatic, source: "auto_encrypt"})
	}
	return all
}

// Expiry returns when the first of this agent's certificates expires, and false if there is none.
func (s *Store) Expiry() (at time.Time, ok bool) {
	for _, m := range s.certificates() {
		if end := m.cert.Leaf.NotAfter; !ok || end.Before(at) {
			at, ok = end, true
		}
	}
	return at, ok
}
