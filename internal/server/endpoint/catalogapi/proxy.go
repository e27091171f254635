package catalogapi

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// freeForm holds settings that are stored as they were sent.
type freeForm = map[string]json.RawMessage

// proxySettings is the configuration of a proxy. Its JSON is what the catalog stores and returns.
type proxySettings struct {
	DestinationServiceName string          `json:",omitempty"`
	DestinationServiceID   string          `json:",omitempty"`
	LocalServiceAddress    string          `json:",omitempty"`
	LocalServicePort       int             `json:",omitempty"`
	LocalServicePorts      []api.NamedPort `json:",omitempty"`
	LocalServiceSocketPath string          `json:",omitempty"`
	Mode                   string
	Config                 freeForm   `json:",omitempty"`
	Upstreams              []upstream `json:",omitempty"`
	MeshGateway            api.MeshGateway
	Expose                 expose
	TransparentProxy       api.TransparentProxy `json:",omitzero"`
	AccessLogs             api.AccessLogs       `json:",omitzero"`
	EnvoyExtensions        []envoyExtension     `json:",omitempty"`
}

type upstream struct {
	api.Upstream[freeForm]
	DestinationPort string `json:",omitempty"`
}

type expose struct {
	Checks bool         `json:",omitempty"`
	Paths  []exposePath `json:",omitempty"`
}

type exposePath api.ExposePath

type envoyExtension struct {
	Name          string
	Required      bool
	Arguments     freeForm
	ConsulVersion string
	EnvoyVersion  string
}

// noProxy is the JSON of the zero proxySettings, which is stored as no JSON.
const noProxy = `{"Mode":"","MeshGateway":{},"Expose":{}}`

// The following methods reject unknown fields. They accept the names in snake case that Consul accepts, at lower
// precedence.

// UnmarshalJSON implements json.Unmarshaler.
func (p *proxySettings) UnmarshalJSON(b []byte) error {
	if err := json.Unmarshal(b, new(map[string]any)); err != nil {
		return err // not an object, or a free-form number that clients could not decode
	}
	type Proxy proxySettings
	snake := struct {
		*Proxy
		Name        string               `json:"destination_service_name"`
		ID          string               `json:"destination_service_id"`
		Address     string               `json:"local_service_address"`
		Port        int                  `json:"local_service_port"`
		SocketPath  string               `json:"local_service_socket_path"`
		Gateway     api.MeshGateway      `json:"mesh_gateway"`
		Transparent api.TransparentProxy `json:"transparent_proxy"`
		Logs        api.AccessLogs       `json:"access_logs"`
	}{Proxy: (*Proxy)(p)}
	err := decodeStrict(b, &snake)
	p.DestinationServiceName = cmp.Or(p.DestinationServiceName, snake.Name)
	p.DestinationServiceID = cmp.Or(p.DestinationServiceID, snake.ID)
	p.LocalServiceAddress = cmp.Or(p.LocalServiceAddress, snake.Address)
	p.LocalServicePort = cmp.Or(p.LocalServicePort, snake.Port)
	p.LocalServiceSocketPath = cmp.Or(p.LocalServiceSocketPath, snake.SocketPath)
	p.MeshGateway = cmp.Or(p.MeshGateway, snake.Gateway)
	p.TransparentProxy = cmp.Or(p.TransparentProxy, snake.Transparent)
	p.AccessLogs = cmp.Or(p.AccessLogs, snake.Logs)
	return err
}

