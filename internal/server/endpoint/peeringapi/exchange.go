package peeringapi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// errPeeringDeleted closes a connection because one of the clusters has deleted the peering.
var errPeeringDeleted = errors.New("the peering was deleted")

// exchangeServices sends exported services and stores imported ones until the connection is closed. It returns the
// reason.
func (a *peeringAPI) exchangeServices(ctx context.Context, p *peering.Peering, l *link) error {
	a.setPeeringState(ctx, p, peering.Active, nil)
	stop := context.AfterFunc(ctx, func() { _ = l.conn.Close() }) // unblocks receiveMessages
	defer stop()
	var sending sync.WaitGroup
	defer sending.Wait()
	defer func() { _ = l.conn.Close() }()
	sending.Go(func() { l.cancel(a.exportServices(ctx, p, l)) })
	sending.Go(func() { l.cancel(a.sendHeartbeats(ctx, l)) })
	in := newImporter(a, p, l)
	sending.Go(func() { l.cancel(in.run(ctx)) })
	l.cancel(in.receiveMessages(ctx))
	return context.Cause(ctx)
}

// sendHeartbeats sends heartbeats, with the server addresses if they have changed.
func (a *peeringAPI) sendHeartbeats(ctx context.Context, l *link) error {
	sent := l.addresses
	for backoff.Sleep(ctx, peerlink.HeartbeatInterval) {
		m := &peerlink.Message{}
		if current, _ := a.advertisedAddresses(); !slices.Equal(current, sent) {
			m.Addresses, sent = current, current
		}
		if err := l.send(m); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// exporter remembers what was sent, so that only changes are sent later.
type exporter struct {
	link    *link
	cluster peering.Cluster
	names   []string
	listed  bool // names was sent
	// spellings contains names by their lowercase form, in which the catalog reports changes.
	spellings map[string][]string
	services  map[string]*exportedState
	pending   peerlink.Message // not sent yet
	size      int              // of pending
}

// exportedState is a service as it was sent.
type exportedState struct {
	instances map[peering.Key]exportedInstance
	proxies   string
}

// exportedInstance is an instance as it was sent. Catalog rows are immutable, so equal pointers mean equal content.
type exportedInstance struct {
	node    *catalog.Node
	service *catalog.Service
	status  string
}

// exportBatchDelay is how long further changes are batched into the same message after a change. A longer delay slows
// down health updates; a shorter one evaluates the exported services more often while many services change.
const exportBatchDelay = 10 * time.Millisecond

// maxExportBytes is the approximate size of a message. The receiver writes each message to its log at once.
const maxExportBytes = 256 << 10

// exportServices sends the exported services, and then every change, until ctx is canceled.
func (a *peeringAPI) exportServices(ctx context.Context, p *peering.Peering, l *link) error {
	e := &exporter{link: l, cluster: l.cluster, services: map[string]*exportedState{}}
	tracker, stop := trackCatalogChanges(a.DB)
	defer stop()
	var namesChanged store.WatchSet
	for {
		changes := tracker.take()
		ws := store.WatchSet{}
		localCluster, err := a.identity.Cluster(ws)
		if err != nil {
			return err
		}
		if !clustersEqual(localCluster, e.cluster) {
			e.cluster, e.pending.From = localCluster, &localCluster
		}
		if changes.all || store.AnyClosed(namesChanged) {
			namesChanged = store.WatchSet{}
			exports, _, err := peering.ExportedServices(namesChanged, changes.tx)
			if err != nil {
				return err
			}
			if err := e.queueNames(changes, exports.ServicesForPeer(p.Name)); err != nil {
				return err
			}
		}
		if err := e.sendChanges(changes); err != nil {
			return err
		}
		maps.Copy(ws, namesChanged)
		ws.Add(tracker.wake)
		if err := ws.WatchCtx(ctx); err != nil {
			return err
		}
		backoff.Sleep(ctx, exportBatchDelay)
	}
}

// queueNames adds the list of exported services to the pending message if it has changed, and all instances of those
// that are new. If everything may have changed, it compares all instances of the others, too.
func (e *exporter) queueNames(changes catalogChanges, names []string) error {
	if !e.listed || !slices.Equal(names, e.names) {
		e.pending.Listed, e.pending.Names = true, names
		e.listed, e.names = true, names
		maps.DeleteFunc(e.services, func(name string, _ *exportedState) bool {
			_, still := slices.BinarySearch(names, name)
			return !still
		})
		e.spellings = make(map[string][]string, len(names))
		for _, name := range names {
			lower := strings.ToLower(name)
			e.spellings[lower] = append(e.spellings[lower], name)
		}
	}
	for _, name := range names {
		if changes.all || e.services[name] == nil {
			if err := e.queueServiceChanges(changes.tx, name, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendChanges sends the pending message and the changes of the exported services. It reads no other services.
func (e *exporter) sendChanges(changes catalogChanges) error {
	for _, lower := range slices.Sorted(maps.Keys(changes.services)) {
		for _, name := range e.spellings[lower] {
			if err := e.queueServiceChanges(changes.tx, name, changes.nodes); err != nil {
				return err
			}
		}
	}
	return e.flush()
}

// queueServiceChanges adds a service's changes to the pending message, and sends the message when it is large enough.
// It compares only the instances on nodes, whose names are in lower case, or all instances if nodes is nil.
func (e *exporter) queueServiceChanges(tx *store.Txn, name string, nodes map[string]bool) (err error) {
	var healths []catalog.Health
	if target := (catalog.Target{Service: name}); nodes == nil {
		healths, err = catalog.InstanceHealths(tx, target)
	} else {
		healths, err = catalog.InstanceHealthsOnNodes(tx, target, nodes)
	}
	if err != nil {
		return err
	}
	cur := e.services[name]
	u := &peerlink.Service{Name: name, Listed: cur == nil}
	if u.Proxies, err = peering.BestProxyStatus(tx, name); err != nil {
		return err
	}
	if cur == nil {
		cur = &exportedState{instances: make(map[peering.Key]exportedInstance, len(healths))}
		e.services[name] = cur
	}
	sentProxies := cur.proxies
	cur.proxies = u.Proxies
	present := make(map[peering.Key]bool, len(healths))
	var changed []msgp.Raw
	for i := range healths {
		h := &healths[i]
		in := exportedInstance{h.Node, h.Service, peering.WorstStatus(h.Checks)}
		key := peering.Key{Node: h.Node.Node, ID: h.Service.ID}
		present[key] = true
		if cur.instances[key] != in {
			cur.instances[key] = in
			row := &peering.Instance{Node: *in.node, Service: *in.service, Status: in.status}
			row.Service.Proxy = nil // it is only for the mesh of this cluster, and may contain secrets
			encoded, err := codec.Encode(row)
			if err != nil {
				return err
			}
			changed = append(changed, encoded)
		}
		if u.Listed {
			u.Keys = append(u.Keys, key)
		}
	}
	for key := range cur.instances {
		if (nodes == nil || nodes[strings.ToLower(key.Node)]) && !present[key] {
			delete(cur.instances, key)
			u.Remove = append(u.Remove, key)
		}
	}
	if !u.Listed && len(changed)+len(u.Remove) == 0 && sentProxies == cur.proxies {
		return nil // for example, only the output of a check has changed
	}
	if e.size > maxExportBytes {
		if err := e.flush(); err != nil {
			return err
		}
	}
	e.pending.Services = append(e.pending.Services, u)
	e.size += u.Msgsize()
	for _, in := range changed {
		if e.size > 0 && e.size+len(in) > maxExportBytes {
			if err := e.flush(); err != nil {
				return err
			}
			u = &peerlink.Service{Name: name, Proxies: cur.proxies}
			e.pending.Services = append(e.pending.Services, u)
		}
		e.size += len(in)
		u.Put = append(u.Put, in)
	}
	return nil
}

// flush sends the pending message, if there is one.
func (e *exporter) flush() error {
	m := e.pending
	if m.From == nil && !m.Listed && len(m.Services) == 0 {
		return nil
	}
	e.pending, e.size = peerlink.Message{}, 0
	return e.link.send(&m)
}
