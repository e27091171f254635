package config

import (
	"io/fs"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// maxSocketPath is the maximum length of a unix socket path in bytes: the size of the system's buffer, without the
// terminating NUL.
const maxSocketPath = len(syscall.RawSockaddrUnix{}.Path) - 1

// SocketOwner is the owner and mode of the unix sockets that the agent creates.
type SocketOwner struct {
	// UID and GID are -1 to keep the agent's own.
	UID, GID int
	// Mode is 0 to keep the default.
	Mode fs.FileMode
}

// resolveSocketOwner resolves the owner of unix sockets, if there are any.
func (r *resolver) resolveSocketOwner() {
	listeners := slices.Concat(r.rt.HTTP, r.rt.HTTPS, r.rt.GRPC, r.rt.GRPCTLS)
	if !slices.ContainsFunc(listeners, func(l Listener) bool { return l.Network == "unix" }) {
		return
	}
	s, owner := r.c.UnixSockets, SocketOwner{UID: -1, GID: -1}
	if mode, err := strconv.ParseUint(s.Mode, 8, 32); err == nil {
		owner.Mode = fs.FileMode(mode).Perm()
	} else if s.Mode != "" {
		r.addProblem([]string{"unix_sockets.mode"}, `use an octal mode such as "0770"`, "invalid file mode %q", s.Mode)
	}
	// An ID needs no entry in the user database: containers often have none.
	if id, err := strconv.ParseUint(s.User, 10, 31); err == nil {
		owner.UID = int(id)
	} else if s.User != "" {
		u, err := user.Lookup(s.User)
		if err == nil {
			owner.UID, err = strconv.Atoi(u.Uid)
		}
		if err != nil {
			r.addProblem([]string{"unix_sockets.user"}, "specify a user that exists on this host", "%s", err.Error())
		}
	}
	if id, err := strconv.ParseUint(s.Group, 10, 31); err == nil {
		owner.GID = int(id)
	} else if s.Group != "" {
		g, err := user.LookupGroup(s.Group)
		if err == nil {
			owner.GID, err = strconv.Atoi(g.Gid)
		}
		if err != nil {
			r.addProblem([]string{"unix_sockets.group"}, "specify a group that exists on this host", "%s", err.Error())
		}
	}
	r.rt.Sockets = owner
}

// checkSocketPaths checks that a socket can be created at each path. An existing file must be a socket,
// which the agent replaces if no process listens on it. stat may be nil.
func (r *resolver) checkSocketPaths(stat func(string) (fs.FileInfo, error)) {
	seen := map[string]bool{}
	for _, setting := range []struct {
		key, text string
		listeners []Listener
	}{
		{"addresses.http", r.c.Addresses.HTTP, r.rt.HTTP},
		{"addresses.https", r.c.Addresses.HTTPS, r.rt.HTTPS},
		{"addresses.grpc", r.c.Addresses.GRPC, r.rt.GRPC},
		{"addresses.grpc_tls", r.c.Addresses.GRPCTLS, r.rt.GRPCTLS},
	} {
		if strings.TrimSpace(setting.text) == "" {
			setting.key = "client_addr"
		}
		for _, l := range setting.listeners {
			if l.Network != "unix" {
				continue
			}
			switch path := l.Address; {
			case len(path) > maxSocketPath:
				r.addProblem([]string{setting.key}, "use a shorter path", "unix socket paths are limited to %d bytes, but %s is %d bytes long", maxSocketPath, path, len(path))
			case seen[path]:
				r.addProblem([]string{setting.key}, "use a different path", "unix socket %s is used by more than one listener", path)
			case stat != nil:
				if info, err := stat(path); err == nil && info.Mode()&fs.ModeSocket == 0 {
					r.addProblem([]string{setting.key}, "remove the file or use a different path", "%s exists and is not a socket", path)
				}
			}
			seen[l.Address] = true
		}
	}
}
