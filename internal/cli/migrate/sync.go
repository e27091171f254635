package migrate

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const (
	// pollInterval is the interval between comparisons of objects for which Consul has no blocking queries.
	pollInterval = 5 * time.Second
	// resyncInterval is the interval between comparisons without a notification.
	resyncInterval = time.Minute
	// minPassDelay is the minimum delay after a pass, so that changes are batched. The delay is also at least twice the
	// duration of the pass, which limits the load on large clusters whose checks change constantly.
	minPassDelay = 300 * time.Millisecond
	// blockingWait is the maximum wait of a blocking query, and responseTimeout the additional time allowed for its
	// response.
	blockingWait, responseTimeout = time.Minute, time.Minute
	// Backoff after failures.
	minBackoff, maxBackoff = time.Second, 15 * time.Second
)

// Sync replicates changes from the old cluster and mirrors each cluster's services in the other until ctx is done. It
// fails if another process has started copying to the new cluster or has finished the migration. Copy must have
// succeeded.
func (m *Migration) Sync(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	toNew := &serviceMirror{from: m.From, to: m.To, origin: originOld}
	toOld := &serviceMirror{from: m.To, to: m.From, origin: originNew}
	var wg sync.WaitGroup
	startLoop := func(what string, interval time.Duration, a manifest.Agent, lists []string, pass func(context.Context) error) {
		changed := make(chan struct{}, 1)
		for _, list := range lists {
			wg.Go(func() { notifyOnIndexChange(ctx, a, list, changed) })
		}
		wg.Go(func() { m.runSyncLoop(ctx, what, interval, changed, pass) })
	}
	startLoop("copy KV keys", resyncInterval, m.From, []string{"/v1/kv/?keys=&separator=/"},
		func(ctx context.Context) error { return m.syncObjectGroup(ctx, m.keys) })
	startLoop("copy policies, tokens, config entries and prepared queries", pollInterval, nil, nil,
		func(ctx context.Context) error { return m.syncObjectGroup(ctx, m.objects) })
	startLoop("mirror services from the old cluster to the new cluster", resyncInterval, m.From, catalogWatchPaths(), toNew.sync)
	startLoop("mirror services from the new cluster to the old cluster", resyncInterval, m.To, catalogWatchPaths(), toOld.sync)
	startLoop("copy the status of external checks", resyncInterval, m.From, []string{"/v1/health/state/any"}, m.health.copyExternalCheckStatuses)
	err := m.journal.waitForTakeover(ctx)
	stop()
	wg.Wait()
	return err
}

// runSyncLoop calls pass after each change, and at least once per interval. It retries a failed pass.
func (m *Migration) runSyncLoop(ctx context.Context, what string, interval time.Duration, changed <-chan struct{}, pass func(context.Context) error) {
	delays, last := backoff.New(minBackoff, maxBackoff), ""
	for ctx.Err() == nil {
		start := time.Now()
		err := pass(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			reason := err.Error()
			if failed, ok := errors.AsType[*url.Error](err); ok {
				reason = failed.Err.Error() // ignore the URL, which differs between requests
			}
			if reason != last {
				last = reason
				m.reportEvent(Event{Action: Retry, Reason: what + ": " + err.Error()})
			}
			backoff.Sleep(ctx, delays.Next())
			continue
		case last != "":
			last = ""
			m.reportEvent(Event{Action: Recover, Reason: what})
		}
		delays.Reset()
		backoff.Sleep(ctx, max(minPassDelay, 2*time.Since(start)))
		backoff.SleepUntilSignal(ctx, changed, interval)
	}
}

// notifyOnIndexChange signals changed after each change to the list at pathAndQuery, until ctx is done. The list may
// have changed before the first signal.
func notifyOnIndexChange(ctx context.Context, a manifest.Agent, pathAndQuery string, changed chan<- struct{}) {
	u, err := url.Parse(pathAndQuery)
	if err != nil {
		panic("migrate: " + err.Error()) // lists are constants
	}
	fetch := func(ctx context.Context, last uint64) (bool, uint64, error) {
		index, err := getJSONBlocking(ctx, a, u.Path, u.Query(), last, nil)
		return index != last, index, err
	}
	for hasChanged, err := range client.Watch(ctx, 0, backoff.New(minBackoff, maxBackoff), fetch) {
		if err != nil {
			continue // the pass reports the failure
		}
		if hasChanged {
			select {
			case changed <- struct{}{}:
			default: // a pass that has not begun yet will see this change, too
			}
		}
		backoff.Sleep(ctx, minPassDelay)
	}
}
