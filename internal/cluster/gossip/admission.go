package gossip

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// takeoverDelay is how long a failed agent's name stays reserved for it. Only then can another agent (another node
	// ID at another address) use the name.
	takeoverDelay = 30 * time.Second
	// adoptionDelay is how long a newly admitted server's cluster counts before the server's join event arrives.
	adoptionDelay = 10 * time.Second
	// inboundJoinDelay is how long an agent with join addresses rejects inbound joins from agents that belong to a
	// cluster. After that it accepts them, because its addresses may be wrong.
	inboundJoinDelay = time.Minute
	// lostPingVerifyInterval is the minimum time between two cluster verifications caused by a lost ping. A
	// verification costs as much as a regular push/pull, and packets are also lost for other reasons.
	lostPingVerifyInterval = time.Minute
)

// admission decides which agents are allowed to be members. memberlist calls it when this agent joins or is joined
// ([admission.NotifyMerge]; an error rejects the push/pull), and for every alive message ([admission.NotifyAlive]; an
// error rejects that member). memberlist returns the errors from the join, or logs them.
//
// memberlist holds its own lock during these calls, so admission must not call Serf. Instead it keeps an index of the
// members, which it updates from Serf's events.
type admission struct {
	kind           PoolKind
	name           string
	datacenter     string
	id             string
	hasJoinAddrs   bool
	otherPort      string // the port of the servers' other pool; empty if it is that of this one
	filter         *transport.Filter
	conflicts      *conflictTracker
	foreignServers watchable.Value[[]Server] // the most recently rejected servers of another cluster

	mu   sync.RWMutex
	self string // gossip address of this agent; empty before the pool runs
	// cluster is the local agent's cluster ID, if known. Otherwise that of the alive servers applies.
	cluster   string
	adopted   string // cluster of the last admitted server, as of adoptedAt
	adoptedAt time.Time
	byName    map[string]memberEntry // by lowercase name
	byID      map[string]string      // node ID to lowercase name, for alive members
	servers   map[string]string      // lowercase name to cluster, for alive servers that publish one
	// joining is the address that this agent is joining, or empty. rejection is why that join failed.
	joining   string
	rejection joinRejection
	// unverified holds the addresses of members whose cluster must be verified. verify (buffer of one) wakes the
	// goroutine that does so.
	unverified map[string]bool
	verify     chan struct{}
	// hasJoined records whether this agent has joined another one, or was joined, since it started.
	hasJoined bool
	started   time.Time
	// lostAt is when a member was last added to unverified because of a lost ping.
	lostAt time.Time
}

// memberEntry is the index entry of a member.
type memberEntry struct {
	name  string
	id    string
	addr  string
	alive bool
	since time.Time
	// datacenter and cluster are those that the member publishes.
	datacenter, cluster string
	// rival is the node ID of another alive member with this name, if both were admitted simultaneously. If this one
	// fails, the rival can use the name immediately.
	rival string
	// replaced is whether a server of another cluster has responded at the address; see markServerReplaced.
	replaced bool
}

// candidate is a member as another agent describes it.
type candidate struct {
	name, id, addr            string
	role, datacenter, cluster string
	member                    Member
}

// lowercaseName returns the name in the form used for comparisons.
func (c *candidate) lowercaseName() string { return strings.ToLower(c.name) }

func newAdmission(c Config, filter *transport.Filter, conflicts *conflictTracker) *admission {
	return &admission{
		kind:         c.Kind,
		name:         c.memberName(),
		datacenter:   c.Identity.Datacenter,
		id:           c.Identity.ID,
		hasJoinAddrs: c.HasJoinAddrs,
		otherPort:    c.distinctWANPort(),
		started:      time.Now(),
		cluster:      c.Identity.ClusterID,
		filter:       filter,
		conflicts:    conflicts,
		byName:       make(map[string]memberEntry),
		byID:         make(map[string]string),
		servers:      make(map[string]string),
		unverified:   make(map[string]bool),
		verify:       make(chan struct{}, 1),
	}
}

