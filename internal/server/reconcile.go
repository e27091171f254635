package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Reconciliation intervals and timeouts.
const (
	// reconcileInterval is the time between two passes if no member changes. These passes also repair nodes that an
	// operator changed.
	reconcileInterval = 60 * time.Second
	// debounceDelay is the delay after a change, so that subsequent changes are reconciled with it.
	debounceDelay = 50 * time.Millisecond
	// minBackoff and maxBackoff bound the delay before a failed operation is retried.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
	// leaveTimeout is how long a member may take to leave. A member that is leaving for longer was removed with
	// force-leave, but was running again before all members had received the message.
	leaveTimeout = 30 * time.Second
	// rejoinGracePeriod is how long gossip may still report an agent as left after it has restarted.
	rejoinGracePeriod = 5 * time.Second
	// nameConflictTimeout is how long a healthy node keeps its name although gossip reports another host under it: two
	// agents that start at the same moment with one name share it until one of them stops.
	nameConflictTimeout = 30 * time.Second
	// absentGracePeriod is how long nodes stay in the catalog that gossip has not reported since this server became the
	// leader. After a restart, this server first has to find the other members, which try to reconnect to failed
	// servers every 30 s and may need several attempts. A shorter time removes the services of running nodes from
	// discovery; a longer one keeps nodes that stopped while all servers were down. Those are marked failed much
	// sooner: see failAbsentNodes.
	absentGracePeriod = 2 * time.Minute
)

// Outputs of the serfHealth check. Clients show and match them.
const (
	outputAlive  = "Agent alive and reachable"
	outputFailed = "Agent not live or unreachable"
)

// reconciler is the leader task that updates catalog nodes, their serfHealth checks and the Raft peers from gossip. It
// writes only differences. Members are independent: a member's error is logged once and retried with its own backoff,
// without delaying the others.
type reconciler struct {
	id, dc string // this server's node ID and datacenter
	db     *store.DB
	log    *slog.Logger
	// members returns roster.Roster.Members: an alive server has confirmed everything in its member.
	members func() ([]gossip.Member, <-chan struct{})
	// rosterComplete is roster.Roster.AllPeersProbed.
	rosterComplete func() bool
	apply          func(ctx context.Context, typ uint8, body codec.Message) (any, error)
	// raftPeers returns the servers in the Raft configuration.
	raftPeers func() ([]consensus.Server, error)
	// addPeer and removePeer change the Raft configuration, if it differs.
	addPeer    func(ctx context.Context, s gossip.Server) error
	removePeer func(ctx context.Context, s gossip.Server) error
	// removeReplacedPeer removes the server with the given node ID or address from Raft after another member has
	// replaced it, unless gossip still knows the server.
	removeReplacedPeer func(ctx context.Context, nodeID, address string) error
	// forceLeave changes the status of a failed member to left. It takes seconds.
	forceLeave      func(name string)
	forceLeaves     sync.WaitGroup // pending forceLeave calls
	removals        sync.Map       // names of the members for which forceLeave runs
	observeDuration func(start time.Time)
	// responds is gossip.Pool.Responds.
	responds func(ctx context.Context, name, host string) bool

	// State since this server became the leader.
	termStart      time.Time
	seen           map[string]bool           // lowercase names of all members so far
	aliveIDs       map[string]bool           // lowercase node IDs of the alive members
	aliveAddresses map[string]bool           // gossip addresses of the alive members
	peerIDs        map[string]bool           // lowercase node IDs of the Raft peers
	failures       map[string]*memberFailure // by member name
	leavingSince   map[string]time.Time      // when a member was first seen leaving, by name
	absent         map[string]*absentNode    // by lowercase name; nil before the first pass
}

// memberFailure is a member that could not be reconciled.
type memberFailure struct {
	member    gossip.Member
	reason    string
	since     time.Time
	delay     time.Duration
	nextRetry time.Time
}

