package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
)

// maxSubsets limits how many subsets are checked, because each takes a request.
const maxSubsets = 256

// subset is the instances of a service that match a filter in its service-resolver config entry.
type subset struct {
	service, name, filter string
	// empty is true if the filter is invalid or matches none of the service's instances, if it has any. used is true if
	// the service's own discovery chain routes to the subset.
	empty, used bool
	// filterError is the servers' response if they reject the filter, or "".
	filterError string
}

// subsetList holds the subsets that were read.
type subsetList struct {
	from   *agentView
	list   []*subset
	unread int // subsets beyond maxSubsets
}

// readServiceSubsets reads the subsets of all services and whether they have instances.
func (o *options) readServiceSubsets(ctx context.Context, v *agentView) (*subsetList, error) {
	var resolvers []struct {
		Name    string
		Subsets map[string]struct{ Filter string }
	}
	if _, err := o.clientFor(v, nil).Get(ctx, "/v1/config/service-resolver", staleRead, &resolvers); err != nil {
		return nil, err
	}
	all := &subsetList{from: v}
	for _, r := range resolvers {
		for name, s := range r.Subsets {
			if s.Filter != "" {
				all.list = append(all.list, &subset{service: r.Name, name: name, filter: s.Filter})
			}
		}
	}
	slices.SortFunc(all.list, func(a, b *subset) int { return strings.Compare(a.service+"/"+a.name, b.service+"/"+b.name) })
	if all.unread = len(all.list) - maxSubsets; all.unread > 0 {
		all.list = all.list[:maxSubsets]
	}
	sem := make(chan struct{}, maxConcurrentQueries)
	var wg sync.WaitGroup
	failed := make([]error, len(all.list))
	for i, s := range all.list {
		wg.Go(func() {
			sem <- struct{}{}
			defer func() { <-sem }()
			failed[i] = o.probeSubsetInstances(ctx, v, s)
		})
	}
	wg.Wait()
	return all, cmp.Or(failed...)
}

// probeSubsetInstances reads whether a subset has instances.
func (o *options) probeSubsetInstances(ctx context.Context, v *agentView, s *subset) error {
	agent, path := o.clientFor(v, nil), "/v1/health/service/"+url.PathEscape(s.service)
	hasInstances := func(query url.Values) (bool, error) {
		var instances []struct{}
		resp, err := agent.Get(ctx, path, client.Options{Stale: true, Query: query}, &instances)
		return len(instances) > 0 || resp.Header.Get(api.FilteredHeader) == "true", err
	}
	matched, filterErr := hasInstances(url.Values{"filter": {s.filter}})
	if matched {
		return nil
	}
	exists, err := hasInstances(nil)
	if err != nil {
		return err // the filter is not the reason
	}
	if statusErr, ok := errors.AsType[consulapi.StatusError](filterErr); ok {
		s.filterError = statusErr.Body
	} else if filterErr != nil || !exists {
		return filterErr
	}
	s.empty = true
	var chain struct {
		Chain struct {
			Targets map[string]struct{ Service, ServiceSubset string }
		}
	}
	if _, err := agent.Get(ctx, "/v1/discovery-chain/"+url.PathEscape(s.service), staleRead, &chain); err != nil {
		return nil // an invalid chain routes no traffic
	}
	for _, t := range chain.Chain.Targets {
		s.used = s.used || strings.EqualFold(t.Service, s.service) && t.ServiceSubset == s.name
	}
	return nil
}

// checkEmptyServiceSubsets reports subsets without instances. That is a warning if the service's traffic is routed
// there, and a note otherwise: the subset may be prepared for a new version or left over from an old one.
func checkEmptyServiceSubsets(c *clusterState) []finding {
	if c.subsets == nil {
		return nil
	}
	var list []finding
	for _, s := range c.subsets.list {
		if !s.empty {
			continue
		}
		f := finding{
			Severity: note, Check: "subset", Subject: s.service + "/" + s.name,
			Summary:  fmt.Sprintf("Subset %s of service %s matches no instances.", s.name, s.service),
			Evidence: []string{fmt.Sprintf("config entry service-resolver/%s has the filter %s (read from %s)", s.service, s.filter, c.subsets.from.nameAndAddress())},
			Fix:      "No action is needed if the instances have not been deployed yet or have been retired. Otherwise, correct",
		}
		if s.filterError != "" {
			f.Summary = fmt.Sprintf("Subset %s of service %s has an invalid filter.", s.name, s.service)
			f.Evidence = append(f.Evidence, s.filterError)
			f.Fix = "Correct"
		}
		if s.used {
			f.Severity = warning
			f.Evidence = append(f.Evidence, "traffic to the service can be routed to this subset")
			f.Fix = "Correct"
		}
		f.Fix += fmt.Sprintf(" the filter with `ctl config write`. Run `ctl config chain %s` to see how traffic is routed.", s.service)
		list = append(list, f)
	}
	return list
}
