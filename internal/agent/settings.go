package agent

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/datadir"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/backup/bucket"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
)

// The functions in this file convert the configuration to each component's settings; no other code reads it.

// gossipIdentity returns the tags that this agent publishes in a pool from its first message on;
// server is the zero Identity on clients.
//
// A server that published its cluster only later could join another cluster in the meantime, or
// accept members of another one.
func gossipIdentity(rt *config.Runtime, id string, server identity.Identity) gossip.Identity {
	ident := gossip.Identity{
		ACLs: rt.ACL.Enabled,
		ID:   id, RaftID: server.Server, Datacenter: rt.Datacenter, Build: buildinfo.ConsulCompat + ":ctl" + buildinfo.Get().Version,
		Server: rt.Server, ReconnectTimeout: rt.AdvertiseReconnectTimeout, RemoteOperations: rt.RemoteActs,
	}
	if !rt.Server {
		return ident
	}
	ident.ClusterID = server.Cluster
	ident.RPCPort = int(rt.RPC.Advertise.Port())
	ident.UseTLS = rt.TLS.InternalRPC.CertFile != ""
	ident.Bootstrap = rt.Expect == 1
	if !ident.Bootstrap {
		ident.Expect = rt.Expect
	}
	if rt.Peering.Enabled && len(rt.GRPCTLS) > 0 {
		ident.GRPCTLSPort = rt.Ports.GRPCTLS
	}
	if rt.SerfWAN.IsValid() {
		ident.WANJoinPort = int(rt.SerfWAN.Advertise.Port())
	}
	return ident
}

// serverIdentity returns this server's identity, or the zero Identity on clients.
func (a *Agent) serverIdentity() identity.Identity {
	if a.identity == nil {
		return identity.Identity{}
	}
	return a.identity.Get()
}

// newLANPool creates this datacenter's gossip pool.
func (a *Agent) newLANPool(rt *config.Runtime) (*gossip.Pool, error) {
	c := gossip.DefaultConfig(gossip.LAN)
	g := rt.GossipLAN
	c.Timing = gossip.Timing{
		GossipNodes: g.Nodes, GossipInterval: g.Interval, ProbeInterval: g.ProbeInterval, ProbeTimeout: g.ProbeTimeout,
		SuspicionMult: g.SuspicionMult, RetransmitMult: g.RetransmitMult,
	}
	c.ReconnectTimeout, c.OnUserEvent = rt.ReconnectTimeout, a.handleUserEvent
	c.HasJoinAddrs = len(rt.RetryJoin)+len(rt.Discover)+len(a.cfg.Join) > 0
	return a.configureGossipPool(c, rt, rt.SerfLAN, rt.SerfLANAllowedCIDRs)
}

// newWANPool creates the gossip pool of all datacenters' servers. It returns nil if the WAN port is disabled.
func (a *Agent) newWANPool(rt *config.Runtime) (*gossip.Pool, error) {
	if !rt.Server || !rt.SerfWAN.IsValid() {
		return nil, nil
	}
	c := gossip.DefaultConfig(gossip.WAN)
	g := rt.GossipWAN
	c.Timing = gossip.Timing{
		GossipNodes: g.Nodes, GossipInterval: g.Interval, ProbeInterval: g.ProbeInterval, ProbeTimeout: g.ProbeTimeout,
		SuspicionMult: g.SuspicionMult, RetransmitMult: g.RetransmitMult,
	}
	c.ReconnectTimeout = rt.ReconnectTimeoutWAN
	return a.configureGossipPool(c, rt, rt.SerfWAN, rt.SerfWANAllowedCIDRs)
}

func (a *Agent) configureGossipPool(c gossip.Config, rt *config.Runtime, addrs config.Endpoint, cidrs []string) (*gossip.Pool, error) {
	c.NodeName, c.Identity = rt.NodeName, gossipIdentity(rt, a.id, a.serverIdentity())
	c.BindAddr, c.BindPort = addrs.Bind.Addr().String(), int(addrs.Bind.Port())
	c.AdvertiseAddr, c.AdvertisePort = addrs.Advertise.Addr().String(), int(addrs.Advertise.Port())
	for _, cidr := range cidrs {
		p, err := netip.ParsePrefix(cidr)
		if err != nil {
			return nil, fmt.Errorf("allowed network %q of the %s pool: %w", cidr, c.Kind, err)
		}
		c.AllowedCIDRs = append(c.AllowedCIDRs, p)
	}
	applyKeyringSettings(&c, rt)
	c.RejoinAfterLeave = rt.RejoinAfterLeave
	c.DisableCoordinates = rt.DisableCoordinates
	c.VerifyIncoming, c.VerifyOutgoing = rt.EncryptVerifyIncoming, rt.EncryptVerifyOutgoing
	c.Logger = a.log
	return a.newGossipPool(c)
}

// applyKeyringSettings sets a gossip pool's encryption key and the location of its keyring file.
func applyKeyringSettings(c *gossip.Config, rt *config.Runtime) {
	if !rt.DevMode {
		c.Dir = rt.DataDir
	}
	c.EncryptKey, c.DisableKeyringFile = rt.Encrypt, rt.DisableKeyringFile || rt.DevMode
}

