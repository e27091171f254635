//go:build linux

package main

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// fakeContainer returns a container with the given environment variables and one network interface, eth0.
func fakeContainer(env map[string]string) container {
	return container{
		LookupEnv: func(name string) (string, bool) { value, ok := env[name]; return value, ok },
		FirstIPv4: func(name string) (netip.Addr, error) {
			if name != "eth0" {
				return netip.Addr{}, errors.New("no such network interface")
			}
			return netip.MustParseAddr("172.17.0.2"), nil
		},
		IsCommand: func(name string) bool { return name == "members" || name == "watch" },
	}
}

func TestCommand(t *testing.T) {
	t.Parallel()
	const agent = "ctl agent -data-dir=/consul/data -config-dir=/consul/config"
	for _, tt := range []struct {
		name, args, want string
		env              map[string]string
	}{
		{"an agent has the directories of the image", "agent -dev -client 0.0.0.0", agent + " -dev -client 0.0.0.0", nil},
		{"other directories", "agent", "ctl agent -data-dir=/d -config-dir=/c", map[string]string{"CONSUL_DATA_DIR": "/d", "CTL_CONFIG_DIR": "/c"}},
		{"addresses of interfaces", "agent -ui", agent + " -bind=172.17.0.2 -client=172.17.0.2 -ui", map[string]string{"CONSUL_BIND_INTERFACE": "eth0", "CTL_CLIENT_INTERFACE": "eth0"}},
		{"an option wins over the interface", "agent", agent + " -bind=10.0.0.1 -node=a", map[string]string{"CONSUL_BIND": "-bind=10.0.0.1 -node=a", "CONSUL_BIND_INTERFACE": "eth0"}},
		{"own variables win", "agent", "ctl agent -data-dir=/own -config-dir=/consul/config", map[string]string{"CONSUL_DATA_DIR": "/d", "CTL_DATA_DIR": "/own"}},
		{"an option alone", "-v", "ctl -v", nil},
		{"nothing", "", "ctl", nil},
		{"a command", "members -http-addr=a:8500", "ctl members -http-addr=a:8500", nil},
		{"a command with the name of a common program", "watch -type=nodes", "ctl watch -type=nodes", nil},
		{"consul by name", "consul agent -dev", "consul agent -dev", nil},
		{"another program", "sh -c ls", "sh -c ls", nil},
		{"a path", "/bin/members", "/bin/members", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got, err := fakeContainer(tt.env).buildArgv(strings.Fields(tt.args))
			if err != nil || strings.Join(got, " ") != tt.want {
				t.Errorf("command(%s) = %q, %v, want %q", tt.args, got, err, tt.want)
			}
		})
	}
}

func TestUnknownInterfaceIsNamed(t *testing.T) {
	t.Parallel()
	_, err := fakeContainer(map[string]string{"CONSUL_BIND_INTERFACE": "ens5"}).buildArgv([]string{"agent"})
	if want := `CONSUL_BIND_INTERFACE: cannot get the address of network interface "ens5": no such network interface`; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestLocalConfig(t *testing.T) {
	t.Parallel()
	config, data := t.TempDir(), t.TempDir()
	none := filepath.Join(config, "none") // writing there fails for root, too
	for _, tt := range []struct{ text, config, data, file, option string }{
		{`{"skip_leave_on_interrupt": true}`, config, data, filepath.Join(config, "local.json"), ""},
		{`{}`, config, data, filepath.Join(config, "local.json"), ""}, // each start replaces it
		{`{"server": true}`, none, data, filepath.Join(data, "local.json"), "-config-file=" + filepath.Join(data, "local.json")},
	} {
		flags, err := fakeContainer(map[string]string{"CONSUL_LOCAL_CONFIG": tt.text, "CTL_CONFIG_DIR": tt.config, "CTL_DATA_DIR": tt.data}).writeLocalConfig()
		if err != nil || strings.Join(flags, " ") != tt.option {
			t.Errorf("config %s: got option %q, %v, want %q", tt.config, flags, err, tt.option)
		}
		if got, err := os.ReadFile(tt.file); err != nil || string(got) != tt.text {
			t.Errorf("%s is %q, %v, want %q", tt.file, got, err, tt.text)
		}
		if info, err := os.Stat(tt.file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v, want mode 0600: it may contain secrets", tt.file, info, err)
		}
	}
	_, err := fakeContainer(map[string]string{"CTL_LOCAL_CONFIG": "{}", "CTL_CONFIG_DIR": none, "CTL_DATA_DIR": none}).writeLocalConfig()
	if err == nil || !strings.HasPrefix(err.Error(), "cannot write CTL_LOCAL_CONFIG to a file: open "+none) || !strings.Contains(err.Error(), "writable by user") {
		t.Errorf("without both directories: %v, want the variable and what to do", err)
	}
}

func TestAddedGroupsAreKept(t *testing.T) {
	t.Parallel()
	current, ofRoot := []int{0, 6, 998, 1000}, []string{"0", "6"}
	if got, want := groupsToKeep(1000, current, ofRoot), []int{1000, 998}; !slices.Equal(got, want) {
		t.Errorf("groupsToKeep(1000, %v, %v) = %v, want %v", current, ofRoot, got, want)
	}
}

func TestUser(t *testing.T) {
	t.Parallel()
	if uid, gid, err := fakeContainer(map[string]string{"CONSUL_GID": "7"}).targetUserIDs(); uid != 100 || gid != 7 || err != nil {
		t.Errorf("user() = %d, %d, %v, want 100, 7", uid, gid, err)
	}
	if _, _, err := fakeContainer(map[string]string{"CONSUL_UID": "consul"}).targetUserIDs(); err == nil || err.Error() != `invalid CONSUL_UID "consul": must be a non-negative integer` {
		t.Errorf("a name as a number: %v", err)
	}
}
