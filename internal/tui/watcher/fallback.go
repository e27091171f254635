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

// While none of the configured agents responds, the watcher falls back to another cluster member that was alive when
// the connection was lost. It switches back as soon as a configured agent responds again.

// Limits for the members that are tried in one round. The timeout is short because most unusable agents listen only on
// loopback addresses and refuse the connection.
const (
	maxFallbacks    = 5
	fallbackTimeout = time.Second
)

// failbackInterval is the interval between checks whether a configured agent responds again.
const failbackInterval = 5 * time.Second

// errFailback closes the connection to a fallback member because a configured agent responds again.
var errFailback = errors.New("the configured agent is reachable again")

// peersInterval is how often the Raft configuration is read. A longer interval can miss a new server when the agent
// fails; a shorter one costs more requests.
const peersInterval = 30 * time.Second

// memberHTTPAddress returns the address of a member's HTTP API, which must use the configured agent's scheme and port;
// "" means unknown.
func memberHTTPAddress(m *source.Member, configured *url.URL) string {
	if configured.Port() == "" || net.ParseIP(m.Address) == nil || m.Address == configured.Hostname() {
		return ""
	}
	return configured.Scheme + "://" + net.JoinHostPort(m.Address, configured.Port())
}

// pollTrustedFallbackHosts polls the hosts in the Raft configuration until ctx is canceled. With a token, only they can
// be fallbacks: any client host can claim in gossip to be a server. Without HTTPS none can, because any user on a
// server's host could listen on the port.
func (s *Watcher) pollTrustedFallbackHosts(ctx context.Context, ep api.Endpoint) {
	if s.cfg.TokenSource == "" || s.cfg.MemberEndpoint == nil || !strings.HasPrefix(s.cfg.Endpoints[0].URL, "https://") {
		return
	}
	c := api.NewClient(ep, "", s.cfg.TokenSource, s.now) // the members belong to the agent's datacenter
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

// fallbackMember is a member that can be used instead of the configured agents.
type fallbackMember struct{ node, address string }

// fallbackCandidates returns the members to try, servers first. Each round continues where the last one stopped.
func (s *Watcher) fallbackCandidates(round int) []fallbackMember {
	configured, err := url.Parse(s.cfg.Endpoints[0].URL)
	if err != nil || s.cfg.MemberEndpoint == nil {
		return nil
	}
	st := s.Current()
	s.mu.Lock()
	peers := s.peers
	s.mu.Unlock()
	var all []fallbackMember
	for _, server := range []bool{true, false} {
		for _, m := range st.Members.LAN {
			if m.Server != server || m.State != "alive" || m.Name == s.configuredNode {
				continue
			}
			if address := memberHTTPAddress(m, configured); address != "" && (s.cfg.TokenSource == "" || peers[m.Address]) {
				all = append(all, fallbackMember{m.Name, address})
			}
		}
	}
	if n := len(all); n > maxFallbacks {
		all = append(all, all...)[round*maxFallbacks%n:][:maxFallbacks]
	}
	return all
}

// runFallbackConnection uses another member until the connection is lost or a configured agent responds again. It
// returns false if no member responds.
func (s *Watcher) runFallbackConnection(ctx context.Context, round int) (connected bool) {
	for _, m := range s.fallbackCandidates(round) {
		if ctx.Err() != nil {
			return false
		}
		ep, err := s.cfg.MemberEndpoint(m.address)
		if err != nil {
			continue // its address is not valid for this context
		}
		if _, connected := s.runConnection(ctx, api.NewClient(ep, s.cfg.Datacenter, s.cfg.TokenSource, s.now), m.node); connected {
			return true
		}
	}
	return false
}

// failBackWhenReachable closes the connection once a configured agent responds.
func (v *connection) failBackWhenReachable(ctx context.Context, disconnect context.CancelCauseFunc) {
	for poll.Sleep(ctx, failbackInterval) {
		for _, ep := range v.s.cfg.Endpoints {
			pingCtx, cancel := context.WithTimeout(ctx, responseTimeout)
			var leader string
			_, err := api.NewClient(ep, v.s.cfg.Datacenter, v.s.cfg.TokenSource, v.Now).GetBlocking(pingCtx, "/v1/status/leader", nil, &leader)
			cancel()
			if err == nil || source.KindOf(err) == source.Denied {
				disconnect(errFailback)
				return
			}
		}
	}
}

// clientForNode returns a client for another node's agent, which is expected at its gossip address. via is the client
// for the agent in use.
func (s *Watcher) clientForNode(via *api.Client, node string) (*api.Client, error) {
	configured, err := url.Parse(s.cfg.Endpoints[0].URL)
	if err != nil {
		return nil, err
	}
	for _, m := range s.Current().Members.LAN {
		if m.Name != node {
			continue
		}
		address := memberHTTPAddress(m, configured)
		if address == "" || s.cfg.NodeEndpoint == nil {
			return nil, errors.New("its HTTP address is unknown")
		}
		ep, err := s.cfg.NodeEndpoint(via.Endpoint, node, address)
		if err != nil {
			return nil, err
		}
		return api.NewClient(ep, s.cfg.Datacenter, s.cfg.TokenSource, s.now), nil
	}
	return nil, errors.New("it is not a member of this datacenter")
}