// decodeCandidate decodes a member. It fails for members that Serf itself would reject.
func decodeCandidate(n *memberlist.Node) (*candidate, error) {
	if len(n.Addr) != net.IPv4len && len(n.Addr) != net.IPv6len {
		return nil, fmt.Errorf("member %q rejected: invalid address length of %d bytes", n.Name, len(n.Addr))
	}
	if err := validateMemberName(n.Name); err != nil {
		return nil, fmt.Errorf("member rejected: name %w", err)
	}
	tags := decodeTags(n.Meta)
	return &candidate{
		name: n.Name, id: tags[tagID], addr: hostPort(n.Addr, n.Port),
		role: tags[tagRole], datacenter: tags[tagDatacenter], cluster: tags[tagCluster],
		member: Member{Name: n.Name, Addr: n.Addr.String(), Port: n.Port, Tags: tags, Status: StatusAlive},
	}, nil
}

// decodeTags decodes the tags in a member's metadata. Serf encodes them as a marker byte and a map in
// MessagePack. Metadata in another form has no tags.
func decodeTags(meta []byte) map[string]string {
	const packed = 255
	tags := make(map[string]string)
	if len(meta) > 0 && meta[0] == packed {
		if err := codec.NewDecoderBytes(meta[1:], &codec.MsgpackHandle{}).Decode(&tags); err != nil {
			return nil
		}
	}
	return tags
}

func hostPort(ip net.IP, port uint16) string {
	return net.JoinHostPort(ip.String(), strconv.Itoa(int(port)))
}

