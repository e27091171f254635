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

// listen opens a port. key is the setting that changes its address, for errors.
func listen(l config.Listener, key string) (net.Listener, error) {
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
			l.Address, netutil.PortOwner("tcp", l.Address), key, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, fmt.Errorf("address %s is not an address of this machine; change bind_addr, client_addr or %s: %w", l.Address, key, err)
	case err != nil:
		return nil, fmt.Errorf("listen on %s (%s): %w", l.Address, key, err)
	}
	return ln, nil
}

// listenHTTP opens all listeners for clients, or none. key is the setting that changes their port,
// for errors.
func (a *Agent) listenHTTP(where []config.Listener, key string, sockets config.SocketOwner) ([]net.Listener, error) {
	var all []net.Listener
	for _, l := range where {
		ln, err := a.listen(l, key)
		if err == nil && l.Network == "unix" {
			err = ownSocket(l.Address, sockets)
		}
		if err != nil {
			closeAll(all)
			return nil, err
		}
		all = append(all, ln)
	}
	return all, nil
}

func closeAll(all []net.Listener) {
	for _, l := range all {
		_ = l.Close() // no request was served on it
	}
}

// ownSocket sets the configured owner and mode of a unix socket.
func ownSocket(path string, s config.SocketOwner) error {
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
