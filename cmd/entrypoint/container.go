//go:build linux

package main

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Binaries in the image. consul is a link to ctl.
const (
	ctl    = "ctl"
	consul = "consul"
)

// Defaults of the image, which scripts/tools/image creates.
const (
	dataDir   = "/consul/data"
	configDir = "/consul/config"
	// localConfig is the file to which the LOCAL_CONFIG variable is written.
	localConfig = "local.json"
	userID      = 100
	groupID     = 1000
)

// container gives access to the container's settings.
type container struct {
	LookupEnv func(name string) (string, bool)
	// FirstIPv4 returns the first IPv4 address of a network interface.
	FirstIPv4 func(name string) (netip.Addr, error)
	// IsCommand reports whether ctl has a command with this name.
	IsCommand func(name string) bool
}

// lookupSetting returns a setting's value and the environment variable it came from. An empty variable counts as unset.
func (c container) lookupSetting(setting string) (value, name string) {
	for _, prefix := range []string{"CTL_", "CONSUL_"} {
		if value, _ := c.LookupEnv(prefix + setting); value != "" {
			return value, prefix + setting
		}
	}
	return "", ""
}

// isSet reports whether an on/off environment variable is set. An empty value counts, because users set it that way.
func (c container) isSet(setting string) bool {
	_, ctlSet := c.LookupEnv("CTL_" + setting)
	_, consulSet := c.LookupEnv("CONSUL_" + setting)
	return ctlSet || consulSet
}

func (c container) dirSetting(setting, fallback string) string {
	if dir, _ := c.lookupSetting(setting); dir != "" {
		return dir
	}
	return fallback
}

// buildArgv returns the binary to run and its arguments, given the container's arguments.
func (c container) buildArgv(args []string) ([]string, error) {
	switch {
	case len(args) == 0 || strings.HasPrefix(args[0], "-"):
		return append([]string{ctl}, args...), nil
	case args[0] == "agent":
		bind, err := c.addressFlags("BIND")
		if err != nil {
			return nil, err
		}
		client, err := c.addressFlags("CLIENT")
		if err != nil {
			return nil, err
		}
		// The last occurrence of a flag wins, so args can override these.
		argv := []string{ctl, "agent", "-data-dir=" + c.dirSetting("DATA_DIR", dataDir), "-config-dir=" + c.dirSetting("CONFIG_DIR", configDir)}
		argv = append(append(argv, bind...), client...)
		return append(argv, args[1:]...), nil
	case args[0] != ctl && args[0] != consul && !strings.Contains(args[0], "/") && c.IsCommand(args[0]):
		return append([]string{ctl}, args...), nil
	}
	return args, nil
}

// addressFlags returns the -bind or -client flag if the environment configures it, either as flags in BIND or CLIENT,
// or as a network interface name in BIND_INTERFACE or CLIENT_INTERFACE.
func (c container) addressFlags(setting string) ([]string, error) {
	if options, _ := c.lookupSetting(setting); options != "" {
		return strings.Fields(options), nil
	}
	name, envName := c.lookupSetting(setting + "_INTERFACE")
	if name == "" {
		return nil, nil
	}
	address, err := c.FirstIPv4(name)
	if err != nil {
		return nil, fmt.Errorf("%s: cannot get the address of network interface %q: %w", envName, name, err)
	}
	return []string{"-" + strings.ToLower(setting) + "=" + address.String()}, nil
}

// writeLocalConfig writes the configuration from the environment to local.json in the config directory. If that is not
// writable, because it is mounted or the image is read-only, it writes to the data directory instead and returns the
// flag that makes the agent read the file.
func (c container) writeLocalConfig() (flags []string, err error) {
	text, envName := c.lookupSetting("LOCAL_CONFIG")
	if text == "" {
		return nil, nil
	}
	// The file may contain secrets.
	err = os.WriteFile(filepath.Join(c.dirSetting("CONFIG_DIR", configDir), localConfig), []byte(text), 0o600)
	if err == nil {
		return nil, nil
	}
	file := filepath.Join(c.dirSetting("DATA_DIR", dataDir), localConfig)
	if os.WriteFile(file, []byte(text), 0o600) == nil {
		return []string{"-config-file=" + file}, nil
	}
	return nil, fmt.Errorf("cannot write %s to a file: %w; make the config directory or the data directory writable by user "+
		"%d, or mount a configuration file instead", envName, err, os.Geteuid())
}

// targetUserIDs returns the user and group that root switches to.
func (c container) targetUserIDs() (uid, gid int, err error) {
	uid, gid = userID, groupID
	for setting, id := range map[string]*int{"UID": &uid, "GID": &gid} {
		text, envName := c.lookupSetting(setting)
		if text == "" {
			continue
		}
		if *id, err = strconv.Atoi(text); err != nil || *id < 0 {
			return 0, 0, fmt.Errorf("invalid %s %q: must be a non-negative integer", envName, text)
		}
	}
	return uid, gid, nil
}
