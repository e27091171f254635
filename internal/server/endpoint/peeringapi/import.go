package peeringapi

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// A peer causes at most maxWritesPerSecond log writes per second, after a burst of maxWriteBurst. A higher limit shows
// its changes sooner, by at most a tenth of a second; a lower one reduces how much a hostile cluster can slow down
// other writes.
const (
	maxWritesPerSecond = 10
	maxWriteBurst      = 100
)

// maxPendingBytes is the approximate size of the changes in one write.
const maxPendingBytes = 1 << 20

// maxServiceBytes limits one imported service together with an update of it. A service is one row, which must fit into
// a log entry when a snapshot is restored, and so must an update that removes all its instances.
const maxServiceBytes = 30 << 20

// maxUpdatesPerService limits the updates of one service in a message, because merging each costs as much as all
// previous ones. Senders send one for each spelling of the name.
const maxUpdatesPerService = 8

// peerLimits holds the rate limits for one peer, across connections.
type peerLimits struct {
	writes *rate.Limiter
	// slowLog and ignoredLog rate-limit log lines.
	slowLog, ignoredLog rate.Sometimes
}

func (a *peeringAPI) rateLimitersForPeering(id string) *peerLimits {
	const interval = time.Minute
	r, _ := a.limits.LoadOrStore(id, &peerLimits{
		writes:     rate.NewLimiter(maxWritesPerSecond, maxWriteBurst),
		slowLog:    rate.Sometimes{Interval: interval},
		ignoredLog: rate.Sometimes{Interval: interval},
	})
	return r.(*peerLimits)
}

// waitForWriteQuota waits until the peer is allowed to cause n more writes.
func (a *peeringAPI) waitForWriteQuota(ctx context.Context, p *peering.Peering, n int) error {
	r := a.rateLimitersForPeering(p.ID)
	if r.writes.Tokens() < float64(n) {
		r.slowLog.Do(func() {
			a.Logger.Warn("throttling updates from the peer cluster: too many service changes or reconnections",
				"peer", p.Name, "writes_per_second", maxWritesPerSecond)
		})
	}
	return r.writes.WaitN(ctx, n)
}

// importer stores what a peer sends over a connection. Changes that arrive while it is rate-limited are merged, so that
// their result is stored and nothing is lost.
type importer struct {
	*peeringAPI
	p    *peering.Peering
	link *link
	// ready is signaled when changes are pending, and taken after they were taken.
	ready, taken chan struct{}

	mu      sync.Mutex
	pending pendingChanges
}

// pendingChanges holds the changes that are not stored yet.
type pendingChanges struct {
	// size is the total size of the messages.
	size int
	// from and addresses describe the other cluster. They are nil if that has not changed.
	from      *peering.Cluster
	addresses []string
	// names contains all exported services in lower case, or is nil if they have not changed.
	names map[string]bool
	// services contains updates by lowercase service name.
	services map[string]*peering.ReceivedUpdate
}

func newImporter(a *peeringAPI, p *peering.Peering, l *link) *importer {
	return &importer{peeringAPI: a, p: p, link: l, ready: make(chan struct{}, 1), taken: make(chan struct{}, 1)}
}

// receiveMessages reads messages until the connection fails or the other cluster deletes the peering.
func (i *importer) receiveMessages(ctx context.Context) error {
	for {
		m := &peerlink.Message{}
		if err := i.link.conn.Receive(m); err != nil {
			return err
		}
		now := time.Now().UnixNano()
		i.link.lastReceive.Store(now)
		if m.Ended {
			return errPeeringDeleted
		}
		if !m.Listed && len(m.Services) == 0 {
			i.link.lastHeartbeat.Store(now)
			if m.From == nil && len(m.Addresses) == 0 {
				continue
			}
		}
		if err := i.enqueueMessage(ctx, m); err != nil {
			return err
		}
	}
}

