package gossip

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/keyring"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// PoolKind distinguishes the LAN pool from the WAN pool.
type PoolKind uint8

const (
	// LAN is the pool of all agents of one datacenter.
	LAN PoolKind = iota
	// WAN is the pool of the servers of all datacenters.
	WAN
)

// String returns "lan" or "wan".
func (k PoolKind) String() string {
	if k == WAN {
		return "wan"
	}
	return "lan"
}

// Default ports of the pools.
const (
	DefaultLANPort = 8301
	DefaultWANPort = 8302
)

// maxNameBytes limits a member's name. It is in every gossip message, and "<node>.<datacenter>"
// must fit into one packet with 512 bytes of tags.
const maxNameBytes = 255

// Timing holds the gossip_lan or gossip_wan settings.
type Timing struct {
	// GossipNodes is the number of members that receive each round of gossip.
	GossipNodes int
	// GossipInterval is the time between rounds.
	GossipInterval time.Duration
	// ProbeInterval is the time between two probes of the failure detector.
	ProbeInterval time.Duration
	// ProbeTimeout is how long a probed member may take to respond.
	ProbeTimeout time.Duration
	// SuspicionMult scales the time in which a silent member can prove that it is alive. Higher
	// means fewer false alarms, but failures are detected later.
	SuspicionMult int
	// RetransmitMult scales how often a message is retransmitted. Higher reaches more members when
	// packets are lost, but costs more packets.
	RetransmitMult int
}

// DefaultTiming returns the defaults of gossip_lan or gossip_wan.
func DefaultTiming(kind PoolKind) Timing {
	if kind == WAN {
		return Timing{
			GossipNodes: 3, GossipInterval: 500 * time.Millisecond,
			ProbeInterval: 5 * time.Second, ProbeTimeout: 3 * time.Second,
			SuspicionMult: 6, RetransmitMult: 4,
		}
	}
	return Timing{
		GossipNodes: 3, GossipInterval: 200 * time.Millisecond,
		ProbeInterval: time.Second, ProbeTimeout: 500 * time.Millisecond,
		SuspicionMult: 4, RetransmitMult: 4,
	}
}

// Config describes one pool. Start from [DefaultConfig].
type Config struct {
	// Kind is the pool.
	Kind PoolKind
	// NodeName is the agent's name; in the WAN pool the datacenter is appended. It is UTF-8 without
	// control characters, up to 255 bytes.
	NodeName string
	// Identity has the values of the agent's tags.
	Identity Identity

	// BindAddr is the IP address to listen on; empty is 0.0.0.0.
	BindAddr string
	// BindPort is the TCP and UDP port to listen on; 0 picks a free one.
	BindPort int
	// AdvertiseAddr is the IP address at which other agents reach this one; empty means the bind address, or a private
	// address of this host.
	AdvertiseAddr string
	// AdvertisePort is the port at which other agents reach this one; 0 is the bind port.
	AdvertisePort int
	// AllowedCIDRs are the networks from which members are accepted; empty allows all.
	AllowedCIDRs []netip.Prefix

	// Timing holds the gossip settings.
	Timing Timing
	// ReconnectTimeout is how long a failed member stays in the list of members.
	ReconnectTimeout time.Duration
	// TombstoneTimeout is how long a member that left stays in the list of members.
	TombstoneTimeout time.Duration
	// LeavePropagateDelay is how long Leave keeps the agent running after its message was sent, so
	// that the other members do not take it for failed.
	LeavePropagateDelay time.Duration

	// Dir is the agent's data_dir. The members are stored below it, in serf/local.snapshot (LAN) or
	// serf/remote.snapshot (WAN). Empty stores nothing.
	Dir string
	// RejoinAfterLeave joins the members in the snapshot even if this agent has left the pool.
	RejoinAfterLeave bool

	// EncryptKey is the gossip key in base64 (16, 24 or 32 bytes); empty is none. A keyring file
	// below Dir overrides it.
	EncryptKey string
	// DisableKeyringFile neither reads nor writes the keyring file.
	DisableKeyringFile bool
	// VerifyIncoming rejects messages that are not encrypted with a known key.
	VerifyIncoming bool
	// VerifyOutgoing encrypts the messages of this agent.
	VerifyOutgoing bool

	// HasJoinAddrs is whether this agent has addresses to join. If so, it rejects inbound joins from agents that belong
	// to a cluster for a minute, or until it has joined one of its addresses.
	HasJoinAddrs bool

	// DisableCoordinates turns off the estimate of network coordinates.
	DisableCoordinates bool

	// Transport carries the messages; nil listens on BindAddr. The pool
	// shuts it down.
	Transport transport.Carrier
	// LookupIP resolves the host names in join addresses; nil uses the system resolver.
	LookupIP LookupIP
	// OnUserEvent, if set, is called for every user event, one at a time. It must not block,
	// because gossip waits for it.
	OnUserEvent func(UserEvent)
	// Logger receives the log; nil discards it.
	Logger *slog.Logger
}

