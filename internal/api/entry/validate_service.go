package entry

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

func (e *ServiceDefaults) normalizeAndValidate() error {
	e.Protocol = strings.ToLower(e.Protocol)
	if err := e.validateName(); err != nil {
		return err
	}
	if e.Name == Wildcard {
		return errors.New("service-defaults name must be the name of a service, and not a wildcard")
	}
	if err := validateMTLSMode(e.MutualTLSMode); err != nil {
		return err
	}
	errs := errorList(ValidateMeta(e.Meta))
	errs.add(validateConnectionBalance("balance_inbound_connections", e.BalanceInboundConnections))
	if e.UpstreamConfig != nil && e.Destination != nil {
		errs.addf("UpstreamConfig and Destination are mutually exclusive for service defaults")
		return errs
	}
	if c := e.UpstreamConfig; c != nil {
		for _, u := range c.Overrides {
			if err := u.normalizeAndValidate(true); err != nil {
				errs.addf("error in upstream override for %s:%s: %w", u.Name, u.Peer, err)
			}
		}
		if c.Defaults != nil {
			if err := c.Defaults.normalizeAndValidate(false); err != nil {
				errs.addf("error in upstream defaults: %w", err)
			}
		}
	}
	if e.Destination != nil {
		errs = append(errs, e.Destination.validate()...)
	}
	errs = append(errs, validateEnvoyExtensions(e.EnvoyExtensions)...)
	return errs.err()
}

func (e *ProxyDefaults) normalizeAndValidate() error {
	if e.Name == "" {
		e.Name = GlobalName
	}
	if e.Name != GlobalName {
		return fmt.Errorf("invalid name (%q), only %q is supported", e.Name, GlobalName)
	}
	_, err := e.decodeProtocol()
	return cmp.Or(err, validateAccessLogs(&e.AccessLogs), validateEnvoyExtensions(e.EnvoyExtensions).err(),
		e.FailoverPolicy.validate(), e.PrioritizeByLocality.validate(), validateMTLSMode(e.MutualTLSMode))
}

func (p *LocalityPriority) validate() error {
	if p != nil && p.Mode != "" {
		return errors.New("Prioritize-by-locality requires Consul Enterprise") //nolint:staticcheck // Consul's text
	}
	return nil
}

func validateMTLSMode(mode string) error {
	switch mode {
	case "", "strict", "permissive":
		return nil
	}
	return fmt.Errorf(`Invalid MutualTLSMode %q. Must be one of "", "strict", or "permissive".`, mode) //nolint:revive,staticcheck // Consul's text
}

func validateConnectionBalance(name, value string) error {
	if value != "" && value != "exact_balance" {
		return fmt.Errorf("invalid value for %s: %s", name, value)
	}
	return nil
}

// normalizeAndValidate validates an override for a named upstream, or the defaults if isOverride is false.
func (u *Upstream) normalizeAndValidate(isOverride bool) error {
	u.Protocol = strings.ToLower(u.Protocol)
	u.ConnectTimeoutMs = max(0, u.ConnectTimeoutMs)
	switch {
	case isOverride && u.Name == "":
		return errors.New("Name is required") //nolint:staticcheck // Consul's text
	case isOverride && u.Name == Wildcard:
		return errors.New("Wildcard name is not supported") //nolint:staticcheck // Consul's text
	case !isOverride && u.Name != "":
		return errors.New("Name must be empty") //nolint:staticcheck // Consul's text
	}
	var errs errorList
	errs.add(u.PassiveHealthCheck.validate())
	if l := u.Limits; l != nil {
		switch negative := func(limit *int) bool { return limit != nil && *limit < 0 }; {
		case negative(l.MaxConnections):
			errs.addf("max connections cannot be negative")
		case negative(l.MaxPendingRequests):
			errs.addf("max pending requests cannot be negative")
		case negative(l.MaxConcurrentRequests):
			errs.addf("max concurrent requests cannot be negative")
		}
	}
	errs.add(validateConnectionBalance("balance_outbound_connections", u.BalanceOutboundConnections))
	return errs.err()
}

func (h *PassiveHealthCheck) validate() error {
	switch exceeds100 := func(percent *uint32) bool { return percent != nil && *percent > 100 }; {
	case h == nil:
	case h.Interval < 0:
		return errors.New("passive health check interval cannot be negative")
	case exceeds100(h.EnforcingConsecutive5xx):
		return errors.New("passive health check enforcing_consecutive_5xx must be a percentage between 0 and 100")
	case exceeds100(h.MaxEjectionPercent):
		return errors.New("passive health check max_ejection_percent must be a percentage between 0 and 100")
	case h.BaseEjectionTime != nil && *h.BaseEjectionTime < 0:
		return errors.New("passive health check base_ejection_time cannot be negative")
	}
	return nil
}