// run reconciles immediately, after each membership change and every reconcileInterval.
func (r *reconciler) run(ctx context.Context) error {
	r.resetForTerm()
	defer r.forceLeaves.Wait()
	retry := backoff.New(minBackoff, maxBackoff)
	for reason := ""; ; {
		complete := r.rosterComplete() // before members, which must not be older
		members, changed := r.members()
		if !complete {
			if backoff.SleepUntilSignal(ctx, changed, debounceDelay); ctx.Err() != nil {
				return nil
			}
			continue
		}
		start := time.Now()
		wait, err := r.reconcileMembers(ctx, members)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			wait = retry.Next()
			if err.Error() != reason {
				r.log.Warn("failed to reconcile members with the catalog, will retry", logging.KeyError, err)
			}
			reason = err.Error()
		default:
			retry.Reset()
			reason = ""
			r.observeDuration(start)
		}
		if backoff.SleepUntilSignal(ctx, changed, wait) {
			backoff.Sleep(ctx, debounceDelay)
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// resetForTerm resets the state at the start of a term as leader.
func (r *reconciler) resetForTerm() {
	r.termStart, r.seen, r.failures = time.Now(), map[string]bool{}, map[string]*memberFailure{}
	r.leavingSince, r.absent = map[string]time.Time{}, nil
}

// reconcileMembers compares all members with all nodes and returns the time until the next pass. It fails if the
// servers accept no writes, or reject a node's deregistration.
func (r *reconciler) reconcileMembers(ctx context.Context, members []gossip.Member) (nextPassIn time.Duration, err error) {
	peers, err := r.raftPeers()
	if err != nil {
		return 0, fmt.Errorf("read the Raft configuration: %w", err)
	}
	if r.absent == nil {
		if r.absent, err = r.absentNodeCandidates(); err != nil {
			return 0, err
		}
	}
	r.peerIDs = map[string]bool{}
	for _, p := range peers {
		r.peerIDs[strings.ToLower(identity.NodeIDFromRaftID(p.ID))] = true
	}
	members = dropOtherClusterMembers(members, r.id)
	known := map[string]bool{}
	for _, m := range members {
		if m.Tags["dc"] == r.dc {
			known[strings.ToLower(m.Name)] = true
		}
	}
	maps.Copy(r.seen, known)
	nextPassIn = reconcileInterval
	current := dropSupersededMembers(members)
	r.aliveIDs, r.aliveAddresses = map[string]bool{}, map[string]bool{}
	for _, m := range current {
		if isAliveOrLeaving(&m) {
			r.aliveIDs[strings.ToLower(m.Tags["id"])], r.aliveAddresses[gossipAddress(&m)] = true, true
		}
	}
	for _, m := range current {
		if m.Status != gossip.StatusLeaving {
			delete(r.leavingSince, m.Name)
		}
		if m.Tags["dc"] != r.dc {
			continue
		}
		if err := r.reconcileMemberIfDue(ctx, m); err != nil {
			return 0, fmt.Errorf("member %s: %w", m.Name, err)
		}
		if t := r.failures[m.Name]; t != nil {
			nextPassIn = min(nextPassIn, max(0, time.Until(t.nextRetry)))
		}
		if left := time.Until(r.leavingSince[m.Name].Add(leaveTimeout)); left > 0 {
			nextPassIn = min(nextPassIn, left)
		}
	}
	maps.DeleteFunc(r.failures, func(name string, _ *memberFailure) bool { return !known[strings.ToLower(name)] })
	maps.DeleteFunc(r.leavingSince, func(name string, _ time.Time) bool { return !known[strings.ToLower(name)] })
	nextProbe, err := r.failAbsentNodes(ctx, members)
	if err != nil {
		return 0, fmt.Errorf("mark non-member nodes as failed: %w", err)
	}
	nextPassIn = min(nextPassIn, nextProbe)
	absent, err := r.reapUnknownNodes(ctx, known)
	if absent {
		nextPassIn = min(nextPassIn, max(0, time.Until(r.termStart.Add(absentGracePeriod))))
	}
	return nextPassIn, err
}

// reconcileMemberIfDue reconciles a member, unless its backoff has not expired. It returns only errors that affect all
// members.
func (r *reconciler) reconcileMemberIfDue(ctx context.Context, m gossip.Member) error {
	now := time.Now()
	prev := r.failures[m.Name]
	if prev != nil && !isMemberUnchanged(&prev.member, &m) {
		prev = nil // the member has changed: start with a new backoff
	}
	if prev != nil && now.Before(prev.nextRetry) {
		return nil
	}
	var since time.Time
	if prev != nil {
		since = prev.since
	}
	err := r.reconcileMember(ctx, m, since)
	switch {
	case err == nil:
		if r.failures[m.Name] != nil {
			r.log.Info("reconciled member with the catalog", logging.KeyNode, m.Name, logging.KeyAddress, m.Addr)
		}
		delete(r.failures, m.Name)
		return nil
	case ctx.Err() != nil || isWriteUnavailable(err):
		return err
	case prev == nil:
		prev = &memberFailure{member: m, since: now, delay: minBackoff}
	default:
		prev.delay = min(2*prev.delay, maxBackoff)
	}
	prev.nextRetry = now.Add(prev.delay)
	if old := r.failures[m.Name]; old == nil || old.reason != err.Error() {
		r.log.Warn("failed to reconcile member with the catalog, will retry",
			logging.KeyNode, m.Name, logging.KeyAddress, m.Addr, logging.KeyError, err)
	}
	prev.reason = err.Error()
	r.failures[m.Name] = prev
	return nil
}

// trackLeaveOverdue records when a member was first seen leaving, and reports whether that was at least leaveTimeout
// ago.
func (r *reconciler) trackLeaveOverdue(m *gossip.Member) bool {
	since, ok := r.leavingSince[m.Name]
	if !ok {
		since = time.Now()
		r.leavingSince[m.Name] = since
	}
	return time.Since(since) >= leaveTimeout
}

// isWriteUnavailable reports whether the error means that the servers accept no writes.
func isWriteUnavailable(err error) bool {
	kind := failure.KindOf(err)
	return kind.Retryable() || kind == failure.OutcomeUnknown || kind == failure.Timeout || kind == failure.RateLimited
}

func isMemberUnchanged(a, b *gossip.Member) bool {
	return a.Status == b.Status && a.Addr == b.Addr && a.Port == b.Port && maps.Equal(a.Tags, b.Tags)
}

// reconcileMember updates the catalog and Raft from a member. firstFailedAt is zero unless the last attempt failed.
func (r *reconciler) reconcileMember(ctx context.Context, m gossip.Member, firstFailedAt time.Time) error {
	tx, _ := r.db.Read()
	node, err := catalog.NodeByName(tx, m.Name)
	if err != nil {
		return err
	}
	server, isServer := gossip.ServerFromMember(m)
	if m.Status == gossip.StatusNone {
		return nil // gossip does not know the status yet, or a server has not confirmed it
	}
	if confirmed := isServer && isAliveOrLeaving(&m); !confirmed {
		if err := r.checkGossipMayChangeNodes(tx, &m, node); err != nil {
			return err
		}
	}
	switch m.Status {
	case gossip.StatusAlive, gossip.StatusLeaving:
		if err := r.retireReplacedNode(ctx, m, node, firstFailedAt); err != nil {
			return err
		}
		err := r.registerMember(ctx, m, api.Passing, outputAlive)
		if isServer && (m.Status == gossip.StatusAlive || r.trackLeaveOverdue(&m)) {
			err = errors.Join(err, r.addPeer(ctx, server))
		}
		return err
	case gossip.StatusFailed:
		if r.aliveAddresses[gossipAddress(&m)] && !r.isRaftPeer(node) {
			if _, running := r.removals.LoadOrStore(m.Name, true); running {
				return nil
			}
			r.log.Info("removing failed member whose address is now used by another member", logging.KeyNode, m.Name, logging.KeyAddress, m.Addr)
			r.forceLeaves.Go(func() {
				defer r.removals.Delete(m.Name)
				r.forceLeave(m.Name)
			})
			return nil
		}
		// Autopilot removes failed servers from Raft. Their nodes stay, like those of failed clients.
		if isServer && node == nil {
			return nil // anybody can forge a failed server
		}
		if node != nil && hasOtherNodeID(node, &m) && node.Address != m.Addr && r.hasNameConflict(node, firstFailedAt) {
			return nameConflictError(node, &m)
		}
		return r.registerMember(ctx, m, api.Critical, outputFailed)
	case gossip.StatusLeft:
		if isServer {
			err = r.removePeer(ctx, server)
		}
		if node == nil || hasOtherNodeID(node, &m) && node.Address != m.Addr {
			return err // the name belongs to another host now
		}
		return errors.Join(err, r.deregisterLeftNode(ctx, tx, node, firstFailedAt))
	default:
	}
	return nil
}

// deregisterLeftNode deregisters the node of a member that has left. A node without a serfHealth check was registered
// by its agent after the leave, so the agent has probably restarted: the call then fails until rejoinGracePeriod after
// firstFailedAt. Otherwise the agent's services would be missing until its next full sync.
func (r *reconciler) deregisterLeftNode(ctx context.Context, tx *store.Txn, node *catalog.Node, firstFailedAt time.Time) error {
	health, err := catalog.CheckByID(tx, node.Node, api.SerfHealthCheckID)
	if err != nil {
		return err
	}
	if health == nil && (firstFailedAt.IsZero() || time.Since(firstFailedAt) < rejoinGracePeriod) {
		return failure.New(failure.Conflict, "waiting for the member to rejoin because its agent registered the node again after leaving")
	}
	return r.deregisterNode(ctx, node.Node)
}

// segmentKey is in the node metadata of every agent.
const segmentKey = "consul-network-segment"

// checkGossipMayChangeNodes fails if reconciling m, which only gossip reports, would change or delete a node that
// gossip does not control. sameNameNode may be nil.
func (r *reconciler) checkGossipMayChangeNodes(tx *store.Txn, m *gossip.Member, sameNameNode *catalog.Node) error {
	nodes := []*catalog.Node{sameNameNode}
	if id := m.Tags["id"]; id != "" && m.Status != gossip.StatusLeft {
		renamed, err := catalog.NodeByID(tx, id) // a registration deletes it
		if err != nil {
			return err
		}
		nodes = append(nodes, renamed)
	}
	_, isServer := gossip.ServerFromMember(*m)
	for _, n := range nodes {
		if n == nil {
			continue
		}
		// Gossip may report that the server itself has failed or left, but nothing else.
		if itself := isServer && hasNameAndAddress(n, m) && !hasOtherNodeID(n, m); r.isRaftPeer(n) && !itself {
			return failure.Newf(failure.Conflict, "the node name or ID belongs to server %s at %s, which is in the Raft "+
				"configuration; if that server no longer exists and autopilot does not remove it, run `ctl operator raft remove-peer`",
				n.Node, n.Address)
		}
		if err := checkNotExternal(tx, m, n); err != nil {
			return err
		}
	}
	return nil
}

// isRaftPeer reports whether n, which may be nil, is the node of a server in the Raft configuration.
func (r *reconciler) isRaftPeer(n *catalog.Node) bool {
	return n != nil && r.peerIDs[strings.ToLower(n.ID)]
}

// checkNotExternal fails if n is an external node. Such a node was registered with node:write, and gossip needs no
// token.
//
// A serfHealth check alone does not prove that n belongs to m: it may remain from a member that had the name before the
// registration. That registration has removed segmentKey, which only a token can restore at the same address.
func checkNotExternal(tx *store.Txn, m *gossip.Member, n *catalog.Node) error {
	if isRegisteredByOwnAgent(n, m) {
		return nil
	}
	health, err := catalog.CheckByID(tx, n.Node, api.SerfHealthCheckID)
	if err != nil {
		return err
	}
	if _, fromAgent := n.Meta[segmentKey]; health != nil && (fromAgent || hasNameAndAddress(n, m)) {
		return nil
	}
	return failure.Newf(failure.Conflict, "the node name or ID belongs to external node %s at %s, which gossip cannot modify; "+
		"deregister that node, or change node_name or node_id on the agent", n.Node, n.Address)
}

func hasNameAndAddress(n *catalog.Node, m *gossip.Member) bool {
	return strings.EqualFold(n.Node, m.Name) && n.Address == m.Addr
}

// isRegisteredByOwnAgent reports whether the agent of m has registered the node itself, with its token. Its
// anti-entropy can be faster than the leader, which adds the serfHealth check.
func isRegisteredByOwnAgent(n *catalog.Node, m *gossip.Member) bool {
	_, fromAgent := n.Meta[segmentKey]
	return fromAgent && n.ID != "" && !hasOtherNodeID(n, m) && n.Address == m.Addr
}

// hasOtherNodeID reports whether the catalog node has a different ID than the member with its name.
func hasOtherNodeID(node *catalog.Node, m *gossip.Member) bool {
	return node.ID != "" && !strings.EqualFold(node.ID, m.Tags["id"])
}

// hasNameConflict reports whether the node may still be running on a different host than the member that now has its
// name.
func (r *reconciler) hasNameConflict(node *catalog.Node, firstFailedAt time.Time) bool {
	return r.aliveIDs[strings.ToLower(node.ID)] || firstFailedAt.IsZero() || time.Since(firstFailedAt) < nameConflictTimeout
}

func nameConflictError(node *catalog.Node, m *gossip.Member) error {
	return failure.Newf(failure.Conflict, "the node name belongs to a healthy node at %s (node ID %s). Gossip reports the "+
		"same name at %s (node ID %s). If two hosts share this name, change node_name on one of them and restart it", node.Address, node.ID, m.Addr, m.Tags["id"])
}

// retireReplacedNode prepares the catalog for an alive member whose name belongs to an older node: one with another
// node ID, at another address, or of a server that is now a client. This is needed because the catalog rejects a new ID
// while the old node is healthy, and a node is still healthy if its agent lost its data directory and restarted
// quickly.
func (r *reconciler) retireReplacedNode(ctx context.Context, m gossip.Member, oldNode *catalog.Node, firstFailedAt time.Time) error {
	if oldNode == nil {
		return nil
	}
	tx, _ := r.db.Read()
	health, err := catalog.CheckByID(tx, oldNode.Node, api.SerfHealthCheckID)
	if err != nil {
		return err
	}
	otherHost := hasOtherNodeID(oldNode, &m) && oldNode.Address != m.Addr
	if otherHost && health != nil && health.Status != api.Critical && r.hasNameConflict(oldNode, firstFailedAt) {
		return nameConflictError(oldNode, &m)
	}
	_, isServer := gossip.ServerFromMember(m)
	if err := r.removeReplacedServer(ctx, oldNode, m, isServer); err != nil {
		return err
	}
	if !hasOtherNodeID(oldNode, &m) {
		return nil
	}
	if oldNode.Address == m.Addr {
		// It is the same host, so its services stay in the catalog.
		r.log.Info("member was replaced, updating its node ID", logging.KeyNode, m.Name, logging.KeyAddress, m.Addr,
			logging.KeyNodeID, m.Tags["id"], "old_node_id", oldNode.ID)
		anonymous := *oldNode
		anonymous.ID = ""
		_, err := r.apply(ctx, catalog.TypeRegister, &catalog.Registration{Node: anonymous, At: time.Now().Unix()})
		return err
	}
	r.log.Info("another node has taken over the name, deregistering the old node", logging.KeyNode, m.Name,
		logging.KeyAddress, m.Addr, "old_address", oldNode.Address)
	return r.deregisterNode(ctx, oldNode.Node)
}

// removeReplacedServer removes a node's server from Raft after a member with another ID, at another address or without
// the server role has replaced it.
func (r *reconciler) removeReplacedServer(ctx context.Context, node *catalog.Node, m gossip.Member, isServer bool) error {
	if isServer && node.Address == m.Addr && !hasOtherNodeID(node, &m) {
		return nil
	}
	tx, _ := r.db.Read()
	_, services, _, err := catalog.NodeServices(nil, tx, node.Node)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(services, func(s *catalog.Service) bool { return s.ID == api.ConsulService })
	if i < 0 {
		return nil
	}
	if err := r.removeReplacedPeer(ctx, node.ID, net.JoinHostPort(node.Address, strconv.Itoa(services[i].Port))); err != nil || isServer {
		return err
	}
	_, err = r.apply(ctx, catalog.TypeDeregister, &catalog.Removal{Node: node.Node, ServiceID: api.ConsulService})
	return err
}

func (r *reconciler) registerMember(ctx context.Context, m gossip.Member, checkStatus, checkOutput string) error {
	reg := memberRegistration(m, r.dc, checkStatus, checkOutput)
	if checkStatus == api.Critical {
		reg.Service = nil // a failed server has not confirmed its tags
	}
	tx, _ := r.db.Read()
	known, err := catalog.NodeByName(tx, m.Name)
	if err != nil {
		return err
	}
	if known != nil {
		// The agent of an existing node maintains its tagged addresses and metadata itself. A
		// failed agent has no new ones.
		reg.SkipNodeUpdate = checkStatus == api.Critical || known.ID == reg.Node.ID && known.Address == reg.Node.Address
		if known.Address == reg.Node.Address {
			reg.Node.TaggedAddresses, reg.Node.Meta = known.TaggedAddresses, known.Meta
		}
	}
	if done, err := catalog.IsRegistered(tx, reg); done || err != nil {
		return err
	}
	reg.At = time.Now().Unix()
	if _, err = r.apply(ctx, catalog.TypeRegister, reg); err != nil {
		return err
	}
	r.log.Info("registered member", logging.KeyNode, m.Name, logging.KeyStatus, checkStatus)
	return nil
}

func dropOtherClusterMembers(members []gossip.Member, localNodeID string) []gossip.Member {
	i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Tags["id"] == localNodeID })
	if i < 0 || members[i].Tags["cluster"] == "" {
		return members
	}
	localCluster := members[i].Tags["cluster"]
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool {
		return m.Tags["cluster"] != "" && m.Tags["cluster"] != localCluster
	})
}

