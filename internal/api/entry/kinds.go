// Package entry defines the service mesh's config entries: their types, their wire format, and the validation of a
// single entry.
//
// Validation that involves other entries is in package configentry. The types' JSON matches the public API;
// package-level functions decode and normalize entries that clients send.
//
// Source: the public documentation of configuration entries.
package entry

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config entry kinds.
const (
	KindServiceDefaults       = "service-defaults"
	KindProxyDefaults         = "proxy-defaults"
	KindServiceResolver       = "service-resolver"
	KindServiceSplitter       = "service-splitter"
	KindServiceRouter         = "service-router"
	KindServiceIntentions     = "service-intentions"
	KindMesh                  = "mesh"
	KindExportedServices      = "exported-services"
	KindIngressGateway        = "ingress-gateway"
	KindTerminatingGateway    = "terminating-gateway"
	KindAPIGateway            = "api-gateway"
	KindBoundAPIGateway       = "bound-api-gateway"
	KindHTTPRoute             = "http-route"
	KindTCPRoute              = "tcp-route"
	KindInlineCertificate     = "inline-certificate"
	KindFileSystemCertificate = "file-system-certificate"
	KindJWTProvider           = "jwt-provider"
	KindSamenessGroup         = "sameness-group"
)

// Kinds returns all kinds that can be stored, in dependency order.
func Kinds() []string {
	return []string{
		KindMesh, KindProxyDefaults, KindServiceDefaults, KindServiceResolver, KindServiceSplitter, KindServiceRouter,
		KindJWTProvider, KindServiceIntentions, KindExportedServices, KindIngressGateway, KindTerminatingGateway,
		KindInlineCertificate, KindFileSystemCertificate, KindAPIGateway, KindHTTPRoute, KindTCPRoute, KindBoundAPIGateway,
	}
}

// Fixed names of the singleton kinds.
const (
	GlobalName          = "global"  // of ProxyDefaults
	MeshName            = "mesh"    // of Mesh
	ExportedServiceName = "default" // of ExportedServices
)

// Wildcard is the name that stands for all services.
const Wildcard = "*"

// Entry is a config entry: a pointer to one of this package's types. Entries in the state store are immutable.
type Entry interface {
	// Key returns the kind and the name as the client spelled them. Names are compared case-insensitively.
	Key() (kind, name string)
}

// Head holds the leading fields common to all entries.
type Head struct {
	Kind string
	Name string
}

// Key implements Entry.
func (h *Head) Key() (kind, name string) { return h.Kind, h.Name }

// Tail holds the trailing fields common to all entries. In responses, the hash and the indexes come after it.
type Tail struct {
	Meta map[string]string `json:",omitempty"`
}

// Duration is a duration encoded in JSON as a string such as "5s".
type Duration time.Duration

// MarshalJSON implements json.Marshaler.
func (d Duration) MarshalJSON() ([]byte, error) {
	return strconv.AppendQuote(nil, time.Duration(d).String()), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var text string
	if err := json.Unmarshal(b, &text); err != nil {
		return err
	}
	parsed, err := time.ParseDuration(text)
	*d = Duration(parsed)
	return err
}

// Nanoseconds is a duration encoded in JSON as a number.
type Nanoseconds time.Duration

// Time is a timestamp, encoded in JSON like time.Time.
type Time = time.Time

// New returns an empty entry of the given kind. It fails for an unknown kind, with the message that clients expect.
func New(kind string) (Entry, error) {
	head := Head{Kind: kind}
	switch kind {
	case KindServiceDefaults:
		return &ServiceDefaults{Head: head}, nil
	case KindProxyDefaults:
		return &ProxyDefaults{Head: head}, nil
	case KindServiceResolver:
		return &ServiceResolver{Head: head}, nil
	case KindServiceSplitter:
		return &ServiceSplitter{Head: head}, nil
	case KindServiceRouter:
		return &ServiceRouter{Head: head}, nil
	case KindServiceIntentions:
		return &ServiceIntentions{Head: head}, nil
	case KindMesh:
		return &Mesh{Kind: kind}, nil
	case KindExportedServices:
		return &ExportedServices{Head: head}, nil
	case KindIngressGateway:
		return &IngressGateway{Head: head}, nil
	case KindTerminatingGateway:
		return &TerminatingGateway{Head: head}, nil
	case KindAPIGateway:
		return &APIGateway{Head: head}, nil
	case KindBoundAPIGateway:
		return &BoundAPIGateway{Head: head}, nil
	case KindHTTPRoute:
		return &HTTPRoute{Head: head}, nil
	case KindTCPRoute:
		return &TCPRoute{Head: head}, nil
	case KindInlineCertificate:
		return &InlineCertificate{Head: head}, nil
	case KindFileSystemCertificate:
		return &FileSystemCertificate{Head: head}, nil
	case KindJWTProvider:
		return &JWTProvider{Head: head}, nil
	case KindSamenessGroup:
		return &SamenessGroup{Head: head}, nil
	default:
		return nil, failure.Newf(failure.Invalid, "invalid config entry kind: %s", kind)
	}
}

// Encode returns an entry's JSON for the state store. It is the same on every server.
func Encode(e Entry) ([]byte, error) { return json.Marshal(e) }

// Restore decodes the result of Encode. Fields unknown to this version are ignored.
func Restore(kind string, text []byte) (Entry, error) {
	e, err := New(kind)
	if err != nil {
		return nil, err
	}
	return e, json.Unmarshal(text, e)
}
