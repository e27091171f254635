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

// Times of the comparison between gossip and catalog.
const (
	// reconcileInterval is the time between two comparisons if no member changes. They also repair
	// nodes that an operator changed.
	reconcileInterval = 60 * time.Second
	// settleTime is the delay after a change, so that changes that follow are reconciled with it.
	settleTime = 50 * time.Millisecond
	// minRetry and maxRetry bound the time before a failed operation is retried.
	minRetry = time.Second
	maxRetry = 30 * time.Second
	// leaveTime is how long a member may take to leave. A member that is leaving for longer was
	// removed with force-leave, but was running again before all members had received the message.
	leaveTime = 30 * time.Second
	// rejoinTime is how long gossip may still report an agent as left after it has restarted.
	rejoinTime = 5 * time.Second
	// nameConflictTime is how long a healthy node keeps its name although gossip reports another
	// machine under it: two agents that start at the same moment with one name share it until one
	// of them stops.
	nameConflictTime = 30 * time.Second
	// absentTime is how long nodes stay in the catalog that gossip has not reported since this
	// server became the leader. After a restart, this server first has to find the other members,
	// which try to reconnect to failed servers every 30 s and may need several attempts. A shorter
	// time removes the services of running nodes from discovery; a longer one keeps nodes that
	// stopped while all servers were down. Those fail much earlier: see failAbsentNodes.
	absentTime = 2 * time.Minute
)

// Outputs of the serfHealth check. Clients show and match them.
const (
	outputAlive  = "Agent alive and reachable"
	outputFailed = "Agent not live or unreachable"
)

// reconciler is the leader's duty to update the nodes of the catalog, their serfHealth checks and the
// Raft peers from gossip. It writes only differences. Members are independent: an error of one is
// logged once and retried with its own backoff, without delaying the others.
type reconciler struct {
	id, dc string // of this server
	db     *store.DB
	log    *slog.Logger
	// members returns roster.Roster.Members: an alive server has confirmed everything in its member.
	members func() ([]gossip.Member, <-chan struct{})
	// complete is roster.Roster.Complete.
	complete func() bool
	apply    func(ctx context.Context, typ uint8, body codec.Message) (any, error)
	// raftPeers returns the servers in the Raft configuration.
	raftPeers func() ([]consensus.Server, error)
	// addPeer and removePeer change the Raft configuration, if it differs.
	addPeer    func(ctx context.Context, s gossip.Server) error
	removePeer func(ctx context.Context, s gossip.Server) error
	// replacePeer removes the server with a node id or an address from Raft after another member
	// has replaced it, unless gossip still knows the server.
	replacePeer func(ctx context.Context, nodeID, address string) error
	// forceLeave changes the status of a failed member to left. It takes seconds.
	forceLeave func(name string)
	leaving    sync.WaitGroup // of forceLeave
	removals   sync.Map       // names of the members for which forceLeave runs
	observe    func(began time.Time)
	// responds is gossip.Pool.Responds.
	responds func(ctx context.Context, name, host string) bool

	// State since this server became the leader.
	began          time.Time
	seen           map[string]bool           // names of all members so far, in lower case
	aliveIDs       map[string]bool           // node ids of the alive members, in lower case
	aliveAddresses map[string]bool           // gossip addresses of the alive members
	peerIDs        map[string]bool           // node ids of the Raft peers, in lower case
	failures       map[string]*memberFailure // by name of the member
	leaves         map[string]time.Time      // when a member was first seen leaving, by name
	absent         map[string]*absentNode    // by name in lower case; nil before the first pass
}

// memberFailure is a member that could not be reconciled.
type memberFailure struct {
	member gossip.Member
	reason string
	since  time.Time
	pause  time.Duration
	next   time.Time
}

