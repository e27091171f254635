package proxy

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// address is the address of a listener or of the application.
type address struct {
	// network is tcp or unix.
	network string
	// addr is HOST:PORT or a path, or "" for none.
	addr string
	// mode is the file mode of a unix socket, or 0 for the default.
	mode os.FileMode
}

func tcpAddress(host string, port int) address {
	return address{network: "tcp", addr: net.JoinHostPort(host, strconv.Itoa(port))}
}

// settings configures inbound connections. Source: the public documentation of the built-in proxy, and of Envoy for
// max_inbound_connections.
type settings struct {
	address, application address
	// host is the host part of address, used for exposed paths.
	host                             string
	connectTimeout, handshakeTimeout time.Duration
	// maxConnections is 0 without a limit.
	maxConnections int
}

func parseSettings(r *proxycfg.Registration, log *slog.Logger) settings {
	config := numericConfig{r.Proxy.Config, log.With("proxy", r.ID)}
	s := settings{
		connectTimeout:   time.Duration(config.intOrDefault("local_connect_timeout_ms", 1000)) * time.Millisecond,
		handshakeTimeout: time.Duration(config.intOrDefault("handshake_timeout_ms", 10000)) * time.Millisecond,
		maxConnections:   config.intOrDefault("max_inbound_connections", 0),
	}
	host, _ := config.values["bind_address"].(string)
	s.host = cmp.Or(host, r.Address, "0.0.0.0")
	switch port := config.intOrDefault("bind_port", r.Port); {
	case r.SocketPath != "":
		s.address = address{network: "unix", addr: r.SocketPath}
	case port > 0:
		s.address = tcpAddress(s.host, port)
	}
	text, _ := config.values["local_service_address"].(string)
	switch {
	case text != "":
		s.application = address{network: "tcp", addr: text}
	case r.Proxy.LocalServiceSocketPath != "":
		s.application = address{network: "unix", addr: r.Proxy.LocalServiceSocketPath}
	default:
		s.application = tcpAddress(cmp.Or(r.Proxy.LocalServiceAddress, "127.0.0.1"), r.Proxy.LocalServicePort)
	}
	return s
}

// warnAboutEnvoySettings warns, once per version of a registration, about settings that may protect the service but
// that only Envoy supports.
func (p *Proxy) warnAboutEnvoySettings(r *proxycfg.Registration) {
	if r == p.warnedRegistration {
		return
	}
	p.warnedRegistration = r
	settings, _ := json.Marshal(&r.Proxy) // cannot fail: they were decoded from JSON
	logs := r.Proxy.AccessLogs != nil && r.Proxy.AccessLogs.Enabled
	if logs || len(r.Proxy.EnvoyExtensions) > 0 || proxydefaults.FindRestricted(settings).EscapeHatch {
		p.c.Logger.Warn("the built-in proxy ignores EnvoyExtensions, AccessLogs and envoy_*_json settings", "proxy", r.ID)
	}
}

// numericConfig reads numbers from untyped settings.
type numericConfig struct {
	values map[string]any
	log    *slog.Logger
}

// intOrDefault returns the value of a setting, or the default if it is missing, 0, or not a number.
func (n numericConfig) intOrDefault(name string, fallback int) int {
	value, exists := n.values[name]
	if !exists {
		return fallback
	}
	number := -1
	switch v := value.(type) {
	case float64:
		number = int(v)
	case int:
		number = v
	case string: // as the API accepts it
		if i, err := strconv.Atoi(v); err == nil {
			number = i
		}
	}
	if number < 0 {
		n.log.Error("proxy.config setting is not a positive number, using the default", "setting", name, "value", value, "default", fallback)
		return fallback
	}
	return cmp.Or(number, fallback)
}

// upstreamListenAddress returns where the application connects to an upstream, if it has such an address.
func upstreamListenAddress(u *proxycfg.Upstream) (address, bool) {
	if u.LocalBindSocketPath != "" {
		mode, _ := strconv.ParseUint(u.LocalBindSocketMode, 8, 32) // validated at registration
		return address{network: "unix", addr: u.LocalBindSocketPath, mode: os.FileMode(mode) & os.ModePerm}, true
	}
	return tcpAddress(cmp.Or(u.LocalBindAddress, "127.0.0.1"), u.LocalBindPort), u.LocalBindPort > 0
}

// loggedProblems is the set of problems already logged, so that each is logged once until it is resolved or the
// configuration changes.
type loggedProblems map[string]bool

// recordIfNew records a problem and reports whether to log it.
func (r loggedProblems) recordIfNew(problem string) bool {
	if r[problem] || len(r) >= maxLoggedProblems {
		return false
	}
	r[problem] = true
	return true
}

// maxLoggedProblems limits the memory and the log lines for problems that differ each time.
const maxLoggedProblems = 100
