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

// ALPN names of the protocols on the agents' shared port. Agents of different versions use the same names: never change
// one.
const (
	ProtocolRaft = "ctl-raft" // between servers
	ProtocolRPC  = "ctl-rpc"  // RPCs from any agent to a server
	// ProtocolSign requests a certificate. It is the only RPC allowed for an agent without one.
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
	// Server is whether this agent is a server. If verify_server_hostname is set, its certificate must then contain the
	// server name.
	Server             bool
	Datacenter, Domain string
	// AutoEncrypt is whether this agent gets its certificate from the servers: see SetAutoEncryptCert.
	AutoEncrypt bool
	// SignsCerts is whether this server signs certificates for agents without one.
	SignsCerts bool
	// HandshakeTimeout limits outgoing handshakes; zero means 5 s.
	HandshakeTimeout time.Duration
	Logger           *slog.Logger
	// Now is the clock; nil is the system's.
	Now func() time.Time
}

// Store holds the active certificates. The TLS configurations that it returns always use them. It is safe for
// concurrent use.
type Store struct {
	cfg        Config
	log        *slog.Logger
	failureLog *FailureLog
	params     struct{ rpc, https, grpc handshakeParams }

	mu           sync.Mutex // held while a new state is created from the old one
	current      atomic.Pointer[activeCerts]
	lastErr      error // error of the last reload; guarded by mu
	filesChanged chan struct{}
}

// activeCerts is an immutable snapshot of the active certificates and configurations.
type activeCerts struct {
	rpc, https, grpc Settings // the files
	files            [3]certBundle

	autoCert   *tls.Certificate // from the servers; nil if there is none
	clusterCAs []*x509.Certificate

	incoming    *tls.Config // for the shared port; nil without a certificate
	signing     *tls.Config // for ProtocolSign; nil if that is disabled
	httpsConfig *tls.Config // for HTTPS; nil without a certificate
	grpcConfig  *tls.Config // for gRPC; nil without a certificate
	outgoing    map[string]*tls.Config
	fileRoots   *x509.CertPool // from files, for internal_rpc; nil if there are none
	autoRoots   *x509.CertPool // of the cluster; nil if there are none
}

const (
	rpcName   = "tls.internal_rpc"
	httpsName = "tls.https"
	grpcName  = "tls.grpc"
)

// New reads the files and returns a Store. It fails if a file is invalid or if settings contradict each other. The
// error names the setting and the file.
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
	cfg.HTTPS, cfg.GRPC = settingsIfServed(cfg.ServesHTTPS, cfg.HTTPS), settingsIfServed(cfg.ServesGRPC, cfg.GRPC)
	s := &Store{cfg: cfg, log: cfg.Logger, failureLog: NewFailureLog(cfg.Logger), filesChanged: make(chan struct{}, 1)}
	var err error
	if s.params.rpc, err = cfg.InternalRPC.parseHandshakeParams(rpcName); err != nil {
		return nil, err
	}
	if s.params.https, err = cfg.HTTPS.parseHandshakeParams(httpsName); err != nil {
		return nil, err
	}
	if s.params.grpc, err = cfg.GRPC.parseHandshakeParams(grpcName); err != nil {
		return nil, err
	}
	if err := s.validateSettings(); err != nil {
		return nil, err
	}
	first, err := s.loadCertFiles(&activeCerts{}, cfg.InternalRPC, cfg.HTTPS, cfg.GRPC)
	if err != nil {
		return nil, err
	}
	s.current.Store(first)
	return s, nil
}

// settingsIfServed returns the settings of a protocol, or none if the agent does not serve it.
func settingsIfServed(served bool, s Settings) Settings {
	if !served {
		return Settings{}
	}
	return s
}