// run reconciles immediately, after each change of the members and every reconcileInterval.
func (r *reconciler) run(ctx context.Context) error {
	r.begin()
	defer r.leaving.Wait()
	retry := backoff.New(minRetry, maxRetry)
	for reason := ""; ; {
		complete := r.complete() // before members, which must not be older
		members, changed := r.members()
		if !complete {
			if backoff.SleepUntilSignal(ctx, changed, settleTime); ctx.Err() != nil {
				return nil
			}
			continue
		}
		began := time.Now()
		wait, err := r.reconcile(ctx, members)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			wait = retry.Next()
			if err.Error() != reason {
				r.log.Warn("could not reconcile the members with the catalog; will retry", logging.KeyError, err)
			}
			reason = err.Error()
		default:
			retry.Reset()
			reason = ""
			r.observe(began)
		}
		if backoff.SleepUntilSignal(ctx, changed, wait) {
			backoff.Sleep(ctx, settleTime)
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// begin resets the state at the start of a term as leader.
func (r *reconciler) begin() {
	r.began, r.seen, r.failures = time.Now(), map[string]bool{}, map[string]*memberFailure{}
	r.leaves, r.absent = map[string]time.Time{}, nil
}

// reconcile compares all members with all nodes and returns the time until the next comparison. It
// fails if the servers accept no writes, or refuse to deregister a node.
func (r *reconciler) reconcile(ctx context.Context, members []gossip.Member) (wait time.Duration, err error) {
	peers, err := r.raftPeers()
	if err != nil {
		return 0, fmt.Errorf("read the Raft configuration: %w", err)
	}
	if r.absent == nil {
		if r.absent, err = r.healthyNodes(); err != nil {
			return 0, err
		}
	}
	r.peerIDs = map[string]bool{}
	for _, p := range peers {
		r.peerIDs[strings.ToLower(identity.NodeOf(p.ID))] = true
	}
	members = clusterMembers(members, r.id)
	known := map[string]bool{}
	for _, m := range members {
		if m.Tags["dc"] == r.dc {
			known[strings.ToLower(m.Name)] = true
		}
	}
	maps.Copy(r.seen, known)
	wait = reconcileInterval
	current := currentMembers(members)
	r.aliveIDs, r.aliveAddresses = map[string]bool{}, map[string]bool{}
	for _, m := range current {
		if isAlive(&m) {
			r.aliveIDs[strings.ToLower(m.Tags["id"])], r.aliveAddresses[gossipAddress(&m)] = true, true
		}
	}
	for _, m := range current {
		if m.Status != gossip.StatusLeaving {
			delete(r.leaves, m.Name)
		}
		if m.Tags["dc"] != r.dc {
			continue
		}
		if err := r.tryMember(ctx, m); err != nil {
			return 0, fmt.Errorf("member %s: %w", m.Name, err)
		}
		if t := r.failures[m.Name]; t != nil {
			wait = min(wait, max(0, time.Until(t.next)))
		}
		if left := time.Until(r.leaves[m.Name].Add(leaveTime)); left > 0 {
			wait = min(wait, left)
		}
	}
	maps.DeleteFunc(r.failures, func(name string, _ *memberFailure) bool { return !known[strings.ToLower(name)] })
	maps.DeleteFunc(r.leaves, func(name string, _ time.Time) bool { return !known[strings.ToLower(name)] })
	nextProbe, err := r.failAbsentNodes(ctx, members)
	if err != nil {
		return 0, fmt.Errorf("fail the nodes that are not members: %w", err)
	}
	wait = min(wait, nextProbe)
	absent, err := r.reap(ctx, known)
	if absent {
		wait = min(wait, max(0, time.Until(r.began.Add(absentTime))))
	}
	return wait, err
}

// tryMember reconciles a member, unless the time to retry it has not come. It returns only errors that
// affect all members.
func (r *reconciler) tryMember(ctx context.Context, m gossip.Member) error {
	now := time.Now()
	t := r.failures[m.Name]
	if t != nil && !sameMember(&t.member, &m) {
		t = nil // the member has changed: start with a new backoff
	}
	if t != nil && now.Before(t.next) {
		return nil
	}
	var since time.Time
	if t != nil {
		since = t.since
	}
	err := r.reconcileMember(ctx, m, since)
	switch {
	case err == nil:
		if r.failures[m.Name] != nil {
			r.log.Info("reconciled a member with the catalog", logging.KeyNode, m.Name, logging.KeyAddress, m.Addr)
		}
		delete(r.failures, m.Name)
		return nil
	case ctx.Err() != nil || cannotWrite(err):
		return err
	case t == nil:
		t = &memberFailure{member: m, since: now, pause: minRetry}
	default:
		t.pause = min(2*t.pause, maxRetry)
	}
	t.next = now.Add(t.pause)
	if old := r.failures[m.Name]; old == nil || old.reason != err.Error() {
		r.log.Warn("could not reconcile a member with the catalog; will retry without delaying others",
			logging.KeyNode, m.Name, logging.KeyAddress, m.Addr, logging.KeyError, err)
	}
	t.reason = err.Error()
	r.failures[m.Name] = t
	return nil
}

// leaveExpired reports whether a member has been leaving for longer than leaveTime.
func (r *reconciler) leaveExpired(m *gossip.Member) bool {
	since, ok := r.leaves[m.Name]
	if !ok {
		since = time.Now()
		r.leaves[m.Name] = since
	}
	return time.Since(since) >= leaveTime
}

// cannotWrite reports whether the error means that the servers accept no writes.
func cannotWrite(err error) bool {
	kind := failure.KindOf(err)
	return kind.Retryable() || kind == failure.OutcomeUnknown || kind == failure.Timeout || kind == failure.RateLimited
}

func sameMember(a, b *gossip.Member) bool {
	return a.Status == b.Status && a.Addr == b.Addr && a.Port == b.Port && maps.Equal(a.Tags, b.Tags)
}

// reconcileMember updates the catalog and Raft from a member. since is the time of the first failed
// attempt, or zero.
func (r *reconciler) reconcileMember(ctx context.Context, m gossip.Member, since time.Time) error {
	tx, _ := r.db.Read()
	node, err := catalog.NodeNamed(tx, m.Name)
	if err != nil {
		return err
	}
	server, isServer := gossip.ServerOf(m)
	if m.Status == gossip.StatusNone {
		return nil // gossip does not know the status yet, or a server has not confirmed it
	}
	if confirmed := isServer && isAlive(&m); !confirmed {
		if err := r.checkUnconfirmed(tx, &m, node); err != nil {
			return err
		}
	}
	switch m.Status {
	case gossip.StatusAlive, gossip.StatusLeaving:
		if err := r.replaceNode(ctx, m, node, since); err != nil {
			return err
		}
		err := r.register(ctx, m, catalog.Passing, outputAlive)
		if isServer && (m.Status == gossip.StatusAlive || r.leaveExpired(&m)) {
			err = errors.Join(err, r.addPeer(ctx, server))
		}
		return err
	case gossip.StatusFailed:
		if r.aliveAddresses[gossipAddress(&m)] && !r.isRaftPeer(node) {
			if _, running := r.removals.LoadOrStore(m.Name, true); running {
				return nil
			}
			r.log.Info("removing a failed member: another one has its address", logging.KeyNode, m.Name, logging.KeyAddress, m.Addr)
			r.leaving.Go(func() {
				defer r.removals.Delete(m.Name)
				r.forceLeave(m.Name)
			})
			return nil
		}
		// Autopilot removes failed servers from Raft. Their nodes stay, like those of failed clients.
		if isServer && node == nil {
			return nil // anybody can invent a failed server
		}
		if node != nil && hasOtherID(node, &m) && node.Address != m.Addr && r.nameConflict(node, since) {
			return errNameConflict(node, &m)
		}
		return r.register(ctx, m, catalog.Critical, outputFailed)
	case gossip.StatusLeft:
		if isServer {
			err = r.removePeer(ctx, server)
		}
		if node == nil || hasOtherID(node, &m) && node.Address != m.Addr {
			return err // the name belongs to another machine now
		}
		return errors.Join(err, r.deregisterLeft(ctx, tx, node, since))
	default:
	}
	return nil
}

// deregisterLeft deregisters the node of a member that has left. A node without a serfHealth check was registered by its
// agent after the leave, so the agent has probably restarted: deregisterLeft then fails until rejoinTime after since.
// Otherwise the agent's services would be missing until its next full sync.
func (r *reconciler) deregisterLeft(ctx context.Context, tx *store.Txn, node *catalog.Node, since time.Time) error {
	health, err := catalog.CheckOn(tx, node.Node, catalog.SerfHealth)
	if err != nil {
		return err
	}
	if health == nil && (since.IsZero() || time.Since(since) < rejoinTime) {
		return failure.New(failure.Conflict, "it has left, but its agent has registered the node again: waiting for it to rejoin")
	}
	return r.deregister(ctx, node.Node)
}

// segmentKey is in the node metadata of every agent.
const segmentKey = "consul-network-segment"

// checkUnconfirmed fails if reconciling m, which only gossip reports, would change or delete a node that gossip does not
// control. named is the node with the name of m, or nil.
func (r *reconciler) checkUnconfirmed(tx *store.Txn, m *gossip.Member, named *catalog.Node) error {
	nodes := []*catalog.Node{named}
	if id := m.Tags["id"]; id != "" && m.Status != gossip.StatusLeft {
		renamed, err := catalog.NodeWithID(tx, id) // a registration deletes it
		if err != nil {
			return err
		}
		nodes = append(nodes, renamed)
	}
	_, isServer := gossip.ServerOf(*m)
	for _, n := range nodes {
		if n == nil {
			continue
		}
		// Gossip may report that the server itself has failed or left, but nothing else.
		if itself := isServer && hasNameAndAddress(n, m) && !hasOtherID(n, m); r.isRaftPeer(n) && !itself {
			return failure.Newf(failure.Conflict, "its name or node ID belongs to the server %s at %s, which is in the Raft "+
				"configuration: if that server no longer exists and autopilot does not remove it, run `ctl operator raft remove-peer`",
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

// checkNotExternal fails if n is an external node. Such a node was registered with node:write, and gossip needs no token.
//
// A serfHealth check alone does not prove that n belongs to m: it remains from a member that had the name before the
// registration. That registration has removed segmentKey, which only a token can restore at the same address.
func checkNotExternal(tx *store.Txn, m *gossip.Member, n *catalog.Node) error {
	if registeredByAgent(n, m) {
		return nil
	}
	health, err := catalog.CheckOn(tx, n.Node, catalog.SerfHealth)
	if err != nil {
		return err
	}
	if _, ofAgent := n.Meta[segmentKey]; health != nil && (ofAgent || hasNameAndAddress(n, m)) {
		return nil
	}
	return failure.Newf(failure.Conflict, "its name or node ID belongs to the external node %s at %s, which gossip cannot change: "+
		"deregister that node, or set another node_name or node_id on the agent", n.Node, n.Address)
}

func hasNameAndAddress(n *catalog.Node, m *gossip.Member) bool {
	return strings.EqualFold(n.Node, m.Name) && n.Address == m.Addr
}

// registeredByAgent reports whether the agent of m has registered the node itself, with its token. Its anti-entropy can be
// faster than the leader, which adds the serfHealth check.
func registeredByAgent(n *catalog.Node, m *gossip.Member) bool {
	_, ofAgent := n.Meta[segmentKey]
	return ofAgent && n.ID != "" && !hasOtherID(n, m) && n.Address == m.Addr
}

// hasOtherID reports whether the node in the catalog has a different id than the member with its name.
func hasOtherID(node *catalog.Node, m *gossip.Member) bool {
	return node.ID != "" && !strings.EqualFold(node.ID, m.Tags["id"])
}

// nameConflict reports whether the node may still be running on another machine than the member that
// now has its name.
func (r *reconciler) nameConflict(node *catalog.Node, since time.Time) bool {
	return r.aliveIDs[strings.ToLower(node.ID)] || since.IsZero() || time.Since(since) < nameConflictTime
}

func errNameConflict(node *catalog.Node, m *gossip.Member) error {
	return failure.Newf(failure.Conflict, "the name belongs to the healthy node at %s (node id %s); gossip shows it at %s (node id %s): "+
		"if two machines have this name, set another node_name on one of them and restart it", node.Address, node.ID, m.Addr, m.Tags["id"])
}

// replaceNode prepares the catalog for an alive member whose name belongs to an older node: one with
// another node id, at another address, or of a server that is now a client. This is needed because
// the catalog refuses a new id while the old node is healthy, and a node is still healthy if its
// agent lost its data directory and restarted quickly.
func (r *reconciler) replaceNode(ctx context.Context, m gossip.Member, node *catalog.Node, since time.Time) error {
	if node == nil {
		return nil
	}
	tx, _ := r.db.Read()
	health, err := catalog.CheckOn(tx, node.Node, catalog.SerfHealth)
	if err != nil {
		return err
	}
	otherMachine := hasOtherID(node, &m) && node.Address != m.Addr
	if otherMachine && health != nil && health.Status != catalog.Critical && r.nameConflict(node, since) {
		return errNameConflict(node, &m)
	}
	_, isServer := gossip.ServerOf(m)
	if err := r.removeReplacedServer(ctx, node, m, isServer); err != nil {
		return err
	}
	if !hasOtherID(node, &m) {
		return nil
	}
	if node.Address == m.Addr {
		// It is the same machine, so its services stay in the catalog.
		r.log.Info("a member was replaced: updating the id of its node", logging.KeyNode, m.Name, logging.KeyAddress, m.Addr,
			logging.KeyNodeID, m.Tags["id"], "old_node_id", node.ID)
		anonymous := *node
		anonymous.ID = ""
		_, err := r.apply(ctx, catalog.TypeRegister, &catalog.Registration{Node: anonymous, At: time.Now().Unix()})
		return err
	}
	r.log.Info("a member was replaced at another address: deregistering the old node", logging.KeyNode, m.Name,
		logging.KeyAddress, m.Addr, "old_address", node.Address)
	return r.deregister(ctx, node.Node)
}

// removeReplacedServer removes a node's server from Raft after a member with another id, at another
// address or without the server role has replaced it.
func (r *reconciler) removeReplacedServer(ctx context.Context, node *catalog.Node, m gossip.Member, isServer bool) error {
	if isServer && node.Address == m.Addr && !hasOtherID(node, &m) {
		return nil
	}
	tx, _ := r.db.Read()
	_, services, _, err := catalog.NodeServices(nil, tx, node.Node)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(services, func(s *catalog.Service) bool { return s.ID == serverServiceID })
	if i < 0 {
		return nil
	}
	if err := r.replacePeer(ctx, node.ID, net.JoinHostPort(node.Address, strconv.Itoa(services[i].Port))); err != nil || isServer {
		return err
	}
	_, err = r.apply(ctx, catalog.TypeDeregister, &catalog.Removal{Node: node.Node, ServiceID: serverServiceID})
	return err
}

func (r *reconciler) register(ctx context.Context, m gossip.Member, status, output string) error {
	reg := registration(m, r.dc, status, output)
	if status == catalog.Critical {
		reg.Service = nil // a failed server has not confirmed its tags
	}
	tx, _ := r.db.Read()
	known, err := catalog.NodeNamed(tx, m.Name)
	if err != nil {
		return err
	}
	if known != nil {
		// The agent of an existing node maintains its tagged addresses and metadata itself. A
		// failed agent has no new ones.
		reg.SkipNodeUpdate = status == catalog.Critical || known.ID == reg.Node.ID && known.Address == reg.Node.Address
		if known.Address == reg.Node.Address {
			reg.Node.TaggedAddresses, reg.Node.Meta = known.TaggedAddresses, known.Meta
		}
	}
	if done, err := catalog.Registered(tx, reg); done || err != nil {
		return err
	}
	reg.At = time.Now().Unix()
	if _, err = r.apply(ctx, catalog.TypeRegister, reg); err != nil {
		return err
	}
	r.log.Info("registered member", logging.KeyNode, m.Name, logging.KeyStatus, status)
	return nil
}

// clusterMembers leaves out the members of other clusters. self is the node id of this server.
func clusterMembers(members []gossip.Member, self string) []gossip.Member {
	i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Tags["id"] == self })
	if i < 0 || members[i].Tags["cluster"] == "" {
		return members
	}
	own := members[i].Tags["cluster"]
	return slices.DeleteFunc(slices.Clone(members), func(m gossip.Member) bool {
		return m.Tags["cluster"] != "" && m.Tags["cluster"] != own
	})
}

// currentMembers returns the members that determine the catalog. It leaves out:
//
//   - failed and left members whose node id, or name in another letter case, an alive member has:
//     a renamed agent would otherwise be registered under both names in turn;
//   - alive members that share their node id, until gossip reports the older name as failed.
func currentMembers(members []gossip.Member) []gossip.Member {
	ids, names := map[string]int{}, map[string]int{}
	for _, m := range members {
		if isAlive(&m) {
			ids[strings.ToLower(m.Tags["id"])]++
			names[strings.ToLower(m.Name)]++
		}
	}
	delete(ids, "")
	var list []gossip.Member
	for _, m := range members {
		sameID, sameName := ids[strings.ToLower(m.Tags["id"])], names[strings.ToLower(m.Name)]
		if isAlive(&m) && sameID < 2 || sameID == 0 && sameName == 0 {
			list = append(list, m)
		}
	}
	return list
}

func gossipAddress(m *gossip.Member) string {
	return net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port)))
}

func isAlive(m *gossip.Member) bool {
	return m.Status == gossip.StatusAlive || m.Status == gossip.StatusLeaving
}

// registration returns the catalog entries of a member: its node and, for a server, the service
// "consul".
func registration(m gossip.Member, dc, status, output string) *catalog.Registration {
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
		Checks: []*catalog.Check{serfCheck(status, output)},
	}
	if s, ok := gossip.ServerOf(m); ok {
		reg.Service = serverService(m, s)
	}
	return reg
}

