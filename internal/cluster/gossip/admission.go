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

	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// takeoverDelay is how long the name of a failed agent is reserved for it. Only then may
	// another agent (another node id at another address) use the name.
	takeoverDelay = 30 * time.Second
	// adoptionDelay is how long the cluster of a server that was just admitted counts before the
	// server's join event arrives.
	adoptionDelay = 10 * time.Second
	// ownJoinsFirst is how long an agent with addresses to join refuses joins by agents of a
	// cluster. After that it accepts them, because its addresses may be wrong.
	ownJoinsFirst = time.Minute
	// lostPingPause is the least time between two members whose cluster is verified because of a
	// lost ping. The verification costs as much as a regular exchange of all members, and packets
	// are also lost for other reasons.
	lostPingPause = time.Minute
)

// admission decides which agents may be members. memberlist calls it when this agent joins or is
// joined ([admission.NotifyMerge]; an error refuses the exchange), and for every message that a
// member is alive ([admission.NotifyAlive]; an error refuses that member). memberlist returns the
// errors from the join, or logs them.
//
// memberlist holds its own lock during these calls, so admission must not call serf. It keeps an
// index of the members instead, which it updates from Serf's events.
type admission struct {
	kind       Kind
	name       string
	datacenter string
	id         string
	joins      bool
	otherPort  string // the port of the servers' other pool; empty if it is that of this one
	filter     *transport.Filter
	conflicts  *conflicts
	others     watchable.Value[[]Server] // servers of another cluster that were refused last

	mu   sync.RWMutex
	self string // gossip address of this agent; empty before the pool runs
	// cluster is the cluster of this agent if it is known. Otherwise the cluster of the alive
	// servers counts.
	cluster   string
	adopted   string // cluster of the server that was admitted last, at adoptedAt
	adoptedAt time.Time
	byName    map[string]memberEntry // by name in lower case
	byID      map[string]string      // node id to name in lower case, of alive members
	servers   map[string]string      // name in lower case to cluster, of alive servers that publish one
	// asked is the address that this agent is joining, or empty. refusal is the reason why that
	// failed.
	asked   string
	refusal joinRefusal
	// unverified are the addresses of members whose cluster has to be verified. verify (size 1) wakes
	// the goroutine that does it.
	unverified map[string]bool
	verify     chan struct{}
	// met records whether this agent has joined another one, or was joined, since it started.
	met   bool
	began time.Time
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
	// rival is the node id of another alive member with this name, if both were admitted at the
	// same moment. If this one fails, the rival may use the name at once.
	rival string
	// replaced is whether a server of another cluster has responded at the address; see markReplaced.
	replaced bool
}

// candidate is a member as another agent describes it.
type candidate struct {
	name, id, addr            string
	role, datacenter, cluster string
	member                    Member
}

// key returns the name in the form in which names are compared.
func (c *candidate) key() string { return strings.ToLower(c.name) }

func newAdmission(c Config, filter *transport.Filter, conflicts *conflicts) *admission {
	return &admission{
		kind:       c.Kind,
		name:       c.memberName(),
		datacenter: c.Identity.Datacenter,
		id:         c.Identity.ID,
		joins:      c.Joins,
		otherPort:  c.otherPort(),
		began:      time.Now(),
		cluster:    c.Identity.ClusterID,
		filter:     filter,
		conflicts:  conflicts,
		byName:     make(map[string]memberEntry),
		byID:       make(map[string]string),
		servers:    make(map[string]string),
		unverified: make(map[string]bool),
		verify:     make(chan struct{}, 1),
	}
}

// candidateOf decodes a member. It fails for members that serf itself would refuse.
func candidateOf(n *memberlist.Node) (*candidate, error) {
	if len(n.Addr) != net.IPv4len && len(n.Addr) != net.IPv6len {
		return nil, fmt.Errorf("member %q refused: its address has %d bytes", n.Name, len(n.Addr))
	}
	if err := checkName(n.Name); err != nil {
		return nil, fmt.Errorf("member refused: name %w", err)
	}
	tags := tagsOf(n.Meta)
	return &candidate{
		name: n.Name, id: tags[tagID], addr: hostPort(n.Addr, n.Port),
		role: tags[tagRole], datacenter: tags[tagDatacenter], cluster: tags[tagCluster],
		member: Member{Name: n.Name, Addr: n.Addr.String(), Port: n.Port, Tags: tags, Status: StatusAlive},
	}, nil
}

