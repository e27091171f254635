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

// forwardProbeReads is the number of reads that findForwardingTarget sends. They cost a server much more CPU time than
// its other work meanwhile, and several of the kernel's 10 ms ticks.
const forwardProbeReads = 3000

// findForwardingTarget returns the server to which a client agent forwards its requests: the one that uses the most CPU
// time for its stale reads, which servers do not forward.
func (a *agentSet) findForwardingTarget(ctx context.Context, agent int) (int, error) {
	before, err := a.readUsages()
	if err != nil {
		return 0, err
	}
	address := a.procs[agent].Spec.HTTPAddr()
	_, err = load.RunCounted(ctx, load.DialSession, address, 4, forwardProbeReads, func(buf []byte, _ int) []byte {
		return load.AppendGet(buf, address, "/v1/kv/bench/ready?stale")
	})
	if err != nil {
		return 0, err
	}
	after, err := a.readUsages()
	if err != nil {
		return 0, err
	}
	used := make([]time.Duration, a.servers)
	for i := range used {
		used[i] = after[i].CPU - before[i].CPU
	}
	return slices.Index(used, slices.Max(used)), nil
}

// moveLeaderToForwardingTarget transfers the leadership to the server to which a client agent forwards its
// requests, so that requests take the same path in every cluster.
func (a *agentSet) moveLeaderToForwardingTarget(ctx context.Context, agent int) error {
	for range 10 {
		contact, err := a.findForwardingTarget(ctx, agent)
		if err != nil {
			return err
		}
		leader, _, err := a.findLeader(ctx)
		if err != nil {
			return err
		}
		if leader == contact {
			return nil
		}
		var self struct{ Config struct{ NodeID string } }
		if err := a.getJSON(ctx, contact, "/v1/agent/self", &self); err != nil {
			return err
		}
		if _, err := a.sendRequest(ctx, http.MethodPost, leader, "/v1/operator/raft/transfer-leader?id="+url.QueryEscape(self.Config.NodeID)); err != nil {
			return err
		}
		if err := a.awaitWrite(ctx, agent, 30*time.Second); err != nil {
			return err
		}
	}
	return fmt.Errorf("failed to transfer leadership to the server used by client agent %d", agent)
}