// UnmarshalJSON implements json.Unmarshaler.
func (u *upstream) UnmarshalJSON(b []byte) error {
	type Upstream upstream
	snake := struct {
		*Upstream
		Type       string          `json:"destination_type"`
		Namespace  string          `json:"destination_namespace"`
		Partition  string          `json:"destination_partition"`
		Peer       string          `json:"destination_peer"`
		Name       string          `json:"destination_name"`
		NamedPort  string          `json:"destination_port"`
		Address    string          `json:"local_bind_address"`
		Port       int             `json:"local_bind_port"`
		SocketPath string          `json:"local_bind_socket_path"`
		SocketMode string          `json:"local_bind_socket_mode"`
		Gateway    api.MeshGateway `json:"mesh_gateway"`
	}{Upstream: (*Upstream)(u)}
	err := decodeStrict(b, &snake)
	u.DestinationType = cmp.Or(u.DestinationType, snake.Type)
	u.DestinationNamespace = cmp.Or(u.DestinationNamespace, snake.Namespace)
	u.DestinationPartition = cmp.Or(u.DestinationPartition, snake.Partition)
	u.DestinationPeer = cmp.Or(u.DestinationPeer, snake.Peer)
	u.DestinationName = cmp.Or(u.DestinationName, snake.Name)
	u.DestinationPort = cmp.Or(u.DestinationPort, snake.NamedPort)
	u.LocalBindAddress = cmp.Or(u.LocalBindAddress, snake.Address)
	u.LocalBindPort = cmp.Or(u.LocalBindPort, snake.Port)
	u.LocalBindSocketPath = cmp.Or(u.LocalBindSocketPath, snake.SocketPath)
	u.LocalBindSocketMode = cmp.Or(u.LocalBindSocketMode, snake.SocketMode)
	u.MeshGateway = cmp.Or(u.MeshGateway, snake.Gateway)
	return err
}

// UnmarshalJSON implements json.Unmarshaler.
func (e *exposePath) UnmarshalJSON(b []byte) error {
	snake := struct {
		*api.ExposePath
		Listener  int  `json:"listener_port"`
		Local     int  `json:"local_path_port"`
		FromCheck bool `json:"parsed_from_check"`
	}{ExposePath: (*api.ExposePath)(e)}
	err := decodeStrict(b, &snake)
	e.ListenerPort = cmp.Or(e.ListenerPort, snake.Listener)
	e.LocalPathPort = cmp.Or(e.LocalPathPort, snake.Local)
	e.ParsedFromCheck = e.ParsedFromCheck || snake.FromCheck
	return err
}

// encodeForStorage returns the JSON of v, or nil if it equals empty.
func encodeForStorage(v any, empty string) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil || string(text) == empty {
		return nil, err
	}
	return bytes.ToValidUTF8(text, []byte("\uFFFD")), nil // free-form settings are copied as they are
}

// decodeStoredProxy returns what can be decoded of a stored configuration. Earlier versions stored fields of any name
// and type.
func decodeStoredProxy(stored []byte) *proxySettings {
	type plain proxySettings
	var lenient struct {
		plain
		Upstreams []struct {
			api.Upstream[freeForm]
			DestinationPort string
		}
		Expose api.Expose
	}
	_ = json.Unmarshal(stored, &lenient) // decodes the other fields if one has the wrong type
	p := proxySettings(lenient.plain)
	p.Expose.Checks = lenient.Expose.Checks
	for _, path := range lenient.Expose.Paths {
		p.Expose.Paths = append(p.Expose.Paths, exposePath(path))
	}
	for _, u := range lenient.Upstreams {
		p.Upstreams = append(p.Upstreams, upstream(u))
	}
	return &p
}

// proxyConfig is the stored configuration of a proxy in a response. It is decoded only if a filter selects it.
type proxyConfig struct {
	stored  []byte
	decoded *proxySettings
}

func newProxyConfig(s *catalog.Service) proxyConfig { return proxyConfig{stored: s.Proxy} }

// MarshalJSON implements json.Marshaler.
func (p proxyConfig) MarshalJSON() ([]byte, error) {
	if len(p.stored) == 0 {
		return []byte(noProxy), nil
	}
	return p.stored, nil
}

// Decoded implements filter.Encoded.
func (p *proxyConfig) Decoded() any {
	if p.decoded == nil {
		p.decoded = decodeStoredProxy(p.stored)
	}
	return p.decoded
}
