package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-metrics"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/keyring"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/serflog"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// eventBuffer is how many events Serf may be ahead of consumeSerfEvents. If the buffer is full and a snapshot file
	// is in use, Serf drops events.
	eventBuffer = 4096
	// minQueueDepth lets serf's message queues grow with the cluster.
	minQueueDepth = 4096
	// nameReclaim is the time after which the name of a failed member may return from another
	// address. It can be short, because admission keeps other agents from using the name.
	nameReclaim = time.Millisecond
)

// Pool is this agent's membership in one gossip pool. Build it with [New] and run it with [Pool.Run]. All methods are
// safe for concurrent use at any time. While the pool is not running, methods that need it fail with
// failure.Unavailable, and methods that report state return zero values.
type Pool struct {
	cfg     Config
	log     *slog.Logger
	started atomic.Bool
	events  chan serf.Event
	// leaving (buffer of one) is full during a Leave and during shutdown, which must not overlap: memberlist panics if
	// it is shut down while leaving. It is not a mutex, so that the wait can be canceled by a context and works with
	// the fake time of tests.
	leaving chan struct{}

	members    *membership
	tags       *localTags
	admission  *admission
	conflicts  *conflictTracker
	rejections *rejectionTracker
	filter     *transport.Filter
	resolver   *resolver
	joiner     *joiner
	prober     *prober
	keys       *keyringClient
}