// enqueueMessage merges a message into the pending changes. It blocks while they are too large.
func (i *importer) enqueueMessage(ctx context.Context, m *peerlink.Message) error {
	services := make([]*peering.ReceivedUpdate, len(m.Services))
	size, updates := m.Msgsize(), map[string]int{}
	for n, s := range m.Services {
		var err error
		if services[n], err = decodeServiceUpdate(s); err != nil {
			return err
		}
		name := strings.ToLower(s.Name)
		if updates[name]++; updates[name] > maxUpdatesPerService {
			return failure.Newf(failure.Invalid, "the peer cluster sent too many updates for service %.100q in one message", s.Name)
		}
		for k, in := range services[n].Put { // count what is stored, which can be much more than what was sent
			size += in.Msgsize() - len(s.Put[k])
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for i.pending.size > 0 && i.pending.size+size > maxPendingBytes {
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
	i.pending.merge(m, services, size)
	notifyNonBlocking(i.ready)
	return nil
}

func (c *pendingChanges) merge(m *peerlink.Message, services []*peering.ReceivedUpdate, size int) {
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
		maps.DeleteFunc(c.services, func(name string, _ *peering.ReceivedUpdate) bool { return !c.names[name] })
	}
	if c.services == nil {
		c.services = map[string]*peering.ReceivedUpdate{}
	}
	for _, s := range services {
		if before := c.services[strings.ToLower(s.Name)]; before != nil {
			before.Merge(s)
		} else {
			c.services[strings.ToLower(s.Name)] = s
		}
	}
}

// notifyNonBlocking signals a channel of capacity one, unless it is already signaled.
func notifyNonBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run stores the changes until ctx is canceled or a write fails.
func (i *importer) run(ctx context.Context) error {
	lookups := time.NewTicker(lookupInterval)
	defer lookups.Stop()
	for {
		select {
		case <-i.ready:
		case <-lookups.C:
			i.storePeerRootsAndAddresses(ctx, i.p, i.link, nil, nil)
			continue
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := i.waitForWriteQuota(ctx, i.p, 1); err != nil {
			return err
		}
		i.mu.Lock()
		c := i.pending
		i.pending = pendingChanges{}
		i.mu.Unlock()
		notifyNonBlocking(i.taken)
		if c.from != nil || len(c.addresses) > 0 {
			i.storePeerRootsAndAddresses(ctx, i.p, i.link, c.from, c.addresses)
		}
		if err := i.storeChanges(ctx, &c); err != nil {
			return err
		}
	}
}

// storeChanges writes the service changes that differ from the state.
func (i *importer) storeChanges(ctx context.Context, from *pendingChanges) error {
	tx, _ := i.DB.Read()
	var updates []*peering.Update
	if from.names != nil {
		known, err := peering.ImportedServices(nil, tx, i.p.Name)
		if err != nil {
			return err
		}
		for _, s := range known {
			if !from.names[strings.ToLower(s.Name)] {
				updates = append(updates, &peering.Update{Name: s.Name, Deleted: true})
			}
		}
	}
	if err := i.chargeImportQuota(tx, from.size); err != nil {
		return err
	}
	filter, err := newPeerAddressFilter(i.peeringAPI)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(from.services)) {
		for _, in := range from.services[name].Put {
			filter.clearRejectedAddresses(in)
		}
		u, err := peering.DiffUpdate(tx, i.p.Name, from.services[name])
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
	for services := range batch.Split(batch.LogEntryLimit(), updates, (*peering.Update).Msgsize) {
		v, err := i.Applier.Apply(ctx, peering.TypeImport, &peering.Import{Peering: i.p.ID, Peer: i.p.Name, Services: services})
		if err != nil {
			return err
		}
		if v != true {
			return errPeeringDeleted // it was deleted here
		}
	}
	return nil
}

// checkServiceSize fails if an update that adds or changes instances could make a service exceed maxServiceBytes.
func (i *importer) checkServiceSize(tx *store.Txn, u *peering.Update) error {
	if len(u.Put) == 0 {
		return nil
	}
	old, _, err := peering.GetImportedService(nil, tx, i.p.Name, u.Name)
	if err != nil {
		return err
	}
	size := u.Msgsize()
	if old != nil {
		size += old.Msgsize()
	}
	if size > maxServiceBytes {
		return failure.Newf(failure.TooLarge, "service %.100q exported by the peer cluster exceeds %d bytes", u.Name, maxServiceBytes)
	}
	return nil
}

// chargeImportQuota fails if the imported services would exceed the limit after size more bytes. It measures them only
// when the limit could be exceeded.
func (i *importer) chargeImportQuota(tx *store.Txn, size int) error {
	l := i.link
	if l.remainingBytes -= size; l.remainingBytes >= 0 {
		return nil
	}
	known, err := peering.ImportedServices(nil, tx, i.p.Name)
	if err != nil {
		return err
	}
	l.remainingBytes = i.MaxImported - size
	for _, s := range known {
		l.remainingBytes -= s.Msgsize()
	}
	if l.remainingBytes < 0 {
		return failure.Newf(failure.TooLarge, "the services exported by the peer cluster exceed %d bytes in total", i.MaxImported)
	}
	return nil
}

// decodeServiceUpdate decodes and validates a service update from a peer. It rejects data that no catalog can contain.
func decodeServiceUpdate(s *peerlink.Service) (*peering.ReceivedUpdate, error) {
	if s == nil {
		return nil, failure.New(failure.Invalid, "the peer cluster sent an empty service")
	}
	u := &peering.ReceivedUpdate{Update: peering.Update{Name: s.Name, Remove: s.Remove, Proxies: s.Proxies}}
	invalid := func(name string) bool { return name == "" || strings.ContainsRune(name, 0) }
	if invalid(s.Name) {
		return nil, failure.Newf(failure.Invalid, "the peer cluster exported a service with the invalid name %.100q", s.Name)
	}
	switch s.Proxies {
	case "", api.Passing, api.Warning:
	default:
		u.Proxies = api.Critical
	}
	for _, encoded := range s.Put {
		in := &peering.Instance{}
		if err := codec.Decode(encoded, in); err != nil || invalid(in.Node.Node) || invalid(in.Service.ID) || !strings.EqualFold(in.Service.Service, s.Name) {
			return nil, failure.Newf(failure.Invalid, "the peer cluster sent an invalid instance of service %.100q", s.Name)
		}
		in.Service.Proxy = nil
		if in.Status != api.Passing && in.Status != api.Warning {
			in.Status = api.Critical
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