func serfCheck(status, output string) *catalog.Check {
	return &catalog.Check{CheckID: catalog.SerfHealth, Name: "Serf Health Status", Status: status, Output: output}
}

// serverServiceID is the id and the name of the service that represents a server.
const serverServiceID = "consul"

func serverService(m gossip.Member, s gossip.Server) *catalog.Service {
	port := 0
	if ap, err := netip.ParseAddrPort(s.Addr); err == nil {
		port = int(ap.Port())
	}
	version, _, _ := strings.Cut(s.Build, ":")
	return &catalog.Service{
		ID: serverServiceID, Service: serverServiceID, Port: port,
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
}

func (r *reconciler) deregister(ctx context.Context, name string) error {
	tx, _ := r.db.Read()
	n, err := catalog.NodeNamed(tx, name)
	if err != nil || n == nil {
		return err
	}
	if _, err = r.apply(ctx, catalog.TypeDeregister, &catalog.Removal{Node: name}); err != nil {
		return err
	}
	r.log.Info("deregistered member", logging.KeyNode, name)
	return nil
}

// reap deregisters the nodes that gossip no longer knows: those with a serfHealth check, but without a
// member. Nodes that a client registered have no such check and stay, as do those of Raft peers. It reports
// whether it kept nodes whose members may still be found.
func (r *reconciler) reap(ctx context.Context, known map[string]bool) (absent bool, err error) {
	tx, _ := r.db.Read()
	checks, _, err := catalog.ChecksInState(nil, tx, "any")
	if err != nil {
		return false, err
	}
	early := time.Since(r.began) < absentTime
	for _, c := range checks {
		name := strings.ToLower(c.Node)
		switch {
		case c.CheckID != catalog.SerfHealth || known[name]:
		case early && !r.seen[name]:
			absent = true
		default:
			node, failed := catalog.NodeNamed(tx, c.Node)
			if failed == nil && !r.isRaftPeer(node) {
				failed = r.deregister(ctx, c.Node)
			}
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("reap node %s: %w", c.Node, failed))
				if cannotWrite(failed) {
					return absent, err
				}
			}
		}
	}
	return absent, err
}
