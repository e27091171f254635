package local

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// ServiceDefinition is the definition of a service, from the HTTP API or a configuration file. The
// zero value of a field is its default.
type ServiceDefinition struct {
	Kind              string
	ID                string
	Name              string
	Tags              []string
	Address           string
	TaggedAddresses   map[string]api.Address
	Meta              map[string]string
	Port              int
	Ports             []api.NamedPort
	SocketPath        string
	Check             *checks.Definition
	Checks            []*checks.Definition
	Weights           *api.Weights
	Token             string
	EnableTagOverride bool
	Proxy             *Proxy
	Connect           *Connect
	Locality          *api.Locality
	Namespace         string
	Partition         string

	// sidecar is the complete definition of Connect.SidecarService; nil if there is none.
	sidecar *ServiceDefinition
	// parent is the ID of the service whose sidecar this is, or "".
	parent string
}

// Connect has the mesh settings of a definition.
type Connect struct {
	// Native is whether the service integrates natively with the mesh, without a proxy.
	Native bool
	// SidecarService, if set, registers a proxy for the service, and contains its settings.
	SidecarService *ServiceDefinition
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *Connect) UnmarshalJSON(b []byte) error {
	v := struct {
		Native         bool
		SidecarService *sidecarDefinition
	}{c.Native, (*sidecarDefinition)(c.SidecarService)}
	err := checks.Decode(b, &v)
	c.Native, c.SidecarService = v.Native, (*ServiceDefinition)(v.SidecarService)
	return err
}

// sidecarDefinition decodes a SidecarService. It does not decode one that is nested in it, which Validate rejects:
// every level would multiply the work.
type sidecarDefinition ServiceDefinition

// UnmarshalJSON implements json.Unmarshaler.
func (d *sidecarDefinition) UnmarshalJSON(b []byte) error {
	type plain ServiceDefinition
	extended := struct {
		*plain
		ServiceID string
		Connect   *sidecarConnect
	}{plain: (*plain)(d)}
	if err := checks.Decode(b, &extended); err != nil {
		return err
	}
	d.ID = cmp.Or(d.ID, extended.ServiceID)
	if extended.Connect != nil {
		d.Connect = &Connect{Native: extended.Connect.Native}
		if extended.Connect.SidecarService != nil {
			d.Connect.SidecarService = &ServiceDefinition{}
		}
	}
	return nil
}

// sidecarConnect is the Connect of a sidecarDefinition.
type sidecarConnect struct {
	Native         bool
	SidecarService *json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *sidecarConnect) UnmarshalJSON(b []byte) error {
	type plain sidecarConnect
	return checks.Decode(b, (*plain)(c))
}

// serviceKinds are the valid service kinds. "typical" is an alias for "".
var serviceKinds = []string{"", api.KindTypical, api.KindConnectProxy, api.KindMeshGateway, api.KindTerminatingGateway, api.KindIngressGateway, api.KindAPIGateway}

// IsKnownKind reports whether kind is a valid service kind.
func IsKnownKind(kind string) bool { return slices.Contains(serviceKinds, kind) }

// UnmarshalJSON implements json.Unmarshaler. It accepts both spellings of names, see checks.Decode;
// serviceid is id.
func (d *ServiceDefinition) UnmarshalJSON(b []byte) error {
	type plain ServiceDefinition
	extended := struct {
		*plain
		ServiceID string
	}{plain: (*plain)(d)}
	err := checks.Decode(b, &extended)
	if err == nil && d.ID == "" {
		d.ID = extended.ServiceID
	}
	return err
}

// ParseService decodes a service definition. Errors have the messages of encoding/json.
func ParseService(b []byte) (*ServiceDefinition, error) {
	d := &ServiceDefinition{}
	return d, json.Unmarshal(b, d)
}

// ParseCheck decodes a check definition. Errors have the messages of encoding/json.
func ParseCheck(b []byte) (*checks.Definition, error) {
	d := &checks.Definition{}
	return d, json.Unmarshal(b, d)
}

