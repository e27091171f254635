package peeringapi

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// establishingTime is the time before the first connection of a new peering, so that clients that wait for the state
// Establishing see it.
const establishingTime = 300 * time.Millisecond

// returnTime is how long a new leader waits for the other clusters to connect to it, before their peerings fail.
const returnTime = 10 * time.Second

// Pauses between attempts to connect.
const (
	minPause = 100 * time.Millisecond
	maxPause = 5 * time.Second
)

// endingTime limits how long the deletion of a peering waits for the other cluster to hear of it.
const endingTime = time.Second

// lead is the duty of the leader: it connects to the clusters whose tokens were used here, and removes deleted peerings.
func (a *api) lead(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer a.links.lead(ctx)()
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	working.Go(func() { a.missReturn(ctx) })
	type work struct{ id, peer, state string }
	running := map[work]context.CancelFunc{}
	for {
		ws := store.WatchSet{}
		tx, _ := a.DB.Read()
		all, _, err := peering.List(ws, tx)
		if err != nil {
			return err
		}
		wanted := map[work]bool{}
		for _, p := range all {
			w, do := work{id: p.ID, peer: p.PeerID}, a.connect
			switch {
			case p.State == peering.Deleting:
				wanted[w] = true // remove sends its message over the connection
				w.state, do = p.State, a.remove
			case p.PeerID == "" || p.State == peering.Terminated:
				continue
			}
			wanted[w] = true
			if running[w] == nil {
				own, end := context.WithCancel(ctx)
				running[w] = end
				working.Go(func() { do(own, p) })
			}
		}
		for w, end := range running {
			if !wanted[w] {
				end()
				delete(running, w)
			}
		}
		if ws.WatchCtx(ctx) != nil {
			return nil
		}
	}
}

// missReturn marks peerings as failing whose clusters do not connect again after a change of leaders.
func (a *api) missReturn(ctx context.Context) {
	if !backoff.Sleep(ctx, returnTime) {
		return
	}
	tx, _ := a.DB.Read()
	all, _, err := peering.List(nil, tx)
	if err != nil {
		a.Logger.Warn("cannot read the peerings", "error", err)
		return
	}
	for _, p := range all {
		if p.State == peering.Active && a.links.of(p.ID) == nil {
			a.set(ctx, p, peering.Failing, errors.New("the other cluster has not connected to the new leader"))
			if a.links.of(p.ID) != nil {
				a.set(ctx, p, peering.Active, nil) // it has connected in the meantime
			}
		}
	}
}

// set changes the state of a peering, and logs the change with its reason.
func (a *api) set(ctx context.Context, p *peering.Peering, state string, reason error) {
	before := ""
	err := a.change(ctx, p.Name, p.ID, func(row *peering.Peering) (forget bool) {
		before = ""
		if row.State == state || row.State == peering.Deleting || row.State == peering.Terminated || row.PeerID != p.PeerID {
			return false
		}
		before, row.State = row.State, state
		return state == peering.Terminated
	})
	switch {
	case ctx.Err() != nil || errors.Is(err, errGone):
	case err != nil:
		a.Logger.Warn("cannot store the state of a peering", "peer", p.Name, "state", state, "error", err)
	case before == "":
	case reason != nil:
		a.Logger.Warn("the state of a peering has changed", "peer", p.Name, "state", state, "before", before, "reason", reason)
	default:
		a.Logger.Info("the state of a peering has changed", "peer", p.Name, "state", state, "before", before)
	}
}

// connect keeps this cluster connected to the one whose token was used, until ctx ends or the other cluster has deleted the
// peering.
func (a *api) connect(ctx context.Context, p *peering.Peering) {
	if p.State == peering.Establishing && !backoff.Sleep(ctx, establishingTime) {
		return
	}
	pauses := backoff.New(minPause, maxPause)
	for ctx.Err() == nil {
		tx, _ := a.DB.Read()
		row, _, err := peering.Get(nil, tx, p.Name)
		if err == nil && (row == nil || row.ID != p.ID || row.State == peering.Deleting) {
			return
		}
		if err == nil {
			began := time.Now()
			err = a.connectOnce(ctx, row)
			if time.Since(began) > maxPause {
				pauses.Reset() // it was a working connection
			}
		}
		if refused, ok := errors.AsType[*peerlink.RefusedError](err); errors.Is(err, errEnded) || ok && refused.Ended {
			a.set(ctx, p, peering.Terminated, nil)
			return
		}
		if errors.Is(err, errNotLeading) || errors.Is(err, errReplaced) || ctx.Err() != nil {
			return
		}
		a.set(ctx, p, peering.Failing, err)
		if !backoff.Sleep(ctx, pauses.Next()) {
			return
		}
	}
}

