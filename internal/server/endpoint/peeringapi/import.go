package peeringapi

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Another cluster causes at most maxWrites writes to the log in a second, after a burst of maxWritesAtOnce. A higher limit shows its
// changes earlier, by at most a tenth of a second; with a lower one, a hostile cluster can slow down the other writes less.
const (
	maxWrites       = 10
	maxWritesAtOnce = 100
)

// maxWaitingBytes is the approximate size of the changes in one write.
const maxWaitingBytes = 1 << 20

// maxServiceBytes limits one imported service together with an update of it. A service is one row, which must fit into a log
// entry when a snapshot is restored, and so must an update that removes all its instances.
const maxServiceBytes = 30 << 20

// maxUpdates limits the updates of one service in a message, because merging each costs as much as all earlier ones. Senders
// send one for each spelling of the name.
const maxUpdates = 8

// restraint limits what one other cluster can cause, also over several connections.
type restraint struct {
	writes *rate.Limiter
	// slow and ignored limit log lines.
	slow, ignored rate.Sometimes
}

// restraintOf returns the limits of a peering.
func (a *api) restraintOf(id string) *restraint {
	const pause = time.Minute
	r, _ := a.restraints.LoadOrStore(id, &restraint{
		writes:  rate.NewLimiter(maxWrites, maxWritesAtOnce),
		slow:    rate.Sometimes{Interval: pause},
		ignored: rate.Sometimes{Interval: pause},
	})
	return r.(*restraint)
}

// permitWrites waits until the other cluster may cause n further writes.
func (a *api) permitWrites(ctx context.Context, p *peering.Peering, n int) error {
	r := a.restraintOf(p.ID)
	if r.writes.Tokens() < float64(n) {
		r.slow.Do(func() {
			a.Logger.Warn("another cluster changes its services or connects too often; its changes are stored together, and later",
				"peer", p.Name, "writes_per_second", maxWrites)
		})
	}
	return r.writes.WaitN(ctx, n)
}

// importer stores what another cluster sends over a connection. Changes that arrive while it may not write are merged, so that their
// result is stored and nothing is lost.
type importer struct {
	*api
	p    *peering.Peering
	link *link
	// ready has a value while changes wait, and taken after they were taken.
	ready, taken chan struct{}

	mu      sync.Mutex
	waiting changes
}

// changes are those that are not stored yet.
type changes struct {
	// size is that of the messages.
	size int
	// from and addresses describe the other cluster. They are nil if that has not changed.
	from      *peering.Cluster
	addresses []string
	// names contains all exported services in lower case, or is nil if they have not changed.
	names map[string]bool
	// services contains updates by the name of the service in lower case.
	services map[string]*peering.Received
}

func newImporter(a *api, p *peering.Peering, l *link) *importer {
	return &importer{api: a, p: p, link: l, ready: make(chan struct{}, 1), taken: make(chan struct{}, 1)}
}

// receive reads messages until the connection fails or the other cluster deletes the peering.
func (i *importer) receive(ctx context.Context) error {
	for {
		m := &peerlink.Message{}
		if err := i.link.conn.Receive(m); err != nil {
			return err
		}
		now := time.Now().UnixNano()
		i.link.received.Store(now)
		if m.Ended {
			return errEnded
		}
		if !m.Listed && len(m.Services) == 0 {
			i.link.alive.Store(now)
			if m.From == nil && len(m.Addresses) == 0 {
				continue
			}
		}
		if err := i.add(ctx, m); err != nil {
			return err
		}
	}
}

