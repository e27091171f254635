package agent

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// ports are the agent's open listeners, except those of gossip. Once the agent runs, their components close them.
type ports struct {
	cluster       []net.Listener // one on servers, none on clients
	grpc, grpcTLS []net.Listener
	http, https   []net.Listener
	dnsTCP        []net.Listener
	dnsUDP        []net.PacketConn
}

// openPorts opens all configured ports.
func (a *Agent) openPorts(rt *config.Runtime) error {
	var cluster []config.Listener
	if rt.Server {
		cluster = []config.Listener{{Network: "tcp", Address: rt.RPC.Bind.String()}}
	}
	for _, p := range []struct {
		key    string // the port's setting, for error messages
		addrs  []config.Listener
		opened *[]net.Listener
	}{
		{"ports.grpc", rt.GRPC, &a.ports.grpc},
		{"ports.grpc_tls", rt.GRPCTLS, &a.ports.grpcTLS},
		{"ports.server", cluster, &a.ports.cluster},
		{"ports.http", rt.HTTP, &a.ports.http},
		{"ports.https", rt.HTTPS, &a.ports.https},
	} {
		for _, l := range p.addrs {
			ln, err := a.listen(l, p.key)
			if err != nil {
				return err
			}
			*p.opened = append(*p.opened, ln)
			if l.Network == "unix" {
				if err := setSocketOwnerAndMode(l.Address, rt.Sockets); err != nil {
					return err
				}
			}
		}
	}
	return a.openDNSPorts(rt)
}

// openDNSPorts opens the DNS ports, over TCP and UDP.
func (a *Agent) openDNSPorts(rt *config.Runtime) error {
	for _, l := range rt.DNS {
		stream, err := a.listen(l, "ports.dns")
		if err != nil {
			return err
		}
		a.ports.dnsTCP = append(a.ports.dnsTCP, stream)
		if a.cfg.Network != nil {
			continue // a Network has only TCP ports
		}
		packets, err := net.ListenPacket("udp", l.Address)
		if errors.Is(err, syscall.EADDRINUSE) {
			return fmt.Errorf("UDP address %s is in use by another process%s; stop that process, or change ports.dns: %w",
				l.Address, netutil.DescribePortOwner("udp", l.Address), err)
		}
		if err != nil {
			return fmt.Errorf("listen on %s over UDP (ports.dns): %w", l.Address, err)
		}
		a.ports.dnsUDP = append(a.ports.dnsUDP, packets)
	}
	return nil
}

// close closes the ports of an agent that never ran. It ignores errors, because no request was served on them.
func (p *ports) close() {
	for _, l := range slices.Concat(p.cluster, p.grpc, p.grpcTLS, p.http, p.https, p.dnsTCP) {
		_ = l.Close()
	}
	for _, c := range p.dnsUDP {
		_ = c.Close()
	}
}

// openListener opens a port. settingName identifies it in error messages.
func openListener(l config.Listener, settingName string) (net.Listener, error) {
	if l.Network == "unix" {
		if err := os.MkdirAll(filepath.Dir(l.Address), 0o755); err != nil {
			return nil, fmt.Errorf("create directory for the Unix socket: %w", err)
		}
		ln, err := netutil.ListenUnix(l.Address)
		if err != nil {
			return nil, fmt.Errorf("addresses: %w", err)
		}
		return ln, nil
	}
	ln, err := net.Listen(l.Network, l.Address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("address %s is in use by another process%s; stop that process, or change %s: %w",
			l.Address, netutil.DescribePortOwner("tcp", l.Address), settingName, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, fmt.Errorf("address %s is not assigned to this host; change bind_addr, client_addr or %s: %w",
			l.Address, settingName, err)
	case err != nil:
		return nil, fmt.Errorf("listen on %s (%s): %w", l.Address, settingName, err)
	}
	return ln, nil
}

// setSocketOwnerAndMode sets the configured owner and mode of a unix socket.
func setSocketOwnerAndMode(path string, s config.SocketOwner) error {
	if s.Mode != 0 {
		if err := os.Chmod(path, s.Mode); err != nil {
			return fmt.Errorf("set unix_sockets.mode: %w", err)
		}
	}
	if s.UID < 0 && s.GID < 0 {
		return nil
	}
	return os.Chown(path, s.UID, s.GID)
}