// validateSettings checks the settings that depend on each other.
func (s *Store) validateSettings() error {
	rpc, https := s.cfg.InternalRPC, s.cfg.HTTPS
	const nothing = "requires a CA to verify certificates; set ca_file or ca_path"
	switch {
	case s.cfg.Server && rpc.VerifyIncoming && !rpc.hasCA():
		return fmt.Errorf("%s.verify_incoming %s", rpcName, nothing)
	case s.cfg.Server && rpc.VerifyIncoming && !rpc.HasCertificate():
		return fmt.Errorf("%s.verify_incoming requires a server certificate, otherwise no agent can connect; set cert_file and key_file", rpcName)
	case s.usesOutgoingTLS() && !rpc.hasCA():
		return fmt.Errorf("%s %s", s.outgoingTLSSettingName(), nothing)
	case s.cfg.SignsCerts && !rpc.HasCertificate():
		return fmt.Errorf("auto_encrypt.allow_tls requires a server certificate; set cert_file and key_file in %s or tls.defaults", rpcName)
	case s.cfg.ServesHTTPS && !https.HasCertificate() && !s.cfg.AutoEncrypt:
		return fmt.Errorf("ports.https is enabled, but no certificate is configured; set cert_file and key_file in %s or tls.defaults", httpsName)
	case s.cfg.ServesHTTPS && https.VerifyIncoming && !https.hasCA():
		return fmt.Errorf("%s.verify_incoming %s", httpsName, nothing)
	case s.cfg.GRPC.VerifyIncoming && !s.cfg.GRPC.hasCA():
		return fmt.Errorf("%s.verify_incoming %s", grpcName, nothing)
	}
	return nil
}

// usesOutgoingTLS reports whether connections to servers use TLS.
func (s *Store) usesOutgoingTLS() bool {
	return s.cfg.InternalRPC.VerifyOutgoing || s.cfg.InternalRPC.VerifyServerHostname || s.cfg.AutoEncrypt
}

// outgoingTLSSettingName returns the name of the setting that requires TLS for outgoing connections.
func (s *Store) outgoingTLSSettingName() string {
	switch {
	case s.cfg.InternalRPC.VerifyOutgoing:
		return rpcName + ".verify_outgoing"
	case s.cfg.InternalRPC.VerifyServerHostname:
		return rpcName + ".verify_server_hostname"
	}
	return "auto_encrypt.tls"
}

// peersMustProveServerRole reports whether servers must prove their role.
func (s *Store) peersMustProveServerRole() bool {
	return s.cfg.InternalRPC.VerifyServerHostname && s.cfg.InternalRPC.VerifyIncoming
}

// ServerName returns the name that a server's certificate must contain.
func (s *Store) ServerName() string { return certgen.Server.DNSName(s.cfg.Datacenter, s.cfg.Domain) }

// loadCertFiles returns a new state loaded from the files, keeping the other values of old.
func (s *Store) loadCertFiles(old *activeCerts, rpc, https, grpc Settings) (*activeCerts, error) {
	now := s.cfg.Now()
	next := &activeCerts{rpc: rpc, https: https, grpc: grpc, autoCert: old.autoCert, clusterCAs: old.clusterCAs}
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
	if err := s.validateOwnServerCert(next.files[0]); err != nil {
		return nil, err
	}
	s.buildTLSConfigs(next)
	if !next.filesDiffer(old) {
		return next, nil // the warnings have been logged already
	}
	for _, w := range slices.Compact(warnings) {
		s.log.Warn(w)
	}
	if m := next.files[0]; m.cert != nil && next.fileRoots != nil {
		if err := s.verifyChain(m.cert.Leaf, intermediatesOf(m.cert), next.fileRoots, x509.ExtKeyUsageAny, ""); err != nil {
			s.log.Warn("agent certificate is not signed by the configured CA; agents with the same ca_file will reject it", "file", m.source, "error", ExplainError(err))
		}
	}
	return next, nil
}

// filesDiffer reports whether the files' contents differ from those in old.
func (st *activeCerts) filesDiffer(old *activeCerts) bool {
	return !slices.EqualFunc(st.files[:], old.files[:], func(a, b certBundle) bool { return a.digest == b.digest })
}