var metaKeyPattern = lazyregexp.New(`^[A-Za-z0-9_-]+$`)

// Limits on the metadata of a service; the catalog has the same.
const (
	maxMetaPairs    = 64
	maxMetaKeyLen   = 128
	maxMetaValueLen = 512
	maxWeight       = 65535
)

// Validate sets the defaults and returns the first error as BadRequest. The validation order and the messages are those
// that clients expect.
func (d *ServiceDefinition) Validate() error {
	err := d.normalizeAndValidate()
	if err != nil && failure.KindOf(err) == failure.Internal {
		err = failure.Wrap(failure.BadRequest, err)
	}
	return err
}

func (d *ServiceDefinition) normalizeAndValidate() error {
	if d.Name == "" {
		return errors.New(failure.TextMissingService) //nolint:staticcheck // Consul's text
	}
	if d.ID == "" {
		d.ID = d.Name
	}
	if ip, err := netip.ParseAddr(strings.Trim(d.Address, "[]")); err == nil && ip.IsUnspecified() {
		return errors.New("Invalid service address") //nolint:staticcheck // Consul's text
	}
	if d.Weights == nil {
		d.Weights = &api.Weights{Passing: 1, Warning: 1}
	}
	if err := validateWeights(d.Weights); err != nil {
		return fmt.Errorf("Invalid Weights: %w", err) //nolint:staticcheck // Consul's text
	}
	if err := validateMeta(d.Meta); err != nil {
		return fmt.Errorf("Invalid Service Meta: %w", err) //nolint:staticcheck // Consul's text
	}
	port, err := api.DefaultPort(d.Port, d.Ports)
	if err != nil {
		return fmt.Errorf("Validation failed: %w", Violations{err.Error()}) //nolint:staticcheck // Consul's text
	}
	d.Port = port
	switch violations := append(d.basicViolations(), d.meshViolations()...); {
	case len(violations) > 0 && d.parent != "":
		return fmt.Errorf("Failed Validation: %w", violations) //nolint:staticcheck // Consul's text
	case len(violations) > 0:
		return fmt.Errorf("Validation failed: %w", violations) //nolint:staticcheck // Consul's text
	}
	if err := d.validateChecks(); err != nil {
		return err
	}
	if d.sidecar = d.newSidecar(); d.sidecar != nil {
		return d.sidecar.normalizeAndValidate()
	}
	return nil
}

// Violations are the rules that a definition violates.
type Violations []string

// maxViolations is the number of violations that an error lists.
const maxViolations = 20

// Error implements error.
func (v Violations) Error() string {
	if len(v) > maxViolations {
		return failure.FormatErrorList(v[:maxViolations]...) + fmt.Sprintf("%d more not shown", len(v)-maxViolations)
	}
	return failure.FormatErrorList(v...)
}

func (d *ServiceDefinition) basicViolations() (violations Violations) {
	for _, rule := range []struct {
		broken bool
		text   string
	}{
		{strings.EqualFold(d.ID, api.ConsulService), fmt.Sprintf("service ID %q is reserved for the servers", api.ConsulService)},
		{strings.Contains(d.ID, "\x00"), "service ID must not contain a NUL character"},
		{d.SocketPath != "" && (d.Address != "" || d.Port != 0), "SocketPath cannot be combined with Address or Port"},
		{d.Port < 0 || d.Port > 65535, fmt.Sprintf("Port %d is out of range (0 to 65535)", d.Port)},
		{d.Namespace != "" && d.Namespace != "default", "Namespaces are a Consul Enterprise feature"},
		{d.Partition != "" && d.Partition != "default", "Partitions are a Consul Enterprise feature"},
		{!IsKnownKind(d.Kind), fmt.Sprintf("unknown Kind %q", d.Kind)},
	} {
		if rule.broken {
			violations = append(violations, rule.text)
		}
	}
	return violations
}

