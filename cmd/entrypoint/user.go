//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// dropPrivileges prepares this process for ctl. As root, it chowns the data and config directories to the ctl user and
// switches to that user, unless DISABLE_PERM_MGMT is set. With ALLOW_PRIVILEGED_PORTS, ctl can listen on ports below
// 1024.
//
// Capabilities are per thread, so the calling goroutine is locked to its thread and must do the exec.
func (c container) dropPrivileges(warnings io.Writer) error {
	runtime.LockOSThread()
	if os.Geteuid() != 0 {
		return c.allowPrivilegedPorts(warnings)
	}
	if c.isSet("DISABLE_PERM_MGMT") {
		return nil
	}
	uid, gid, err := c.targetUserIDs()
	if err != nil {
		return err
	}
	if err := c.chownAgentDirs(uid, gid); err != nil {
		return fmt.Errorf("cannot change the owner of the agent directories: %w; set CTL_DISABLE_PERM_MGMT=1 to skip this "+
			"step and run the agent as root", err)
	}
	if err := unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("keep capabilities: %w", err)
	}
	current, err := os.Getgroups()
	if err != nil {
		return fmt.Errorf("read groups: %w", err)
	}
	groups := groupsToKeep(gid, current, rootGroups())
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(gid), syscall.Setuid(uid)); err != nil {
		return fmt.Errorf("switch to user %d: %w", uid, err)
	}
	return c.allowPrivilegedPorts(warnings)
}

// groupsToKeep returns gid and the current groups that were added to the container, such as the group of the Docker
// socket. It omits group 0 and ofRoot, the groups that the process has only because it is root.
func groupsToKeep(gid int, current []int, ofRoot []string) []int {
	groups := []int{gid}
	for _, g := range current {
		if g != 0 && g != gid && !slices.Contains(ofRoot, strconv.Itoa(g)) {
			groups = append(groups, g)
		}
	}
	return groups
}

// rootGroups returns the IDs of the groups that the image assigns to root, such as disk in Alpine.
func rootGroups() []string {
	root, err := user.LookupId("0")
	if err != nil {
		return nil // the container runtime finds none either
	}
	ids, _ := root.GroupIds() // likewise
	return ids
}

// warnIfDataDirUnwritable only warns, because the agent may use another data directory.
func (c container) warnIfDataDirUnwritable(warnings io.Writer) {
	if data := c.dirSetting("DATA_DIR", dataDir); unix.Access(data, unix.W_OK) != nil {
		fmt.Fprintf(warnings, "entrypoint: user %d cannot write to %s; make user %[1]d the owner of the mounted directory, or "+
			"start the container as root so that it fixes the ownership and then drops privileges\n", os.Geteuid(), data)
	}
}

// chownAgentDirs chowns the whole data directory, which only the agent uses, plus the config directory and local.json.
// Other config files keep their owner.
func (c container) chownAgentDirs(uid, gid int) error {
	if err := filepath.WalkDir(c.dirSetting("DATA_DIR", dataDir), func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, gid)
	}); err != nil {
		return err
	}
	config := c.dirSetting("CONFIG_DIR", configDir)
	for _, path := range []string{config, filepath.Join(config, localConfig)} {
		// A directory that is mounted read-only keeps its owner.
		if err := os.Lchown(path, uid, gid); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	return nil
}

// allowPrivilegedPorts lets ctl listen on ports below 1024, such as 53, if requested and the container permits it. The
// entrypoint binary has the file capability, so it does not need root. All other capabilities are dropped.
func (c container) allowPrivilegedPorts(warnings io.Writer) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var held, kept [2]unix.CapUserData // 64 capabilities
	if err := unix.Capget(&header, &held[0]); err != nil {
		return fmt.Errorf("read capabilities: %w", err)
	}
	const bind = 1 << unix.CAP_NET_BIND_SERVICE
	allow := c.isSet("ALLOW_PRIVILEGED_PORTS")
	switch {
	case allow && held[0].Permitted&bind != 0:
		kept[0] = unix.CapUserData{Effective: bind, Permitted: bind, Inheritable: bind}
	case allow:
		fmt.Fprintln(warnings, "entrypoint: ALLOW_PRIVILEGED_PORTS has no effect because the container does not have the "+
			"NET_BIND_SERVICE capability")
		allow = false
	}
	if err := unix.Capset(&header, &kept[0]); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	if !allow {
		return nil
	}
	if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, unix.CAP_NET_BIND_SERVICE, 0, 0); err != nil {
		return fmt.Errorf("raise ambient capability NET_BIND_SERVICE for ports below 1024: %w", err)
	}
	return nil
}