// validateOwnServerCert fails if this agent is a server and its certificate is not a server certificate.
func (s *Store) validateOwnServerCert(m certBundle) error {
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
			return fmt.Errorf("%s.cert_file: %s: the certificate lacks the TLS %s authentication extended key usage, which servers require", rpcName, m.source, u.text)
		}
	}
	if !s.cfg.InternalRPC.VerifyServerHostname {
		return nil
	}
	if err := leaf.VerifyHostname(s.ServerName()); err != nil {
		return fmt.Errorf("%s.cert_file: %s: the certificate is valid for %s, but verify_server_hostname requires a server "+
			"certificate for %s; create one with `ctl tls cert create -server -dc %s -domain %s`",
			rpcName, m.source, formatCertNames(leaf), s.ServerName(), s.cfg.Datacenter, certgen.NormalizeDomain(s.cfg.Domain))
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

func newCertPool(lists ...[]*x509.Certificate) *x509.CertPool {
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

// buildTLSConfigs creates the TLS configurations of a state.
func (s *Store) buildTLSConfigs(st *activeCerts) {
	rpc := st.files[0]
	st.fileRoots, st.autoRoots = newCertPool(rpc.roots), newCertPool(st.clusterCAs)
	base := func(r handshakeParams, cert *tls.Certificate) *tls.Config {
		c := r.newTLSConfig(s.cfg.Now)
		if cert != nil {
			c.Certificates = []tls.Certificate{*cert}
			// Sessions can be resumed while this state is active, but not after the certificates or CAs change.
			var key [32]byte
			rand.Read(key[:]) // never fails: it crashes the process instead
			c.SetSessionTicketKeys([][32]byte{key})
		}
		return c
	}
	if rpc.cert != nil {
		st.incoming = base(s.params.rpc, rpc.cert)
		st.incoming.NextProtos = []string{ProtocolRPC, ProtocolRaft}
		if s.cfg.InternalRPC.VerifyIncoming {
			st.incoming.ClientAuth = tls.RequireAndVerifyClientCert
			st.incoming.ClientCAs = newCertPool(rpc.roots, st.clusterCAs)
		}
		st.incoming.VerifyConnection = func(c tls.ConnectionState) error { return s.verifyIncomingConn(st, c) }
		if s.cfg.SignsCerts {
			st.signing = base(s.params.rpc, rpc.cert)
			st.signing.NextProtos = []string{ProtocolSign}
		}
	}
	forClients := func(r handshakeParams, set Settings, m certBundle) *tls.Config {
		own := cmp.Or(m.cert, st.autoCert)
		if own == nil {
			return nil
		}
		c := base(r, own)
		c.NextProtos = []string{"h2", "http/1.1"}
		if set.VerifyIncoming {
			c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, newCertPool(m.roots)
		}
		return c
	}
	st.httpsConfig = forClients(s.params.https, s.cfg.HTTPS, st.files[1])
	st.grpcConfig = forClients(s.params.grpc, s.cfg.GRPC, st.files[2])
	if !s.usesOutgoingTLS() {
		return
	}
	st.outgoing = map[string]*tls.Config{}
	for _, protocol := range []string{ProtocolRPC, ProtocolRaft, ProtocolSign} {
		c := base(s.params.rpc, nil)
		c.NextProtos = []string{protocol}
		c.ClientSessionCache = tls.NewLRUClientSessionCache(64)
		c.ServerName = s.ServerName()
		// The code below verifies the chain, because a server is identified by its role, not by its
		// address.
		c.InsecureSkipVerify = true // see VerifyConnection
		c.VerifyConnection = func(cs tls.ConnectionState) error { return s.verifyOutgoingConn(st, protocol, cs) }
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			switch {
			case protocol == ProtocolSign:
			case st.autoCert != nil:
				return st.autoCert, nil
			case rpc.cert != nil:
				return rpc.cert, nil
			}
			return &tls.Certificate{}, nil
		}
		st.outgoing[protocol] = c
	}
}

// verifyIncomingConn decides whether to accept a connection to the shared port.
func (s *Store) verifyIncomingConn(st *activeCerts, c tls.ConnectionState) error {
	id, err := s.identifyPeer(st, c.PeerCertificates, c.VerifiedChains)
	if err != nil {
		return err
	}
	if c.NegotiatedProtocol == ProtocolRaft && s.peersMustProveServerRole() && !id.Server {
		return newNotServerError(c.PeerCertificates, s.ServerName(), "only servers can participate in Raft")
	}
	return nil
}

func newNotServerError(certs []*x509.Certificate, want, why string) error {
	if len(certs) == 0 {
		return &explainedError{text: "the remote side did not present a certificate; " + why, err: errRole}
	}
	return &explainedError{text: fmt.Sprintf("the remote certificate is valid for %s, not %s; %s", formatCertNames(certs[0]), want, why), err: errRole}
}

var errRole = errors.New("tls: not a server certificate")

// verifyOutgoingConn decides whether to use an outgoing connection to a server.
func (s *Store) verifyOutgoingConn(st *activeCerts, protocol string, c tls.ConnectionState) error {
	if len(c.PeerCertificates) == 0 {
		return errors.New("the server did not present a certificate")
	}
	leaf, rest := c.PeerCertificates[0], c.PeerCertificates[1:]
	roots := newCertPool(st.files[0].roots, st.clusterCAs)
	host := ""
	if s.cfg.InternalRPC.VerifyServerHostname {
		host = c.ServerName // the server name in the server's datacenter
	}
	chains, err := s.buildVerifiedChains(leaf, rest, roots, x509.ExtKeyUsageServerAuth, host)
	if err != nil {
		return err
	}
	id, err := s.identifyPeer(st, c.PeerCertificates, chains)
	if err != nil {
		return err
	}
	if id.AutoEncrypt {
		return newNotServerError(c.PeerCertificates, s.ServerName(), "a client agent cannot act as a server")
	}
	if c.NegotiatedProtocol != protocol {
		return &explainedError{text: "the remote side uses TLS, but this is not a ctl server RPC port", err: errRole}
	}
	return nil
}

func (s *Store) buildVerifiedChains(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage, host string) ([][]*x509.Certificate, error) {
	if roots == nil {
		roots = x509.NewCertPool() // no CAs; nil would mean the system roots
	}
	intermediatePool := x509.NewCertPool()
	for _, c := range intermediates {
		intermediatePool.AddCert(c)
	}
	return leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediatePool, CurrentTime: s.cfg.Now(), KeyUsages: []x509.ExtKeyUsage{usage}, DNSName: host,
	})
}

