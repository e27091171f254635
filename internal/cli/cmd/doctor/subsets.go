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

	"github.com/hashicorp/consul/api"
)

// maxSubsets is the number of subsets whose instances are read. Each takes a request.
const maxSubsets = 256

// subset is a part of a service's instances, selected by a filter in a configuration entry of the kind service-resolver.
type subset struct {
	service, name, filter string
	// empty reports whether the filter is invalid, or selects no instance although the service has some, and used whether the service's
	// own discovery chain leads to the subset.
	empty, used bool
	// refused is the response to the filter if servers cannot use it, or "".
	refused string
}

// subsets are the subsets that were read.
type subsets struct {
	from   *view
	list   []*subset
	unread int // number of further ones
}

// readSubsets reads the subsets of all services and whether they have instances.
func (o *options) readSubsets(ctx context.Context, v *view) (*subsets, error) {
	var resolvers []struct {
		Name    string
		Subsets map[string]struct{ Filter string }
	}
	if _, err := o.get(ctx, v, "/v1/config/service-resolver?stale", &resolvers); err != nil {
		return nil, err
	}
	all := &subsets{from: v}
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
	turn := make(chan struct{}, maxAsked)
	var wg sync.WaitGroup
	failed := make([]error, len(all.list))
	for i, s := range all.list {
		wg.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			failed[i] = o.readSubset(ctx, v, s)
		})
	}
	wg.Wait()
	return all, cmp.Or(failed...)
}

// readSubset reads whether a subset has instances.
func (o *options) readSubset(ctx context.Context, v *view, s *subset) error {
	path := "/v1/health/service/" + url.PathEscape(s.service) + "?stale"
	found := func(filter string) (bool, error) {
		var instances []struct{}
		header, err := o.get(ctx, v, path+filter, &instances)
		return len(instances) > 0 || header.Get("X-Consul-Results-Filtered-By-ACLs") == "true", err
	}
	selects, wrong := found("&filter=" + url.QueryEscape(s.filter))
	if selects {
		return nil
	}
	exists, err := found("")
	if err != nil {
		return err // the filter is not the reason
	}
	if refusal, ok := errors.AsType[api.StatusError](wrong); ok {
		s.refused = refusal.Body
	} else if wrong != nil || !exists {
		return wrong
	}
	s.empty = true
	var chain struct {
		Chain struct {
			Targets map[string]struct{ Service, ServiceSubset string }
		}
	}
	if _, err := o.get(ctx, v, "/v1/discovery-chain/"+url.PathEscape(s.service)+"?stale", &chain); err != nil {
		return nil // an invalid chain leads nowhere
	}
	for _, t := range chain.Chain.Targets {
		s.used = s.used || strings.EqualFold(t.Service, s.service) && t.ServiceSubset == s.name
	}
	return nil
}

// checkSubsets reports subsets without instances. It is a warning if the service's calls are sent there, and a note
// otherwise: the subset may be prepared for a new version, or left from an old one.
func checkSubsets(c *cluster) []finding {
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
			Summary:  fmt.Sprintf("The subset %s of the service %s selects none of its instances.", s.name, s.service),
			Evidence: []string{fmt.Sprintf("the configuration entry service-resolver/%s has the filter %s, read from %s", s.service, s.filter, c.subsets.from.where())},
			Fix:      "None, if the instances are still to come or no longer exist. Otherwise correct",
		}
		if s.refused != "" {
			f.Summary = fmt.Sprintf("The filter for the subset %s of the service %s is invalid.", s.name, s.service)
			f.Evidence = append(f.Evidence, s.refused)
			f.Fix = "Correct"
		}
		if s.used {
			f.Severity = warning
			f.Evidence = append(f.Evidence, "calls to the service can lead there")
			f.Fix = "Correct"
		}
		f.Fix += fmt.Sprintf(" the filter with `ctl config write`; `ctl config chain %s` shows where calls go.", s.service)
		list = append(list, f)
	}
	return list
}
