package catalogapi

import (
	"cmp"
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The rules in this file apply to new writes only. They are not part of catalog.Registration.Normalize, because the log
// contains services that were accepted without them.

// maxViolations is the number of violations that an error lists.
const maxViolations = 20

// connectBody is the Connect field of a service. A SidecarService is only validated, because only agents register
// sidecars.
type connectBody struct {
	Native         bool
	SidecarService *sidecarBody
}

type sidecarBody struct {
	ID      string
	Connect struct{ SidecarService *struct{} }
}

// UnmarshalJSON implements json.Unmarshaler. Unknown fields are ignored.
func (c *connectBody) UnmarshalJSON(b []byte) error {
	type Connect connectBody
	snake := struct {
		*Connect
		Sidecar *sidecarBody `json:"sidecar_service"`
	}{Connect: (*Connect)(c)}
	err := json.Unmarshal(b, &snake)
	c.SidecarService = cmp.Or(c.SidecarService, snake.Sidecar)
	return err
}

// ValidateService fails with failure.Invalid if s, which is to be registered on a node, has invalid metadata or violates
// the rules of the service mesh.
func ValidateService(node string, s *catalog.Service) error { return validateService(node, s, nil) }

func validateService(node string, s *catalog.Service, sidecar *sidecarBody) error {
	if violations := meshViolations(s, sidecar); len(violations) > 0 {
		return failure.New(failure.Invalid, failure.FormatErrorList(violations[:min(len(violations), maxViolations)]...))
	}
	return validateServiceMeta(node, s)
}

func validateServiceMeta(node string, s *catalog.Service) error {
	if err := api.ValidateServiceMeta(s.Kind, s.Meta); err != nil {
		id := cmp.Or(s.ID, s.Service)
		return failure.Newf(failure.Invalid, "Invalid Service Meta for node %s and serviceID %s: %w", node, id, err)
	}
	return nil
}

func meshViolations(s *catalog.Service, sidecar *sidecarBody) []string {
	p := decodeStoredProxy(s.Proxy)
	m := api.MeshService[freeForm]{
		Kind:                   s.Kind,
		Port:                   s.Port,
		SocketPath:             s.SocketPath,
		Native:                 s.ConnectNative,
		DestinationServiceName: p.DestinationServiceName,
		DestinationServiceID:   p.DestinationServiceID,
		LocalServiceAddress:    p.LocalServiceAddress,
		LocalServicePort:       p.LocalServicePort,
		LocalServiceSocketPath: p.LocalServiceSocketPath,
	}
	if sidecar != nil {
		m.Sidecar = &api.MeshSidecar{ID: sidecar.ID, HasSidecar: sidecar.Connect.SidecarService != nil}
	}
	for _, u := range p.Upstreams {
		if u.DestinationName != "" && u.DestinationPort != "" { // two ports of a service are not duplicates
			u.DestinationName += ":" + u.DestinationPort
		}
		m.Upstreams = append(m.Upstreams, u.Upstream)
	}
	for _, path := range p.Expose.Paths {
		m.ExposePaths = append(m.ExposePaths, api.ExposePath(path))
	}
	return m.Violations()
}