func (s *Store) verifyChain(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage, host string) error {
	_, err := s.buildVerifiedChains(leaf, intermediates, roots, usage, host)
	return err
}

// Peer is the holder of a verified certificate.
type Peer struct {
	// Name identifies the peer in messages.
	Name string
	// Server is whether the peer may act as a server.
	Server bool
	// AutoEncrypt is whether the cluster's built-in CA signed the certificate. The holder is then a client agent.
	AutoEncrypt bool
	// RemoteServer is whether the peer is a server of another datacenter. It never implies Server.
	RemoteServer bool
	// Node is the lower-case node name in this datacenter that a client agent's certificate proves. It is "" if the
	// certificate has no node identity.
	Node string
}

// identifyPeer returns the holder of a verified certificate. chains are the chains that verified it;
// there are none if no certificate was required.
func (s *Store) identifyPeer(st *activeCerts, certs []*x509.Certificate, chains [][]*x509.Certificate) (Peer, error) {
	if len(certs) == 0 {
		return Peer{}, nil
	}
	leaf := certs[0]
	p := Peer{Name: formatCertNames(leaf), Server: leaf.VerifyHostname(s.ServerName()) == nil}
	p.AutoEncrypt = !slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool {
		// The leader of a secondary datacenter has such an intermediate, and can sign any name with it.
		if len(chain) > 2 && slices.ContainsFunc(chain[1:len(chain)-1], isMeshCA) {
			return false
		}
		root := chain[len(chain)-1]
		// An operator may use the CA from the files as the cluster's root. The certificates that it signs for the
		// cluster always contain an identity.
		fromFileCA := len(leaf.URIs) == 0 && slices.ContainsFunc(st.files[0].roots, root.Equal)
		return fromFileCA || !slices.ContainsFunc(st.clusterCAs, root.Equal)
	})
	var datacenter string // of a client agent with a certificate from the cluster's CA
	client := slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool {
		isAgent := u.Scheme == "spiffe" && strings.HasPrefix(u.Path, "/agent/client/")
		if isAgent {
			datacenter, _, _ = strings.Cut(strings.TrimPrefix(u.Path, "/agent/client/dc/"), "/")
		}
		return isAgent
	})
	service := slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool {
		return u.Scheme == "spiffe" && strings.HasPrefix(u.Path, "/ns/") && strings.Contains(u.Path, "/svc/")
	})
	if service || p.AutoEncrypt && !client {
		return p, &explainedError{text: fmt.Sprintf("the remote certificate (%s) was issued by the cluster CA to a service, not to an agent", formatCertNames(leaf)), err: errRole}
	}
	if !client {
		p.Node = certgen.ClientNodeName(leaf, s.cfg.Datacenter, s.cfg.Domain)
		p.RemoteServer = !p.Server && certgen.HasServerName(leaf, s.cfg.Domain)
		return p, nil
	}
	p.Server, p.AutoEncrypt = false, true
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

