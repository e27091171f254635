package forward

import (
	"context"
	"errors"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// sendToLeader sends req to the local datacenter's leader, whose Raft ID is leaderID. If another server replaces a
// leader that has lost power or network, a write to it fails as OutcomeUnknown; otherwise its connection would stay
// open for 15 seconds.
func (f *Forwarder) sendToLeader(ctx context.Context, leaderID, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if !req.IsWrite() {
		return f.sendWithinDatacenter(ctx, addr, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(lanProbe.delay, func() {
		if f.awaitLeaderReplaced(ctx, leaderID, addr) {
			cancel(errUnresponsive)
		}
	})
	defer late.Stop()
	resp, err := f.send(ctx, f.cfg.Pool, addr, req)
	if err != nil && errors.Is(context.Cause(ctx), errUnresponsive) {
		return nil, failure.Newf(failure.OutcomeUnknown, "the leader at %s was replaced: %w", addr, errUnresponsive)
	}
	return resp, err
}

// awaitLeaderReplaced blocks until another server is the leader and a probe of the old leader times out. It
// returns false if ctx is done first.
func (f *Forwarder) awaitLeaderReplaced(ctx context.Context, oldLeaderID, addr string) bool {
	again := time.NewTicker(lanProbe.delay)
	defer again.Stop()
	for ctx.Err() == nil {
		if now, _, _ := f.cfg.Server.Leader(); now != "" && now != oldLeaderID && f.ignoresProbe(ctx, addr, lanProbe.timeout) {
			return true
		}
		select {
		case <-again.C:
		case <-ctx.Done():
		}
	}
	return false
}
