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

// address is that of a listener or of the application.
type address struct {
	// network is tcp or unix.
	network string
	// text is HOST:PORT or a path. "" means that there is none.
	text string
	// mode is that of a unix socket, or 0 for the default.
	mode os.FileMode
}

func tcp(host string, port int) address {
	return address{network: "tcp", text: net.JoinHostPort(host, strconv.Itoa(port))}
}

// settings are those of the direction to the application. Source: the public documentation of the built-in proxy, and for
// max_inbound_connections that of Envoy's.
type settings struct {
	address, application address
	// host is the host of address, for the ports of HTTP paths.
	host                             string
	connectTimeout, handshakeTimeout time.Duration
	// maxConnections is 0 without a limit.
	maxConnections int
}

func settingsOf(r *proxycfg.Registration, log *slog.Logger) settings {
	config := numbers{r.Proxy.Config, log.With("proxy", r.ID)}
	s := settings{
		connectTimeout:   time.Duration(config.get("local_connect_timeout_ms", 1000)) * time.Millisecond,
		handshakeTimeout: time.Duration(config.get("handshake_timeout_ms", 10000)) * time.Millisecond,
		maxConnections:   config.get("max_inbound_connections", 0),
	}
	host, _ := config.values["bind_address"].(string)
	s.host = cmp.Or(host, r.Address, "0.0.0.0")
	switch port := config.get("bind_port", r.Port); {
	case r.SocketPath != "":
		s.address = address{network: "unix", text: r.SocketPath}
	case port > 0:
		s.address = tcp(s.host, port)
	}
	text, _ := config.values["local_service_address"].(string)
	switch {
	case text != "":
		s.application = address{network: "tcp", text: text}
	case r.Proxy.LocalServiceSocketPath != "":
		s.application = address{network: "unix", text: r.Proxy.LocalServiceSocketPath}
	default:
		s.application = tcp(cmp.Or(r.Proxy.LocalServiceAddress, "127.0.0.1"), r.Proxy.LocalServicePort)
	}
	return s
}

// warnAboutEnvoySettings logs, once for each version of a registration, that it has settings which may protect the
// service but which only Envoy understands.
func (p *Proxy) warnAboutEnvoySettings(r *proxycfg.Registration) {
	if r == p.checked {
		return
	}
	p.checked = r
	settings, _ := json.Marshal(&r.Proxy) // cannot fail: they were decoded from JSON
	logs := r.Proxy.AccessLogs != nil && r.Proxy.AccessLogs.Enabled
	if logs || len(r.Proxy.EnvoyExtensions) > 0 || proxydefaults.FindRestricted(settings).EscapeHatch {
		p.c.Logger.Warn("the built-in proxy ignores EnvoyExtensions, AccessLogs and envoy_*_json settings", "proxy", r.ID)
	}
}

// numbers reads numbers in settings of any type.
type numbers struct {
	values map[string]any
	log    *slog.Logger
}

// get returns the value of a setting, or the default if it is missing, 0, or not a number.
func (n numbers) get(name string, otherwise int) int {
	value, exists := n.values[name]
	if !exists {
		return otherwise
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
		n.log.Error("a setting in proxy.config is not a positive number; using its default", "setting", name, "value", value, "default", otherwise)
		return otherwise
	}
	return cmp.Or(number, otherwise)
}

// upstreamAddress returns where the application connects to an upstream, if it has such an address.
func upstreamAddress(u *proxycfg.Upstream) (address, bool) {
	if u.LocalBindSocketPath != "" {
		mode, _ := strconv.ParseUint(u.LocalBindSocketMode, 8, 32) // checked at the registration
		return address{network: "unix", text: u.LocalBindSocketPath, mode: os.FileMode(mode) & os.ModePerm}, true
	}
	return tcp(cmp.Or(u.LocalBindAddress, "127.0.0.1"), u.LocalBindPort), u.LocalBindPort > 0
}

// reported contains the problems that have been logged, so that each is logged once until it is solved or the configuration
// changes.
type reported map[string]bool

// first adds a problem. It reports whether the problem must be logged.
func (r reported) first(problem string) bool {
	if r[problem] || len(r) >= maxReported {
		return false
	}
	r[problem] = true
	return true
}

// maxReported limits the memory and the log lines for problems that differ each time.
const maxReported = 100
