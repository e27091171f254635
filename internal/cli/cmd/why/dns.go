package why

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
)

// nodesPerRequest limits the length of a URL.
const nodesPerRequest = 100

// excludeHiddenFromDNS marks the instances that the agent's DNS token cannot read as excluded from DNS. It adds to gaps
// if that cannot be determined. Consul agents do not report it.
func (o *whyOptions) excludeHiddenFromDNS(ctx context.Context, service string, list []instanceReport, gaps *health.Gaps) {
	for chunk := range slices.Chunk(list, nodesPerRequest) {
		query := url.Values{"service": {service}}
		for i := range chunk {
			query.Add("node", chunk[i].Node)
		}
		var hidden map[string]string
		if err := o.newSendFunc().Get(ctx, "/v1/ctl/dns/hidden?"+query.Encode(), &hidden); err != nil {
			if !agentconn.IsNotFound(err) {
				gaps.Error = cmp.Or(gaps.Error, "read the permissions of the agent's DNS token: "+err.Error())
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
