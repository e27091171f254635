package migrate

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const (
	// pollTime is the interval between comparisons of objects for which agents of Consul have no blocking queries.
	pollTime = 5 * time.Second
	// compareTime is the interval between comparisons without a notification.
	compareTime = time.Minute
	// collectTime is the shortest pause after a pass, so that several changes are copied together. The pause is also twice the
	// duration of the pass, which limits the load on large clusters whose checks change all the time.
	collectTime = 300 * time.Millisecond
	// waitTime is the longest time that an agent delays the response of a blocking query, and answerTime that for the
	// response itself.
	waitTime, answerTime = time.Minute, time.Minute
	// Pauses after failures.
	minPause, maxPause = time.Second, 15 * time.Second
)

// Follow repeats the changes of the old cluster, and registers the services of each cluster in the other one, until ctx ends.
// It fails if another process has begun to copy to the new cluster, or has finished the migration. Copy must have succeeded.
func (m *Migration) Follow(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	toNew := &copies{from: m.From, to: m.To, origin: originOld}
	toOld := &copies{from: m.To, to: m.From, origin: originNew}
	var all sync.WaitGroup
	follow := func(what string, every time.Duration, a manifest.Agent, lists []string, pass func(context.Context) error) {
		changed := make(chan struct{}, 1)
		for _, list := range lists {
			all.Go(func() { watch(ctx, a, list, changed) })
		}
		all.Go(func() { m.repeat(ctx, what, every, changed, pass) })
	}
	follow("copy the keys", compareTime, m.From, []string{"/v1/kv/?keys=&separator=/"},
		func(ctx context.Context) error { return m.pass(ctx, m.keys) })
	follow("copy policies, tokens, entries and queries", pollTime, nil, nil,
		func(ctx context.Context) error { return m.pass(ctx, m.objects) })
	follow("register the services of the old cluster in the new one", compareTime, m.From, catalogLists(), toNew.pass)
	follow("register the services of the new cluster in the old one", compareTime, m.To, catalogLists(), toOld.pass)
	follow("copy the states of external checks", compareTime, m.From, []string{"/v1/health/state/any"}, m.health.copy)
	err := m.journal.guard(ctx)
	stop()
	all.Wait()
	return err
}

// repeat calls pass after each change, and at least once per interval. It repeats a pass that has failed.
func (m *Migration) repeat(ctx context.Context, what string, every time.Duration, changed <-chan struct{}, pass func(context.Context) error) {
	pauses, last := backoff.New(minPause, maxPause), ""
	for ctx.Err() == nil {
		began := time.Now()
		err := pass(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			reason := err.Error()
			if failed, ok := errors.AsType[*url.Error](err); ok {
				reason = failed.Err.Error() // the requests differ
			}
			if reason != last {
				last = reason
				m.report(Event{Action: Retry, Reason: what + ": " + err.Error()})
			}
			backoff.Sleep(ctx, pauses.Next())
			continue
		case last != "":
			last = ""
			m.report(Event{Action: Recover, Reason: what})
		}
		pauses.Reset()
		backoff.Sleep(ctx, max(collectTime, 2*time.Since(began)))
		backoff.SleepUntilSignal(ctx, changed, every)
	}
}

// watch sends to changed after each change of a list, until ctx ends. The list may have changed before the first one.
func watch(ctx context.Context, a manifest.Agent, list string, changed chan<- struct{}) {
	u, err := url.Parse(list)
	if err != nil {
		panic("migrate: " + err.Error()) // lists are constants
	}
	pauses, last := backoff.New(minPause, maxPause), uint64(0)
	for ctx.Err() == nil {
		query := u.Query()
		query.Set("index", strconv.FormatUint(last, 10))
		query.Set("wait", waitTime.String())
		asked, cancel := context.WithTimeout(ctx, waitTime+answerTime)
		index, err := get(asked, a, u.Path, query, nil)
		cancel()
		if err != nil {
			backoff.Sleep(ctx, pauses.Next()) // the pass reports the failure
			last = 0
			continue
		}
		pauses.Reset()
		if index != last {
			select {
			case changed <- struct{}{}:
			default: // a pass that has not begun yet will see this change, too
			}
		}
		last = index
		backoff.Sleep(ctx, collectTime)
	}
}