func validateWeights(w *api.Weights) error {
	switch {
	case w.Passing < 1:
		return errors.New("Passing must be greater than 0") //nolint:staticcheck // Consul's text
	case w.Warning < 0:
		return errors.New("Warning must be greater or equal than 0") //nolint:staticcheck // Consul's text
	case w.Passing > maxWeight || w.Warning > maxWeight:
		return fmt.Errorf("DNS Weight must be between 0 and %d", maxWeight) // Consul's text
	}
	return nil
}

func validateMeta(meta map[string]string) error {
	if len(meta) > maxMetaPairs {
		return fmt.Errorf("Node metadata cannot contain more than %d key/value pairs", maxMetaPairs) // Consul's text
	}
	for k, v := range meta {
		switch {
		case k == "":
			return errors.New("Couldn't load metadata pair ('', '" + v + "'): Key cannot be blank") // Consul's text
		case !metaKeyPattern().MatchString(k):
			return fmt.Errorf("Couldn't load metadata pair ('%s', '%s'): Key contains invalid characters", k, v) //nolint:staticcheck // Consul's text
		case strings.HasPrefix(k, api.ReservedMetaPrefix):
			return fmt.Errorf("Couldn't load metadata pair ('%s', '%s'): Key prefix '%s' is reserved for internal use", k, v, api.ReservedMetaPrefix) //nolint:staticcheck // Consul's text
		case len(k) > maxMetaKeyLen:
			return fmt.Errorf("Couldn't load metadata pair ('%s', '%s'): Key is too long (limit: %d characters)", k, v, maxMetaKeyLen) //nolint:staticcheck // Consul's text
		case len(v) > maxMetaValueLen:
			return fmt.Errorf("Couldn't load metadata pair ('%s', '%s'): Value is too long (limit: %d characters)", k, v, maxMetaValueLen) //nolint:staticcheck // Consul's text
		}
	}
	return nil
}

// AllChecks returns all checks of the service, Check first. It ignores a Check without any value,
// which some clients send for a service without a check.
func (d *ServiceDefinition) AllChecks() []*checks.Definition {
	var list []*checks.Definition
	if d.Check != nil && !d.Check.IsZero() {
		list = append(list, d.Check)
	}
	for _, c := range d.Checks {
		if c != nil {
			list = append(list, c)
		}
	}
	return list
}

// CheckIDs returns the check IDs of a validated definition, including generated ones.
func (d *ServiceDefinition) CheckIDs() []string {
	defs := d.AllChecks()
	ids := make([]string, len(defs))
	for n, c := range defs {
		switch {
		case c.EffectiveID() != "":
			ids[n] = c.EffectiveID()
		case len(defs) > 1:
			ids[n] = fmt.Sprintf("service:%s:%d", d.ID, n+1)
		default:
			ids[n] = "service:" + d.ID
		}
	}
	return ids
}

func (d *ServiceDefinition) validateChecks() error {
	seen := map[string]bool{}
	for _, c := range d.AllChecks() {
		if err := c.Validate(); err != nil && d.parent != "" {
			return fmt.Errorf("Invalid check in sidecar_service: %w", err) //nolint:staticcheck // Consul's text
		} else if err != nil {
			return fmt.Errorf("Invalid check: %w", err) //nolint:staticcheck // Consul's text
		}
		if c.AliasNode == "" && c.AliasService == d.ID {
			return fmt.Errorf("Invalid check: service %q cannot have an alias check that points to itself", d.ID) //nolint:staticcheck // Consul's text
		}
		if c.ServiceID != "" && c.ServiceID != d.ID {
			return fmt.Errorf("Invalid check: ServiceID %q does not match the service being registered (%q)", c.ServiceID, d.ID) //nolint:staticcheck // Consul's text
		}
		if id := c.EffectiveID(); id != "" && seen[id] {
			return fmt.Errorf("Invalid check: duplicate check ID %q", id) //nolint:staticcheck // Consul's text
		}
		if isReservedCheckID(c.EffectiveID()) {
			return errReservedCheck(c.EffectiveID())
		}
		seen[c.EffectiveID()] = true
		if c.Status != "" && !checks.ValidStatus(c.Status) {
			return errors.New("Status for checks must 'passing', 'warning', 'critical'") //nolint:staticcheck // Consul's text
		}
	}
	return nil
}