// dropSupersededMembers returns the members that determine the catalog. It drops:
//
//   - failed and left members that share their node ID or name (ignoring case) with an alive member:
//     a renamed agent would otherwise be registered under both names in turn;
//   - alive members that share their node ID, until gossip reports the older name as failed.
func dropSupersededMembers(members []gossip.Member) []gossip.Member {
	ids, names := map[string]int{}, map[string]int{}
	for _, m := range members {
		if isAliveOrLeaving(&m) {
			ids[strings.ToLower(m.Tags["id"])]++
			names[strings.ToLower(m.Name)]++
		}
	}
	delete(ids, "")
	var list []gossip.Member
	for _, m := range members {
		sameID, sameName := ids[strings.ToLower(m.Tags["id"])], names[strings.ToLower(m.Name)]
		if isAliveOrLeaving(&m) && sameID < 2 || sameID == 0 && sameName == 0 {
			list = append(list, m)
		}
	}
	return list
}

func gossipAddress(m *gossip.Member) string {
	return net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port)))
}

func isAliveOrLeaving(m *gossip.Member) bool {
	return m.Status == gossip.StatusAlive || m.Status == gossip.StatusLeaving
}

// memberRegistration returns the catalog entries of a member: its node and, for a server, the service
// "consul".
func memberRegistration(m gossip.Member, dc, checkStatus, checkOutput string) *catalog.Registration {
	addresses := catalog.Labels{"lan": m.Addr, "wan": m.Addr}
	family := "ipv4"
	if ip, err := netip.ParseAddr(m.Addr); err == nil && ip.Is6() {
		family = "ipv6"
	}
	addresses["lan_"+family], addresses["wan_"+family] = m.Addr, m.Addr
	build, _, _ := strings.Cut(m.Tags["build"], ":")
	reg := &catalog.Registration{
		Node: catalog.Node{
			ID: m.Tags["id"], Node: m.Name, Address: m.Addr, Datacenter: dc, TaggedAddresses: addresses,
			Meta: catalog.Labels{segmentKey: m.Tags["segment"], "consul-version": build},
		},
		Checks: []*catalog.Check{newSerfCheck(checkStatus, checkOutput)},
	}
	if s, ok := gossip.ServerFromMember(m); ok {
		reg.Service = newConsulServiceEntry(m, s)
	}
	return reg
}