// NotifyMerge implements memberlist.MergeDelegate. It checks the members of the agent that this one
// joins, or that joins this one.
func (a *admission) NotifyMerge(nodes []*memberlist.Node) error {
	var alive, dead []*candidate
	for _, n := range nodes {
		c, err := decodeCandidate(n)
		switch {
		case n.State == memberlist.StateLeft: // its name is free
		case err != nil && n.State != memberlist.StateDead:
			return err
		case err != nil:
		case n.State == memberlist.StateDead:
			dead = append(dead, c)
		default:
			alive = append(alive, c)
		}
	}
	for _, c := range alive {
		if err := a.checkBelongsInPool(c); err != nil {
			return err
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.rejectEarlyInboundJoinLocked(alive...); err != nil {
		return err
	}
	if err := a.blockForeignClusterLocked(alive); err != nil {
		return err
	}
	if err := a.checkSelfConflictLocked(alive, dead); err != nil {
		return err
	}
	if len(alive) == 1 { // the other agent has no other members, so this is the decision about it
		if err := a.admitUnlessDuplicateLocked(alive[0]); err != nil {
			return err
		}
	}
	if a.joining != "" {
		a.filter.EndIsolation()
		a.conflicts.clearConflictsOfRejected(a.self)
	}
	a.hasJoined = true
	return nil
}

// NotifyAlive implements memberlist.AliveDelegate.
func (a *admission) NotifyAlive(n *memberlist.Node) error {
	c, err := decodeCandidate(n)
	if err != nil {
		return err
	}
	if err := a.checkBelongsInPool(c); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.rejectEarlyInboundJoinLocked(c); err != nil {
		return err
	}
	if err := a.blockForeignClusterLocked([]*candidate{c}); err != nil {
		return err
	}
	err = a.admitUnlessDuplicateLocked(c)
	if r := a.byName[c.lowercaseName()]; err != nil && r.alive && r.id != c.id {
		r.rival = c.id // other agents have admitted it, or have not reported it yet
		a.byName[c.lowercaseName()] = r
	}
	return err
}

// checkBelongsInPool rejects members that belong in the other kind of pool.
func (a *admission) checkBelongsInPool(c *candidate) error {
	_, port, _ := net.SplitHostPort(c.addr)
	wanName := c.role == api.RoleServer && strings.HasSuffix(strings.ToLower(c.name), "."+strings.ToLower(c.datacenter))
	switch {
	case a.kind == WAN && !wanName && c.datacenter != "":
		return fmt.Errorf("member %q at %s rejected: it is in the LAN pool of datacenter %q, not the WAN pool; join the WAN "+
			"port of a server in that datacenter (`ports.serf_wan`, default %d)", c.name, c.addr, c.datacenter, DefaultWANPort)
	case a.kind == LAN && wanName && port == a.otherPort:
		return fmt.Errorf("member %q at %s rejected: it is in the WAN pool; join an agent's LAN port (`ports.serf_lan`, "+
			"default %d), or join with -wan", c.name, c.addr, DefaultLANPort)
	case a.kind == LAN && c.datacenter != a.datacenter:
		return fmt.Errorf("member %q rejected: a LAN pool cannot span datacenters (it is in datacenter %q, but this agent is "+
			"in %q); fix `datacenter` or join with -wan",
			c.name, c.datacenter, a.datacenter)
	case a.kind == WAN && c.datacenter == "":
		return fmt.Errorf("member %q rejected: missing datacenter", c.name)
	}
	return nil
}

// rejectEarlyInboundJoinLocked rejects agents that belong to a cluster until this agent has joined its configured
// addresses. Such a cluster may be looking for the previous agent at this address, and this agent would become a member
// of the wrong cluster.
func (a *admission) rejectEarlyInboundJoinLocked(members ...*candidate) error {
	decided := a.kind == LAN && a.cluster != "" // blockForeignClusterLocked keeps other clusters out
	if decided || !a.hasJoinAddrs || a.hasJoined || a.joining != "" || time.Since(a.started) > inboundJoinDelay {
		return nil
	}
	for _, c := range members {
		if c.cluster != "" && !strings.EqualFold(c.name, a.name) {
			return fmt.Errorf("member %q at %s temporarily rejected: this agent is still trying to join the addresses in its "+
				"own configuration", c.name, c.addr)
		}
	}
	return nil
}

// blockForeignClusterLocked rejects members of another cluster and blocks their addresses. Without the block, an agent
// from another cluster that took over a member's address would respond to its probes, and the member would seem alive.
// Members without a cluster are admitted.
//
// Reports about a third agent may be stale, for example after its cluster was rebuilt. So this agent does not trust
// them, but contacts the member directly.
func (a *admission) blockForeignClusterLocked(members []*candidate) error {
	if a.kind == WAN {
		return a.rejectDuplicateDatacenterLocked(members)
	}
	ours := a.localClusterIDLocked()
	for _, c := range members {
		if ours == "" && c.role == api.RoleServer && c.addr != a.self {
			ours = c.cluster
		}
	}
	var (
		foreign *candidate
		others  []Server
	)
	lost := a.replacedClustersLocked(members)
	for _, c := range members {
		switch {
		case c.cluster == "" || ours == "" || c.addr == a.self:
		case lost[c.cluster] && c.role != api.RoleServer: // it has not noticed yet, or is dead; NotifyAlive rejects it
		case c.cluster != ours:
			holder, held := a.aliveNameAtAddrLocked(c)
			if held && c.addr != a.joining {
				a.scheduleClusterVerifyLocked(c.addr)
				// A client of a rebuilt cluster still lists the previous servers. The push/pull must succeed so that
				// their successors can refute the entries. NotifyAlive rejects each.
				if a.cluster == "" || c.role != api.RoleServer || len(members) == 1 {
					foreign = c
				}
				break
			}
			foreign = c
			a.filter.Block(c.addr)
			if server, ok := ServerFromMember(c.member); ok {
				if held {
					a.markServerReplacedLocked(holder)
				}
				others = append(others, server)
			}
		case c.role == api.RoleServer && !a.byName[c.lowercaseName()].alive:
			a.adopted, a.adoptedAt = ours, time.Now()
		}
	}
	if foreign == nil {
		return nil
	}
	if len(others) > 0 {
		a.foreignServers.Set(others)
	}
	if a.joining != "" {
		a.rejection = joinRejection{cluster: foreign.cluster}
	}
	return fmt.Errorf("member %q at %s rejected: clusters cannot be merged (it is in cluster %s, but this agent is in cluster "+
		"%s). Check the address. A server whose cluster has no data switches clusters automatically within "+
		"seconds. To move an agent that has data, export its KV data, stop it, empty its data_dir, and start it "+
		"with retry_join set to the other cluster",
		foreign.name, foreign.addr, shortClusterID(foreign.cluster), shortClusterID(ours))
}

// replacedClustersLocked returns the clusters all of whose servers in members have been replaced by members of this
// server's cluster. It is empty on a client agent.
func (a *admission) replacedClustersLocked(members []*candidate) (replacedClusterIDs map[string]bool) {
	for _, c := range members {
		if a.cluster == "" || c.role != api.RoleServer || c.cluster == a.cluster {
			continue
		}
		if replacedClusterIDs == nil {
			replacedClusterIDs = map[string]bool{}
		}
		_, held := a.aliveNameAtAddrLocked(c)
		soFar, seen := replacedClusterIDs[c.cluster]
		replacedClusterIDs[c.cluster] = (held || c.addr == a.self) && (soFar || !seen)
	}
	return replacedClusterIDs
}

// aliveNameAtAddrLocked returns the key of the alive member at the address of c. For a server, that member may have
// another name, as in a cluster that was rebuilt on the same addresses.
func (a *admission) aliveNameAtAddrLocked(c *candidate) (lowerName string, ok bool) {
	if r := a.byName[c.lowercaseName()]; r.alive && r.addr == c.addr {
		return c.lowercaseName(), true
	}
	if c.role == api.RoleServer {
		for lowerName, r := range a.byName {
			if r.alive && r.addr == c.addr {
				return lowerName, true
			}
		}
	}
	return "", false
}

// rejectDuplicateDatacenterLocked rejects members whose datacenter has the same name as another one. Requests for that
// name could reach either of the two.
func (a *admission) rejectDuplicateDatacenterLocked(members []*candidate) error {
	for _, c := range members {
		if c.cluster == "" {
			continue
		}
		differs := func(datacenter, cluster string) bool {
			return cluster != "" && cluster != c.cluster && strings.EqualFold(datacenter, c.datacenter)
		}
		taken := c.addr != a.self && differs(a.datacenter, a.cluster)
		for _, r := range a.byName {
			taken = taken || r.alive && r.addr != c.addr && r.addr != a.self && differs(r.datacenter, r.cluster)
		}
		if taken {
			return fmt.Errorf("member %q at %s rejected: datacenter name %q is used by both its cluster (%s) and another "+
				"cluster. Each federated datacenter needs a unique name. To rename one, export its KV data, stop its "+
				"agents, empty their data_dir, and start them with a different `datacenter`", c.name, c.addr, c.datacenter, shortClusterID(c.cluster))
		}
	}
	return nil
}

func (a *admission) scheduleClusterVerifyLocked(addr string) {
	a.unverified[addr] = true
	select {
	case a.verify <- struct{}{}:
	default: // the goroutine has already been woken
	}
}

// markServerReplaced records on a client agent that a server from another cluster has taken over an alive server's
// address, so that the old server no longer determines this agent's cluster. The result is the same as when gossip
// detects the failure, which can take half a minute.
func (a *admission) markServerReplaced(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.markServerReplacedLocked(strings.ToLower(name))
}

func (a *admission) markServerReplacedLocked(lowerName string) {
	r := a.byName[lowerName]
	if a.cluster != "" || !r.alive || r.replaced {
		return
	}
	r.replaced = true
	a.byName[lowerName] = r
	delete(a.servers, lowerName)
	a.scheduleVerifyReplacedServersLocked()
}

// scheduleVerifyReplacedServers schedules a push/pull with the successors of replaced servers, unless this agent still
// has another server from their cluster. It reports whether there are any.
func (a *admission) scheduleVerifyReplacedServers() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.scheduleVerifyReplacedServersLocked()
}

func (a *admission) scheduleVerifyReplacedServersLocked() (found bool) {
	ours := a.localClusterIDLocked()
	for _, r := range a.byName {
		if r.replaced && (ours == "" || r.cluster != ours) {
			a.scheduleClusterVerifyLocked(r.addr)
			found = true
		}
	}
	return found
}

// verifyClusterAfterLostPing records that a member did not respond to a UDP ping. If an agent from another cluster has
// taken over the address, it ignores pings but accepts connections, so the member would seem alive until its cluster is
// verified.
func (a *admission) verifyClusterAfterLostPing(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.byName[strings.ToLower(name)]
	if a.kind == WAN || a.filter.IsIsolated() || !r.alive || time.Since(a.lostAt) < lostPingVerifyInterval {
		return
	}
	a.lostAt = time.Now()
	a.scheduleClusterVerifyLocked(r.addr)
}

// takeUnverifiedAddrs returns the addresses of the members to verify, and removes them from the list.
func (a *admission) takeUnverifiedAddrs() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	addrs := slices.Sorted(maps.Keys(a.unverified))
	clear(a.unverified)
	return addrs
}

