package entry

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

var subsetNameRegexp = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

func (e *ServiceResolver) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	for _, name := range sortedKeys(e.Subsets) {
		if name == "" {
			return errors.New("Subset defined with empty name")
		}
		if len(name) > 63 {
			return fmt.Errorf("Subset %q is invalid: must be non-empty and 63 characters or fewer", name)
		}
		if !subsetNameRegexp().MatchString(name) {
			return fmt.Errorf("Subset %q is invalid: must be 63 characters or fewer, begin or end with lower case alphanumeric characters, and contain lower case alphanumeric characters or '-' in between", name)
		}
	}
	if e.DefaultSubset != "" && !e.hasSubset(e.DefaultSubset) {
		return fmt.Errorf("DefaultSubset %q is not a valid subset", e.DefaultSubset)
	}
	if err := e.PrioritizeByLocality.validate(); err != nil {
		return err
	}
	if e.Redirect != nil {
		if err := e.validateRedirect(); err != nil {
			return err
		}
	}
	for _, subset := range sortedKeys(e.Failover) {
		f := e.Failover[subset]
		if err := e.validateFailover(subset, &f); err != nil {
			return err
		}
	}
	if e.ConnectTimeout < 0 {
		return fmt.Errorf("Bad ConnectTimeout '%s', must be >= 0", time.Duration(e.ConnectTimeout)) //nolint:staticcheck // Consul's text
	}
	if e.RequestTimeout < 0 {
		return fmt.Errorf("Bad RequestTimeout '%s', must be >= 0", time.Duration(e.RequestTimeout)) //nolint:staticcheck // Consul's text
	}
	if e.LoadBalancer != nil {
		return e.LoadBalancer.validate()
	}
	return nil
}

func (e *ServiceResolver) hasSubset(name string) bool {
	_, ok := e.Subsets[name]
	return ok
}

func (e *ServiceResolver) validateRedirect() error {
	r := e.Redirect
	if err := rejectEnterpriseFields(r.Partition, r.Namespace, r.SamenessGroup); err != nil {
		return fmt.Errorf("Redirect: %w", err)
	}
	switch {
	case len(e.Failover) > 0:
		return errors.New("Redirect and Failover cannot both be set")
	case *r == Redirect{}:
		return errors.New("Redirect is empty")
	case r.Peer != "" && r.ServiceSubset != "":
		return errors.New("Redirect.Peer cannot be set with Redirect.ServiceSubset")
	case r.Peer != "" && r.Datacenter != "":
		return errors.New("Redirect.Peer cannot be set with Redirect.Datacenter")
	case r.ServiceSubset != "" && r.Service == "":
		return errors.New("Redirect.ServiceSubset defined without Redirect.Service")
	case r.Peer != "" && r.Service == "":
		return errors.New("Redirect.Peer defined without Redirect.Service")
	case r.ServiceSubset != "" && r.Service == e.Name && !e.hasSubset(r.ServiceSubset):
		return fmt.Errorf("Redirect.ServiceSubset %q is not a valid subset of %q", r.ServiceSubset, r.Service)
	}
	return nil
}

// rejectEnterpriseFields fails if any argument is set, even to "default".
func rejectEnterpriseFields(partition, namespace, samenessGroup string) error {
	for _, f := range [][2]string{{"Partition", partition}, {"Namespace", namespace}, {"SamenessGroup", samenessGroup}} {
		if f[1] != "" {
			return fmt.Errorf("Setting %s requires Consul Enterprise", f[0]) //nolint:staticcheck // Consul's text
		}
	}
	return nil
}

