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

// establishDelay delays a new peering's first connection, so that clients waiting for the Establishing state see it.
// The delay ends when a client has read that state: Terraform expects later reads to agree with each other.
const establishDelay = 300 * time.Millisecond

// reconnectTimeout is how long a new leader waits for peers to reconnect before it marks their peerings as failing.
const reconnectTimeout = 10 * time.Second

// Backoff bounds for connection attempts.
const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = 5 * time.Second
)

// terminateTimeout limits how long deleting a peering waits for the peer to be notified.
const terminateTimeout = time.Second

// reconcilePeerings is the leader task that connects to the clusters whose tokens were used here, and removes deleted
// peerings.
func (a *peeringAPI) reconcilePeerings(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer a.links.enableWhileLeader(ctx)()
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	workers.Go(func() { a.failPeeringsNotReconnected(ctx) })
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
			w, do := work{id: p.ID, peer: p.PeerID}, a.maintainConnection
			switch {
			case p.State == peering.Deleting:
				wanted[w] = true // terminateAndDeletePeering sends its message over the connection
				w.state, do = p.State, a.terminateAndDeletePeering
			case p.PeerID == "" || p.State == peering.Terminated:
				continue
			}
			wanted[w] = true
			if running[w] == nil {
				workerCtx, cancelWorker := context.WithCancel(ctx)
				running[w] = cancelWorker
				workers.Go(func() { do(workerCtx, p) })
			}
		}
		for w, cancelWorker := range running {
			if !wanted[w] {
				cancelWorker()
				delete(running, w)
			}
		}
		if ws.WatchCtx(ctx) != nil {
			return nil
		}
	}
}

// failPeeringsNotReconnected marks peerings as failing if their clusters do not reconnect after a leader change.
func (a *peeringAPI) failPeeringsNotReconnected(ctx context.Context) {
	if !backoff.Sleep(ctx, reconnectTimeout) {
		return
	}
	tx, _ := a.DB.Read()
	all, _, err := peering.List(nil, tx)
	if err != nil {
		a.Logger.Warn("failed to list peerings", "error", err)
		return
	}
	for _, p := range all {
		if p.State == peering.Active && a.links.get(p.ID) == nil {
			a.setPeeringState(ctx, p, peering.Failing, errors.New("the peer cluster has not connected to the new leader"))
			if a.links.get(p.ID) != nil {
				a.setPeeringState(ctx, p, peering.Active, nil) // it has connected in the meantime
			}
		}
	}
}

// setPeeringState changes the state of a peering, and logs the change with its reason.
func (a *peeringAPI) setPeeringState(ctx context.Context, p *peering.Peering, state string, reason error) {
	before := ""
	err := a.updatePeering(ctx, p.Name, p.ID, func(row *peering.Peering) (deleteImported bool) {
		before = ""
		if row.State == state || row.State == peering.Deleting || row.State == peering.Terminated || row.PeerID != p.PeerID {
			return false
		}
		before, row.State = row.State, state
		return state == peering.Terminated
	})
	switch {
	case ctx.Err() != nil || errors.Is(err, errPeeringNotFound):
	case err != nil:
		a.Logger.Warn("failed to store peering state", "peer", p.Name, "state", state, "error", err)
	case before == "":
	case reason != nil:
		a.Logger.Warn("peering state changed", "peer", p.Name, "state", state, "old_state", before, "reason", reason)
	default:
		a.Logger.Info("peering state changed", "peer", p.Name, "state", state, "old_state", before)
	}
}

// maintainConnection keeps this cluster connected to the one whose token was used, until ctx is canceled or the peer
// deletes the peering.
func (a *peeringAPI) maintainConnection(ctx context.Context, p *peering.Peering) {
	if id, read := a.readWhileEstablishing.Watch(); p.State == peering.Establishing && id != p.ID {
		backoff.SleepUntilSignal(ctx, read, establishDelay)
	}
	delays := backoff.New(minBackoff, maxBackoff)
	for ctx.Err() == nil {
		tx, _ := a.DB.Read()
		row, _, err := peering.Get(nil, tx, p.Name)
		if err == nil && (row == nil || row.ID != p.ID || row.State == peering.Deleting) {
			return
		}
		if err == nil {
			start := time.Now()
			err = a.dialAndServePeering(ctx, row)
			if time.Since(start) > maxBackoff {
				delays.Reset() // it was a working connection
			}
		}
		if rejected, ok := errors.AsType[*peerlink.RejectedError](err); errors.Is(err, errPeeringDeleted) || ok && rejected.Deleted {
			a.setPeeringState(ctx, p, peering.Terminated, nil)
			return
		}
		if errors.Is(err, errNotLeader) || errors.Is(err, errReplaced) || ctx.Err() != nil {
			return
		}
		a.setPeeringState(ctx, p, peering.Failing, err)
		if !backoff.Sleep(ctx, delays.Next()) {
			return
		}
	}
}