// localClusterIDLocked returns the cluster of this agent, or "" if it is unknown.
func (a *admission) localClusterIDLocked() string {
	if a.cluster != "" {
		return a.cluster
	}
	for _, cluster := range a.servers {
		return cluster
	}
	if time.Since(a.adoptedAt) < adoptionDelay {
		return a.adopted
	}
	return ""
}

// confirmedClusterID returns the cluster of this agent or of the alive servers, or "". It ignores
// servers that were admitted but whose event has not arrived.
func (a *admission) confirmedClusterID() string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if a.cluster != "" {
		return a.cluster
	}
	for _, cluster := range a.servers {
		return cluster
	}
	return ""
}

// shortClusterID returns the first characters of a cluster id, which distinguish it from others.
func shortClusterID(id string) string { return id[:min(len(id), 8)] }

// checkSelfConflictLocked rejects a pool in which another agent has this agent's name or node ID: the first agent keeps
// it. An agent has joined only when the peer lists it, so a join is also rejected while the peer lists a dead agent
// with this name.
func (a *admission) checkSelfConflictLocked(alive, dead []*candidate) error {
	var other *candidate
	for _, c := range alive {
		switch sameName := strings.EqualFold(c.name, a.name); {
		case sameName && c.addr == a.self:
			return nil // this agent, perhaps in its state before a restart
		case sameName:
			other = c
		case c.id != "" && c.id == a.id && c.addr != a.self:
			return a.rejectLocalIDConflictLocked(c)
		}
	}
	if other != nil {
		return a.rejectLocalNameConflictLocked(other)
	}
	for _, c := range dead {
		if a.joining != "" && strings.EqualFold(c.name, a.name) && c.addr != a.self && c.id != a.id {
			a.rejection = joinRejection{holder: c.addr, dead: true}
			return fmt.Errorf("node name %q belongs to the failed agent at %s and is reserved for %s in case that agent recovers",
				a.name, c.addr, takeoverDelay)
		}
	}
	return nil
}