// Peer identifies the remote end of a connection to the shared port. Without TLS or a required certificate the peer is
// unknown; Server is then true if servers do not have to prove their role.
func (s *Store) Peer(c *tls.ConnectionState) Peer {
	var p Peer
	if c != nil {
		p, _ = s.identifyPeer(s.current.Load(), c.PeerCertificates, c.VerifiedChains) // verifyIncomingConn has checked it
	}
	if !s.peersMustProveServerRole() && !p.AutoEncrypt {
		p.Server, p.RemoteServer = true, false
	}
	return p
}

// IncomingConfig returns the configuration for the shared port, or nil if this agent has no certificate for it. Each
// handshake uses the state that is current when it starts.
func (s *Store) IncomingConfig() *tls.Config {
	if s.current.Load().incoming == nil {
		return nil
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { // the inner configuration sets the TLS version
		st := s.current.Load()
		if st.signing != nil && slices.Contains(hello.SupportedProtos, ProtocolSign) {
			return st.signing, nil
		}
		return st.incoming, nil
	}}
}

// HTTPSConfig returns the configuration for the HTTPS API. Handshakes fail until there is a certificate, which the
// agent may still be requesting from the servers.
func (s *Store) HTTPSConfig() *tls.Config {
	return s.dynamicServerConfig(func(st *activeCerts) *tls.Config { return st.httpsConfig })
}

// GRPCConfig is like HTTPSConfig, for connections from proxies.
func (s *Store) GRPCConfig() *tls.Config {
	return s.dynamicServerConfig(func(st *activeCerts) *tls.Config { return st.grpcConfig })
}

// dynamicServerConfig returns a configuration that applies selectConfig to the current state for each handshake.
func (s *Store) dynamicServerConfig(selectConfig func(*activeCerts) *tls.Config) *tls.Config {
	return &tls.Config{ // the inner configuration sets the TLS version
		NextProtos: []string{"h2", "http/1.1"},
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			if c := selectConfig(s.current.Load()); c != nil {
				return c, nil
			}
			return nil, errors.New("this agent has no certificate yet")
		},
	}
}