func newSerfCheck(status, output string) *catalog.Check {
	return &catalog.Check{CheckID: api.SerfHealthCheckID, Name: api.SerfHealthCheckName, Status: status, Output: output}
}

func newConsulServiceEntry(m gossip.Member, s gossip.Server) *catalog.Service {
	port := 0
	if ap, err := netip.ParseAddrPort(s.Addr); err == nil {
		port = int(ap.Port())
	}
	version, _, _ := strings.Cut(s.Build, ":")
	service := &catalog.Service{
		ID: api.ConsulService, Service: api.ConsulService, Port: port,
		Weights: catalog.Weights{Passing: 1, Warning: 1},
		Meta: catalog.Labels{
			"version":               version,
			"raft_version":          strconv.Itoa(s.RaftVersion),
			"serf_protocol_current": strconv.Itoa(int(m.ProtocolCur)),
			"serf_protocol_min":     strconv.Itoa(int(m.ProtocolMin)),
			"serf_protocol_max":     strconv.Itoa(int(m.ProtocolMax)),
			"non_voter":             strconv.FormatBool(s.NonVoter),
			"read_replica":          strconv.FormatBool(s.NonVoter),
		},
	}
	for key, port := range map[string]int{"grpc_port": s.GRPCPort, "grpc_tls_port": s.GRPCTLSPort} {
		if port > 0 {
			service.Meta[key] = strconv.Itoa(port)
		}
	}
	return service
}