// rejectLocalNameConflictLocked rejects another alive agent that has this agent's name. During an outbound join, this
// agent is the second one, and the rejection is why the join fails.
func (a *admission) rejectLocalNameConflictLocked(c *candidate) error {
	if a.joining != "" {
		conflict := NameConflict{Name: a.name, Holder: c.addr, Rejected: a.self, SameID: c.id == a.id}
		a.rejection = joinRejection{holder: c.addr, conflict: conflict}
		return conflict
	}
	conflict := NameConflict{Name: c.name, Holder: a.self, Rejected: c.addr, SameID: c.id == a.id}
	a.conflicts.record(conflict)
	return conflict
}

// admitUnlessDuplicateLocked rejects a member that has the name or node ID of another alive member, and admits it
// otherwise.
func (a *admission) admitUnlessDuplicateLocked(c *candidate) error {
	sameName := strings.EqualFold(c.name, a.name)
	switch {
	case c.addr == a.self && !sameName && a.cluster != "" && c.cluster != "" && c.cluster != a.cluster:
		return fmt.Errorf("member %q at %s rejected: this agent now uses that address and belongs to a different cluster", c.name, c.addr)
	case a.self == "" || c.addr == a.self:
		return nil // this agent, perhaps in its state before a restart
	case sameName:
		return a.rejectLocalNameConflictLocked(c)
	case c.id != "" && c.id == a.id:
		return a.rejectLocalIDConflictLocked(c)
	}
	if owner, ok := a.byID[c.id]; ok && c.id != "" && owner != c.lowercaseName() && a.byName[owner].addr != c.addr {
		return fmt.Errorf("member %q at %s rejected: node ID %s is already used by %q: %s",
			c.name, c.addr, c.id, a.byName[owner].name, duplicateIDHint)
	}
	r, ok := a.byName[c.lowercaseName()]
	switch {
	case !ok || r.addr == c.addr:
	case r.alive:
		conflict := NameConflict{Name: c.name, Holder: r.addr, Rejected: c.addr, SameID: c.id == r.id}
		a.conflicts.record(conflict)
		return conflict
	case r.id != c.id && r.id != "" && r.rival != c.id && time.Since(r.since) < takeoverDelay:
		return fmt.Errorf("member %q at %s temporarily rejected: its name belongs to the agent at %s. That agent failed less "+
			"than %s ago and may recover",
			c.name, c.addr, r.addr, takeoverDelay)
	}
	a.filter.Unblock(c.addr)
	a.conflicts.clearConflictsOfRejected(c.addr)
	return nil
}