func (e *ServiceResolver) validateFailover(subset string, f *Failover) error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("Bad Failover[%q]%w", subset, fmt.Errorf(format, args...)) //nolint:staticcheck // Consul's text
	}
	if err := rejectEnterpriseFields("", f.Namespace, f.SamenessGroup); err != nil {
		return bad(": %w", err)
	}
	switch {
	case subset != Wildcard && !e.hasSubset(subset):
		return bad(": not a valid subset subset")
	case f.Service == "" && f.ServiceSubset == "" && len(f.Datacenters) == 0 && len(f.Targets) == 0:
		return bad(": one of Service, ServiceSubset, Namespace, Targets, SamenessGroup, or Datacenters is required")
	case f.Policy != nil && f.Policy.Mode != "":
		return bad(": Setting failover policies requires Consul Enterprise")
	case f.ServiceSubset != "" && (f.Service == "" || f.Service == e.Name) && !e.hasSubset(f.ServiceSubset):
		return bad(": ServiceSubset %q is not a valid subset of %q", f.ServiceSubset, f.Service)
	case len(f.Targets) > 0 && f.ServiceSubset != "":
		return bad(": Targets cannot be set with ServiceSubset")
	case len(f.Targets) > 0 && f.Service != "":
		return bad(": Targets cannot be set with Service")
	case len(f.Targets) > 0 && len(f.Datacenters) > 0:
		return bad(": Targets cannot be set with Datacenters")
	case slices.Contains(f.Datacenters, ""):
		return bad(".Datacenters: found empty datacenter")
	}
	for i, t := range f.Targets {
		if err := rejectEnterpriseFields(t.Partition, t.Namespace, ""); err != nil {
			return bad(".Targets[%d]: %w", i, err)
		}
		if own := t.Service == "" || t.Service == e.Name; own && t.Peer == "" && t.ServiceSubset != "" && !e.hasSubset(t.ServiceSubset) {
			return bad(".Targets[%d]: ServiceSubset %q is not a valid subset of %q", i, t.ServiceSubset, e.Name)
		}
		if t.Peer != "" && t.ServiceSubset != "" {
			return bad(".Targets[%d]: Peer cannot be set with ServiceSubset", i)
		}
		if t.Peer != "" && t.Datacenter != "" {
			return bad(".Targets[%d]: Peer cannot be set with Datacenter", i)
		}
	}
	return nil
}

func (l *LoadBalancer) validate() error {
	policies := []string{"", "random", "round_robin", "least_request", "ring_hash", "maglev"}
	hashes := l.Policy == "ring_hash" || l.Policy == "maglev"
	switch {
	case !slices.Contains(policies, l.Policy):
		return fmt.Errorf("Bad LoadBalancer policy: %q is not supported", l.Policy) //nolint:staticcheck // Consul's text
	case l.RingHashConfig != nil && l.Policy != "ring_hash":
		return fmt.Errorf("Bad LoadBalancer configuration. RingHashConfig specified for incompatible load balancing policy %q", l.Policy) //nolint:staticcheck // Consul's text
	case l.LeastRequestConfig != nil && l.Policy != "least_request":
		return fmt.Errorf("Bad LoadBalancer configuration. LeastRequestConfig specified for incompatible load balancing policy %q", l.Policy) //nolint:staticcheck // Consul's text
	case len(l.HashPolicies) > 0 && !hashes:
		return fmt.Errorf("Bad LoadBalancer configuration: HashPolicies specified for non-hash-based Policy: %q", l.Policy) //nolint:staticcheck // Consul's text
	}
	for i, p := range l.HashPolicies {
		if err := p.validate(); err != nil {
			return fmt.Errorf("Bad LoadBalancer HashPolicy[%d]: %w", i, err) //nolint:staticcheck // Consul's text
		}
	}
	return nil
}

func (p *HashPolicy) validate() error {
	fields := []string{"", "header", "cookie", "query_parameter"}
	c := p.CookieConfig
	switch {
	case !slices.Contains(fields, p.Field):
		return fmt.Errorf("%q is not a supported field", p.Field)
	case p.SourceIP && p.Field != "":
		return fmt.Errorf("A single hash policy cannot hash both a source address and a %q", p.Field) //nolint:staticcheck // Consul's text
	case p.SourceIP && p.FieldValue != "":
		return errors.New("A FieldValue cannot be specified when hashing SourceIP") //nolint:staticcheck // Consul's text
	case p.Field != "" && p.FieldValue == "":
		return fmt.Errorf("Field %q was specified without a FieldValue", p.Field) //nolint:staticcheck // Consul's text
	case p.FieldValue != "" && p.Field == "":
		return errors.New("FieldValue requires a Field to apply to")
	case c != nil && p.Field != "cookie":
		return fmt.Errorf("cookie_config provided for %q", p.Field)
	case c != nil && c.Session && c.TTL != 0:
		return errors.New("a session cookie cannot have an associated TTL")
	}
	return nil
}

func (e *ServiceSplitter) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if len(e.Splits) == 0 {
		return errors.New("no splits configured")
	}
	sum := 0
	seen := map[[4]string]bool{}
	for i := range e.Splits {
		s := &e.Splits[i]
		hundredths := math.Round(float64(s.Weight * 100))
		if math.Abs(hundredths) > 1e9 {
			return fmt.Errorf("the sum of all split weights must be 100, not %f", s.Weight)
		}
		s.Weight = float32(hundredths / 100)
		sum += int(hundredths)
		if s.RequestHeaders != nil || s.ResponseHeaders != nil {
			continue // it can share its destination with other splits
		}
		to := [4]string{cmp.Or(s.Service, e.Name), s.ServiceSubset, s.Namespace, s.Partition}
		if seen[to] {
			return fmt.Errorf("split destination occurs more than once: service=%q, subset=%q, namespace=%q, partition=%q",
				to[0], to[1], to[2], to[3])
		}
		seen[to] = true
	}
	if sum != 100*100 {
		return fmt.Errorf("the sum of all split weights must be 100, not %f", float32(sum)/100)
	}
	return nil
}