func (r *reconciler) deregisterNode(ctx context.Context, name string) error {
	tx, _ := r.db.Read()
	n, err := catalog.NodeByName(tx, name)
	if err != nil || n == nil {
		return err
	}
	if _, err = r.apply(ctx, catalog.TypeDeregister, &catalog.Removal{Node: name}); err != nil {
		return err
	}
	r.log.Info("deregistered member", logging.KeyNode, name)
	return nil
}

// reapUnknownNodes deregisters the nodes that gossip no longer knows: those with a serfHealth check, but without a
// member. Nodes that a client registered have no such check and stay, as do those of Raft peers. It reports whether it
// kept nodes whose members may still be found.
func (r *reconciler) reapUnknownNodes(ctx context.Context, memberNames map[string]bool) (deferredSome bool, err error) {
	tx, _ := r.db.Read()
	checks, err := catalog.SerfHealthChecks(tx)
	if err != nil {
		return false, err
	}
	early := time.Since(r.termStart) < absentGracePeriod
	for _, c := range checks {
		name := strings.ToLower(c.Node)
		switch {
		case memberNames[name]:
		case early && !r.seen[name]:
			deferredSome = true
		default:
			node, failed := catalog.NodeByName(tx, c.Node)
			if failed == nil && !r.isRaftPeer(node) {
				failed = r.deregisterNode(ctx, c.Node)
			}
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("reap node %s: %w", c.Node, failed))
				if isWriteUnavailable(failed) {
					return deferredSome, err
				}
			}
		}
	}
	return deferredSome, err
}