// tagsOf decodes the tags in a member's metadata. Serf encodes them as a marker byte and a map in
// MessagePack. Metadata in another form has no tags.
func tagsOf(meta []byte) map[string]string {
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
	var living, dead []*candidate
	for _, n := range nodes {
		c, err := candidateOf(n)
		switch {
		case n.State == memberlist.StateLeft: // its name is free
		case err != nil && n.State != memberlist.StateDead:
			return err
		case err != nil:
		case n.State == memberlist.StateDead:
			dead = append(dead, c)
		default:
			living = append(living, c)
		}
	}
	for _, c := range living {
		if err := a.checkKind(c); err != nil {
			return err
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.checkEarlyLocked(living...); err != nil {
		return err
	}
	if err := a.checkClusterLocked(living); err != nil {
		return err
	}
	if err := a.checkSelfLocked(living, dead); err != nil {
		return err
	}
	if len(living) == 1 { // the other agent has no other members, so this is the decision about it
		if err := a.admitLocked(living[0]); err != nil {
			return err
		}
	}
	if a.asked != "" {
		a.filter.Reconnect()
		a.conflicts.resolve(a.self)
	}
	a.met = true
	return nil
}

// NotifyAlive implements memberlist.AliveDelegate.
func (a *admission) NotifyAlive(n *memberlist.Node) error {
	c, err := candidateOf(n)
	if err != nil {
		return err
	}
	if err := a.checkKind(c); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.checkEarlyLocked(c); err != nil {
		return err
	}
	if err := a.checkClusterLocked([]*candidate{c}); err != nil {
		return err
	}
	err = a.admitLocked(c)
	if r := a.byName[c.key()]; err != nil && r.alive && r.id != c.id {
		r.rival = c.id // other agents have admitted it, or have not reported it yet
		a.byName[c.key()] = r
	}
	return err
}

// checkKind refuses members that belong into another kind of pool.
func (a *admission) checkKind(c *candidate) error {
	_, port, _ := net.SplitHostPort(c.addr)
	wanName := c.role == roleServer && strings.HasSuffix(strings.ToLower(c.name), "."+strings.ToLower(c.datacenter))
	switch {
	case a.kind == WAN && !wanName && c.datacenter != "":
		return fmt.Errorf("member %q at %s refused: it is in the LAN pool of datacenter %q, and the WAN pool is for servers: "+
			"join the WAN port of a server there (`ports.serf_wan`, by default %d)", c.name, c.addr, c.datacenter, DefaultWANPort)
	case a.kind == LAN && wanName && port == a.otherPort:
		return fmt.Errorf("member %q at %s refused: it is in the WAN pool: "+
			"join the LAN port of an agent (`ports.serf_lan`, by default %d), or join with -wan", c.name, c.addr, DefaultLANPort)
	case a.kind == LAN && c.datacenter != a.datacenter:
		return fmt.Errorf("member %q refused: its datacenter is %q, this agent's is %q: "+
			"the LAN pool holds the agents of one datacenter (correct `datacenter`, or join with -wan)",
			c.name, c.datacenter, a.datacenter)
	case a.kind == WAN && c.datacenter == "":
		return fmt.Errorf("member %q refused: it has no datacenter", c.name)
	}
	return nil
}

// checkEarlyLocked refuses the agents of a cluster until this agent has joined the addresses in its
// configuration. Such a cluster may look for the previous agent at this address, and this agent
// would become a member of the wrong cluster.
func (a *admission) checkEarlyLocked(members ...*candidate) error {
	decided := a.kind == LAN && a.cluster != "" // checkClusterLocked keeps other clusters out
	if decided || !a.joins || a.met || a.asked != "" || time.Since(a.began) > ownJoinsFirst {
		return nil
	}
	for _, c := range members {
		if c.cluster != "" && !strings.EqualFold(c.name, a.name) {
			return fmt.Errorf("member %q at %s refused for now: "+
				"this agent first joins the addresses in its configuration", c.name, c.addr)
		}
	}
	return nil
}

// checkClusterLocked refuses members of another cluster, and blocks their addresses. Without the
// block, an agent of another cluster that took over the address of a member would answer its
// probes, and the member would seem alive. Members without a cluster are admitted.
//
// Reports about a third agent may be out of date, for example after its cluster was rebuilt. So
// this agent does not act on them, but asks the member itself.
func (a *admission) checkClusterLocked(members []*candidate) error {
	if a.kind == WAN {
		return a.checkDatacentersLocked(members)
	}
	ours := a.clusterLocked()
	for _, c := range members {
		if ours == "" && c.role == roleServer && c.addr != a.self {
			ours = c.cluster
		}
	}
	var (
		foreign *candidate
		others  []Server
	)
	lost := a.lostClustersLocked(members)
	for _, c := range members {
		switch {
		case c.cluster == "" || ours == "" || c.addr == a.self:
		case lost[c.cluster] && c.role != roleServer: // it has not noticed yet, or is dead; NotifyAlive rejects it
		case c.cluster != ours:
			holder, held := a.aliveAtLocked(c)
			if held && c.addr != a.asked {
				a.verifyLocked(c.addr)
				// A client of a rebuilt cluster still lists the previous servers. The exchange must
				// succeed, so that their successors can refute the entries. NotifyAlive rejects each.
				if a.cluster == "" || c.role != roleServer || len(members) == 1 {
					foreign = c
				}
				break
			}
			foreign = c
			a.filter.Block(c.addr)
			if server, ok := ServerOf(c.member); ok {
				if held {
					a.markReplacedLocked(holder)
				}
				others = append(others, server)
			}
		case c.role == roleServer && !a.byName[c.key()].alive:
			a.adopted, a.adoptedAt = ours, time.Now()
		}
	}
	if foreign == nil {
		return nil
	}
	if len(others) > 0 {
		a.others.Set(others)
	}
	if a.asked != "" {
		a.refusal = joinRefusal{cluster: foreign.cluster}
	}
	return fmt.Errorf("member %q at %s refused: it is in cluster %s, this agent in cluster %s: two clusters do not merge "+
		"(check the address; a server whose own cluster has no data gives it up and joins automatically within seconds; "+
		"to move an agent with data, export its keys, stop it, empty its data_dir, "+
		"and start it with the other cluster's retry_join)",
		foreign.name, foreign.addr, shortID(foreign.cluster), shortID(ours))
}

// lostClustersLocked returns the clusters all of whose servers in members have been replaced by members of this
// server's cluster. It is empty on a client agent.
func (a *admission) lostClustersLocked(members []*candidate) (lost map[string]bool) {
	for _, c := range members {
		if a.cluster == "" || c.role != roleServer || c.cluster == a.cluster {
			continue
		}
		if lost == nil {
			lost = map[string]bool{}
		}
		_, held := a.aliveAtLocked(c)
		soFar, seen := lost[c.cluster]
		lost[c.cluster] = (held || c.addr == a.self) && (soFar || !seen)
	}
	return lost
}

// aliveAtLocked returns the key of the alive member at the address of c. For a server, that member may have another
// name, as in a cluster that was rebuilt on the same addresses.
func (a *admission) aliveAtLocked(c *candidate) (key string, ok bool) {
	if r := a.byName[c.key()]; r.alive && r.addr == c.addr {
		return c.key(), true
	}
	if c.role == roleServer {
		for key, r := range a.byName {
			if r.alive && r.addr == c.addr {
				return key, true
			}
		}
	}
	return "", false
}

// checkDatacentersLocked refuses members whose datacenter has the name of another one. Requests with this name would
// reach either of the two.
func (a *admission) checkDatacentersLocked(members []*candidate) error {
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
			return fmt.Errorf("member %q at %s refused: there are two datacenters with the name %q, its cluster %s and another one: "+
				"datacenters in one WAN pool need different names (export the keys of one, stop its agents, empty their data_dir, "+
				"and start them with another `datacenter`)", c.name, c.addr, c.datacenter, shortID(c.cluster))
		}
	}
	return nil
}