// add merges a message with the waiting changes. It blocks while they are too large.
func (i *importer) add(ctx context.Context, m *peerlink.Message) error {
	services := make([]*peering.Received, len(m.Services))
	size, updates := m.Msgsize(), map[string]int{}
	for n, s := range m.Services {
		var err error
		if services[n], err = checked(s); err != nil {
			return err
		}
		name := strings.ToLower(s.Name)
		if updates[name]++; updates[name] > maxUpdates {
			return failure.Newf(failure.Invalid, "the other cluster sent too many updates of service %.100q at once", s.Name)
		}
		for k, in := range services[n].Put { // count what is stored, which can be much more than what was sent
			size += in.Msgsize() - len(s.Put[k])
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for i.waiting.size > 0 && i.waiting.size+size > maxWaitingBytes {
		i.mu.Unlock()
		select {
		case <-i.taken:
		case <-ctx.Done():
		}
		i.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	i.waiting.add(m, services, size)
	signalOnce(i.ready)
	return nil
}

func (c *changes) add(m *peerlink.Message, services []*peering.Received, size int) {
	c.size += size
	if m.From != nil {
		c.from = m.From
	}
	if len(m.Addresses) > 0 {
		c.addresses = m.Addresses
	}
	if m.Listed {
		c.names = make(map[string]bool, len(m.Names))
		for _, name := range m.Names {
			c.names[strings.ToLower(name)] = true
		}
		maps.DeleteFunc(c.services, func(name string, _ *peering.Received) bool { return !c.names[name] })
	}
	if c.services == nil {
		c.services = map[string]*peering.Received{}
	}
	for _, s := range services {
		if before := c.services[strings.ToLower(s.Name)]; before != nil {
			before.Merge(s)
		} else {
			c.services[strings.ToLower(s.Name)] = s
		}
	}
}

// signalOnce adds a value to a channel with room for one.
func signalOnce(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run stores the changes until ctx ends or one cannot be stored.
func (i *importer) run(ctx context.Context) error {
	lookups := time.NewTicker(lookupInterval)
	defer lookups.Stop()
	for {
		select {
		case <-i.ready:
		case <-lookups.C:
			i.learn(ctx, i.p, i.link, nil, nil)
			continue
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := i.permitWrites(ctx, i.p, 1); err != nil {
			return err
		}
		i.mu.Lock()
		c := i.waiting
		i.waiting = changes{}
		i.mu.Unlock()
		signalOnce(i.taken)
		if c.from != nil || len(c.addresses) > 0 {
			i.learn(ctx, i.p, i.link, c.from, c.addresses)
		}
		if err := i.store(ctx, &c); err != nil {
			return err
		}
	}
}

// store writes the changes of services to the state, as far as they differ from it.
func (i *importer) store(ctx context.Context, from *changes) error {
	tx, _ := i.DB.Read()
	var updates []*peering.Update
	if from.names != nil {
		known, err := peering.ImportedFrom(nil, tx, i.p.Name)
		if err != nil {
			return err
		}
		for _, s := range known {
			if !from.names[strings.ToLower(s.Name)] {
				updates = append(updates, &peering.Update{Name: s.Name, Deleted: true})
			}
		}
	}
	if err := i.checkSize(tx, from.size); err != nil {
		return err
	}
	filter, err := newAddressFilter(i.api)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(from.services)) {
		for _, in := range from.services[name].Put {
			filter.clearRejectedAddresses(in)
		}
		u, err := peering.Missing(tx, i.p.Name, from.services[name])
		if err != nil {
			return err
		}
		if u == nil {
			continue
		}
		if err := i.checkServiceSize(tx, u); err != nil {
			return err
		}
		updates = append(updates, u)
	}
	for services := range batch.Split(batch.LogEntry(), updates, (*peering.Update).Msgsize) {
		v, err := i.Applier.Apply(ctx, peering.TypeImport, &peering.Import{Peering: i.p.ID, Peer: i.p.Name, Services: services})
		if err != nil {
			return err
		}
		if v != true {
			return errEnded // it was deleted here
		}
	}
	return nil
}

// checkServiceSize fails if an update that adds or changes instances could make a service exceed maxServiceBytes.
func (i *importer) checkServiceSize(tx *store.Txn, u *peering.Update) error {
	if len(u.Put) == 0 {
		return nil
	}
	old, _, err := peering.Find(nil, tx, i.p.Name, u.Name)
	if err != nil {
		return err
	}
	size := u.Msgsize()
	if old != nil {
		size += old.Msgsize()
	}
	if size > maxServiceBytes {
		return failure.Newf(failure.TooLarge, "the other cluster exports the service %.100q with more than %d bytes", u.Name, maxServiceBytes)
	}
	return nil
}

// checkSize fails if the imported services would exceed the limit after messages of a size. It measures them only when that is possible.
func (i *importer) checkSize(tx *store.Txn, size int) error {
	l := i.link
	if l.room -= size; l.room >= 0 {
		return nil
	}
	known, err := peering.ImportedFrom(nil, tx, i.p.Name)
	if err != nil {
		return err
	}
	l.room = i.MaxImported - size
	for _, s := range known {
		l.room -= s.Msgsize()
	}
	if l.room < 0 {
		return failure.Newf(failure.TooLarge, "the other cluster exports services of more than %d bytes", i.MaxImported)
	}
	return nil
}

// checked returns the update of a service that another cluster has sent. It refuses what no catalog has.
func checked(s *peerlink.Service) (*peering.Received, error) {
	if s == nil {
		return nil, failure.New(failure.Invalid, "the other cluster sent an empty service")
	}
	u := &peering.Received{Update: peering.Update{Name: s.Name, Remove: s.Remove, Proxies: s.Proxies}}
	invalid := func(name string) bool { return name == "" || strings.ContainsRune(name, 0) }
	if invalid(s.Name) {
		return nil, failure.Newf(failure.Invalid, "the other cluster exports a service with the invalid name %.100q", s.Name)
	}
	switch s.Proxies {
	case "", catalog.Passing, catalog.Warning:
	default:
		u.Proxies = catalog.Critical
	}
	for _, encoded := range s.Put {
		in := &peering.Instance{}
		if err := codec.Decode(encoded, in); err != nil || invalid(in.Node.Node) || invalid(in.Service.ID) || !strings.EqualFold(in.Service.Service, s.Name) {
			return nil, failure.Newf(failure.Invalid, "the other cluster sent an invalid instance of service %.100q", s.Name)
		}
		in.Service.Proxy = nil
		if in.Status != catalog.Passing && in.Status != catalog.Warning {
			in.Status = catalog.Critical
		}
		u.Put = append(u.Put, in)
	}
	if s.Listed {
		u.All = make(map[peering.Key]bool, len(s.Keys))
		for _, key := range s.Keys {
			u.All[key] = true
		}
	}
	return u, nil
}