// connectOnce opens a connection and uses it until it ends. It always returns an error.
func (a *api) connectOnce(ctx context.Context, p *peering.Peering) error {
	own, err := a.identity.Cluster(nil)
	if err != nil {
		return err
	}
	conn, welcome, err := peerlink.Connect(ctx, a.dialer(p), a.identity, a.targetOf(p), peerlink.Hello{PeerID: p.PeerID, From: own})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	l := &link{conn: conn, cluster: own}
	return a.links.run(ctx, p.ID, l, func(leading context.Context) error {
		a.learn(leading, p, l, &welcome.From, welcome.Addresses)
		return a.exchange(leading, p, l)
	})
}

// learn stores the roots and the addresses that the other cluster has sent. If from is nil, it checks the last ones again.
func (a *api) learn(ctx context.Context, p *peering.Peering, l *link, from *peering.Cluster, addresses []string) {
	filter, err := newAddressFilter(a)
	if err != nil {
		a.Logger.Warn("cannot check the addresses of another cluster", "peer", p.Name, "error", err)
		return
	}
	if from != nil && peerlink.CheckRoots(from.Roots, time.Now()) == nil {
		l.remote = from
	}
	var (
		remote  peering.Cluster
		ignored []string
	)
	if l.remote != nil {
		remote = *l.remote
		remote.Gateways, ignored = filter.allowedGateways(ctx, l)
	}
	if len(ignored) > 0 {
		a.restraintOf(p.ID).ignored.Do(func() {
			a.Logger.Warn("ignored mesh gateways of another cluster, because their addresses do not resolve, are those of "+
				"nodes here, or are only valid on one host; the other cluster must set the tagged address wan of its gateways",
				"peer", p.Name, "first", ignored[0], "ignored", len(ignored))
		})
	}
	err = a.change(ctx, p.Name, p.ID, func(row *peering.Peering) bool {
		if row.PeerID != p.PeerID {
			return false
		}
		if l.remote != nil && remote.ServerName == row.Remote.ServerName {
			row.Remote = remote
		}
		if allowed := filter.allowedServers(addresses, row.Addresses); row.PeerID != "" && !row.Given && len(allowed) > 0 {
			row.Addresses = allowed
		}
		return false
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, errGone) {
		a.Logger.Warn("cannot store the servers and certificates of another cluster", "peer", p.Name, "error", err)
	}
}

// writesOfConnection is the number of writes for a connection without any change of services: its description of the other cluster, and
// the state of the peering at its beginning and end.
const writesOfConnection = 3

// accept admits a connection of another cluster and uses it until it ends. admitted is called once, when the connection does
// not count as a new one any more.
func (a *api) accept(ctx context.Context, raw net.Conn, admitted func()) {
	defer func() { _ = raw.Close() }()
	admitted = sync.OnceFunc(admitted)
	defer admitted()
	conn, hello, err := peerlink.Accept(ctx, raw, a.identity)
	if err != nil {
		a.Logger.Debug("a connection to ports.grpc_tls was closed", "from", raw.RemoteAddr().String(), "error", err)
		return
	}
	own, err := a.identity.Cluster(nil)
	if err != nil {
		a.Logger.Debug("cannot answer another cluster", "error", err)
		return
	}
	if a.Leads() {
		a.links.await(ctx)
	}
	welcome := &peerlink.Welcome{From: own}
	var p *peering.Peering
	if welcome.Addresses, welcome.Leader = a.reachable(); a.links.term() == nil {
		welcome.Follower = true
	} else if p, err = a.admit(ctx, conn, hello); err != nil {
		welcome = refusal(err) // without the addresses of servers, because anyone can connect
		level := slog.LevelWarn
		if welcome.Ended || errors.Is(err, errUnknownPeering) {
			level = slog.LevelDebug // anyone can name a peering that does not exist, and would fill the log
		}
		a.Logger.Log(ctx, level, "refused a connection of another cluster", "from", conn.RemoteAddr(), "server_name", hello.From.ServerName, "reason", welcome.Refused)
	}
	if err := conn.Send(welcome); err != nil || p == nil || hello.Secret != "" {
		return
	}
	admitted()
	l := &link{conn: conn, cluster: own, addresses: welcome.Addresses}
	err = a.links.run(ctx, p.ID, l, func(leading context.Context) error {
		// Another cluster may have used a token since the first check. From now on, that ends this connection.
		if _, err := a.admit(leading, conn, hello); err != nil {
			return err
		}
		if err := a.permitWrites(leading, p, writesOfConnection); err != nil {
			return err
		}
		a.learn(leading, p, l, &hello.From, nil)
		err := a.exchange(leading, p, l)
		// Before the next connection of the peering can begin:
		if term := a.links.term(); term != nil && ctx.Err() == nil {
			a.ended(term, p, err)
		}
		return err
	})
	a.Logger.Debug("a connection of another cluster has ended", "peer", p.Name, "error", err)
}

// ended stores the state of a peering after the end of a connection that the other cluster had opened.
func (a *api) ended(ctx context.Context, p *peering.Peering, err error) {
	switch {
	case errors.Is(err, errEnded):
		a.set(ctx, p, peering.Terminated, nil)
	case errors.Is(err, errReplaced), errors.Is(err, errNotLeading):
	default:
		a.set(ctx, p, peering.Failing, err)
	}
}

// refusal returns the answer to a connection that is refused because of err.
func refusal(err error) *peerlink.Welcome {
	w := &peerlink.Welcome{Refused: fmt.Sprintf("%.1000s", err)} // errors may quote certificates of the other cluster
	if refused, ok := errors.AsType[*peerlink.RefusedError](err); ok {
		w.Denied, w.Ended = refused.Denied, refused.Ended
	}
	return w
}

// errUnknownPeering does not terminate the caller's peering. A cluster that was rebuilt, or restored from an older snapshot,
// has deleted nothing, and may get the peering back with the next restore.
var errUnknownPeering = errors.New("the peering is unknown: it was deleted, or the cluster must be restored from a snapshot that has it")

// admit returns the peering that a connection belongs to. If the Hello has the secret of a token, the token is used up.
func (a *api) admit(ctx context.Context, conn *peerlink.Conn, h *peerlink.Hello) (*peering.Peering, error) {
	tx, _ := a.DB.Read()
	all, table, err := peering.List(nil, tx)
	if err != nil {
		return nil, err
	}
	var p *peering.Peering
	for _, row := range all {
		if row.ID == h.PeerID && row.PeerID == "" {
			p = row
		}
	}
	switch {
	case p == nil && (table.Index == 0 || store.RestoreIndex(tx) > 0):
		return nil, errUnknownPeering
	case p == nil || p.State == peering.Deleting || p.State == peering.Terminated:
		return nil, &peerlink.RefusedError{Reason: "the peering was deleted", Ended: true}
	case h.Secret != "":
		return a.redeem(ctx, conn, p, h)
	case p.Remote.ServerName != h.From.ServerName:
		return nil, &peerlink.RefusedError{Reason: "another cluster uses the peering now", Ended: true}
	}
	if err := conn.Verify(p.Remote); err != nil {
		return nil, err
	}
	return p, nil
}

// redeem uses up the token of a peering. From now on, only the cluster of h is admitted.
func (a *api) redeem(ctx context.Context, conn *peerlink.Conn, p *peering.Peering, h *peerlink.Hello) (*peering.Peering, error) {
	if err := peerlink.CheckRoots(h.From.Roots, time.Now()); err != nil {
		return nil, err
	}
	// The certificate proves that the caller has the keys for the roots that it names.
	if err := conn.Verify(h.From); err != nil {
		return nil, err
	}
	accepted, another := false, false
	err := a.change(ctx, p.Name, p.ID, func(row *peering.Peering) (forget bool) {
		accepted = len(row.Secret) > 0 && subtle.ConstantTimeCompare(row.Secret, digest(h.Secret)) == 1
		if !accepted {
			return false
		}
		another = row.Remote.ServerName != "" && row.Remote.ServerName != h.From.ServerName
		checked := row.Remote.Gateways // the next connection brings new ones
		row.Secret, row.Remote = nil, h.From
		row.Remote.Gateways = checked
		if another {
			row.State, row.Remote.Gateways = peering.Pending, nil
		}
		return another
	})
	switch {
	case err != nil:
		return nil, err
	case !accepted:
		return nil, &peerlink.RefusedError{Reason: "invalid peering establishment secret", Denied: true}
	}
	if old := a.links.of(p.ID); old != nil && another {
		old.stop(errReplaced)
	}
	return p, nil
}

// remove informs the other cluster that a peering is deleted, and deletes it with all imported services.
func (a *api) remove(ctx context.Context, p *peering.Peering) {
	if l := a.links.of(p.ID); l != nil {
		if l.send(&peerlink.Message{Ended: true}) == nil {
			select { // the other side closes the connection
			case <-l.done:
			case <-time.After(endingTime):
			case <-ctx.Done():
			}
		}
		l.stop(errEnded)
	}
	for pauses := backoff.New(minPause, maxPause); ctx.Err() == nil; backoff.Sleep(ctx, pauses.Next()) {
		err := a.propose(ctx, p.Name, func(old *peering.Peering) (*peering.Change, error) {
			if old == nil || old.ID != p.ID {
				return nil, errGone
			}
			return &peering.Change{}, nil
		})
		switch {
		case err == nil:
			a.restraints.Delete(p.ID)
			a.Logger.Info("deleted a peering", "peer", p.Name)
			return
		case errors.Is(err, errGone):
			return
		}
		a.Logger.Warn("cannot delete a peering; will retry", "peer", p.Name, "error", err)
	}
}