// New checks cfg and returns a pool that does not run yet. It opens nothing.
func New(cfg Config) (*Pool, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.BindAddr == "" {
		cfg.BindAddr = "0.0.0.0"
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	members := &membership{kind: cfg.Kind, self: cfg.memberName()}
	filter, conflicts := &transport.Filter{}, newConflictTracker(cfg.Logger)
	admission := newAdmission(cfg, filter, conflicts)
	resolver := &resolver{members: members, lookup: cfg.LookupIP, port: cfg.BindPort}
	return &Pool{
		cfg:        cfg,
		log:        cfg.Logger,
		events:     make(chan serf.Event, eventBuffer),
		leaving:    make(chan struct{}, 1),
		members:    members,
		tags:       newLocalTags(members, cfg.Identity.gossipTags(cfg.Kind)),
		admission:  admission,
		conflicts:  conflicts,
		rejections: newRejectionTracker(),
		filter:     filter,
		resolver:   resolver,
		joiner: &joiner{
			members:    members,
			admission:  admission,
			conflicts:  conflicts,
			filter:     filter,
			resolver:   resolver,
			log:        cfg.Logger,
			exchanging: make(chan struct{}, 1),
		},
		prober: &prober{members: members, timeout: cfg.Timing.ProbeTimeout},
		keys:   &keyringClient{members: members},
	}, nil
}

// Run opens the pool, calls ready once it can be joined, and runs it until ctx is done. A pool runs only once. Run does
// not leave the pool: the other members see a failed member unless [Pool.Leave] was called first. It waits for a Leave
// or a change of tags in progress to finish.
//
// It fails if the address is in use or does not belong to this host, if the keyring file is corrupt, or if the
// directory cannot be written.
func (p *Pool) Run(ctx context.Context, ready func()) error {
	if !p.started.CompareAndSwap(false, true) {
		return errors.New("the gossip pool has already been run")
	}
	var work sync.WaitGroup
	drained := make(chan struct{})
	defer work.Wait()
	defer close(drained) // after Shutdown: until then serf may send events
	work.Go(func() { p.consumeSerfEvents(drained) })

	s, err := p.openTransportAndSerf()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.members.session.Store(s)
	p.members.notifyChanged()
	if p.cfg.Kind == LAN && !p.cfg.Identity.Server {
		tag := &clusterTagPublisher{members: p.members, admission: p.admission, tags: p.tags, join: p.joiner, log: p.log}
		work.Go(func() { tag.run(ctx) })
	}
	work.Go(func() { p.joiner.runClusterVerifier(ctx) })
	ready()

	var failed error
	select {
	case <-ctx.Done():
	case <-s.serf.ShutdownCh():
		failed = fmt.Errorf("%s gossip stopped unexpectedly", p.cfg.Kind)
	}
	p.tags.stopPublishing()
	p.leaving <- struct{}{}
	defer func() { <-p.leaving }()
	return errors.Join(failed, s.serf.Shutdown())
}

// openTransportAndSerf opens the files and the transport, and starts serf.
func (p *Pool) openTransportAndSerf() (*runningSerf, error) {
	ring, err := keyring.Open(p.cfg.keyringPath(), p.cfg.EncryptKey, p.log)
	if err != nil {
		return nil, err
	}
	previous, err := p.cfg.secureAndReadSnapshot()
	if err != nil {
		return nil, err
	}
	logger := serflog.NewLogger(p.log, func(from, reason string) { p.rejections.record(from, reason, time.Now()) })
	t, err := transport.Open(transport.Config{
		BindAddr:       p.cfg.BindAddr,
		BindPort:       p.cfg.BindPort,
		PortKey:        "ports.serf_" + p.cfg.Kind.String(),
		Carrier:        p.cfg.Transport,
		Filter:         p.filter,
		Keyring:        ring,
		VerifyIncoming: p.cfg.VerifyIncoming,
		Logger:         p.log,
		LibraryLog:     logger,
		MetricLabels:   p.metricLabels(),
	})
	if err != nil {
		return nil, err
	}
	c := p.serfConfig()
	c.LogOutput, c.Logger = nil, logger
	if ring != nil {
		c.KeyringFile = p.cfg.keyringPath()
	}
	c.MemberlistConfig = p.memberlistConfig(t)
	c.MemberlistConfig.Keyring = ring
	c.MemberlistConfig.Logger = logger
	s, err := p.startSerf(c)
	if err != nil {
		return nil, err
	}
	return &runningSerf{serf: s, transport: t, previous: previous}, nil
}

// startSerf starts serf, and checks that it admitted this agent.
func (p *Pool) startSerf(c *serf.Config) (*serf.Serf, error) {
	s, err := serf.Create(c)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s gossip: %w", p.cfg.Kind, err), c.MemberlistConfig.Transport.Shutdown())
	}
	for _, m := range s.Members() {
		if m.Name == c.NodeName {
			p.admission.setLocalAddress(memberAddr(&m))
			return s, nil
		}
	}
	// Admission or AllowedCIDRs rejected this agent. The log has the reason.
	return nil, errors.Join(failure.Newf(failure.Invalid,
		"start %s gossip: this agent's address or tags are not allowed in the pool; check that its address is within `serf_%s_allowed_cidrs`", p.cfg.Kind, p.cfg.Kind), s.Shutdown())
}

// metricLabels returns the labels that tell the metrics of the two pools apart.
func (p *Pool) metricLabels() []metrics.Label {
	return []metrics.Label{{Name: "network", Value: p.cfg.Kind.String()}}
}

func (p *Pool) serfConfig() *serf.Config {
	c := serf.DefaultConfig()
	c.NodeName = p.members.self
	c.Tags = p.tags.get()
	c.MetricLabels = p.metricLabels()
	c.EventCh = p.events
	c.LeavePropagateDelay = p.cfg.LeavePropagateDelay
	c.ReconnectTimeout = p.cfg.ReconnectTimeout
	c.TombstoneTimeout = p.cfg.TombstoneTimeout
	c.ReconnectTimeoutOverride = reconnectOverride{}
	c.MinQueueDepth = minQueueDepth
	c.DisableCoordinates = p.cfg.DisableCoordinates
	c.RejoinAfterLeave = p.cfg.RejoinAfterLeave
	// The resolution is a vote. Serf shuts the pool down if this agent loses it, and the old
	// address of an agent that moved would win it.
	c.EnableNameConflictResolution = false
	// Serf's rule does not allow underscores. Admission checks names instead.
	c.ValidateNodeNames = false
	if p.cfg.Dir != "" {
		c.SnapshotPath = p.cfg.poolFilePath("snapshot")
	}
	return c
}

