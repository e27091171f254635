package agent

import (
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/datadir"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/ca"
)

// raftSettings returns the settings of consensus, except those that the server sets.
func raftSettings(rt *config.Runtime) consensus.Config {
	c := consensus.DefaultConfig()
	c.Reloadable = reloadableRaftSettings(rt)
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
func mayJoinOtherAgents(joinAddrs []string, self config.Endpoint) bool {
	return slices.ContainsFunc(joinAddrs, func(address string) bool {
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

// reloadableRaftSettings returns Raft's timeouts, scaled by the multiplier.
func reloadableRaftSettings(rt *config.Runtime) consensus.Reloadable {
	r := consensus.DefaultConfig().Reloadable
	factor := time.Duration(rt.Performance.RaftMultiplier)
	r.HeartbeatTimeout *= factor
	r.ElectionTimeout *= factor
	r.SnapshotInterval = rt.RaftSnapshotInterval
	r.SnapshotThreshold = uint64(rt.RaftSnapshotThreshold)
	r.TrailingLogs = uint64(rt.RaftTrailingLogs)
	return r
}

// initialAutopilotSettings returns the initial autopilot settings of a new cluster.
func initialAutopilotSettings(rt *config.Runtime) autopilot.Config {
	a := rt.Autopilot
	return autopilot.Config{
		CleanupDeadServers:      a.CleanupDeadServers,
		LastContactThreshold:    a.LastContactThreshold,
		MaxTrailingLogs:         uint64(a.MaxTrailingLogs),
		MinQuorum:               uint(a.MinQuorum),
		ServerStabilizationTime: a.ServerStabilizationTime,
	}
}

// initialCASettings returns the initial CA settings of a new cluster.
func initialCASettings(rt *config.Runtime) ca.ParsedConfig {
	c := rt.Connect.CAConfig
	given := ca.ParsedConfig{
		Settings: ca.Settings{
			LeafTTL:           c.LeafCertTTL,
			IntermediateTTL:   c.IntermediateCertTTL,
			RootTTL:           c.RootCertTTL,
			KeyType:           c.PrivateKeyType,
			KeyBits:           c.PrivateKeyBits,
			RequestsPerSecond: c.CSRMaxPerSecond,
			RequestsAtOnce:    c.CSRMaxConcurrent,
			RootCert:          strings.TrimSpace(c.RootCert),
		},
		PrivateKey: c.PrivateKey,
		ClusterID:  c.ClusterID,
	}
	for name, bit := range map[string]uint8{
		"private_key_type":   ca.ChosenKeyType,
		"private_key_bits":   ca.ChosenKeyBits,
		"csr_max_per_second": ca.ChosenRequestsPerSecond,
		"csr_max_concurrent": ca.ChosenRequestsAtOnce,
	} {
		if rt.Origin("connect.ca_config."+name) != (config.Origin{}) {
			given.Settings.Chosen |= bit
		}
	}
	return given
}
