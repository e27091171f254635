package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/google/go-cmp/cmp"
)

type fakeHost struct{ private []string }

func (f fakeHost) Expand(t string) (string, error) {
	switch t {
	case "{{ one }}":
		return "10.9.0.1", nil
	case "unix:///run/ctl.sock {{ one }}":
		return "unix:///run/ctl.sock 10.9.0.1", nil
	case "{{ two }}":
		return "10.9.0.1 10.9.0.2", nil
	case "{{ none }}":
		return "", nil
	}
	return "", errors.New("no such template")
}

func (f fakeHost) PrivateIPv4() ([]netip.Addr, error) {
	var list []netip.Addr
	for _, a := range f.private {
		list = append(list, netip.MustParseAddr(a))
	}
	return list, nil
}

func (f fakeHost) PublicIPv6() ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr("2001:db8::1")}, nil
}

func newTestHost(private ...string) Host {
	return Host{Addresses: fakeHost{private}, Hostname: func() (string, error) { return "host7", nil }, DataHome: func() (string, error) { return "/home", nil }}
}

func tcpListeners(list ...string) []Listener {
	var out []Listener
	for _, a := range list {
		out = append(out, Listener{"tcp", a})
	}
	return out
}

func TestResolve(t *testing.T) {
	ep := func(bind, advertise string) Endpoint {
		return Endpoint{netip.MustParseAddrPort(bind), netip.MustParseAddrPort(advertise)}
	}
	for _, c := range []struct {
		name, text string
		m          Host
		get        func(*Runtime) any
		want       any
	}{
		{"wildcard advertises the only private address", `{}`, newTestHost("10.0.0.7"), func(r *Runtime) any { return r.SerfLAN }, ep("0.0.0.0:8301", "10.0.0.7:8301")},
		{"IPv6 wildcard advertises the public address", `{"bind_addr":"::"}`, newTestHost(), func(r *Runtime) any { return r.SerfLAN }, ep("[::]:8301", "[2001:db8::1]:8301")},
		{"bind address is advertised", `{"bind_addr":"127.0.0.2"}`, newTestHost(), func(r *Runtime) any { return r.SerfLAN }, ep("127.0.0.2:8301", "127.0.0.2:8301")},
		{"advertise needs no detection", `{"advertise_addr":"10.1.1.1"}`, newTestHost("10.0.0.7", "10.0.0.8"), func(r *Runtime) any { return r.SerfLAN }, ep("0.0.0.0:8301", "10.1.1.1:8301")},
		{"IPv4 advertise address serves for a wildcard", `{"advertise_addr_ipv4":"10.1.1.1"}`, newTestHost(), func(r *Runtime) any { return r.SerfLAN.Advertise.Addr().String() }, "10.1.1.1"},
		{"template", `{"bind_addr":"{{ one }}"}`, newTestHost(), func(r *Runtime) any { return r.SerfLAN.Bind.String() }, "10.9.0.1:8301"},
		{"client has no RPC and no WAN", `{"bind_addr":"127.0.0.2"}`, newTestHost(), func(r *Runtime) any { return []bool{r.RPC.IsValid(), r.SerfWAN.IsValid()} }, []bool{false, false}},
		{"server has both", `{"bind_addr":"127.0.0.2","server":true,"advertise_addr_wan":"1.2.3.4"}`, newTestHost(), func(r *Runtime) any { return []Endpoint{r.RPC, r.SerfWAN} },
			[]Endpoint{ep("127.0.0.2:8300", "127.0.0.2:8300"), ep("127.0.0.2:8302", "1.2.3.4:8302")}},
		{"WAN off", `{"bind_addr":"127.0.0.2","server":true,"ports":{"serf_wan":-1}}`, newTestHost(), func(r *Runtime) any { return r.SerfWAN.IsValid() }, false},
		{"serf_lan has its own address", `{"bind_addr":"127.0.0.2","serf_lan":"127.0.0.3"}`, newTestHost(), func(r *Runtime) any { return r.SerfLAN }, ep("127.0.0.3:8301", "127.0.0.2:8301")},
		{"several client addresses", `{"bind_addr":"127.0.0.2","client_addr":"127.0.0.1 ::1"}`, newTestHost(), func(r *Runtime) any { return r.HTTP }, tcpListeners("127.0.0.1:8500", "[::1]:8500")},
		{"addresses.http instead of client_addr", `{"bind_addr":"127.0.0.2","addresses":{"http":"unix:///run/ctl.sock {{ one }}"}}`, newTestHost(), func(r *Runtime) any { return r.HTTP },
			append([]Listener{{"unix", "/run/ctl.sock"}}, tcpListeners("10.9.0.1:8500")...)},
		{"unix socket with HTTP over TCP off", `{"bind_addr":"127.0.0.2","ports":{"http":-1},"addresses":{"http":"unix:///run/ctl.sock"}}`, newTestHost(), func(r *Runtime) any { return r.HTTP }, []Listener{{"unix", "/run/ctl.sock"}}},
		{"DNS skips unix sockets of client_addr", `{"bind_addr":"127.0.0.2","client_addr":"unix:///x 127.0.0.1"}`, newTestHost(), func(r *Runtime) any { return r.DNS }, tcpListeners("127.0.0.1:8600")},
		{"port off", `{"bind_addr":"127.0.0.2","ports":{"dns":-1}}`, newTestHost(), func(r *Runtime) any { return len(r.DNS) }, 0},
		{"client_addr with no result", `{"bind_addr":"127.0.0.2","client_addr":"{{ none }}"}`, newTestHost(), func(r *Runtime) any { return len(r.HTTP) }, 0},
		{"host name", `{"bind_addr":"127.0.0.2"}`, newTestHost(), func(r *Runtime) any { return r.NodeName }, "host7"},
		{"configured name", `{"bind_addr":"127.0.0.2","node_name":"x"}`, newTestHost(), func(r *Runtime) any { return r.NodeName }, "x"},
		{"expect", `{"bind_addr":"127.0.0.2","server":true,"bootstrap_expect":3}`, newTestHost(), func(r *Runtime) any { return r.Expect }, 3},
		{"bootstrap expects one", `{"bind_addr":"127.0.0.2","server":true,"bootstrap":true}`, newTestHost(), func(r *Runtime) any { return r.Expect }, 1},
		{"server without bootstrap", `{"bind_addr":"127.0.0.2","server":true}`, newTestHost(), func(r *Runtime) any { return r.Expect }, 0},
		{"tagged addresses", `{"bind_addr":"127.0.0.2","advertise_addr_wan":"fd00::1","advertise_addr_ipv6":"fd00::2","tagged_addresses":{"vpn":"10.8.0.1"}}`, newTestHost(),
			func(r *Runtime) any { return r.TaggedAddresses }, map[string]string{"lan": "127.0.0.2", "lan_ipv4": "127.0.0.2", "lan_ipv6": "fd00::2", "wan": "fd00::1", "wan_ipv6": "fd00::1", "vpn": "10.8.0.1"}},
		{"retry_join template yields several", `{"bind_addr":"127.0.0.2","retry_join":["{{ two }}","c.example:8301"]}`, newTestHost(), func(r *Runtime) any { return r.RetryJoin }, []string{"10.9.0.1", "10.9.0.2", "c.example:8301"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := loadTexts(t, Input{}, c.text)
			if err != nil {
				t.Fatal(err)
			}
			r, _, err := cfg.Resolve(c.m)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.get(r), c.want, cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}

func TestResolveWarnings(t *testing.T) {
	for _, c := range []struct {
		name, text string
		m          Host
		warning    string
		get        func(*Runtime) any
		want       any
	}{
		{"only loopback", `{}`, newTestHost("127.0.0.1"), "advertise_addr: this host has only loopback addresses", func(r *Runtime) any { return r.SerfLAN.Advertise.String() }, "127.0.0.1:8301"},
		{"a provider without an argument it needs", `{"retry_join":["provider=aws access_key_id=AKIA secret_access_key=s3cret","10.0.0.1"]}`, newTestHost("10.0.0.7"), "retry_join: ignoring this entry: provider aws requires tag_key", func(r *Runtime) any { return r.RetryJoin }, []string{"10.0.0.1"}},
		{"a provider that is not built in", `{"retry_join":["provider=os tag_key=a password=s3cret"]}`, newTestHost("10.0.0.7"), `provider os is not built in; use provider=exec command="discover addrs provider=os tag_key=… password=…"`, func(r *Runtime) any { return len(r.Discover) }, 0},
		{"an argument that a provider does not have", `{"server":true,"retry_join_wan":["provider=gce tag_value=a region=b"]}`, newTestHost("10.0.0.7"), "retry_join_wan: ignoring unknown argument region for provider gce", func(r *Runtime) any { return r.DiscoverWAN[0].String() }, "provider=gce tag_value=a"},
		{"invalid addresses to join", `{"retry_join":["","http://a","b:8301","c:x"]}`, newTestHost("10.0.0.7"), `"http://a" is not a valid address; use host or host:port; ignoring this entry`, func(r *Runtime) any { return r.RetryJoin }, []string{"b:8301"}},
		{"an address for HTTPS without a port", `{"addresses":{"https":"0.0.0.0"}}`, newTestHost("10.0.0.7"), "[]", func(r *Runtime) any { return len(r.HTTPS) }, 0},
		{"HTTPS without a certificate", `{"ports":{"https":8501}}`, newTestHost("10.0.0.7"), "ports.https: HTTPS is disabled because this agent has no certificate", func(r *Runtime) any { return len(r.HTTPS) }, 0},
		{"HTTPS on a socket without a certificate", `{"addresses":{"https":"unix:///x"}}`, newTestHost("10.0.0.7"), "HTTPS is disabled", func(r *Runtime) any { return len(r.HTTPS) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := loadTexts(t, Input{}, c.text)
			if err != nil {
				t.Fatal(err)
			}
			r, warnings, err := cfg.Resolve(c.m)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.get(r), c.want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
			if text := fmt.Sprint(warnings); !strings.Contains(text, c.warning) || strings.Contains(text, "s3cret") {
				t.Errorf("warnings %v, want one with %q", warnings, c.warning)
			}
		})
	}
}

func TestDirectoriesThatAreFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, key, value string
		dev              bool
	}{
		{"data_dir", "data_dir", file, false},
		{"data_dir below a file", "data_dir", file + "/data", false},
		{"log_file below a file", "log_file", file + "/agent.log", true},
		{"pid_file below a file", "pid_file", file + "/pid", true},
		{"pid_file that is a directory", "pid_file", filepath.Dir(file), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := loadTexts(t, Input{Dev: c.dev}, fmt.Sprintf(`{"bind_addr":"127.0.0.2",%q:%q}`, c.key, c.value))
			if err != nil {
				t.Fatal(err)
			}
			m := newTestHost()
			m.Stat = os.Stat
			_, _, err = cfg.Resolve(m)
			if err == nil || !strings.Contains(err.Error(), c.key+": ") || !strings.Contains(err.Error(), " a directory; specify a ") {
				t.Errorf("got %v, want a problem of %s with a directory", err, c.key)
			}
		})
	}
}