func (p *Pool) memberlistConfig(t *transport.Transport) *memberlist.Config {
	m := memberlist.DefaultLANConfig()
	if p.cfg.Kind == WAN {
		m = memberlist.DefaultWANConfig()
	}
	m.Transport = t
	m.BindAddr, m.BindPort = p.cfg.BindAddr, p.cfg.BindPort
	m.AdvertiseAddr, m.AdvertisePort = p.cfg.AdvertiseAddr, p.cfg.AdvertisePort
	if m.AdvertisePort == 0 {
		m.AdvertisePort = t.Port()
	}
	m.GossipNodes, m.GossipInterval = p.cfg.Timing.GossipNodes, p.cfg.Timing.GossipInterval
	m.ProbeInterval, m.ProbeTimeout = p.cfg.Timing.ProbeInterval, p.cfg.Timing.ProbeTimeout
	m.SuspicionMult, m.RetransmitMult = p.cfg.Timing.SuspicionMult, p.cfg.Timing.RetransmitMult
	m.DeadNodeReclaimTime = nameReclaim
	m.Merge, m.Alive = p.admission, p.admission
	m.DisableTcpPingsForNode = func(name string) bool { // memberlist calls it after a lost ping
		p.admission.verifyClusterAfterLostPing(name)
		return false
	}
	m.GossipVerifyIncoming = p.cfg.VerifyIncoming
	m.GossipVerifyOutgoing = p.cfg.VerifyOutgoing
	for _, prefix := range p.cfg.AllowedCIDRs {
		m.CIDRsAllowed = append(m.CIDRsAllowed, net.IPNet{
			IP:   prefix.Masked().Addr().AsSlice(),
			Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen()),
		})
	}
	return m
}

// Kind returns the kind of the pool.
func (p *Pool) Kind() PoolKind { return p.cfg.Kind }

// Members returns this agent and all other members, including failed ones until they are deleted,
// sorted by name. The slice is the caller's, the tags are read-only.
func (p *Pool) Members() []Member { return p.members.sortedMembers() }

// Servers returns the servers among [Pool.Members], sorted by name. The slice is the caller's.
func (p *Pool) Servers() []Server { return p.members.sortedServers() }

// Size returns the number of [Pool.Members], without listing them.
func (p *Pool) Size() int {
	if s := p.members.session.Load(); s != nil {
		return s.serf.NumNodes()
	}
	return 0
}

// LocalMember returns this agent as the pool sees it, or the zero Member.
func (p *Pool) LocalMember() Member { return p.members.localMember() }

// Changes counts membership changes. Read it before [Pool.Members], so that no change is missed. A server's change
// counts immediately. Client changes in quick succession are coalesced, with a delay of at most 0.2 ms per member.
func (p *Pool) Changes() *watchable.Value[uint64] { return &p.members.changes }

// PreviousMembers returns the gossip addresses (host:port) of the members that were alive when this
// agent last stopped, from its snapshot file.
func (p *Pool) PreviousMembers() []string {
	if s := p.members.session.Load(); s != nil {
		return s.previous
	}
	return nil
}

// Encrypted reports whether the pool has a gossip key.
func (p *Pool) Encrypted() bool {
	s := p.members.session.Load()
	return s != nil && s.serf.EncryptionEnabled()
}

// Stats returns the values of the serf_lan or serf_wan group of /v1/agent/self.
func (p *Pool) Stats() map[string]string {
	if s := p.members.session.Load(); s != nil {
		return s.serf.Stats()
	}
	return nil
}

// Rejections returns the hosts whose messages this agent could not read, the latest first, at most
// 256. The slice is the caller's.
func (p *Pool) Rejections() []Rejection { return p.rejections.list() }

// NameConflicts returns the name conflicts of the last two minutes, sorted by name. The slice is
// the caller's.
func (p *Pool) NameConflicts() []NameConflict { return p.conflicts.list() }

