package bench

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// contactReads is the number of reads that contact sends. They cost a server much more processor
// time than its other work meanwhile, and several of the kernel's steps of 10 ms.
const contactReads = 3000

// contact returns the number of the server to which a client agent forwards its requests: the
// one that uses most processor time for its stale reads, which servers do not forward.
func (a *agents) contact(ctx context.Context, agent int) (int, error) {
	before, err := a.usages()
	if err != nil {
		return 0, err
	}
	address := a.procs[agent].Spec.HTTPAddr()
	_, err = load.Counted(ctx, load.DialSession, address, 4, contactReads, func(buf []byte, _ int) []byte {
		return load.Get(buf, address, "/v1/kv/bench/ready?stale")
	})
	if err != nil {
		return 0, err
	}
	after, err := a.usages()
	if err != nil {
		return 0, err
	}
	used := make([]time.Duration, a.servers)
	for i := range used {
		used[i] = after[i].CPU - before[i].CPU
	}
	return slices.Index(used, slices.Max(used)), nil
}

// leadAtContact transfers the leadership to the server to which a client agent forwards its
// requests, so that requests take the same path in every cluster.
func (a *agents) leadAtContact(ctx context.Context, agent int) error {
	for range 10 {
		contact, err := a.contact(ctx, agent)
		if err != nil {
			return err
		}
		leader, _, err := a.leader(ctx)
		if err != nil {
			return err
		}
		if leader == contact {
			return nil
		}
		var self struct{ Config struct{ NodeID string } }
		if err := a.json(ctx, contact, "/v1/agent/self", &self); err != nil {
			return err
		}
		if _, err := a.send(ctx, http.MethodPost, leader, "/v1/operator/raft/transfer-leader?id="+url.QueryEscape(self.Config.NodeID)); err != nil {
			return err
		}
		if err := a.awaitWrite(ctx, agent, 30*time.Second); err != nil {
			return err
		}
	}
	return fmt.Errorf("the server of client agent %d does not become the leader", agent)
}
