package doctor

import (
	"cmp"
	"fmt"
)

// checkBlockedRegistrations reports the agents that cannot sync, and the services and node checks that their agent
// cannot update in the catalog.
func checkBlockedRegistrations(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
		index := map[string]int{} // position in list, by subject
		for _, b := range v.blocked {
			if b.Node != "" {
				list = append(list, finding{
					Severity: warning,
					Check:    "sync",
					Subject:  v.nodeName(),
					Summary:  fmt.Sprintf("The agent on %s cannot sync its node to the catalog.", v.nodeName()),
					Evidence: []string{v.nodeName() + ": " + b.Reason},
					Fix: fmt.Sprintf("If the agent token was denied, create a new token with `ctl acl token create "+
						"-node-identity %s:%s` and set it on that agent with `ctl acl set-agent-token agent`. If another agent "+
						"has the same name, change node_name.", v.nodeName(), v.self.Config.Datacenter),
				})
				continue
			}
			what := "service " + b.ServiceID
			if b.ServiceID == "" {
				what = "check " + b.CheckID
			}
			evidence := fmt.Sprintf("%s: the token for %s was denied: %s", v.nodeName(), cmp.Or(b.CheckID, b.ServiceID), b.Reason)
			if b.OutOfSync {
				evidence = fmt.Sprintf("%s: the catalog rejected the last change to %s: %s", v.nodeName(), cmp.Or(b.CheckID, b.ServiceID), b.Reason)
			}
			if _, found := index[what]; !found {
				index[what] = len(list)
				list = append(list, finding{
					Severity: warning,
					Check:    "sync",
					Subject:  v.nodeName() + "/" + cmp.Or(b.ServiceID, b.CheckID),
					Summary:  fmt.Sprintf("The agent on %s cannot update %s in the catalog.", v.nodeName(), what),
					Fix: "Register it again with a valid token that has write permission, or deregister it. The agent token " +
						"requires node:write to deregister services and checks and to report their failures.",
				})
			}
			f := &list[index[what]]
			f.Evidence = append(f.Evidence, evidence)
		}
	}
	return list
}
