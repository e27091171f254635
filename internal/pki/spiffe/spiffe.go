// Package spiffe parses and formats the identities in a cluster's certificates: the SPIFFE IDs of services, agents,
// servers and gateways.
//
// Each identity has exactly one canonical form; all others are rejected. The package does not handle certificates.
//
// Source: the SPIFFE ID standard, and the public documentation of the identities in Consul's certificates.
package spiffe

import (
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Kind is the type of object that an ID identifies.
type Kind uint8

// Identity kinds.
const (
	// Service is a service of the catalog: /ns/default/dc/<dc>/svc/<name>.
	Service Kind = iota + 1
	// Agent is a client agent: /agent/client/dc/<dc>/id/<node id>.
	Agent
	// Server is any server of a datacenter: /agent/server/dc/<dc>.
	Server
	// MeshGateway is any mesh gateway of a datacenter: /gateway/mesh/dc/<dc>.
	MeshGateway
	// TrustDomain is the CA itself: no path.
	TrustDomain
)

// ID is the identity in a certificate of the cluster. The zero ID identifies no object.
type ID struct {
	Kind Kind
	// TrustDomain is <cluster id>.consul, in lower case.
	TrustDomain string
	Datacenter  string // "" for Kind TrustDomain
	Name        string // the service or node id; "" for the other kinds
}

// Length limits of an identity. Source: SPIFFE ID, section 2.3.
const (
	maxURIBytes    = 2048
	maxDomainBytes = 255
)

// TrustDomainFor returns the trust domain of a cluster.
func TrustDomainFor(clusterID string) string { return strings.ToLower(clusterID) + ".consul" }

// String returns the identity as a SPIFFE ID, with percent-encoded names where that is necessary.
// For the zero ID it returns "".
func (i ID) String() string {
	dc, name := url.PathEscape(i.Datacenter), url.PathEscape(i.Name)
	base := "spiffe://" + i.TrustDomain
	switch i.Kind {
	case Service:
		return base + "/ns/default/dc/" + dc + "/svc/" + name
	case Agent:
		return base + "/agent/client/dc/" + dc + "/id/" + name
	case Server:
		return base + "/agent/server/dc/" + dc
	case MeshGateway:
		return base + "/gateway/mesh/dc/" + dc
	case TrustDomain:
		return base
	}
	return ""
}

// URI returns the identity as a URL whose string form equals String.
func (i ID) URI() *url.URL {
	u := &url.URL{Scheme: "spiffe", Host: i.TrustDomain}
	_, path, _ := strings.Cut(strings.TrimPrefix(i.String(), "spiffe://"), "/")
	if path != "" {
		u.RawPath = "/" + path
		u.Path, _ = url.PathUnescape(u.RawPath)
	}
	return u
}

// Validate fails as Invalid if a value that the kind requires is missing, or if a name is not allowed
// in a certificate because it contains a slash, an asterisk or a control character.
func (i ID) Validate() error {
	if err := validateTrustDomain(i.TrustDomain); err != nil {
		return err
	}
	switch i.Kind {
	case Service, Agent:
		if err := validateName("datacenter", i.Datacenter); err != nil {
			return err
		}
		if i.Kind == Service {
			return validateName("service", i.Name)
		}
		return validateName("node ID", i.Name)
	case Server, MeshGateway:
		return validateName("datacenter", i.Datacenter)
	case TrustDomain:
		return nil
	}
	return failure.New(failure.Invalid, "missing identity kind")
}

func validateTrustDomain(d string) error {
	if d == "" || len(d) > maxDomainBytes {
		return failure.Newf(failure.Invalid, "invalid trust domain length %d: must be 1 to %d bytes", len(d), maxDomainBytes)
	}
	for _, c := range []byte(d) {
		if c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '.' || c == '-' || c == '_' {
			continue
		}
		return failure.Newf(failure.Invalid, "trust domain %q contains the invalid character %q", d, c)
	}
	return nil
}

func validateName(field, name string) error {
	if name == "" || name == "." || name == ".." || len(name) > 255 {
		return failure.Newf(failure.Invalid, "%s %q cannot be used in a certificate: the name must be 1 to 255 bytes long and "+
			"cannot be \".\" or \"..\"", field, name)
	}
	for _, c := range []byte(name) {
		if c < 0x20 || c == 0x7f || c == '/' || c == '*' || c == '\\' {
			return failure.Newf(failure.Invalid, "%s %q cannot be used in a certificate: the name must not contain %q", field, name, c)
		}
	}
	return nil
}

// Parse parses a SPIFFE ID. It accepts only the canonical form that String returns. It fails as Invalid.
func Parse(text string) (ID, error) {
	i, err := parseNonCanonical(text)
	if err == nil && i.String() != text {
		err = failure.Newf(failure.Invalid, "must be written as %q", i.String())
	}
	if err != nil {
		return ID{}, failure.Newf(failure.Invalid, "identity %.200q: %w", text, err)
	}
	return i, nil
}

func parseNonCanonical(text string) (ID, error) {
	if len(text) > maxURIBytes {
		return ID{}, failure.Newf(failure.Invalid, "longer than %d bytes", maxURIBytes)
	}
	rest, ok := strings.CutPrefix(text, "spiffe://")
	if !ok {
		return ID{}, failure.New(failure.Invalid, "must start with spiffe://")
	}
	domain, path, hasPath := strings.Cut(rest, "/")
	i := ID{Kind: TrustDomain, TrustDomain: domain}
	if hasPath {
		var err error
		if i, err = parsePath(domain, strings.Split(path, "/")); err != nil {
			return ID{}, err
		}
	}
	return i, i.Validate()
}

// parsePath parses the segments of the path, after decoding each once.
func parsePath(domain string, segments []string) (ID, error) {
	for n, s := range segments {
		decoded, err := url.PathUnescape(s)
		if err != nil {
			return ID{}, failure.Newf(failure.Invalid, "path: %w", err)
		}
		segments[n] = decoded
	}
	i := ID{TrustDomain: domain}
	at := func(n int, name string) bool { return len(segments) > n && segments[n] == name }
	switch {
	case len(segments) == 6 && at(0, "ns") && at(1, "default") && at(2, "dc") && at(4, "svc"):
		i.Kind, i.Datacenter, i.Name = Service, segments[3], segments[5]
	case len(segments) == 6 && at(0, "agent") && at(1, "client") && at(2, "dc") && at(4, "id"):
		i.Kind, i.Datacenter, i.Name = Agent, segments[3], segments[5]
	case len(segments) == 4 && at(0, "agent") && at(1, "server") && at(2, "dc"):
		i.Kind, i.Datacenter = Server, segments[3]
	case len(segments) == 4 && at(0, "gateway") && at(1, "mesh") && at(2, "dc"):
		i.Kind, i.Datacenter = MeshGateway, segments[3]
	default:
		return ID{}, failure.New(failure.Invalid, "the path does not identify a service, agent, server or gateway")
	}
	return i, nil
}