func (d *Destination) validate() (errs errorList) {
	if len(d.Addresses) == 0 {
		errs.addf("Destination must contain at least one valid address")
	}
	seen := map[string]bool{}
	for _, address := range d.Addresses {
		if !IsValidHost(address) || strings.Contains(address, Wildcard) {
			errs.addf("Destination address '%s' is invalid Could not validate address %s as an IP or Hostname", address, address)
		}
		if seen[address] {
			errs.addf("Duplicate address '%s' is not allowed", address)
		}
		seen[address] = true
	}
	if d.Port < 1 || d.Port > 65535 {
		errs.addf("Invalid Port number %d", d.Port)
	}
	return errs
}

var builtinExtensions = []string{
	"builtin/aws/lambda", "builtin/ext-authz", "builtin/ext-proc", "builtin/lua", "builtin/otel-access-logging",
	"builtin/property-override", "builtin/wasm",
}

// versionConstraintRegexp matches a constraint such as ">= 1.2".
var versionConstraintRegexp = lazyregexp.New(`^\s*(=|!=|[<>]=?|~>)?\s*v?\d+(\.\d+)*(-?[\w~.-]+)?(\+[\w~.-]+)?\s*$`)

// isVersionConstraint reports whether text is empty or a comma-separated list of version constraints.
func isVersionConstraint(text string) bool {
	isInvalid := func(one string) bool { return !versionConstraintRegexp().MatchString(one) }
	return text == "" || !slices.ContainsFunc(strings.Split(text, ","), isInvalid)
}

func validateEnvoyExtensions(all []EnvoyExtension) (errs errorList) {
	for i, x := range all {
		var extErr error
		switch {
		case x.Name == "":
			errs.addf("invalid EnvoyExtensions[%d]: Name is required", i)
		case !isVersionConstraint(x.EnvoyVersion):
			errs.addf("invalid EnvoyExtensions[%d].EnvoyVersion: Malformed constraint: %s", i, x.EnvoyVersion)
		case !isVersionConstraint(x.ConsulVersion):
			errs.addf("invalid EnvoyExtensions[%d].ConsulVersion: Malformed constraint: %s", i, x.ConsulVersion)
		case !slices.Contains(builtinExtensions, x.Name):
			extErr = fmt.Errorf("name %q is not a built-in extension", x.Name)
		case x.Name == "builtin/lua":
			extErr = validateLuaArguments(x.Arguments)
		}
		if extErr != nil {
			errs.addf("invalid EnvoyExtensions[%d][%s]: %w", i, x.Name, extErr)
		}
	}
	return errs
}

func validateLuaArguments(arguments map[string]any) error {
	text := func(name string) string {
		for key, value := range arguments {
			if normalizeFieldName(key) == name {
				s, _ := value.(string)
				return s
			}
		}
		return ""
	}
	var errs errorList
	if text("script") == "" {
		errs.addf("missing Script value")
	}
	if proxy := text("proxytype"); proxy != "" && proxy != api.KindConnectProxy {
		errs.addf("unexpected ProxyType %q", proxy)
	}
	if listener := text("listener"); listener != "inbound" && listener != "outbound" {
		errs.addf("unexpected Listener %q", listener)
	}
	return errs.err()
}

func validateAccessLogs(l *api.AccessLogs) error {
	switch {
	case !slices.Contains([]string{"", "stdout", "stderr", "file"}, l.Type):
		return fmt.Errorf("invalid access log type: %s", l.Type)
	case l.JSONFormat != "" && l.TextFormat != "":
		return errors.New("cannot specify both access log JSONFormat and TextFormat")
	case l.Type != "file" && l.Path != "":
		return errors.New("path is only valid for file type access logs")
	case l.Type == "file" && l.Path == "":
		return errors.New("path must be specified when using file type access logs")
	case l.JSONFormat == "":
		return nil
	}
	if err := json.Unmarshal([]byte(l.JSONFormat), new(json.RawMessage)); err != nil {
		return fmt.Errorf("invalid access log json for JSON format: %w", err)
	}
	return nil
}

func (p *FailoverPolicy) validate() error {
	if p != nil && p.Mode != "" && p.Mode != "sequential" && p.Mode != "order-by-locality" {
		return errors.New("Failover-policy mode must be one of '', 'sequential', or 'order-by-locality'") //nolint:staticcheck // Consul's text
	}
	return nil
}