func (a *admission) verifyLocked(addr string) {
	a.unverified[addr] = true
	select {
	case a.verify <- struct{}{}:
	default: // the goroutine has already been woken
	}
}

// markReplaced records on a client agent that a server of another cluster has taken over the address of
// an alive server, which then no longer counts for this agent's cluster. The result is the same as when
// gossip detects the failure, which can take half a minute.
func (a *admission) markReplaced(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.markReplacedLocked(strings.ToLower(name))
}

func (a *admission) markReplacedLocked(key string) {
	r := a.byName[key]
	if a.cluster != "" || !r.alive || r.replaced {
		return
	}
	r.replaced = true
	a.byName[key] = r
	delete(a.servers, key)
	a.verifyReplacedLocked()
}

// verifyReplaced schedules an exchange with the successors of replaced servers, unless this agent still
// has another server of their cluster. It reports whether there are any.
func (a *admission) verifyReplaced() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.verifyReplacedLocked()
}

func (a *admission) verifyReplacedLocked() (found bool) {
	ours := a.clusterLocked()
	for _, r := range a.byName {
		if r.replaced && (ours == "" || r.cluster != ours) {
			a.verifyLocked(r.addr)
			found = true
		}
	}
	return found
}

// lostPing records that a member did not answer a ping over UDP. If an agent of another cluster has
// taken over the address, it ignores pings but accepts connections, so that the member would seem
// alive until its cluster is verified.
func (a *admission) lostPing(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.byName[strings.ToLower(name)]
	if a.kind == WAN || a.filter.Isolated() || !r.alive || time.Since(a.lostAt) < lostPingPause {
		return
	}
	a.lostAt = time.Now()
	a.verifyLocked(r.addr)
}

