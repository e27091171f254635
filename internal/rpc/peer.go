package rpc

import (
	"context"
	"errors"
	"net"

	"github.com/ctl-sh/ctl/internal/failure"
	"github.com/ctl-sh/ctl/internal/tlsconf"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// peerCredentials pass the identity of the other side to gRPC. The mux has determined it already,
// so this handshake sends nothing.
type peerCredentials struct{}

// peerInfo is the identity of the caller in a handler's context.
type peerInfo struct {
	credentials.CommonAuthInfo
	tlsconf.Peer
}

// AuthType implements credentials.AuthInfo.
func (peerInfo) AuthType() string { return "ctl" }

// ServerHandshake implements credentials.TransportCredentials. Connections that did not pass a mux
// are trusted: only tests and connections in memory have them.
func (peerCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	info := peerInfo{Peer: tlsconf.Peer{Server: true}}
	info.SecurityLevel = credentials.NoSecurity
	if p, ok := c.(*peerConn); ok {
		info.Peer = p.peer
		return p.Conn, info, nil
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
func (c peerCredentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName implements credentials.TransportCredentials.
func (peerCredentials) OverrideServerName(string) error { return nil }

// Callers declares who may call a method or open a stream. Other callers get failure.PermissionDenied before their
// request is read.
type Callers uint8

const (
	// Servers allows only the servers of this datacenter, as proven by their certificate. It is the default. Without
	// verify_incoming and verify_server_hostname no role is proven, and every caller counts as a server.
	Servers Callers = iota
	// Agents allows everyone who can connect: servers, client agents, and servers of other datacenters. The handler
	// must authorize each request by its token, and must not trust what the request claims about its sender.
	Agents
)

// authorizeCaller returns a gRPC status if the caller is not allowed to call r.
func (s *Server) authorizeCaller(ctx context.Context, r Registration) error {
	if r.callers == Agents {
		return nil
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return toStatus(failure.Newf(failure.Internal, "%s: the caller is unknown", r.name))
	}
	info, _ := p.AuthInfo.(peerInfo) // the zero value is not a server
	if info.Server {
		return nil
	}
	name := "a caller without a certificate"
	if info.Name != "" {
		name = "a certificate for " + info.Name
	}
	s.metrics.Requests.Inc()
	s.metrics.Errors.Inc()
	s.log.Warn("refused a request that only servers may send", "method", r.name, "peer", p.Addr.String(), "certificate", name)
	return toStatus(failure.Newf(failure.PermissionDenied, "%s: only servers may send this request, the caller is %s", r.name, name))
}