// TestExistingSocketPaths puts a file, a directory and a socket at the path of a unix socket.
func TestExistingSocketPaths(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir) // socket paths must be short
	l, err := net.Listen("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for path, want := range map[string]string{"file": "file exists and is not a socket", ".": "exists and is not a socket", "socket": "", "new": ""} {
		cfg, _, err := loadTexts(t, Input{}, `{"bind_addr":"127.0.0.2","addresses":{"http":"unix://`+path+`"}}`)
		if err != nil {
			t.Fatal(err)
		}
		m := newTestHost()
		m.Stat = os.Stat
		if _, _, err = cfg.Resolve(m); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("unix://%s: got %v, want %q", path, err, want)
		}
	}
}

func TestResolveProblems(t *testing.T) {
	for _, c := range []struct {
		name, text string
		m          Host
		want       string
	}{
		{"no private address", `{}`, newTestHost(), "advertise_addr: No private IPv4 address found"},
		{"several private addresses", `{}`, newTestHost("10.0.0.7", "172.17.0.1"), "Multiple private IPv4 addresses found. Please configure one with 'bind' and/or 'advertise'."},
		{"bind to several", `{"bind_addr":"{{ two }}"}`, newTestHost(), "a.json:1:14: bind_addr: \"{{ two }}\" resolves to 10.9.0.1 and 10.9.0.2: multiple addresses found; specify a single IP address"},
		{"TLS for gRPC without its port", `{"ports":{"grpc":8502},"tls":{"grpc":{"verify_incoming":true}}}`, newTestHost("10.0.0.7"), "ports.grpc: tls.grpc requires TLS"},
		{"bind to nothing", `{"bind_addr":""}`, newTestHost(), "bind_addr cannot be empty"},
		{"bind to a name", `{"bind_addr":"localhost"}`, newTestHost(), `"localhost" is not an IP address`},
		{"bind to a socket", `{"bind_addr":"unix:///x"}`, newTestHost(), "is a Unix socket"},
		{"bad template", `{"bind_addr":"{{ nope }}"}`, newTestHost(), "no such template"},
		{"advertise a wildcard", `{"bind_addr":"127.0.0.2","advertise_addr":"0.0.0.0"}`, newTestHost(), "Advertise address cannot be 0.0.0.0, :: or [::]"},
		{"DNS on a socket", `{"bind_addr":"127.0.0.2","addresses":{"dns":"unix:///x"}}`, newTestHost(), "addresses.dns: DNS address cannot be a unix socket"},
		{"HTTP on the DNS port", `{"bind_addr":"127.0.0.2","ports":{"http":8600}}`, newTestHost(), "ports.http: HTTP address 127.0.0.1:8600 already configured for DNS"},
		{"HTTP on the RPC port", `{"bind_addr":"127.0.0.2","server":true,"client_addr":"0.0.0.0","ports":{"http":8300}}`, newTestHost(), "HTTP address 0.0.0.0:8300 already configured for RPC; change ports.http or ports.server"},
		{"Serf on Serf", `{"bind_addr":"127.0.0.2","server":true,"ports":{"serf_wan":8301}}`, newTestHost(), "ports.serf_wan: Serf Advertised WAN address 127.0.0.2:8301 already configured for Serf Advertised LAN"},
		{"wildcard and address", `{"bind_addr":"127.0.0.2","ports":{"dns":-1},"client_addr":"0.0.0.0 127.0.0.1"}`, newTestHost(), "HTTP address 0.0.0.0:8500 already includes 127.0.0.1:8500"},
		{"a node name that is too long", `{"bind_addr":"127.0.0.2","node_name":"` + strings.Repeat("a", 252) + `"}`, newTestHost(), "node_name: node name is too long"},
		{"a node name of two lines", `{"bind_addr":"127.0.0.2","node_name":"a\nb"}`, newTestHost(), "node_name: \"a\\nb\" contains non-printable characters"},
		{"a socket with a path too long", `{"bind_addr":"127.0.0.2","addresses":{"http":"unix:///` + strings.Repeat("a", maxSocketPath) + `"}}`, newTestHost(), fmt.Sprintf("a.json:1:46: addresses.http: unix socket paths are limited to %d bytes", maxSocketPath)},
		{"two listeners on a socket", `{"bind_addr":"127.0.0.2","addresses":{"http":"unix:///x","https":"unix:///x"},"tls":{"https":{"cert_file":"a","key_file":"b"}}}`, newTestHost(), "addresses.https: unix socket /x is used by more than one listener"},
		{"a socket with an unknown owner", `{"bind_addr":"127.0.0.2","addresses":{"http":"unix:///x"},"unix_sockets":{"user":"no such user"}}`, newTestHost(), "unix_sockets.user: "},
		{"no host name", `{"bind_addr":"127.0.0.2"}`, Host{Addresses: fakeHost{}, Hostname: func() (string, error) { return "", nil }}, "the hostname is empty; set node_name"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := loadTexts(t, Input{}, c.text)
			if err != nil {
				t.Fatal(err)
			}
			_, _, err = cfg.Resolve(c.m)
			var p Problems
			if !errors.As(err, &p) || len(p) != 1 || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want one problem with %q", err, c.want)
			}
		})
	}
}

