package fleet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// member is an agent's gossip membership.
type member struct {
	name     string
	ip       netip.Addr
	tags     map[string]string
	list     *memberlist.Memberlist
	endpoint *endpoint
	// server is the name of the only other member that this agent knows, or "".
	server string
	// knowsAll gives this agent the full member list.
	knowsAll bool
	// message is this agent's memberlist alive message.
	message []byte
	// incarnation is the number of times that message was replaced.
	incarnation uint32
}

// join starts gossip and, if pushPull is set, does a push/pull with one of the servers like an agent with retry_join.
// template is a member whose protocol versions the agent uses, and total is the cluster size.
func (m *member) join(
	ctx context.Context, n *network, template gossip.Member, total int, servers []string, pushPull bool,
) error {
	c := memberlist.DefaultLANConfig()
	t := gossip.DefaultTiming(gossip.LAN)
	c.GossipNodes, c.GossipInterval = t.GossipNodes, t.GossipInterval
	c.ProbeInterval, c.ProbeTimeout = t.ProbeInterval, t.ProbeTimeout
	// memberlist scales these only by the number of members that it knows.
	c.PushPullInterval = time.Duration(pushPullScale(total) * float64(c.PushPullInterval))
	c.SuspicionMult = t.SuspicionMult * logScale(total)
	knowsOthers := m.knowsAll || m.server != ""
	if !knowsOthers {
		c.GossipInterval, c.ProbeInterval = 0, 0 // the timers would find nothing to do
	}
	c.EnableCompression = false // it would cost this process more than the servers
	m.endpoint = n.newEndpoint(m.ip)
	c.Name, c.Transport = m.name, m.endpoint
	c.BindPort, c.AdvertisePort = int(n.port), int(n.port)
	c.Logger = log.New(io.Discard, "", 0)
	c.ProtocolVersion = template.ProtocolCur
	c.DelegateProtocolMin, c.DelegateProtocolMax, c.DelegateProtocolVersion = template.DelegateMin, template.DelegateMax, template.DelegateCur
	c.Delegate, c.Alive = m, m
	var err error
	if m.list, err = memberlist.Create(c); err != nil {
		return fmt.Errorf("start gossip for %s: %w", m.name, err)
	}
	m.message = m.encodeAliveMessage(template, n.port)
	if !pushPull && !knowsOthers {
		return m.broadcastAlive(servers, 1)
	}
	if err := m.pushPull(ctx, servers[rand.IntN(len(servers))]); err != nil {
		return err
	}
	return m.broadcastAlive(servers, retransmitCount(total))
}

// broadcastAlive sends copies of this agent's alive message to all servers, as other members would relay it.
func (m *member) broadcastAlive(servers []string, copies int) error {
	for range copies {
		for _, s := range servers {
			if _, err := m.endpoint.WriteTo(m.message, s); err != nil {
				return fmt.Errorf("broadcast alive message for %s: %w", m.name, err)
			}
		}
	}
	return nil
}

// pushPull syncs the member list with the agent at addr. It retries until ctx is done, because a server refuses
// connections above a limit.
func (m *member) pushPull(ctx context.Context, addr string) error {
	for retry := backoff.New(250*time.Millisecond, 10*time.Second); ; {
		_, err := m.list.Join([]string{addr})
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, retry.Next()) {
			return fmt.Errorf("%s failed to join %s: %w", m.name, addr, err)
		}
	}
}

// encodeAliveMessage returns this agent's memberlist alive message.
func (m *member) encodeAliveMessage(template gossip.Member, port uint16) []byte {
	const aliveMessage, fields = 4, 6
	b := msgp.AppendMapHeader([]byte{aliveMessage}, fields)
	b = msgp.AppendUint32(msgp.AppendString(b, "Incarnation"), 1+m.incarnation)
	b = msgp.AppendString(msgp.AppendString(b, "Node"), m.name)
	b = msgp.AppendStringFromBytes(msgp.AppendString(b, "Addr"), m.ip.AsSlice())
	b = msgp.AppendUint16(msgp.AppendString(b, "Port"), port)
	b = msgp.AppendStringFromBytes(msgp.AppendString(b, "Meta"), m.NodeMeta(0))
	return msgp.AppendStringFromBytes(msgp.AppendString(b, "Vsn"), []byte{
		template.ProtocolMin, template.ProtocolMax, template.ProtocolCur, template.DelegateMin, template.DelegateMax, template.DelegateCur,
	})
}

var errUnknown = errors.New("this agent knows only one other member")

// NotifyAlive implements memberlist.AliveDelegate.
func (m *member) NotifyAlive(other *memberlist.Node) error {
	if m.knowsAll || other.Name == m.name || other.Name == m.server {
		return nil
	}
	return errUnknown
}

// NodeMeta implements memberlist.Delegate. It returns the tags in the encoding of Serf.
func (m *member) NodeMeta(int) []byte {
	const packed = 255
	return msgp.AppendMapStrStr([]byte{packed}, m.tags)
}

// NotifyMsg implements memberlist.Delegate.
func (*member) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (*member) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (*member) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (*member) MergeRemoteState([]byte, bool) {}
