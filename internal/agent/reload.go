package agent

import (
	"context"
	"errors"

	"github.com/ctl-sh/ctl/internal/agent/definitions"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
)

// Reload reads the configuration again and applies the settings that can change while the agent runs. It returns the
// names of the changed settings that take effect only after a restart. A configuration that fails validation changes
// nothing. If a component then fails to apply it, the settings that were applied before stay in effect.
func (a *Agent) Reload(context.Context) (needRestart []string, err error) {
	a.reloadMu.Lock()
	defer a.reloadMu.Unlock()
	if a.cfg.Load == nil {
		return nil, errors.New("this agent does not support reloading its configuration")
	}
	next, warnings, err := a.cfg.Load()
	if err != nil {
		return nil, err
	}
	for _, w := range warnings {
		a.log.Warn("configuration warning", "warning", w.String())
	}
	// Parse and validate everything before the first change.
	defs, err := a.services.parseAndValidateDefinitions(next)
	if err != nil {
		return nil, err
	}
	files := next.TLSConfig(nil)
	applyTLSFiles, err := a.tls.PrepareReload(files.InternalRPC, files.HTTPS, files.GRPC)
	if err != nil {
		return nil, err
	}
	specs, err := a.watches.parseWatches(next)
	if err != nil {
		return nil, err
	}
	entries, err := definitions.Entries(next.Config)
	if err != nil {
		return nil, err
	}
	changed, ignored := config.Diff(a.rt.Load().Config, next.Config)
	if err := a.role.reloadConfig(next); err != nil {
		return nil, err
	}
	if err := a.cfg.Logs.SetLevel(next.LogLevel); err != nil {
		return nil, err
	}
	a.proxies.setXDSUpdateRate(next)
	if err := a.services.reload(next, defs); err != nil {
		return nil, err
	}
	a.watches.desired.Set(specs)
	a.tokens.Configure(configuredTokens(next))
	applyTLSFiles()
	filter, _ := metrics.ParseFilter(next.Telemetry.PrefixFilter, next.Telemetry.FilterDefault)
	a.metrics.SetFilter(filter)
	if a.dns != nil {
		a.dns.SetSettings(dnsSettings(next))
	}
	if err := a.mux.SetAllowedHosts(allowedBrowserHosts(next)); err != nil {
		return nil, err // cannot fail: the configuration has been validated
	}
	a.limits.configure(next.Limits.RequestLimits)
	a.mux.SetMaxUnreadBytes(int64(next.Limits.HTTPMaxUnreadBytes))
	a.http.SetMaxConnsPerClient(next.Limits.HTTPMaxConnsPerClient)
	a.rt.Store(a.rt.Load().WithReloadedSettings(next))
	a.leaderConfig.configure(next, entries)
	a.log.Info("configuration reloaded", "changed", changed)
	if len(ignored) > 0 {
		a.log.Warn("some changed settings require a restart to take effect", "settings", ignored)
	}
	return ignored, nil
}