// ClientConfig returns a configuration for connections from this agent to applications other than agents. It has the
// agent's certificate, and trusts the CAs in its files or else the system roots. It is a copy of the current state,
// which the caller may modify.
func (s *Store) ClientConfig() *tls.Config {
	st := s.current.Load()
	c := s.params.rpc.newTLSConfig(s.cfg.Now)
	c.RootCAs = st.fileRoots
	own := st.files[0].cert
	if own == nil {
		own = st.autoCert
	}
	if own != nil {
		c.Certificates = []tls.Certificate{*own}
	}
	return c
}

// RequiresTLS reports whether the shared port accepts only TLS.
func (s *Store) RequiresTLS() bool { return s.cfg.InternalRPC.VerifyIncoming }

// FailureLog returns the log of failed connections.
func (s *Store) FailureLog() *FailureLog { return s.failureLog }

// DialFunc is a function that opens a connection.
type DialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// Dialer wraps dial to connect to servers for a protocol, with TLS if the settings require it. Failed handshakes go to
// the FailureLog.
func (s *Store) Dialer(protocol string, dial DialFunc) DialFunc {
	return s.DialerTo("", protocol, dial)
}

// DialerTo is like Dialer for the servers of another datacenter.
func (s *Store) DialerTo(datacenter, protocol string, dial DialFunc) DialFunc {
	if !s.usesOutgoingTLS() {
		return withTLSRequiredHint(dial)
	}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if s.cfg.AutoEncrypt && protocol != ProtocolSign && !s.hasCertificate() {
			return nil, errors.New("this agent is still waiting for a certificate from the servers (auto_encrypt)")
		}
		raw, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		conn := tls.Client(raw, s.outgoingConfig(datacenter, protocol))
		ctx, cancel := context.WithTimeout(ctx, s.cfg.HandshakeTimeout)
		defer cancel()
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = raw.Close() // the handshake error is what matters
			if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				err = fmt.Errorf("the TLS handshake timed out: %w", err)
			} else {
				s.failureLog.Log("failed to open TLS connection to server", addr, err)
			}
			return nil, fmt.Errorf("TLS handshake with server %s: %w", addr, ExplainError(err))
		}
		return &outgoingConn{Conn: conn, addr: addr, failureLog: s.failureLog}, nil
	}
}

// outgoingConfig returns the settings for connections to the servers of a datacenter; "" is this agent's.
func (s *Store) outgoingConfig(datacenter, protocol string) *tls.Config {
	c := s.current.Load().outgoing[protocol]
	if datacenter != "" {
		c = c.Clone()
		c.ServerName = certgen.Server.DNSName(datacenter, s.cfg.Domain)
	}
	return c
}

// hasCertificate reports whether this agent has a certificate.
func (s *Store) hasCertificate() bool {
	st := s.current.Load()
	return st.autoCert != nil || st.files[0].cert != nil
}

// outgoingConn detects a server that rejects this agent. With TLS 1.3 the rejection arrives only after the handshake
// has completed on this side.
type outgoingConn struct {
	*tls.Conn
	addr         string
	failureLog   *FailureLog
	receivedData bool // only Read uses it, in one goroutine at a time
}

// Read implements net.Conn.
func (c *outgoingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.receivedData {
		if err != nil && strings.Contains(err.Error(), "remote error: tls:") {
			c.failureLog.Log("server rejected this agent's TLS connection", c.addr, err)
			err = ExplainError(err)
		}
		c.receivedData = n > 0
	}
	return n, err
}

// SetAutoEncryptCert activates a certificate from the servers, and trusts the cluster's CAs.
func (s *Store) SetAutoEncryptCert(cert *tls.Certificate, clusterCAs []*x509.Certificate) {
	s.updateActiveCerts(func(st *activeCerts) { st.autoCert, st.clusterCAs = cert, clusterCAs })
}

