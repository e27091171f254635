// Package entry contains the configuration entries of the service mesh: their types, the form in which clients read and
// write them, and the rules that an entry must meet by itself.
//
// Rules that involve other entries are in package configentry. The JSON of a type is that of the public API; package-level
// functions decode and complete entries that clients send.
//
// Source: the public documentation of configuration entries.
package entry

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The kinds.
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
)

// Kinds returns all kinds, in the order in which their entries depend on each other.
func Kinds() []string {
	return []string{
		KindMesh, KindProxyDefaults, KindServiceDefaults, KindServiceResolver, KindServiceSplitter, KindServiceRouter,
		KindJWTProvider, KindServiceIntentions, KindExportedServices, KindIngressGateway, KindTerminatingGateway,
		KindInlineCertificate, KindFileSystemCertificate, KindAPIGateway, KindHTTPRoute, KindTCPRoute, KindBoundAPIGateway,
	}
}

// The only names that some kinds can have.
const (
	GlobalName          = "global"  // of ProxyDefaults
	MeshName            = "mesh"    // of Mesh
	ExportedServiceName = "default" // of ExportedServices
)

// Wildcard is the name that stands for all services.
const Wildcard = "*"

// Entry is a configuration entry: a pointer to one of the types of this package. Entries in the state are never changed.
type Entry interface {
	// Key returns the kind and the name, in the spelling of the client. Names are compared without letter case.
	Key() (kind, name string)
}

// Head is the beginning of each entry.
type Head struct {
	Kind string
	Name string
}

// Key implements Entry.
func (h *Head) Key() (kind, name string) { return h.Kind, h.Name }

// Tail is the end of each entry. Responses contain the hash and the indexes after it.
type Tail struct {
	Meta map[string]string `json:",omitempty"`
}

// Duration is a duration whose JSON is a text such as "5s".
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

// Nanoseconds is a duration whose JSON is a number.
type Nanoseconds time.Duration

// Time is a time whose JSON is that of time.Time.
type Time = time.Time

// New returns an empty entry of a kind. It fails for an unknown kind, with the text that clients know.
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
	default:
		return nil, failure.Newf(failure.Invalid, "invalid config entry kind: %s", kind)
	}
}

// Encode returns the JSON of an entry for the state. It is the same on every server.
func Encode(e Entry) ([]byte, error) { return json.Marshal(e) }

// Restore decodes the result of Encode. Members that this version does not know are ignored.
func Restore(kind string, text []byte) (Entry, error) {
	e, err := New(kind)
	if err != nil {
		return nil, err
	}
	return e, json.Unmarshal(text, e)
}
