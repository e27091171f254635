package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Run runs the agent until ctx is canceled, the agent has left, or a component fails; it then unlocks the data
// directory. It fails with [RestartError] if the agent must be restarted as a new server.
func (a *Agent) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(backoff.WithRetrySignal(ctx, a.nextRestoreSignal))
	defer cancel()
	a.stopMu.Lock()
	a.stop = cancel
	if a.stopped {
		cancel() // Stop was called before
	}
	a.stopMu.Unlock()
	group := lifecycle.New(a.components()...).Observe(func(e lifecycle.Event) {
		a.log.Debug("component lifecycle event", logging.KeyComponentName, e.Component, "step", e.Step,
			logging.KeyDuration, e.Took, logging.KeyError, e.Err)
	})
	err := group.Run(ctx)
	restart := errors.Is(err, consensus.ErrAbandoned)
	if restart {
		err = nil
	}
	if err = errors.Join(err, a.pool.Close(), a.releaseResources()); err == nil && restart {
		return &RestartError{Join: a.server.NextJoinAddresses()}
	}
	return err
}

// RestartError is returned by Run after the agent has moved its Raft log aside. The caller creates a new Agent with the
// same configuration, which continues as a new server.
type RestartError struct {
	// Join are addresses to join, in addition to those in the configuration.
	Join []string
}

// Error implements error.
func (*RestartError) Error() string { return "the agent must be restarted as a new server" }

// components returns all of the agent's components in start order. They stop in reverse order.
func (a *Agent) components() []lifecycle.Component {
	rt := a.rt.Load()
	var all []lifecycle.Component
	add := func(components ...lifecycle.Component) { all = append(all, components...) }
	if rt.PidFile != "" {
		add(lifecycle.Component{Name: "pid file", Run: newPIDFileRunFunc(rt.PidFile)})
	}
	add(lifecycle.Component{Name: "memory", Run: runGCTuner})
	add(lifecycle.Component{Name: "metrics", Run: a.metrics.Run})
	add(lifecycle.Component{Name: "certificate files", Run: a.tls.Run})
	add(a.proxies.listenerComponents()...)
	add(a.role.beforeGossip...)
	add(gossipComponent("gossip", a.lan))
	if a.wan != nil {
		add(gossipComponent("WAN gossip", a.wan))
	}
	add(a.role.afterGossip...)
	add(lifecycle.Component{Name: "caller limits", Run: a.watchCallerLimits})
	add(lifecycle.Component{Name: "leaf certificates", Run: a.leafCerts.Run})
	add(lifecycle.Component{Name: "cache", Run: a.cache.Run}) // must stop after the components that read the cache
	if len(rt.HTTP)+len(rt.HTTPS) > 0 {
		add(lifecycle.Component{Name: "HTTP API", Run: a.http.Run})
	}
	add(a.autoEncryptComponents(rt)...)
	add(a.services.components()...)
	add(lifecycle.Component{Name: "restores", Run: a.resyncAfterRestores})
	add(a.xdsComponents(rt)...)
	add(lifecycle.Component{Name: "watches", Run: a.watches.Run})
	if !rt.DisableCoordinates {
		add(a.coordinateSyncComponent(rt))
	}
	if a.dns != nil {
		add(a.acls.dnsTokenRefreshComponent(rt.ACL.TokenTTL))
		add(lifecycle.Component{Name: "DNS", Run: a.dns.Run})
	}
	if rt.Server && !rt.DevMode {
		add(lifecycle.Component{Name: "server metadata", Run: a.runLastSeenUpdater})
	}
	for _, r := range a.retryJoins {
		add(lifecycle.Component{Name: "retry join", Run: r.Run})
	}
	add(lifecycle.Component{Name: "gauges", Run: a.runGaugeUpdater})
	add(lifecycle.Component{Name: "readiness", Run: a.runSystemdNotifier})
	return all
}

// runSystemdNotifier reports the agent's readiness and join progress to the service manager.
func (a *Agent) runSystemdNotifier(ctx context.Context, ready func()) error {
	notify := a.cfg.Notify
	if notify == nil {
		notify = func(string) {}
	}
	notify("READY=1")
	a.log.Info("agent is running", logging.KeyNode, a.rt.Load().NodeName, logging.KeyNodeID, a.id)
	ready()
	for {
		p, changed := a.retryJoins[0].Progress().Watch()
		notify("STATUS=" + p.String())
		select {
		case <-changed:
		case <-ctx.Done():
			notify("STOPPING=1")
			return nil
		}
	}
}

func newPIDFileRunFunc(path string) func(context.Context, func()) error {
	return func(ctx context.Context, ready func()) error {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return fmt.Errorf("create directory for pid_file: %w", err)
		}
		if err := os.WriteFile(path, []byte(strconv.Itoa(os.Getpid())), 0o644); err != nil {
			return fmt.Errorf("write pid_file: %w", err)
		}
		ready()
		<-ctx.Done()
		return os.Remove(path)
	}
}

// Leave removes this agent permanently from the cluster. A server then continues to serve requests for
// the drain time, so that client agents can switch to other servers. A second call waits for the
// first. It fails with failure.Conflict if the cluster needs this agent; it then continues to run,
// and Leave may be called again.
func (a *Agent) Leave(ctx context.Context) error {
	a.leaveMu.Lock()
	defer a.leaveMu.Unlock()
	if a.left {
		return nil
	}
	a.log.Info("leaving the cluster")
	a.services.left.Store(true)
	err := a.role.leaveCluster(ctx)
	if failure.Is(err, failure.Conflict) {
		a.services.left.Store(false)
		return err
	}
	a.left = true
	if rt := a.rt.Load(); rt.Server && a.lan.Size() > 1 {
		backoff.Sleep(ctx, rt.Performance.LeaveDrainTime)
	}
	return err
}

// Stop makes Run return, even if Run has not been called yet.
func (a *Agent) Stop() {
	a.stopMu.Lock()
	defer a.stopMu.Unlock()
	a.stopped = true
	if a.stop != nil {
		a.stop()
	}
}