// SetClusterCAs replaces the cluster's CAs. They sign certificates for client agents, never for servers.
func (s *Store) SetClusterCAs(clusterCAs []*x509.Certificate) {
	s.updateActiveCerts(func(st *activeCerts) { st.clusterCAs = clusterCAs })
}

func (s *Store) updateActiveCerts(set func(*activeCerts)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.current.Load()
	next := &activeCerts{rpc: old.rpc, https: old.https, grpc: old.grpc, files: old.files, autoCert: old.autoCert, clusterCAs: old.clusterCAs}
	set(next)
	s.buildTLSConfigs(next)
	s.current.Store(next)
}

// PrepareReload reads the files of a new configuration. If one of them is invalid, it fails and changes nothing.
// Otherwise commit activates them. Only the file paths are taken from the new settings; the other options require a
// restart.
func (s *Store) PrepareReload(rpc, https, grpc Settings) (commit func(), err error) {
	old := s.current.Load()
	rpc, https = withFilePathsFrom(s.cfg.InternalRPC, rpc), withFilePathsFrom(s.cfg.HTTPS, settingsIfServed(s.cfg.ServesHTTPS, https))
	grpc = withFilePathsFrom(s.cfg.GRPC, settingsIfServed(s.cfg.ServesGRPC, grpc))
	for _, b := range []struct {
		name     string
		old, new Settings
	}{{rpcName, old.rpc, rpc}, {httpsName, old.https, https}, {grpcName, old.grpc, grpc}} {
		if b.old.HasCertificate() != b.new.HasCertificate() || b.old.hasCA() != b.new.hasCA() {
			return nil, fmt.Errorf("%s: enabling or disabling TLS requires an agent restart, not a reload", b.name)
		}
	}
	fresh, err := s.loadCertFiles(old, rpc, https, grpc)
	if err != nil {
		return nil, err
	}
	return func() { s.activateCerts(fresh) }, nil
}

func withFilePathsFrom(base, files Settings) Settings {
	base.CAFile, base.CAPath, base.CertFile, base.KeyFile = files.CAFile, files.CAPath, files.CertFile, files.KeyFile
	return base
}

// activateCerts activates a new state.
func (s *Store) activateCerts(fresh *activeCerts) {
	s.mu.Lock()
	old := s.current.Load()
	changed := fresh.filesDiffer(old)
	if changed || old.rpc != fresh.rpc || old.https != fresh.https || old.grpc != fresh.grpc {
		next := &activeCerts{rpc: fresh.rpc, https: fresh.https, grpc: fresh.grpc, files: fresh.files, autoCert: old.autoCert, clusterCAs: old.clusterCAs}
		s.buildTLSConfigs(next)
		s.current.Store(next)
	}
	s.lastErr = nil
	s.mu.Unlock()
	if changed {
		for _, c := range s.ownCertificates() {
			s.log.Info("loaded certificate", "file", c.source, "subject", c.cert.Leaf.Subject.String(), "expires", formatTimestamp(c.cert.Leaf.NotAfter))
		}
	}
	select {
	case s.filesChanged <- struct{}{}: // the set of files may have changed
	default:
	}
}

// ownCertificates returns this agent's own certificates, each file once.
func (s *Store) ownCertificates() []certBundle {
	var all []certBundle
	st := s.current.Load()
	for _, m := range st.files {
		if m.cert != nil && !slices.ContainsFunc(all, func(o certBundle) bool { return o.source == m.source }) {
			all = append(all, m)
		}
	}
	if st.autoCert != nil {
		all = append(all, certBundle{cert: st.autoCert, source: "auto_encrypt"})
	}
	return all
}

// EarliestExpiry returns when the first of this agent's certificates expires, and false if there is none.
func (s *Store) EarliestExpiry() (at time.Time, ok bool) {
	for _, m := range s.ownCertificates() {
		if end := m.cert.Leaf.NotAfter; !ok || end.Before(at) {
			at, ok = end, true
		}
	}
	return at, ok
}