// retryConditions are the conditions under which Envoy retries a request.
var retryConditions = []string{
	"5xx", "gateway-error", "reset", "connect-failure", "envoy-ratelimited", "retriable-4xx", "refused-stream",
	"cancelled", "deadline-exceeded", "internal", "resource-exhausted", "unavailable",
}

func (e *ServiceRouter) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	for i := range e.Routes {
		if err := e.Routes[i].normalizeAndValidate(); err != nil {
			return fmt.Errorf("Route[%d]%w", i, err)
		}
	}
	return nil
}

func (r *Route) normalizeAndValidate() error {
	hasPath := false
	if r.Match != nil && r.Match.HTTP != nil {
		m := r.Match.HTTP
		hasPath = m.PathExact != "" || m.PathPrefix != ""
		err := httpMatchSpec{m.PathExact, m.PathPrefix, m.PathRegex, m.Header, m.QueryParam, m.Methods, false}.normalizeAndValidate()
		if err != nil {
			return err
		}
	}
	d := r.Destination
	if d == nil {
		return nil
	}
	if d.PrefixRewrite != "" && !hasPath {
		return errors.New(" cannot make use of PrefixRewrite without configuring either PathExact or PathPrefix")
	}
	for _, condition := range d.RetryOn {
		if !slices.Contains(retryConditions, condition) {
			return fmt.Errorf(" contains an invalid retry condition: %q", condition)
		}
	}
	return nil
}

// httpMatchSpec holds the HTTP match conditions of a route or permission.
type httpMatchSpec struct {
	exact, prefix, regex string
	headers              []HeaderMatch
	parameters           []QueryParamMatch
	methods              []string
	isPermission         bool
}

var httpMethods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE"}

// normalizeAndValidate validates the conditions and converts the methods to upper case. Error messages are meant to be
// appended to the path of the route or permission.
func (r httpMatchSpec) normalizeAndValidate() error {
	// Messages about a field look like "Route[0] PathExact …" and "Permissions[0].HTTP.PathExact …".
	field := func(format string, args ...any) error {
		if r.isPermission {
			return fmt.Errorf("."+format, args...)
		}
		return fmt.Errorf(" "+format, args...)
	}
	switch {
	case r.exact != "" && r.exact[0] != '/':
		return field("PathExact doesn't start with '/': %q", r.exact)
	case r.prefix != "" && r.prefix[0] != '/':
		return field("PathPrefix doesn't start with '/': %q", r.prefix)
	case countTrue(r.exact != "", r.prefix != "", r.regex != "") > 1:
		return errors.New(" should only contain at most one of PathExact, PathPrefix, or PathRegex")
	}
	for i, h := range r.headers {
		if err := h.validate(r.isPermission); err != nil {
			return field("Header[%d] %w", i, err)
		}
	}
	for i, q := range r.parameters {
		if q.Name == "" {
			return field("QueryParam[%d] missing required Name field", i)
		}
		if countTrue(q.Present, q.Exact != "", q.Regex != "") != 1 {
			return field("QueryParam[%d] should only contain one of Present, Exact, or Regex", i)
		}
	}
	seen := map[string]bool{}
	for i := range r.methods {
		m := strings.ToUpper(r.methods[i])
		r.methods[i] = m
		if !slices.Contains(httpMethods, m) {
			return field("Methods contains an invalid method %q", m)
		}
		if seen[m] {
			return field("Methods contains %q more than once", m)
		}
		seen[m] = true
	}
	return nil
}

func (h *HeaderMatch) validate(inIntention bool) error {
	conditions := countTrue(h.Present, h.Exact != "", h.Prefix != "", h.Suffix != "", h.Contains != "", h.Regex != "")
	switch {
	case h.Name == "":
		return errors.New("missing required Name field")
	case !inIntention && (h.Contains != "" || h.IgnoreCase):
		return errors.New("can use Contains and IgnoreCase only in service-intentions")
	case conditions != 1 && inIntention:
		return errors.New("should only contain one of Present, Exact, Prefix, Suffix, Contains, or Regex")
	case conditions != 1:
		return errors.New("should only contain one of Present, Exact, Prefix, Suffix, or Regex")
	case h.IgnoreCase && (h.Present || h.Regex != ""):
		return errors.New("can use IgnoreCase only with one of Exact, Prefix, Suffix, or Contains")
	}
	return nil
}
