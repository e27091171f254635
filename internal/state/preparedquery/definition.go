package preparedquery

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Definition is a prepared query in the format of the public API. Clients compare what they read with
// what they sent, so empty lists and maps differ from missing ones.
type Definition struct {
	ID       string
	Name     string
	Session  string
	Token    string
	Template Template
	Service  Service
	DNS      DNS

	CreateIndex uint64
	ModifyIndex uint64
}

// Template makes a query match all names that begin with its own.
type Template struct {
	// Type is NamePrefixMatch, or "" for a query that is not a template.
	Type string
	// Regexp is matched with the whole requested name; its groups can be used in the query.
	Regexp string
	// RemoveEmptyTags removes tags that are empty after variables were replaced.
	RemoveEmptyTags bool
}

// NamePrefixMatch is the only Template.Type.
const NamePrefixMatch = "name_prefix_match"

// Service selects the instances that a query returns.
type Service struct {
	Service       string
	SamenessGroup string
	Failover      Failover
	// OnlyPassing excludes instances with a warning. Critical ones are always excluded.
	OnlyPassing bool
	// IgnoreCheckIDs are checks that are ignored when determining health.
	IgnoreCheckIDs []string
	// Near is the node whose nearest neighbors come first; see the near parameter.
	Near string
	// Tags must all be present, except those that begin with "!", which must be absent.
	Tags        []string
	NodeMeta    map[string]string
	ServiceMeta map[string]string
	// Connect selects the mesh endpoints of the service.
	Connect bool
	Peer    string
}

// Failover lists the datacenters that are queried if the local one has no matching instance.
type Failover struct {
	// NearestN is the number of nearest datacenters that are queried first.
	NearestN    int
	Datacenters []string
	// Targets replace NearestN and Datacenters.
	Targets []Target
}

// Target is a datacenter or a peer.
type Target struct {
	Peer       string
	Datacenter string
}

// DNS contains settings for DNS responses.
type DNS struct {
	// TTL is a duration, or "" for the TTL of the service.
	TTL string
}

// validate fails with Invalid, using the public API's message, if a rule that does not depend on the state is violated.
func (d *Definition) validate() error {
	invalid := func(format string, args ...any) error {
		return failure.Newf(failure.Invalid, "Invalid prepared query: "+format, args...)
	}
	f := &d.Service.Failover
	switch {
	case d.Name == "" && d.Session == "" && d.Template.Type == "":
		return invalid("Must be bound to a session")
	case d.Token == api.HiddenSecret:
		return invalid("Bad Token '%s', it looks like a query definition with a redacted token was submitted", api.HiddenSecret)
	case d.Service.Service == "":
		return invalid("Must provide a Service name to query")
	case f.NearestN < 0:
		return invalid("Bad NearestN '%d', must be >= 0", f.NearestN)
	case len(f.Targets) > 0 && (f.NearestN != 0 || len(f.Datacenters) > 0):
		return invalid("Targets cannot be populated with NearestN or Datacenters")
	case d.Service.SamenessGroup != "":
		return invalid("sameness-groups are an enterprise-only feature")
	}
	meta := maps.Clone(d.Service.NodeMeta) // a query can select by reserved keys
	maps.DeleteFunc(meta, func(key, _ string) bool { return strings.HasPrefix(key, api.ReservedMetaPrefix) })
	if err := api.ValidateServiceMeta("", meta); err != nil {
		return invalid("%w", err)
	}
	if d.DNS.TTL != "" {
		ttl, err := time.ParseDuration(d.DNS.TTL)
		if err != nil {
			return invalid("Bad DNS TTL '%s': %w", d.DNS.TTL, err)
		}
		if ttl < 0 {
			return invalid("DNS TTL '%d', must be >=0", ttl)
		}
	}
	return nil
}

// ToRow returns the row for the definition.
func (d *Definition) ToRow() (*Query, error) {
	stored := *d
	stored.CreateIndex, stored.ModifyIndex = 0, 0
	b, err := json.Marshal(&stored)
	if err != nil {
		return nil, fmt.Errorf("encode prepared query: %w", err)
	}
	return &Query{
		ID:         d.ID,
		Name:       d.Name,
		Template:   d.Template.Type != "",
		Session:    strings.ToLower(d.Session),
		Definition: b,
	}, nil
}

// ParseDefinition returns the definition of the row, with its indexes.
func (q *Query) ParseDefinition() (*Definition, error) {
	d := &Definition{}
	if err := json.Unmarshal(q.Definition, d); err != nil {
		return nil, fmt.Errorf("decode prepared query %s: %w", q.ID, err)
	}
	d.CreateIndex, d.ModifyIndex = q.CreateIndex, q.ModifyIndex
	return d, nil
}

// RedactToken hides the token.
func (d *Definition) RedactToken() {
	if d.Token != "" {
		d.Token = api.HiddenSecret
	}
}