func TestDiff(t *testing.T) {
	for _, c := range []struct {
		name, running, read string
		reloaded, ignored   []string
	}{
		{name: "nothing", running: `{"node_meta":{}}`, read: `{"retry_join":[]}`},
		{name: "reloadable", running: `{}`, read: `{"log_level":"DEBUG","limits":{"rpc_rate":5}}`, reloaded: []string{"log_level", "limits.rpc_rate"}},
		{name: "waits for a restart", running: `{"ports":{"http":1}}`, read: `{"ports":{"http":2},"retry_join":["a"]}`, ignored: []string{"retry_join", "ports.http"}},
		{name: "both", running: `{"node_meta":{"a":"1"}}`, read: `{"node_meta":{"a":"2"},"node_name":"x"}`, reloaded: []string{"node_meta"}, ignored: []string{"node_name"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, _, errA := loadTexts(t, Input{}, c.running)
			b, _, errB := loadTexts(t, Input{}, c.read)
			if err := errors.Join(errA, errB); err != nil {
				t.Fatal(err)
			}
			reloaded, ignored := Diff(a, b)
			if d := cmp.Diff([][]string{reloaded, ignored}, [][]string{c.reloaded, c.ignored}); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}

func TestReloaded(t *testing.T) {
	var both []*Runtime
	for _, text := range []string{
		`{"node_name":"old","bind_addr":"127.0.0.2","log_level":"INFO"}`,
		`{"node_name":"new","bind_addr":"127.0.0.3","log_level":"DEBUG","limits":{"rpc_rate":5}}`,
	} {
		c, _, err := loadTexts(t, Input{}, text)
		if err != nil {
			t.Fatal(err)
		}
		r, _, err := c.Resolve(newTestHost())
		if err != nil {
			t.Fatal(err)
		}
		both = append(both, r)
	}
	got := both[0].WithReloadedSettings(both[1])
	if got.LogLevel != "DEBUG" || got.Limits.RPCRate != 5 {
		t.Errorf("reloadable: got log_level %s, rpc_rate %v, want DEBUG, 5", got.LogLevel, got.Limits.RPCRate)
	}
	if got.NodeName != "old" || got.Config.NodeName != "old" || got.SerfLAN != both[0].SerfLAN {
		t.Errorf("not reloadable: got %s, %s, %v; want the running values", got.NodeName, got.Config.NodeName, got.SerfLAN)
	}
	if both[0].LogLevel != "INFO" {
		t.Error("the running configuration was changed")
	}
	if _, ignored := Diff(got.Config, both[1].Config); len(ignored) != 2 {
		t.Errorf("still waiting for a restart: got %v, want node_name and bind_addr", ignored)
	}
}

func TestRedacted(t *testing.T) {
	const key = "AAECAwQFBgcICQoLDA0ODw=="
	c, _, err := loadTexts(t, Input{}, `{"server":true,"bind_addr":"127.0.0.2","encrypt":"`+key+`","retry_join":["10.0.0.1","provider=aws secret_access_key=s3cret"],"acl":{"tokens":{"default":"s3cret"}},"connect":{"ca_config":{"root_cert":"pem","PrivateKey":"s3cret"}},"snapshot_agent":{"aws_storage":{"s3_bucket":"b","access_key_id":"s3cret","secret_access_key":"s3cret"}}}`)
	if err != nil {
		t.Fatal(err)
	}
	r, _, err := c.Resolve(newTestHost())
	if err != nil {
		t.Fatal(err)
	}
	m := r.Redacted()
	if got, want := m["SerfAdvertiseAddrLAN"], "tcp://"+r.SerfLAN.Advertise.String(); got != want {
		t.Errorf("SerfAdvertiseAddrLAN = %v, want %s", got, want)
	}
	text, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{key, "s3cret"} {
		if strings.Contains(string(text), secret) {
			t.Errorf("%q is shown:\n%s", secret, text)
		}
	}
	for name, want := range map[string]any{
		"EncryptKey": "hidden", "ServerMode": true, "HTTPPort": 8500, "GRPCPort": -1, "GRPCTLSPort": -1, "ConnectEnabled": true, "NodeName": "host7",
		"SerfBindAddrLAN": "tcp://127.0.0.2:8301", "SerfAdvertiseAddrLAN": "tcp://127.0.0.2:8301", "RPCAdvertiseAddr": "tcp://127.0.0.2:8300",
		"RetryJoinIntervalLAN": "30s", "AdvertiseAddrLAN": "127.0.0.2", "GossipLANProbeInterval": "1s", "AutopilotMinQuorum": 0, "LeaveOnTerm": false,
		"ClientAddrs": []string{"127.0.0.1"}, "GRPCAddrs": []string{}, "GRPCTLSAddrs": []string{}, "Version": "1.21.4",
		"DNSAddrs": []string{"tcp://127.0.0.1:8600", "udp://127.0.0.1:8600"}, "GossipWANGossipInterval": "500ms",
		"StaticRuntimeConfig": map[string]any{"EncryptVerifyIncoming": true, "EncryptVerifyOutgoing": true},
	} {
		if !cmp.Equal(m[name], want) {
			t.Errorf("%s is %v, want %v", name, m[name], want)
		}
	}
	logging, ok := m["Logging"].(map[string]any)
	if !ok || logging["LogLevel"] != "INFO" {
		t.Errorf("Logging is %v", m["Logging"])
	}
	if got := Default().Redacted()["EncryptKey"]; got != "" {
		t.Errorf("a key that is not set shows as %v", got)
	}
}

func TestDefaultDataDir(t *testing.T) {
	for _, c := range []struct {
		name, text string
		dev        bool
		want       string
		warns      bool
	}{
		{"named", `{"data_dir":"/d","bind_addr":"127.0.0.2"}`, false, "/d", false},
		{"not named", `{"bind_addr":"127.0.0.2"}`, false, "/home/host7", true},
		{"not named, node named", `{"bind_addr":"127.0.0.2","node_name":"n1"}`, false, "/home/n1", true},
		{"not named, node name like a path", `{"bind_addr":"127.0.0.2","node_name":"../../n1"}`, false, "/home/n1", true},
		{"dev", `{}`, true, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := Load(Input{Dev: c.dev, Sources: []hclfile.File{{Name: "a.json", Format: "json", Data: []byte(c.text)}}})
			if err != nil {
				t.Fatal(err)
			}
			rt, warnings, err := cfg.Resolve(newTestHost())
			if err != nil {
				t.Fatal(err)
			}
			warned := false
			for _, w := range warnings {
				warned = warned || w.Key == "data_dir"
			}
			if rt.DataDir != c.want || warned != c.warns {
				t.Errorf("data_dir %q, warned %v", rt.DataDir, warned)
			}
			if c.want != cfg.DataDir && cfg.DataDir != "" {
				t.Error("the loaded configuration was changed")
			}
		})
	}
}

func TestListenerLocal(t *testing.T) {
	for address, want := range map[string]string{
		"10.0.0.1:8500": "10.0.0.1:8500", "0.0.0.0:8500": "127.0.0.1:8500", "[::]:8500": "[::1]:8500", "[fd00::1]:8500": "[fd00::1]:8500",
		"/run/ctl.sock": "/run/ctl.sock",
	} {
		if got := (Listener{Address: address}).LocalDialAddress(); got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}
