package entry

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

func (e *ServiceDefaults) check() error {
	e.Protocol = strings.ToLower(e.Protocol)
	if err := e.checkName(); err != nil {
		return err
	}
	if e.Name == Wildcard {
		return errors.New("service-defaults name must be the name of a service, and not a wildcard")
	}
	if err := checkMutualTLS(e.MutualTLSMode); err != nil {
		return err
	}
	var found problems
	found.add(checkBalance("balance_inbound_connections", e.BalanceInboundConnections))
	if e.UpstreamConfig != nil && e.Destination != nil {
		found.addf("UpstreamConfig and Destination are mutually exclusive for service defaults")
		return found
	}
	if c := e.UpstreamConfig; c != nil {
		for _, u := range c.Overrides {
			if err := u.check(true); err != nil {
				found.addf("error in upstream override for %s:%s: %w", u.Name, u.Peer, err)
			}
		}
		if c.Defaults != nil {
			if err := c.Defaults.check(false); err != nil {
				found.addf("error in upstream defaults: %w", err)
			}
		}
	}
	if e.Destination != nil {
		found = append(found, e.Destination.check()...)
	}
	found = append(found, checkExtensions(e.EnvoyExtensions)...)
	return found.err()
}

func (e *ProxyDefaults) check() error {
	if e.Name == "" {
		e.Name = GlobalName
	}
	if e.Name != GlobalName {
		return fmt.Errorf("invalid name (%q), only %q is supported", e.Name, GlobalName)
	}
	if err := checkMutualTLS(e.MutualTLSMode); err != nil {
		return err
	}
	if err := e.AccessLogs.check(); err != nil {
		return err
	}
	if found := checkExtensions(e.EnvoyExtensions); len(found) > 0 {
		return found
	}
	return e.FailoverPolicy.check()
}

func checkMutualTLS(mode string) error {
	switch mode {
	case "", "strict", "permissive":
		return nil
	}
	return fmt.Errorf(`Invalid MutualTLSMode %q. Must be one of "", "strict", or "permissive".`, mode) //nolint:revive,staticcheck // Consul's text
}

func checkBalance(name, value string) error {
	if value != "" && value != "exact_balance" {
		return fmt.Errorf("invalid value for %s: %s", name, value)
	}
	return nil
}

// check checks settings for the service of that name, or for all others.
func (u *Upstream) check(named bool) error {
	u.Protocol = strings.ToLower(u.Protocol)
	u.ConnectTimeoutMs = max(0, u.ConnectTimeoutMs)
	switch {
	case named && u.Name == "":
		return errors.New("Name is required") //nolint:staticcheck // Consul's text
	case named && u.Name == Wildcard:
		return errors.New("Wildcard name is not supported") //nolint:staticcheck // Consul's text
	case !named && u.Name != "":
		return errors.New("Name must be empty") //nolint:staticcheck // Consul's text
	}
	var found problems
	if h := u.PassiveHealthCheck; h != nil && h.Interval < 0 {
		found.addf("passive health check interval cannot be negative")
	}
	if l := u.Limits; l != nil {
		switch negative := func(limit *int) bool { return limit != nil && *limit < 0 }; {
		case negative(l.MaxConnections):
			found.addf("max connections cannot be negative")
		case negative(l.MaxPendingRequests):
			found.addf("max pending requests cannot be negative")
		case negative(l.MaxConcurrentRequests):
			found.addf("max concurrent requests cannot be negative")
		}
	}
	found.add(checkBalance("balance_outbound_connections", u.BalanceOutboundConnections))
	return found.err()
}

func (d *Destination) check() (found problems) {
	if len(d.Addresses) == 0 {
		found.addf("Destination must contain at least one valid address")
	}
	seen := map[string]bool{}
	for _, address := range d.Addresses {
		if !isHost(address) || strings.Contains(address, Wildcard) {
			found.addf("Destination address '%s' is invalid Could not validate address %s as an IP or Hostname", address, address)
		}
		if seen[address] {
			found.addf("Duplicate address '%s' is not allowed", address)
		}
		seen[address] = true
	}
	if d.Port < 1 || d.Port > 65535 {
		found.addf("Invalid Port number %d", d.Port)
	}
	return found
}

// extensions contains the names of all extensions.
var extensions = []string{
	"builtin/aws/lambda", "builtin/ext-authz", "builtin/http/localratelimit", "builtin/lua", "builtin/otel-access-logging",
	"builtin/property-override", "builtin/wasm",
}

func checkExtensions(all []EnvoyExtension) (found problems) {
	for i, x := range all {
		var wrong error
		switch {
		case x.Name == "":
			found.addf("invalid EnvoyExtensions[%d]: Name is required", i)
		case !slices.Contains(extensions, x.Name):
			wrong = fmt.Errorf("name %q is not a built-in extension", x.Name)
		case x.Name == "builtin/lua":
			wrong = checkLua(x.Arguments)
		}
		if wrong != nil {
			found.addf("invalid EnvoyExtensions[%d][%s]: %w", i, x.Name, wrong)
		}
	}
	return found
}

func checkLua(arguments map[string]any) error {
	text := func(name string) string {
		for key, value := range arguments {
			if fold(key) == name {
				s, _ := value.(string)
				return s
			}
		}
		return ""
	}
	var found problems
	if text("script") == "" {
		found.addf("missing Script value")
	}
	if proxy := text("proxytype"); proxy != "" && proxy != "connect-proxy" {
		found.addf("unexpected ProxyType %q", proxy)
	}
	if listener := text("listener"); listener != "inbound" && listener != "outbound" {
		found.addf("unexpected Listener %q", listener)
	}
	return found.err()
}

func (l *AccessLogs) check() error {
	switch l.Type {
	case "", "stdout", "stderr":
		if l.Path != "" {
			return errors.New("path is only valid for file type access logs")
		}
	case "file":
		if l.Path == "" {
			return errors.New("path must be specified when using file type access logs")
		}
	default:
		return fmt.Errorf("invalid access log type: %s", l.Type)
	}
	if l.JSONFormat == "" {
		return nil
	}
	if l.TextFormat != "" {
		return errors.New("cannot specify both access log JSONFormat and TextFormat")
	}
	var object map[string]any
	if err := json.Unmarshal([]byte(l.JSONFormat), &object); err != nil {
		return fmt.Errorf("invalid access log json for JSON format: %w", err)
	}
	return nil
}

func (p *FailoverPolicy) check() error {
	if p != nil && p.Mode != "" && p.Mode != "sequential" && p.Mode != "order-by-locality" {
		return errors.New("Failover-policy mode must be one of '', 'sequential', or 'order-by-locality'") //nolint:staticcheck // Consul's text
	}
	return nil
}
