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

// Programs of the image. consul is a link to ctl.
const (
	ctl    = "ctl"
	consul = "consul"
)

// Defaults of the image, which scripts/tools/image creates.
const (
	dataDir   = "/consul/data"
	configDir = "/consul/config"
	// localConfig is the file of the configuration in the environment.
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

// variable returns a setting, and the environment variable that contains it. An empty variable is the same as none.
func (c container) variable(setting string) (value, name string) {
	for _, prefix := range []string{"CTL_", "CONSUL_"} {
		if value, _ := c.LookupEnv(prefix + setting); value != "" {
			return value, prefix + setting
		}
	}
	return "", ""
}

// isSet reports whether the environment has a variable that only switches something on. People also set it to nothing.
func (c container) isSet(setting string) bool {
	_, own := c.LookupEnv("CTL_" + setting)
	_, known := c.LookupEnv("CONSUL_" + setting)
	return own || known
}

func (c container) dir(setting, otherwise string) string {
	if dir, _ := c.variable(setting); dir != "" {
		return dir
	}
	return otherwise
}

// command returns the program to run and its arguments, for the arguments of the container.
func (c container) command(args []string) ([]string, error) {
	switch {
	case len(args) == 0 || strings.HasPrefix(args[0], "-"):
		return append([]string{ctl}, args...), nil
	case args[0] == "agent":
		bind, err := c.address("BIND")
		if err != nil {
			return nil, err
		}
		client, err := c.address("CLIENT")
		if err != nil {
			return nil, err
		}
		// The last one of equal options wins, so args can replace these.
		argv := []string{ctl, "agent", "-data-dir=" + c.dir("DATA_DIR", dataDir), "-config-dir=" + c.dir("CONFIG_DIR", configDir)}
		argv = append(append(argv, bind...), client...)
		return append(argv, args[1:]...), nil
	case args[0] != ctl && args[0] != consul && !strings.Contains(args[0], "/") && c.IsCommand(args[0]):
		return append([]string{ctl}, args...), nil
	}
	return args, nil
}

// address returns the option -bind or -client if the environment has a value for it: options in BIND or CLIENT, or the name
// of a network interface in BIND_INTERFACE or CLIENT_INTERFACE.
func (c container) address(setting string) ([]string, error) {
	if options, _ := c.variable(setting); options != "" {
		return strings.Fields(options), nil
	}
	name, from := c.variable(setting + "_INTERFACE")
	if name == "" {
		return nil, nil
	}
	address, err := c.FirstIPv4(name)
	if err != nil {
		return nil, fmt.Errorf("%s: no address of the network interface %q: %w", from, name, err)
	}
	return []string{"-" + strings.ToLower(setting) + "=" + address.String()}, nil
}

// writeLocalConfig writes the configuration in the environment to local.json in the configuration directory. If this process
// cannot write there, because the directory is mounted from elsewhere or the image is read-only, it writes to the data directory,
// and returns the option by which the agent reads that file.
func (c container) writeLocalConfig() (option []string, err error) {
	text, from := c.variable("LOCAL_CONFIG")
	if text == "" {
		return nil, nil
	}
	// It may contain secrets.
	err = os.WriteFile(filepath.Join(c.dir("CONFIG_DIR", configDir), localConfig), []byte(text), 0o600)
	if err == nil {
		return nil, nil
	}
	file := filepath.Join(c.dir("DATA_DIR", dataDir), localConfig)
	if os.WriteFile(file, []byte(text), 0o600) == nil {
		return []string{"-config-file=" + file}, nil
	}
	return nil, fmt.Errorf("%s is written to a file: %w; make this directory or that of the data writable for user %d, "+
		"or mount a file with the settings there instead", from, err, os.Geteuid())
}

// user returns the user and group that root changes to.
func (c container) user() (uid, gid int, err error) {
	uid, gid = userID, groupID
	for setting, id := range map[string]*int{"UID": &uid, "GID": &gid} {
		text, from := c.variable(setting)
		if text == "" {
			continue
		}
		if *id, err = strconv.Atoi(text); err != nil || *id < 0 {
			return 0, 0, fmt.Errorf("%s is %q: it must be a number, 0 or more", from, text)
		}
	}
	return uid, gid, nil
}