// RunsScript reports whether a check of the service or its sidecar runs a command.
func (d *ServiceDefinition) RunsScript() bool {
	for _, c := range d.AllChecks() {
		if c.RunsScript() {
			return true
		}
	}
	return d.Connect != nil && d.Connect.SidecarService != nil && d.Connect.SidecarService.RunsScript()
}

var dnsLabelPattern = lazyregexp.New(`^[A-Za-z0-9-]{1,63}$`)

// InvalidDNSLabel describes the service name or tag that is not a valid DNS label, or returns "". Such a service is
// registered anyway.
func (d *ServiceDefinition) InvalidDNSLabel() string {
	if !dnsLabelPattern().MatchString(d.Name) {
		return "name " + d.Name
	}
	for _, t := range d.Tags {
		if !dnsLabelPattern().MatchString(t) {
			return "tag " + t
		}
	}
	return ""
}

// toService returns the row of a validated definition.
func (d *ServiceDefinition) toService() *Service {
	s := &Service{
		ID: d.ID, Service: d.Name, Tags: append([]string{}, d.Tags...), Meta: d.Meta, Port: d.Port, Address: d.Address,
		SocketPath: d.SocketPath, TaggedAddresses: withDefaultTaggedAddresses(d.TaggedAddresses, d.Address, d.Port), Weights: *d.Weights, EnableTagOverride: d.EnableTagOverride,
		Locality: d.Locality, Ports: append([]api.NamedPort(nil), d.Ports...),
	}
	if s.Meta == nil {
		s.Meta = map[string]string{}
	}
	if d.Kind != api.KindTypical {
		s.Kind = d.Kind
	}
	if s.Kind != "" {
		s.Proxy = d.Proxy
	}
	if d.Connect != nil && d.Connect.Native {
		s.Connect = &api.ConnectNative{Native: true}
	}
	return s
}

// withDefaultTaggedAddresses returns the given tagged addresses plus, if the service's address is an IP address, those
// that clients expect.
func withDefaultTaggedAddresses(given map[string]api.Address, address string, port int) map[string]api.Address {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return given
	}
	lan, wan := "lan_ipv6", "wan_ipv6"
	if ip.Unmap().Is4() {
		lan, wan = "lan_ipv4", "wan_ipv4"
	}
	own := api.Address{Address: address, Port: port}
	all := map[string]api.Address{lan: own, wan: own}
	maps.Copy(all, given)
	return all
}

// ValidateCheck sets the defaults of a check that is registered without a service, and returns the
// first error as BadRequest.
func ValidateCheck(d *checks.Definition) error {
	switch err := d.Validate(); {
	case d.Name == "":
		return failure.New(failure.BadRequest, "Missing check name")
	case d.Status != "" && !checks.ValidStatus(d.Status):
		return failure.New(failure.BadRequest, "Bad check status")
	case err != nil:
		return failure.Newf(failure.BadRequest, "Invalid check: %w", err)
	case d.AliasNode == "" && d.AliasService != "" && d.AliasService == d.ServiceID:
		return failure.Newf(failure.BadRequest, "Invalid check: service %q cannot have an alias check that points to itself", d.ServiceID)
	case d.Namespace != "" && d.Namespace != "default", d.Partition != "" && d.Partition != "default":
		return failure.New(failure.BadRequest, "Invalid check: Namespaces and Partitions are a Consul Enterprise feature")
	}
	if d.ID == "" {
		d.ID = d.CheckID
	}
	if d.ID == "" {
		d.ID = d.Name
	}
	if strings.Contains(d.ID, "\x00") {
		return failure.New(failure.BadRequest, "Invalid check: ID must not contain a NUL character")
	}
	if isReservedCheckID(d.ID) {
		return errReservedCheck(d.ID)
	}
	return nil
}

func errReservedCheck(id string) error {
	return failure.Newf(failure.BadRequest, "Invalid check: ID %q is reserved", id)
}
