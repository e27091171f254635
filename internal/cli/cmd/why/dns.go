package why

import (
	"cmp"
	"context"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
)

// nodesPerRequest limits the length of a URL.
const nodesPerRequest = 100

// markHiddenFromDNSToken marks the instances that the agent's DNS token cannot read as excluded from DNS. It adds to
// gaps if that cannot be determined. Consul agents do not report it.
func (o *whyOptions) markHiddenFromDNSToken(ctx context.Context, service string, list []instanceReport, gaps *health.Gaps) {
	for chunk := range slices.Chunk(list, nodesPerRequest) {
		nodes := make([]string, len(chunk))
		for i := range chunk {
			nodes[i] = chunk[i].Node
		}
		hidden, err := o.conn.API().NodesHiddenFromDNS(ctx, service, nodes)
		if err != nil {
			if !agentconn.IsNotFound(err) {
				gaps.Error = cmp.Or(gaps.Error, "read DNS token permissions: "+err.Error())
			}
			return
		}
		for i := range chunk {
			if in := &chunk[i]; hidden[in.Node] != "" {
				in.DNS, in.Reasons = false, append(in.Reasons, exclusion{Kind: kindDNSToken, Output: hidden[in.Node]})
			}
		}
	}
}