// EncryptsGossip reports whether an agent with this configuration encrypts its gossip.
func EncryptsGossip(rt *config.Runtime) bool {
	c := gossip.DefaultConfig(gossip.LAN)
	applyKeyringSettings(&c, rt)
	return c.Encrypted()
}

// raftSettings returns the settings of consensus, except those that the server sets.
func raftSettings(rt *config.Runtime) consensus.Config {
	c := consensus.DefaultConfig()
	c.Reloadable = raftReloadable(rt)
	c.LeaderLease = c.Reloadable.HeartbeatTimeout
	c.PreVoteDisabled = rt.RaftPrevoteDisabled
	c.SegmentBytes = rt.RaftLogStore.WAL.SegmentSizeMB << 20
	// The agent that received the request waits for a leader.
	c.HoldTimeout = leaderWaitPerAttempt
	if !rt.DevMode {
		c.Dir = filepath.Join(rt.DataDir, datadir.RaftDirName)
	}
	if rt.Expect == 1 && len(rt.Discover) == 0 && !mayJoinOtherAgents(rt.RetryJoin, rt.SerfLAN) {
		// A single server has no peer to restore corrupt data from.
		c.OnCorruption = consensus.FailStart
	}
	return c
}

// mayJoinOtherAgents reports whether a join address may belong to an agent other than the one at self. The same list is
// often used on all servers, so it may contain this one.
func mayJoinOtherAgents(join []string, self config.Endpoint) bool {
	return slices.ContainsFunc(join, func(address string) bool {
		host := address
		if h, _, err := net.SplitHostPort(address); err == nil {
			host = h
		}
		ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
		return err != nil || ip != self.Advertise.Addr() && ip != self.Bind.Addr()
	})
}

// leaderWaitPerAttempt is the time that one attempt at a linearizable read waits for a leader; requests are retried
// until performance.rpc_hold_timeout.
const leaderWaitPerAttempt = 250 * time.Millisecond

// raftReloadable returns Raft's timeouts, scaled by the multiplier.
func raftReloadable(rt *config.Runtime) consensus.Reloadable {
	r := consensus.DefaultConfig().Reloadable
	factor := time.Duration(rt.Performance.RaftMultiplier)
	r.HeartbeatTimeout *= factor
	r.ElectionTimeout *= factor
	r.SnapshotInterval = rt.RaftSnapshotInterval
	r.SnapshotThreshold = uint64(rt.RaftSnapshotThreshold)
	r.TrailingLogs = uint64(rt.RaftTrailingLogs)
	return r
}

// autopilotSettings returns the initial autopilot settings of a new cluster.
func autopilotSettings(rt *config.Runtime) autopilot.Config {
	a := rt.Autopilot
	return autopilot.Config{
		CleanupDeadServers: a.CleanupDeadServers, LastContactThreshold: a.LastContactThreshold,
		MaxTrailingLogs: uint64(a.MaxTrailingLogs), MinQuorum: uint(a.MinQuorum),
		ServerStabilizationTime: a.ServerStabilizationTime,
	}
}

// initialCASettings returns the initial CA settings of a new cluster.
func initialCASettings(rt *config.Runtime) ca.ParsedConfig {
	c := rt.Connect.CAConfig
	given := ca.ParsedConfig{
		Settings: ca.Settings{
			LeafTTL: c.LeafCertTTL, IntermediateTTL: c.IntermediateCertTTL, RootTTL: c.RootCertTTL,
			KeyType: c.PrivateKeyType, KeyBits: c.PrivateKeyBits,
			RequestsPerSecond: c.CSRMaxPerSecond, RequestsAtOnce: c.CSRMaxConcurrent, RootCert: strings.TrimSpace(c.RootCert),
		},
		PrivateKey: c.PrivateKey, ClusterID: c.ClusterID,
	}
	for name, bit := range map[string]uint8{
		"private_key_type": ca.ChosenKeyType, "private_key_bits": ca.ChosenKeyBits,
		"csr_max_per_second": ca.ChosenRequestsPerSecond, "csr_max_concurrent": ca.ChosenRequestsAtOnce,
	} {
		if rt.Origin("connect.ca_config."+name) != (config.Origin{}) {
			given.Settings.Chosen |= bit
		}
	}
	return given
}

// snapshotSettings returns the settings of scheduled snapshots.
func snapshotSettings(rt *config.Runtime) backup.Settings {
	c, s3 := rt.SnapshotAgent, rt.SnapshotAgent.AWSStorage
	s := backup.Settings{Interval: c.Snapshot.Interval, Retain: c.Snapshot.Retain}
	switch {
	case s3.Bucket != "":
		s.Storage = bucket.S3{
			Name: s3.Bucket, Prefix: s3.KeyPrefix, Region: s3.Region, Endpoint: s3.Endpoint, PathStyle: s3.ForcePathStyle,
			Encrypt: s3.ServerSideEncryption, KMS: s3.EnableKMS, KMSKey: s3.KMSKey,
			AccessKeyID: s3.AccessKeyID, SecretAccessKey: s3.SecretAccessKey,
		}
	case c.LocalStorage.Path != "":
		s.Storage = backup.Directory(c.LocalStorage.Path)
	}
	return s
}
