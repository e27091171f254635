package proxycfg

import (
	"context"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// currentRegistration returns Config.Registration if it is set, and otherwise the latest registration.
func (w *Watcher) currentRegistration(ctx context.Context) (*registrationResponse, error) {
	if w.c.Node != "" {
		k := objectKey{kind: kindCatalogRegistration, name: w.c.ID, node: w.c.Node}
		return watchAndGetLatest[registrationResponse](ctx, w, k)
	}
	if w.c.Registration == nil {
		return watchAndGetLatest[registrationResponse](ctx, w, objectKey{kind: kindRegistration, name: w.c.ID})
	}
	if w.staticRegistration == nil {
		w.staticRegistration = &registrationResponse{Registration: *w.c.Registration}
	}
	if a, _ := watchAndGetLatest[agentSelfResponse](ctx, w, objectKey{kind: kindAgent}); a != nil && w.staticRegistration.Datacenter == "" {
		w.staticRegistration.Datacenter = a.Config.Datacenter
	}
	return w.staticRegistration, nil
}

// decodeCatalogRegistration returns the service with this ID from the list of a node's services.
func decodeCatalogRegistration(body []byte, id string) (*registrationResponse, error) {
	var resp struct {
		Node     struct{ Datacenter string }
		Services []Registration
	}
	if _, err := decodeJSON(body, &resp); err != nil {
		return nil, err
	}
	for i := range resp.Services {
		if resp.Services[i].ID == id {
			return &registrationResponse{Registration: resp.Services[i], Datacenter: resp.Node.Datacenter}, nil
		}
	}
	return nil, failure.New(failure.NotFound, "service not found on the node")
}