// dialAndServePeering opens a connection and uses it until it is closed. It always returns an error.
func (a *peeringAPI) dialAndServePeering(ctx context.Context, p *peering.Peering) error {
	localCluster, err := a.identity.Cluster(nil)
	if err != nil {
		return err
	}
	conn, welcome, err := peerlink.Connect(ctx, a.newPeerDialer(p), a.identity, a.targetForPeering(p), peerlink.Hello{PeerID: p.PeerID, From: localCluster})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	l := &link{conn: conn, cluster: localCluster}
	return a.links.replaceAndRunLink(ctx, p.ID, l, func(leaderCtx context.Context) error {
		a.storePeerRootsAndAddresses(leaderCtx, p, l, &welcome.From, welcome.Addresses)
		return a.exchangeServices(leaderCtx, p, l)
	})
}

// storePeerRootsAndAddresses stores the CA roots and addresses that the peer has sent. If from is nil, it rechecks the
// previous ones.
func (a *peeringAPI) storePeerRootsAndAddresses(ctx context.Context, p *peering.Peering, l *link, from *peering.Cluster, addresses []string) {
	filter, err := newPeerAddressFilter(a)
	if err != nil {
		a.Logger.Warn("failed to validate the peer cluster's addresses", "peer", p.Name, "error", err)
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
		remote.Gateways, ignored = filter.resolveAllowedGateways(ctx, l)
	}
	if len(ignored) > 0 {
		a.rateLimitersForPeering(p.ID).ignoredLog.Do(func() {
			a.Logger.Warn("ignored peer mesh gateways with unusable addresses (unresolvable, local to this host, or used by a "+
				"node in this cluster); set the wan tagged address on the peer cluster's gateways",
				"peer", p.Name, "first", ignored[0], "ignored", len(ignored))
		})
	}
	err = a.updatePeering(ctx, p.Name, p.ID, func(row *peering.Peering) bool {
		if row.PeerID != p.PeerID {
			return false
		}
		if l.remote != nil && remote.ServerName == row.Remote.ServerName {
			row.Remote = remote
		}
		if allowed := filter.filterAnnouncedServers(addresses, row.Addresses); row.PeerID != "" && !row.Given && len(allowed) > 0 {
			row.Addresses = allowed
		}
		return false
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, errPeeringNotFound) {
		a.Logger.Warn("failed to store the peer cluster's server addresses and certificates", "peer", p.Name, "error", err)
	}
}

// writesPerConnection is the number of writes for a connection without any service changes: the peer's description, and
// the peering's state when the connection opens and closes.
const writesPerConnection = 3

// serveInboundPeering authenticates an inbound connection from another cluster and uses it until it is closed.
// releaseHandshakeSlot is called once, when the connection no longer counts as a pending handshake.
func (a *peeringAPI) serveInboundPeering(ctx context.Context, raw net.Conn, releaseHandshakeSlot func()) {
	defer func() { _ = raw.Close() }()
	releaseHandshakeSlot = sync.OnceFunc(releaseHandshakeSlot)
	defer releaseHandshakeSlot()
	conn, hello, err := peerlink.Accept(ctx, raw, a.identity)
	if err != nil {
		a.Logger.Debug("closed connection to ports.grpc_tls", "from", raw.RemoteAddr().String(), "error", err)
		return
	}
	localCluster, err := a.identity.Cluster(nil)
	if err != nil {
		a.Logger.Debug("failed to respond to peer cluster", "error", err)
		return
	}
	if a.IsLeader() {
		a.links.waitForLeadership(ctx)
	}
	welcome := &peerlink.Welcome{From: localCluster}
	var p *peering.Peering
	if welcome.Addresses, welcome.Leader = a.advertisedAddresses(); a.links.leaderContext() == nil {
		welcome.Follower = true
	} else if p, err = a.authenticateOrRedeemToken(ctx, conn, hello); err != nil {
		welcome = newRejectionWelcome(err) // without server addresses, because anyone can connect
		level := slog.LevelWarn
		if welcome.Ended || errors.Is(err, errUnknownPeering) {
			level = slog.LevelDebug // anyone can name a peering that does not exist, and would fill the log
		}
		a.Logger.Log(ctx, level, "rejected peering connection", "from", conn.RemoteAddr(), "server_name", hello.From.ServerName, "reason", welcome.Refused)
	}
	if err := conn.Send(welcome); err != nil || p == nil || hello.Secret != "" {
		return
	}
	releaseHandshakeSlot()
	l := &link{conn: conn, cluster: localCluster, addresses: welcome.Addresses}
	err = a.links.replaceAndRunLink(ctx, p.ID, l, func(leaderCtx context.Context) error {
		// Another cluster may have used a token since the first check. From now on, that closes this connection.
		if _, err := a.authenticateOrRedeemToken(leaderCtx, conn, hello); err != nil {
			return err
		}
		if err := a.waitForWriteQuota(leaderCtx, p, writesPerConnection); err != nil {
			return err
		}
		a.storePeerRootsAndAddresses(leaderCtx, p, l, &hello.From, nil)
		err := a.exchangeServices(leaderCtx, p, l)
		// This must happen before the peering's next connection can start.
		if term := a.links.leaderContext(); term != nil && ctx.Err() == nil {
			a.recordDisconnect(term, p, err)
		}
		return err
	})
	a.Logger.Debug("peering connection closed", "peer", p.Name, "error", err)
}

// recordDisconnect stores a peering's state after an inbound connection has closed.
func (a *peeringAPI) recordDisconnect(ctx context.Context, p *peering.Peering, err error) {
	switch {
	case errors.Is(err, errPeeringDeleted):
		a.setPeeringState(ctx, p, peering.Terminated, nil)
	case errors.Is(err, errReplaced), errors.Is(err, errNotLeader):
	default:
		a.setPeeringState(ctx, p, peering.Failing, err)
	}
}

// newRejectionWelcome returns the response to a connection that is rejected because of err.
func newRejectionWelcome(err error) *peerlink.Welcome {
	w := &peerlink.Welcome{Refused: fmt.Sprintf("%.1000s", err)} // errors may quote certificates of the other cluster
	if rejected, ok := errors.AsType[*peerlink.RejectedError](err); ok {
		w.Denied, w.Ended = rejected.Denied, rejected.Deleted
	}
	return w
}

// errUnknownPeering does not terminate the caller's peering. A cluster that was rebuilt, or restored from an older
// snapshot, has deleted nothing, and may get the peering back with the next restore.
var errUnknownPeering = errors.New("unknown peering: it was deleted or lost; to recover a lost peering, restore a " +
	"snapshot that includes it")

// authenticateOrRedeemToken returns the peering that a connection belongs to. If the Hello has a token's secret, the
// token is redeemed.
func (a *peeringAPI) authenticateOrRedeemToken(ctx context.Context, conn *peerlink.Conn, h *peerlink.Hello) (*peering.Peering, error) {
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
		return nil, &peerlink.RejectedError{Reason: "the peering was deleted", Deleted: true}
	case h.Secret != "":
		return a.redeemToken(ctx, conn, p, h)
	case p.Remote.ServerName != h.From.ServerName:
		return nil, &peerlink.RejectedError{Reason: "the peering is now used by a different cluster", Deleted: true}
	}
	if err := conn.VerifyPeer(p.Remote); err != nil {
		return nil, err
	}
	return p, nil
}

