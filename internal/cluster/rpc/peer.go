package rpc

import (
	"context"
	"errors"
	"net"

	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// peerCredentials pass the identity of the other side to gRPC. The mux has determined it already,
// so this handshake sends nothing.
type peerCredentials struct{ quotas *hostQuotas }

// peerInfo is the identity of the caller in a handler's context.
type peerInfo struct {
	credentials.CommonAuthInfo
	tlsconf.Peer
	conn *meteredConn // nil for a server, which has no quotas
}

// AuthType implements credentials.AuthInfo.
func (peerInfo) AuthType() string { return "ctl" }

// ServerHandshake implements credentials.TransportCredentials. Connections that did not pass a mux
// are trusted: only tests and connections in memory have them.
func (pc peerCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	info := peerInfo{Peer: tlsconf.Peer{Server: true}}
	info.SecurityLevel = credentials.NoSecurity
	if p, ok := c.(*peerConn); ok {
		c, info.Peer = p.Conn, p.peer
	}
	if !info.Server && !info.RemoteServer {
		info.conn = pc.quotas.meterConn(c, info.Node)
		c = info.conn
	}
	return c, info, nil
}

// ClientHandshake implements credentials.TransportCredentials.
func (peerCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("rpc: these credentials are only for servers")
}

// Info implements credentials.TransportCredentials.
func (peerCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "ctl"}
}

// Clone implements credentials.TransportCredentials.
func (pc peerCredentials) Clone() credentials.TransportCredentials { return pc }

// OverrideServerName implements credentials.TransportCredentials.
func (peerCredentials) OverrideServerName(string) error { return nil }

// Callers declares who is allowed to call a method or open a stream. Other callers get failure.PermissionDenied before
// their request is read.
type Callers uint8

const (
	// Servers allows only the servers of this datacenter, as proven by their certificate. It is the default. Without
	// verify_incoming and verify_server_hostname no role is proven, and every caller counts as a server.
	Servers Callers = iota
	// Agents allows everyone who can connect: servers, client agents, and servers of other datacenters. The handler
	// must authorize each request by its token, and must not trust what the request claims about its sender.
	Agents
)

// CallerOf returns what the certificate of the caller proves. ctx is the context of a handler; for any other context,
// it returns the zero Peer, which proves nothing.
func CallerOf(ctx context.Context) tlsconf.Peer {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return tlsconf.Peer{}
	}
	info, _ := p.AuthInfo.(peerInfo)
	return info.Peer
}

// HostOf returns a name for the host of the caller, for quotas. It is "" for a server of any datacenter.
func HostOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		if info, _ := p.AuthInfo.(peerInfo); info.conn != nil {
			return info.conn.host.name
		}
	}
	return ""
}

// authorizeAndCountStream checks the caller and quota of a new gRPC stream for r, before its request is read. It
// returns the connection, whose releaseStreamSlot must be called, or a gRPC status.
func (s *Server) authorizeAndCountStream(ctx context.Context, r Registration) (*meteredConn, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, toGRPCStatus(failure.Newf(failure.Internal, "%s: unknown caller", r.name))
	}
	info, _ := p.AuthInfo.(peerInfo) // the zero value is not a server
	var err error
	switch {
	case r.callers != Agents && !info.Server:
		name := "no certificate"
		if info.Name != "" {
			name = "a certificate for " + info.Name
		}
		s.denials.Do(func() {
			s.log.Warn("denied a server-only RPC request", "method", r.name, "peer", p.Addr.String(), "certificate", name)
		})
		err = failure.Newf(failure.PermissionDenied, "%s: only servers can send this request, but the caller presented %s", r.name, name)
	case !info.conn.acquireStreamSlot():
		err = failure.Newf(failure.RateLimited, "%s: too many open streams from this host (limit %d)", r.name, maxHostStreams)
	default:
		return info.conn, nil
	}
	s.metrics.Requests.Inc()
	s.metrics.Errors.Inc()
	return nil, toGRPCStatus(err)
}
