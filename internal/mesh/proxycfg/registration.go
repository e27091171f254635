package proxycfg

import "context"

// currentRegistration returns Config.Registration if it is set, and otherwise the agent's latest registration.
func (w *Watcher) currentRegistration(ctx context.Context) (*registrationResponse, error) {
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
