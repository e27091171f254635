package proxycfg

import "context"

// registration returns the registration of the proxy: that of the Config, or the newest one at the agent.
func (w *Watcher) registration(ctx context.Context) (*registered, error) {
	if w.c.Registration == nil {
		return get[registered](ctx, w, key{kind: registrations, name: w.c.ID})
	}
	if w.fixed == nil {
		w.fixed = &registered{Registration: *w.c.Registration}
	}
	if a, _ := get[agent](ctx, w, key{kind: agents}); a != nil && w.fixed.Datacenter == "" {
		w.fixed.Datacenter = a.Config.Datacenter
	}
	return w.fixed, nil
}
