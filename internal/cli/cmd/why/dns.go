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

// readDNSToken excludes the instances from DNS that the agent's DNS token cannot read. It adds to gaps if that cannot be
// determined. Consul agents do not report it.
func (o *options) readDNSToken(ctx context.Context, service string, list []instance, gaps *health.Gaps) {
	for part := range slices.Chunk(list, nodesPerRequest) {
		query := url.Values{"service": {service}}
		for i := range part {
			query.Add("node", part[i].Node)
		}
		var hidden map[string]string
		if err := o.send().Get(ctx, "/v1/ctl/dns/hidden?"+query.Encode(), &hidden); err != nil {
			if !agentconn.IsNotFound(err) {
				gaps.Error = cmp.Or(gaps.Error, "read the permissions of the agent's DNS token: "+err.Error())
			}
			return
		}
		for i := range part {
			if in := &part[i]; hidden[in.Node] != "" {
				in.DNS, in.Reasons = false, append(in.Reasons, exclusion{Kind: kindDNSToken, Output: hidden[in.Node]})
			}
		}
	}
}
