package forward

import (
	"context"
	"errors"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// toLeader sends req to the leader of this datacenter, whose Raft id is leader. If another server replaces a leader that
// has lost its power or network, a write to it ends as OutcomeUnknown. Its connection would stay open for 15 seconds.
func (f *Forwarder) toLeader(ctx context.Context, leader, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if !req.Write() {
		return f.ask(ctx, addr, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(near.silent, func() {
		if f.awaitReplaced(ctx, leader, addr) {
			cancel(errSilent)
		}
	})
	defer late.Stop()
	resp, err := f.send(ctx, f.cfg.Pool, addr, req)
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		return nil, failure.Newf(failure.OutcomeUnknown, "the leader at %s was replaced: %w", addr, errSilent)
	}
	return resp, err
}

// awaitReplaced blocks until another server leads and the old leader does not answer a probe. It returns false if ctx
// ends before.
func (f *Forwarder) awaitReplaced(ctx context.Context, leader, addr string) bool {
	again := time.NewTicker(near.silent)
	defer again.Stop()
	for ctx.Err() == nil {
		if now, _, _ := f.cfg.Server.Leader(); now != "" && now != leader && !f.probe(ctx, f.cfg.Pool, addr, near.probe) {
			return ctx.Err() == nil
		}
		select {
		case <-again.C:
		case <-ctx.Done():
		}
	}
	return false
}