// takeUnverified returns the addresses of the members to verify, and removes them from the list.
func (a *admission) takeUnverified() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	addrs := slices.Sorted(maps.Keys(a.unverified))
	clear(a.unverified)
	return addrs
}

// clusterLocked returns the cluster of this agent, or "" if it is unknown.
func (a *admission) clusterLocked() string {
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

// confirmedCluster returns the cluster of this agent or of the alive servers, or "". It ignores
// servers that were admitted but whose event has not arrived.
func (a *admission) confirmedCluster() string {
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

// shortID returns the first characters of a cluster id, which distinguish it from others.
func shortID(id string) string { return id[:min(len(id), 8)] }

// checkSelfLocked refuses a pool in which another agent has this agent's name or node id: the first
// agent keeps it. An agent has joined only when the other side lists it, so checkSelfLocked also
// refuses a join while the other side lists a dead agent with this name.
func (a *admission) checkSelfLocked(living, dead []*candidate) error {
	var other *candidate
	for _, c := range living {
		switch own := strings.EqualFold(c.name, a.name); {
		case own && c.addr == a.self:
			return nil // this agent, perhaps in its state before a restart
		case own:
			other = c
		case c.id != "" && c.id == a.id && c.addr != a.self:
			return a.ownIDTakenLocked(c)
		}
	}
	if other != nil {
		return a.ownNameTakenLocked(other)
	}
	for _, c := range dead {
		if a.asked != "" && strings.EqualFold(c.name, a.name) && c.addr != a.self && c.id != a.id {
			a.refusal = joinRefusal{holder: c.addr, dead: true}
			return fmt.Errorf("the name %q belonged to the agent at %s until it failed, "+
				"and is reserved for %s in case that agent returns",
				a.name, c.addr, takeoverDelay)
		}
	}
	return nil
}

// ownNameTakenLocked refuses another alive agent with this agent's name. During a join, this agent
// is the second one, and the refusal is the reason why the join fails.
func (a *admission) ownNameTakenLocked(c *candidate) error {
	if a.asked != "" {
		conflict := NameConflict{Name: a.name, Holder: c.addr, Refused: a.self, SameID: c.id == a.id}
		a.refusal = joinRefusal{holder: c.addr, conflict: conflict}
		return conflict
	}
	conflict := NameConflict{Name: c.name, Holder: a.self, Refused: c.addr, SameID: c.id == a.id}
	a.conflicts.record(conflict)
	return conflict
}

// admitLocked decides about one member. It refuses a member that has the name or the node id of
// another alive member.
func (a *admission) admitLocked(c *candidate) error {
	own := strings.EqualFold(c.name, a.name)
	switch {
	case c.addr == a.self && !own && a.cluster != "" && c.cluster != "" && c.cluster != a.cluster:
		return fmt.Errorf("member %q at %s refused: this agent has replaced it, and is in another cluster", c.name, c.addr)
	case a.self == "" || c.addr == a.self:
		return nil // this agent, perhaps in its state before a restart
	case own:
		return a.ownNameTakenLocked(c)
	case c.id != "" && c.id == a.id:
		return a.ownIDTakenLocked(c)
	}
	if owner, ok := a.byID[c.id]; ok && c.id != "" && owner != c.key() && a.byName[owner].addr != c.addr {
		return fmt.Errorf("member %q at %s refused: it has the node id %s of %q: %s",
			c.name, c.addr, c.id, a.byName[owner].name, copiedID)
	}
	r, ok := a.byName[c.key()]
	switch {
	case !ok || r.addr == c.addr:
	case r.alive:
		conflict := NameConflict{Name: c.name, Holder: r.addr, Refused: c.addr, SameID: c.id == r.id}
		a.conflicts.record(conflict)
		return conflict
	case r.id != c.id && r.id != "" && r.rival != c.id && time.Since(r.since) < takeoverDelay:
		return fmt.Errorf("member %q at %s refused for now: "+
			"the agent of that name at %s failed less than %s ago and may return",
			c.name, c.addr, r.addr, takeoverDelay)
	}
	a.filter.Unblock(c.addr)
	a.conflicts.resolve(c.addr)
	return nil
}

func (a *admission) ownIDTakenLocked(c *candidate) error {
	if a.asked != "" {
		a.refusal = joinRefusal{copied: true}
	}
	return fmt.Errorf("member %q at %s refused: it has this agent's node id %s: %s", c.name, c.addr, c.id, copiedID)
}

// copiedID is the advice for two agents with one node id.
const copiedID = "one of the two runs on a copy of the other's data_dir: " +
	"stop the copy, empty its whole data_dir, and restart it"

// joinRefusal is the reason why a join failed because of this agent's name, node id or cluster.
type joinRefusal struct {
	holder   string // gossip address of the agent with this agent's name
	dead     bool   // whether the holder has failed
	conflict NameConflict
	cluster  string // cluster of the other agent
	copied   bool   // whether another alive agent has this agent's node id
}

// reason returns the value for [AddressError]. It is empty if an alive agent has the name, because
// [Pool.NameConflicts] reports that.
func (r joinRefusal) reason() string {
	switch {
	case r.cluster != "":
		return RefusedOtherCluster
	case r.copied:
		return RefusedCopiedData
	case r.dead:
		return RefusedNameKept
	}
	return ""
}

// ask records that this agent joins the one at addr. The returned function ends that, and returns
// the reason if the join was refused.
func (a *admission) ask(addr string) (answer func() joinRefusal) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asked, a.refusal = addr, joinRefusal{}
	return func() joinRefusal {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.asked = ""
		return a.refusal
	}
}

// observe updates the index with an event.
func (a *admission) observe(event serf.EventType, m *serf.Member) {
	id, key := m.Tags[tagID], strings.ToLower(m.Name)
	a.mu.Lock()
	defer a.mu.Unlock()
	old, known := a.byName[key]
	if known && old.name != m.Name && old.alive && event != serf.EventMemberJoin {
		return // the event of an agent whose name had other letter case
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
	if cluster := m.Tags[tagCluster]; cluster != "" && m.Tags[tagRole] == roleServer {
		a.servers[key], a.adopted = cluster, ""
	}
}

// size returns the number of alive and failed members.
func (a *admission) size() int {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return len(a.byName)
}

// holder implements [Pool.Holder].
func (a *admission) holder(name string) (id, address string, alive bool) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	r := a.byName[strings.ToLower(name)]
	address, _, _ = net.SplitHostPort(r.addr)
	return r.id, address, r.alive
}

// setSelf sets the gossip address of this agent.
func (a *admission) setSelf(addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.self = addr
}

// address returns the gossip address of this agent, or "" before the pool runs.
func (a *admission) address() string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.self
}

// setCluster sets the cluster of this agent.
func (a *admission) setCluster(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cluster = id
}

func memberAddr(m *serf.Member) string { return hostPort(m.Addr, m.Port) }

// reconnectOverride applies the rc_tm tag, with which a member sets how long it stays in the list
// of members after it failed.
type reconnectOverride struct{}

// ReconnectTimeout implements serf.ReconnectTimeoutOverrider.
func (reconnectOverride) ReconnectTimeout(m *serf.Member, timeout time.Duration) time.Duration {
	if d, err := time.ParseDuration(m.Tags[tagReconnect]); err == nil && d > 0 {
		return d
	}
	return timeout
}