// redeemToken consumes a peering's token. From then on, only the cluster that sent h is admitted.
func (a *peeringAPI) redeemToken(ctx context.Context, conn *peerlink.Conn, p *peering.Peering, h *peerlink.Hello) (*peering.Peering, error) {
	if err := peerlink.CheckRoots(h.From.Roots, time.Now()); err != nil {
		return nil, err
	}
	// The certificate proves that the caller has the keys for the roots that it names.
	if err := conn.VerifyPeer(h.From); err != nil {
		return nil, err
	}
	accepted, isNewCluster := false, false
	err := a.updatePeering(ctx, p.Name, p.ID, func(row *peering.Peering) (deleteImported bool) {
		accepted = len(row.Secret) > 0 && subtle.ConstantTimeCompare(row.Secret, hashSecret(h.Secret)) == 1
		if !accepted {
			return false
		}
		isNewCluster = row.Remote.ServerName != "" && row.Remote.ServerName != h.From.ServerName
		checked := row.Remote.Gateways // the next connection brings new ones
		row.Secret, row.Remote = nil, h.From
		row.Remote.Gateways = checked
		if isNewCluster {
			row.State, row.Remote.Gateways = peering.Pending, nil
		}
		return isNewCluster
	})
	switch {
	case err != nil:
		return nil, err
	case !accepted:
		return nil, &peerlink.RejectedError{Reason: "invalid peering establishment secret", Denied: true}
	}
	if old := a.links.get(p.ID); old != nil && isNewCluster {
		old.cancelAndWait(errReplaced)
	}
	return p, nil
}

// terminateAndDeletePeering notifies the peer that a peering is deleted, and deletes it with all imported services.
func (a *peeringAPI) terminateAndDeletePeering(ctx context.Context, p *peering.Peering) {
	if l := a.links.get(p.ID); l != nil {
		if l.send(&peerlink.Message{Ended: true}) == nil {
			select { // the other side closes the connection
			case <-l.done:
			case <-time.After(terminateTimeout):
			case <-ctx.Done():
			}
		}
		l.cancelAndWait(errPeeringDeleted)
	}
	for delays := backoff.New(minBackoff, maxBackoff); ctx.Err() == nil; backoff.Sleep(ctx, delays.Next()) {
		err := a.applyPeeringChangeCAS(ctx, p.Name, func(old *peering.Peering) (*peering.Change, error) {
			if old == nil || old.ID != p.ID {
				return nil, errPeeringNotFound
			}
			return &peering.Change{}, nil
		})
		switch {
		case err == nil:
			a.limits.Delete(p.ID)
			a.Logger.Info("deleted peering", "peer", p.Name)
			return
		case errors.Is(err, errPeeringNotFound):
			return
		}
		a.Logger.Warn("failed to delete peering, will retry", "peer", p.Name, "error", err)
	}
}