// ForeignServers holds the alive servers from another cluster that this agent rejected most recently, as their gossip
// tags describe them; nil if there were none. Treat it as read-only.
func (p *Pool) ForeignServers() *watchable.Value[[]Server] { return &p.admission.foreignServers }

// LookupNameHolder returns the node id and the IP address of the agent that has a name, in any letter case,
// and whether it is alive. If no agent has the name, the address is empty.
func (p *Pool) LookupNameHolder(name string) (id, address string, alive bool) {
	return p.admission.lookupNameHolder(name)
}

// Join contacts all addresses and merges the pools. An address is a host or host:port, with an IPv4 address, an IPv6
// address or a name; the default port is this agent's. Join returns how many addresses it joined, excluding this
// agent's, or a [*JoinError] if there were none.
//
// A host name stands for all its addresses. Join connects to all addresses concurrently, so that an unreachable one
// does not delay the others. It returns when ctx is done, except that a push/pull with a member may take another 10 s
// (WAN: 30 s).
func (p *Pool) Join(ctx context.Context, addrs []string) (int, error) {
	r, err := p.joiner.joinAddresses(ctx, addrs)
	if err != nil {
		return 0, err
	}
	if r.joined == 0 {
		return 0, &JoinError{Failures: r.failures}
	}
	logJoinFailures(p.log, r.failures)
	return r.joined, nil
}

// JoinMissing tries to join the addresses (see [Pool.Join]) that no alive member has, those of the
// sources included. It returns the ones that still no member has, and the names of the sources
// that fail. This agent's own addresses are not missing. It takes as long as the sources and Join.
func (p *Pool) JoinMissing(ctx context.Context, addrs []string, sources []Source) []string {
	return p.joiner.joinMissing(ctx, addrs, sources)
}

// FireUserEvent sends a message to the members that are reachable now. Each receives it at most
// once. Name and payload together have at most 512 bytes.
func (p *Pool) FireUserEvent(name string, payload []byte, coalesce bool) error {
	s, err := p.members.requireRunningSerf()
	if err != nil {
		return err
	}
	return s.serf.UserEvent(name, payload, coalesce)
}

// SetTags changes tags of this agent; an empty value deletes the tag. It waits up to 5 s until
// another member has received the change. It fails if none did; the members then receive the
// change later. While the pool is not running, it only stores the tags.
func (p *Pool) SetTags(change map[string]string) error { return p.tags.mergeAndPublish(change) }

// SetClusterID sets and publishes this server's cluster ID. From then on this agent rejects members of other clusters.
func (p *Pool) SetClusterID(id string) error {
	p.admission.setClusterID(id)
	return p.SetTags(map[string]string{tagCluster: id})
}

// MarkServerReplaced records that a server from another cluster has responded at a server's RPC address. Once that has
// happened for all alive servers, as when the cluster was rebuilt, a client agent joins the other cluster. It does not
// block.
func (p *Pool) MarkServerReplaced(rpcAddr string) {
	for _, s := range p.members.otherServers() {
		if s.Addr == rpcAddr {
			p.admission.markServerReplaced(s.Name)
			p.members.notifyChanged()
		}
	}
}

// SetVoters publishes the largest number of voters that the cluster has had, unless it is 0.
func (p *Pool) SetVoters(n uint64) error { return p.setNumberTag(tagVoters, n) }

// SetRestoredIndex publishes [Server.Restored], unless it is 0.
func (p *Pool) SetRestoredIndex(index uint64) error { return p.setNumberTag(tagRestored, index) }

// SetLimitsIndex publishes [Server.Limits], unless it is 0.
func (p *Pool) SetLimitsIndex(index uint64) error { return p.setNumberTag(tagLimits, index) }

func (p *Pool) setNumberTag(tag string, n uint64) error {
	text := ""
	if n > 0 {
		text = strconv.FormatUint(n, 10)
	}
	return p.SetTags(map[string]string{tag: text})
}

// SetACLPhase publishes the cluster's ACL rollout phase; "" is off.
func (p *Pool) SetACLPhase(phase string) error {
	return p.SetTags(map[string]string{tagACLPhase: phase})
}