func (a *admission) rejectLocalIDConflictLocked(c *candidate) error {
	if a.joining != "" {
		a.rejection = joinRejection{duplicateID: true}
	}
	return fmt.Errorf("member %q at %s rejected: node ID %s is already used by this agent: %s", c.name, c.addr, c.id, duplicateIDHint)
}

// duplicateIDHint is the advice for two agents with the same node ID.
const duplicateIDHint = "one agent's data_dir was cloned from the other; stop the clone, empty its entire data_dir, and restart it"

// joinRejection is the reason why a join failed because of this agent's name, node id or cluster.
type joinRejection struct {
	holder      string // gossip address of the agent with this agent's name
	dead        bool   // whether the holder has failed
	conflict    NameConflict
	cluster     string // cluster of the other agent
	duplicateID bool   // whether another alive agent has this agent's node id
}

// reasonCode returns the Reason for an [AddressError]. It is empty if an alive agent has the name, because
// [Pool.NameConflicts] reports that.
func (r joinRejection) reasonCode() string {
	switch {
	case r.cluster != "":
		return api.RejectedOtherCluster
	case r.duplicateID:
		return api.RejectedCopiedData
	case r.dead:
		return api.RejectedNameReserved
	}
	return ""
}

// beginOutboundJoin records that this agent is joining the one at addr. finish clears that record and returns the
// reason if the join was rejected.
func (a *admission) beginOutboundJoin(addr string) (finish func() joinRejection) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.joining, a.rejection = addr, joinRejection{}
	return func() joinRejection {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.joining = ""
		return a.rejection
	}
}

// updateMemberIndex updates the index.
func (a *admission) updateMemberIndex(event serf.EventType, m *serf.Member) {
	id, key := m.Tags[tagID], strings.ToLower(m.Name)
	a.mu.Lock()
	defer a.mu.Unlock()
	old, known := a.byName[key]
	if known && old.name != m.Name && old.alive && event != serf.EventMemberJoin {
		return // an event for an agent whose name differed in case
	}
	if known && a.byID[old.id] == key {
		delete(a.byID, old.id)
	}
	delete(a.servers, key)
	switch event {
	case serf.EventMemberReap, serf.EventMemberLeave: // the name is free
		delete(a.byName, key)
		return
	case serf.EventMemberFailed:
		a.byName[key] = memberEntry{name: m.Name, id: id, addr: memberAddr(m), since: time.Now(), rival: old.rival}
		return
	default: // the member is alive
	}
	a.byName[key] = memberEntry{
		name: m.Name, id: id, addr: memberAddr(m), alive: true, since: time.Now(),
		datacenter: m.Tags[tagDatacenter], cluster: m.Tags[tagCluster],
	}
	if id != "" {
		a.byID[id] = key
	}
	if cluster := m.Tags[tagCluster]; cluster != "" && m.Tags[tagRole] == api.RoleServer {
		a.servers[key], a.adopted = cluster, ""
	}
}

// memberCount returns the number of alive and failed members.
func (a *admission) memberCount() int {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return len(a.byName)
}

// lookupNameHolder implements [Pool.LookupNameHolder].
func (a *admission) lookupNameHolder(name string) (id, address string, alive bool) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	r := a.byName[strings.ToLower(name)]
	address, _, _ = net.SplitHostPort(r.addr)
	return r.id, address, r.alive
}

func (a *admission) setLocalAddress(addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.self = addr
}

// localAddress returns the gossip address of this agent, or "" before the pool runs.
func (a *admission) localAddress() string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.self
}

func (a *admission) setClusterID(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cluster = id
}

func memberAddr(m *serf.Member) string { return hostPort(m.Addr, m.Port) }

// reconnectOverride applies the rc_tm tag, with which a member sets how long it stays in the member list after it has
// failed.
type reconnectOverride struct{}

// ReconnectTimeout implements serf.ReconnectTimeoutOverrider.
func (reconnectOverride) ReconnectTimeout(m *serf.Member, timeout time.Duration) time.Duration {
	if d, err := time.ParseDuration(m.Tags[tagReconnect]); err == nil && d > 0 {
		return d
	}
	return timeout
}