// DefaultConfig returns the defaults of a pool. Names, identity, addresses and directory have none.
func DefaultConfig(kind PoolKind) Config {
	port := DefaultLANPort
	if kind == WAN {
		port = DefaultWANPort
	}
	return Config{
		Kind:                kind,
		BindPort:            port,
		Timing:              DefaultTiming(kind),
		ReconnectTimeout:    72 * time.Hour,
		TombstoneTimeout:    24 * time.Hour,
		LeavePropagateDelay: 3 * time.Second,
		VerifyIncoming:      true,
		VerifyOutgoing:      true,
	}
}

// Validate returns an error for the first invalid field. It uses neither network nor disk.
func (c Config) Validate() error {
	if err := validateMemberName(c.memberName()); err != nil {
		return failure.Newf(failure.Invalid, "node_name: %w", err)
	}
	if c.Identity.Datacenter == "" {
		return failure.New(failure.Invalid, "datacenter: must not be empty")
	}
	if c.Kind == WAN && !c.Identity.Server {
		return failure.New(failure.Invalid, "only servers can join the WAN pool")
	}
	for _, a := range []struct{ key, addr string }{{"bind_addr", c.BindAddr}, {"advertise_addr", c.AdvertiseAddr}} {
		if a.addr != "" && net.ParseIP(a.addr) == nil {
			return failure.Newf(failure.Invalid, "%s: %q is not an IP address", a.key, a.addr)
		}
	}
	if c.BindPort < 0 || c.BindPort > 65535 || c.AdvertisePort < 0 || c.AdvertisePort > 65535 {
		return failure.Newf(failure.Invalid, "ports.serf_%s: must be between 0 and 65535", c.Kind)
	}
	if err := c.Timing.validate(c.Kind); err != nil {
		return err
	}
	if c.EncryptKey != "" {
		if _, err := keyring.DecodeKey(c.EncryptKey); err != nil {
			return failure.Newf(failure.Invalid, "encrypt: %w", err)
		}
	}
	return nil
}

func (t Timing) validate(kind PoolKind) error {
	for _, v := range []struct {
		key  string
		good bool
	}{
		{"gossip_nodes", t.GossipNodes > 0},
		{"gossip_interval", t.GossipInterval > 0},
		{"probe_interval", t.ProbeInterval > 0},
		{"probe_timeout", t.ProbeTimeout > 0},
		{"suspicion_mult", t.SuspicionMult > 0},
		{"retransmit_mult", t.RetransmitMult > 0},
	} {
		if !v.good {
			return failure.Newf(failure.Invalid, "gossip_%s.%s: must be greater than 0", kind, v.key)
		}
	}
	return nil
}

// memberName returns the agent's name in this pool.
func (c Config) memberName() string {
	if c.Kind == WAN {
		return WANName(c.NodeName, c.Identity.Datacenter)
	}
	return c.NodeName
}

// distinctWANPort returns the usual port of the servers' other pool, or "" if this pool has it.
func (c Config) distinctWANPort() string {
	port := cmp.Or(c.Identity.WANJoinPort, DefaultWANPort)
	if c.Kind == WAN || port == c.BindPort {
		return ""
	}
	return strconv.Itoa(port)
}

// keyringPath returns the path of the keyring file, or "" if there is to be none.
func (c Config) keyringPath() string {
	if c.Dir == "" || c.DisableKeyringFile {
		return ""
	}
	return c.poolFilePath("keyring")
}

// Encrypted reports whether a pool with this configuration encrypts its messages: it has a key,
// or the keyring file of an earlier run.
func (c Config) Encrypted() bool {
	if c.EncryptKey != "" || c.keyringPath() == "" {
		return c.EncryptKey != ""
	}
	_, err := os.Stat(c.keyringPath())
	return err == nil
}

// poolFilePath returns the path of a file of this pool below the data directory.
func (c Config) poolFilePath(extension string) string {
	if c.Kind == WAN {
		return filepath.Join(c.Dir, "serf", "remote."+extension)
	}
	return filepath.Join(c.Dir, "serf", "local."+extension)
}

// validateMemberName rejects names that cannot be sent or that would corrupt the snapshot file, which has one name per
// line. Serf's own check is stricter and does not allow underscores and dots, which Consul agent names contain.
func validateMemberName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("must not be empty")
	case len(name) > maxNameBytes:
		return fmt.Errorf("is too long (%d bytes, limit %d)", len(name), maxNameBytes)
	case !utf8.ValidString(name):
		return fmt.Errorf("%q is not valid UTF-8", name)
	}
	for _, r := range name {
		if unicode.IsControl(r) {
			return fmt.Errorf("%q contains a control character", name)
		}
	}
	return nil
}
