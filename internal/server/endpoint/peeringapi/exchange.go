package peeringapi

import (
	"context"
	"errors"
	"slices"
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

// errEnded is the end of a connection because one of the clusters has deleted the peering.
var errEnded = errors.New("the peering was deleted")

// exchange sends exported services and stores imported ones until the connection ends. It returns the reason.
func (a *api) exchange(ctx context.Context, p *peering.Peering, l *link) error {
	a.set(ctx, p, peering.Active, nil)
	stop := context.AfterFunc(ctx, func() { _ = l.conn.Close() }) // ends receive
	defer stop()
	var sending sync.WaitGroup
	defer sending.Wait()
	defer func() { _ = l.conn.Close() }()
	sending.Go(func() { l.end(a.export(ctx, p, l)) })
	sending.Go(func() { l.end(a.live(ctx, l)) })
	in := newImporter(a, p, l)
	sending.Go(func() { l.end(in.run(ctx)) })
	l.end(in.receive(ctx))
	return context.Cause(ctx)
}

// live sends signs of life, with the addresses of the servers if they have changed.
func (a *api) live(ctx context.Context, l *link) error {
	sent := l.addresses
	for backoff.Sleep(ctx, peerlink.Heartbeat) {
		m := &peerlink.Message{}
		if now, _ := a.reachable(); !slices.Equal(now, sent) {
			m.Addresses, sent = now, now
		}
		if err := l.send(m); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// exporter remembers what was sent, so that only changes are sent later.
type exporter struct {
	link     *link
	cluster  peering.Cluster
	names    []string
	listed   bool // names was sent
	services map[string]*exportedState
	waiting  peerlink.Message // not sent yet
	size     int              // of waiting
}

// exportedState is a service as it was sent.
type exportedState struct {
	// head and proxiesHead are those of the instances and of their proxies.
	head, proxiesHead *catalog.Head
	instances         map[peering.Key]exportedInstance
	proxies           string
}

// exportedInstance is an instance as it was sent. Rows of the catalog are immutable, so equal pointers mean equal content.
type exportedInstance struct {
	node    *catalog.Node
	service *catalog.Service
	status  string
}

// gatherTime is the time after a change in which further changes are gathered for the same message. Longer delays changes of
// health; shorter evaluates the exported services more often while many services change.
const gatherTime = 10 * time.Millisecond

// maxExportBytes is the approximate size of a message. The receiver writes each message to its log at once.
const maxExportBytes = 256 << 10

// export sends the exported services, and then every change, until ctx ends.
func (a *api) export(ctx context.Context, p *peering.Peering, l *link) error {
	e := &exporter{link: l, cluster: l.cluster, services: map[string]*exportedState{}}
	for {
		ws := store.WatchSet{}
		tx, _ := a.DB.Read()
		own, err := a.identity.Cluster(ws)
		if err != nil {
			return err
		}
		if !same(own, e.cluster) {
			e.cluster, e.waiting.From = own, &own
		}
		exports, _, err := peering.Exported(ws, tx)
		if err != nil {
			return err
		}
		if err := e.update(ws, tx, exports.To(p.Name)); err != nil {
			return err
		}
		if err := ws.WatchCtx(ctx); err != nil {
			return err
		}
		backoff.Sleep(ctx, gatherTime)
	}
}

// update sends all changes since the last call.
func (e *exporter) update(ws store.WatchSet, tx *store.Txn, names []string) error {
	if !e.listed || !slices.Equal(names, e.names) {
		e.waiting.Listed, e.waiting.Names = true, names
		e.listed, e.names = true, names
		for name := range e.services {
			if _, still := slices.BinarySearch(names, name); !still {
				delete(e.services, name)
			}
		}
	}
	for _, name := range names {
		head, _, err := catalog.Watch(ws, tx, catalog.Target{Service: name})
		if err != nil {
			return err
		}
		proxiesHead, _, err := catalog.Watch(ws, tx, catalog.Target{Service: name, Connect: true})
		if err != nil {
			return err
		}
		if was := e.services[name]; was != nil && was.head == head && was.proxiesHead == proxiesHead {
			continue
		}
		healths, err := catalog.Healths(tx, catalog.Target{Service: name})
		if err != nil {
			return err
		}
		now := &exportedState{head: head, proxiesHead: proxiesHead, instances: make(map[peering.Key]exportedInstance, len(healths))}
		if now.proxies, err = peering.ProxiesOf(tx, name); err != nil {
			return err
		}
		if err := e.service(name, now, healths); err != nil {
			return err
		}
	}
	return e.flush()
}

// service adds the changes of a service to the next message, and sends it when it is large enough.
func (e *exporter) service(name string, now *exportedState, healths []catalog.Health) error {
	was := e.services[name]
	e.services[name] = now
	u := &peerlink.Service{Name: name, Listed: was == nil, Proxies: now.proxies}
	if was == nil {
		was = &exportedState{}
	}
	var changed []msgp.Raw
	for i := range healths {
		h := &healths[i]
		in := exportedInstance{h.Node, h.Service, peering.Worst(h.Checks)}
		key := peering.Key{Node: h.Node.Node, ID: h.Service.ID}
		now.instances[key] = in
		if was.instances[key] != in {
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
	for key := range was.instances {
		if _, still := now.instances[key]; !still {
			u.Remove = append(u.Remove, key)
		}
	}
	if !u.Listed && len(changed)+len(u.Remove) == 0 && was.proxies == now.proxies {
		return nil // for example, only the output of a check has changed
	}
	if e.size > maxExportBytes {
		if err := e.flush(); err != nil {
			return err
		}
	}
	e.waiting.Services = append(e.waiting.Services, u)
	e.size += u.Msgsize()
	for _, in := range changed {
		if e.size > 0 && e.size+len(in) > maxExportBytes {
			if err := e.flush(); err != nil {
				return err
			}
			u = &peerlink.Service{Name: name, Proxies: now.proxies}
			e.waiting.Services = append(e.waiting.Services, u)
		}
		e.size += len(in)
		u.Put = append(u.Put, in)
	}
	return nil
}

// flush sends the waiting message, if there is one.
func (e *exporter) flush() error {
	m := e.waiting
	if m.From == nil && !m.Listed && len(m.Services) == 0 {
		return nil
	}
	e.waiting, e.size = peerlink.Message{}, 0
	return e.link.send(&m)
}
