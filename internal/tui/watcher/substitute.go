package watcher

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// While none of the configured agents responds, the watcher uses another member of the cluster that was
// alive when the connection was lost. It returns as soon as a configured agent responds again.

// Limits for the members that are tried in one round. The time is short because most agents that cannot
// be used listen only on loopback addresses and refuse the connection.
const (
	maxSubstitutes    = 5
	substituteTimeout = time.Second
)

// ownPause is the pause between checks whether a configured agent responds again.
const ownPause = 5 * time.Second

// errOwn ends the connection to another member, because a configured agent responds again.
var errOwn = errors.New("the configured agent responds again")

// peersInterval is the interval at which the Raft configuration is read. More can miss a new server when the
// agent fails; less costs more requests.
const peersInterval = 30 * time.Second

// addressOf returns the address of a member's HTTP API, which must have the scheme and the port of the
// configured agent; "" means that it is unknown.
func addressOf(m *source.Member, own *url.URL) string {
	if own.Port() == "" || net.ParseIP(m.Address) == nil || m.Address == own.Hostname() {
		return ""
	}
	return own.Scheme + "://" + net.JoinHostPort(m.Address, own.Port())
}

// watchPeers reads the hosts of the Raft configuration until ctx ends. With a token, only they can be
// substitutes: any client host can claim in gossip to be a server. Without HTTPS none can, because any user
// of a server's host could listen on the port.
func (s *Watcher) watchPeers(ctx context.Context, ep api.Endpoint) {
	if s.cfg.TokenSource == "" || s.cfg.Members == nil || !strings.HasPrefix(s.cfg.Endpoints[0].URL, "https://") {
		return
	}
	c := api.NewClient(ep, "", s.cfg.TokenSource, s.now) // the members are those of the agent's datacenter
	for {
		var peers []string
		if _, err := c.GetBlocking(ctx, "/v1/status/peers", url.Values{"stale": {""}}, &peers); err == nil {
			hosts := map[string]bool{}
			for _, peer := range peers {
				if host, _, err := net.SplitHostPort(peer); err == nil {
					hosts[host] = true
				}
			}
			s.mu.Lock()
			s.peers = hosts
			s.mu.Unlock()
		}
		if !poll.Sleep(ctx, peersInterval) {
			return
		}
	}
}

// substitute is a member that can replace the configured agents.
type substitute struct{ node, address string }

// substitutes returns the members to try, the servers first. Each round begins after the last one.
func (s *Watcher) substitutes(round int) []substitute {
	own, err := url.Parse(s.cfg.Endpoints[0].URL)
	if err != nil || s.cfg.Members == nil {
		return nil
	}
	st := s.Current()
	s.mu.Lock()
	peers := s.peers
	s.mu.Unlock()
	var all []substitute
	for _, server := range []bool{true, false} {
		for _, m := range st.Members.LAN {
			if m.Server != server || m.State != "alive" || m.Name == s.own {
				continue
			}
			if address := addressOf(m, own); address != "" && (s.cfg.TokenSource == "" || peers[m.Address]) {
				all = append(all, substitute{m.Name, address})
			}
		}
	}
	if n := len(all); n > maxSubstitutes {
		all = append(all, all...)[round*maxSubstitutes%n:][:maxSubstitutes]
	}
	return all
}

// replaceAgent connects to another member until it is lost or a configured agent responds again. It
// returns false if no member responds.
func (s *Watcher) replaceAgent(ctx context.Context, round int) (connected bool) {
	for _, m := range s.substitutes(round) {
		if ctx.Err() != nil {
			return false
		}
		ep, err := s.cfg.Members(m.address)
		if err != nil {
			continue // its address is not valid for this context
		}
		if _, connected := s.connect(ctx, api.NewClient(ep, s.cfg.Datacenter, s.cfg.TokenSource, s.now), m.node); connected {
			return true
		}
	}
	return false
}

// awaitOwn ends the connection when a configured agent responds.
func (v *connection) awaitOwn(ctx context.Context, lose context.CancelCauseFunc) {
	for poll.Sleep(ctx, ownPause) {
		for _, ep := range v.s.cfg.Endpoints {
			trying, cancel := context.WithTimeout(ctx, selfTimeout)
			var leader string
			_, err := api.NewClient(ep, v.s.cfg.Datacenter, v.s.cfg.TokenSource, v.Now).GetBlocking(trying, "/v1/status/leader", nil, &leader)
			cancel()
			if err == nil || source.KindOf(err) == source.Denied {
				lose(errOwn)
				return
			}
		}
	}
}

// agentOf returns a client for the agent of another node, which is expected at the address of the member.
// via is the client of the agent in use.
func (s *Watcher) agentOf(via *api.Client, node string) (*api.Client, error) {
	own, err := url.Parse(s.cfg.Endpoints[0].URL)
	if err != nil {
		return nil, err
	}
	for _, m := range s.Current().Members.LAN {
		if m.Name != node {
			continue
		}
		address := addressOf(m, own)
		if address == "" || s.cfg.Node == nil {
			return nil, errors.New("the address of its HTTP API is not known")
		}
		ep, err := s.cfg.Node(via.Endpoint, node, address)
		if err != nil {
			return nil, err
		}
		return api.NewClient(ep, s.cfg.Datacenter, s.cfg.TokenSource, s.now), nil
	}
	return nil, errors.New("it is not a member of this datacenter")
}
