package agent

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// openListener opens a port. key names the setting for its address in error messages.
func openListener(l config.Listener, key string) (net.Listener, error) {
	if l.Network == "unix" {
		if err := os.MkdirAll(filepath.Dir(l.Address), 0o755); err != nil {
			return nil, fmt.Errorf("create the directory of the unix socket: %w", err)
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
		return nil, fmt.Errorf("address %s is in use by another process%s; stop it, or change %s: %w",
			l.Address, netutil.DescribePortOwner("tcp", l.Address), key, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, fmt.Errorf("address %s is not an address of this machine; change bind_addr, client_addr or %s: %w", l.Address, key, err)
	case err != nil:
		return nil, fmt.Errorf("listen on %s (%s): %w", l.Address, key, err)
	}
	return ln, nil
}

// listenAll opens all of the client-facing listeners, or none. key names the setting for their port in error messages.
func (a *Agent) listenAll(addrs []config.Listener, key string, sockets config.SocketOwner) ([]net.Listener, error) {
	var all []net.Listener
	for _, l := range addrs {
		ln, err := a.listen(l, key)
		if err == nil && l.Network == "unix" {
			err = setSocketOwnership(l.Address, sockets)
		}
		if err != nil {
			closeListeners(all)
			return nil, err
		}
		all = append(all, ln)
	}
	return all, nil
}

func closeListeners(all []net.Listener) {
	for _, l := range all {
		_ = l.Close() // no request was served on it
	}
}

// setSocketOwnership sets the configured owner and mode of a unix socket.
func setSocketOwnership(path string, s config.SocketOwner) error {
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
