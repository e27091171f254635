package model

import (
	"cmp"
	"context"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// peeringLoader loads the peerings, and the instances of one imported service. Peerings are polled, because their state
// and services change without a new index. All methods except Readers are called under the poll.Agent's lock.
type peeringLoader struct {
	status  poll.StatusReporter
	rows    []*source.Peering
	service source.ImportedService
}

// SetReporter sets where read results are reported.
func (l *peeringLoader) SetReporter(st poll.StatusReporter) { l.status = st }

// SetInterest selects the imported service whose instances are visible.
func (l *peeringLoader) SetInterest(in source.Interest) {
	if l.service.Of != in.Imported {
		l.service = source.ImportedService{Of: in.Imported, Status: source.Status{Phase: source.Loading}}
		l.status.Changed()
	}
}

// Readers returns the read loops for the peerings and the visible service, by name. Each runs until its context is
// canceled.
func (l *peeringLoader) Readers(a *poll.Agent, in source.Interest) map[string]func(context.Context) {
	all := map[string]func(context.Context){"peerings": func(ctx context.Context) { l.pollPeerings(ctx, a) }}
	if in.Imported != "" {
		all["imported service "+in.Imported] = func(ctx context.Context) { l.watchImportedService(ctx, a, in.Imported) }
	}
	return all
}

// peeringJSON is a peering in an API response.
type peeringJSON struct {
	Name, State         string
	PeerServerAddresses []string
	Remote              struct{ Datacenter string }
	StreamStatus        struct {
		ImportedServices, ExportedServices []string
		LastReceive                        time.Time
	}
}

func (j *peeringJSON) toRow() *source.Peering {
	s := &j.StreamStatus
	slices.Sort(s.ImportedServices)
	slices.Sort(s.ExportedServices)
	return &source.Peering{
		Name: j.Name, State: j.State, Datacenter: j.Remote.Datacenter, Addresses: j.PeerServerAddresses,
		LastReceive: s.LastReceive, Imported: s.ImportedServices, Exported: s.ExportedServices,
	}
}

func (l *peeringLoader) pollPeerings(ctx context.Context, a *poll.Agent) {
	for {
		var all []*peeringJSON
		_, err := a.Get(ctx, "/v1/peerings", nil, &all)
		if err != nil {
			a.HandleError(ctx, err, l.status.Fail)
		} else {
			rows := make([]*source.Peering, 0, len(all))
			for _, j := range all {
				rows = append(rows, j.toRow())
			}
			slices.SortFunc(rows, func(a, b *source.Peering) int { return cmp.Compare(a.Name, b.Name) })
			a.Update(func() { l.set(rows) })
		}
		if !poll.Sleep(ctx, poll.SlowInterval) {
			return
		}
	}
}

func (l *peeringLoader) set(rows []*source.Peering) {
	if !l.status.IsCurrent() || !reflect.DeepEqual(l.rows, rows) {
		l.rows = rows
		l.status.Ready(false)
	}
}

// watchImportedService watches the instances of an imported service.
func (l *peeringLoader) watchImportedService(ctx context.Context, a *poll.Agent, peerService string) {
	peer, service, _ := strings.Cut(peerService, "/")
	update := func(change func(*source.ImportedService)) {
		if l.service.Of == peerService {
			change(&l.service)
			l.status.Changed()
		}
	}
	fail := func(p *source.Problem) {
		update(func(s *source.ImportedService) { s.Phase, s.Problem = source.Failed, p })
	}
	poll.Watch(ctx, a, "/v1/health/service/"+url.PathEscape(service), url.Values{"peer": {peer}}, poll.MinWatchInterval, fail, func(all []*api.Instance, stale bool) {
		rows := make([]*source.Instance, 0, len(all))
		for _, j := range all {
			rows = append(rows, j.ToRow())
		}
		slices.SortFunc(rows, func(a, b *source.Instance) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID)) })
		update(func(s *source.ImportedService) {
			s.Status = source.Status{Phase: source.Ready, At: a.Now(), Stale: stale}
			s.Rows = rows
		})
	})
}

// State returns the peerings for display.
func (l *peeringLoader) State(st source.Status) source.Peerings {
	return source.Peerings{Status: st, Rows: l.rows, Service: l.service}
}
