package remoteops

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// nodeIdentity returns the identity of a member's agent on its connection.
func nodeIdentity(m gossip.Member) rpc.Node {
	return rpc.Node{Name: strings.ToLower(m.Name), ID: m.Tags["id"], Addr: net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port)))}
}

// Run accepts agent connections on a server, or keeps a connection to a server on a client agent with remote_operations,
// until ctx is done.
func (a *API) Run(ctx context.Context, ready func()) error {
	ready()
	switch {
	case a.cfg.Port != nil:
		a.acceptAgentConns(ctx)
	case a.cfg.Allowed:
		a.maintainServerConn(ctx)
	}
	<-ctx.Done()
	return nil
}

const (
	// A lost connection is replaced after a random delay between zero and reconnectMin, backing off to reconnectMax if
	// attempts fail repeatedly.
	reconnectMin = 200 * time.Millisecond
	reconnectMax = 3 * time.Second
	// keepaliveInterval is how long the connection can be idle before it is probed. A longer one delays failover if the
	// server's host fails.
	keepaliveInterval = 10 * time.Second
	maxRequestBytes   = 64 << 10
)

func (a *API) maintainServerConn(ctx context.Context) {
	retry := backoff.New(reconnectMin, reconnectMax)
	cfg := rpc.ServerConfig{Logger: a.cfg.Logger, MaxRequestBytes: maxRequestBytes, MaxConcurrentStreams: 2 * maxRunning, KeepaliveInterval: keepaliveInterval}
	warnings := rate.Sometimes{Interval: 10 * time.Minute}
	for ctx.Err() == nil {
		start := time.Now()
		err := a.cfg.ToServer(ctx, func(ctx context.Context, addr string) error {
			return rpc.ServeReverse(ctx, a.cfg.Pool, addr, nodeIdentity(a.cfg.Gossip.LocalMember()), cfg, a.RPCHandler())
		})
		if time.Since(start) > reconnectMax {
			retry.Reset()
		}
		if _, rejected := errors.AsType[*rpc.RejectedError](err); rejected {
			warnings.Do(func() { a.cfg.Logger.Warn("server rejected the remote operations connection", logging.KeyError, err) })
		}
		a.cfg.Logger.Debug("remote operations connection is down", logging.KeyError, err)
		backoff.Sleep(ctx, retry.Next()+rpc.RedialDelay(a.cfg.Gossip.Size()))
	}
}

// RPCHandler returns the handler with which this agent receives requests from other agents.
func (a *API) RPCHandler() rpc.Registration {
	return rpc.HandleStream(streamMethod, a.guardUntrustedCaller(func(ctx context.Context, req *Request, send func(*ResponseChunk) error) error {
		if a.isLocalNode(req.Node) {
			return a.serveRemoteRequest(ctx, req, send)
		}
		err := errNotConnected
		if a.cfg.Port != nil {
			m, memberErr := a.findTargetMember(req.Node)
			if memberErr != nil {
				return memberErr
			}
			// An agent of an older version has sent the token itself.
			if req, err = a.exchangeTokenForCredential(ctx, req); err == nil {
				err = a.forwardFromServer(ctx, m, req, send)
			}
		}
		if errors.Is(err, errNotConnected) || failure.Is(err, failure.Unavailable) {
			return send(&ResponseChunk{Absent: true})
		}
		return err
	}))
}

type streamHandler = func(ctx context.Context, req *Request, send func(*ResponseChunk) error) error

// guardUntrustedCaller wraps next for callers that may be compromised client hosts. The node's log identifies such a
// caller by its certificate or address, and a stream is closed when its token's permissions change, whatever the caller
// does.
func (a *API) guardUntrustedCaller(next streamHandler) streamHandler {
	return func(ctx context.Context, req *Request, send func(*ResponseChunk) error) error {
		if caller := rpc.CallerOf(ctx); !caller.Server {
			req.Agent = cmp.Or(caller.Node, rpc.HostOf(ctx), caller.Name)
		}
		if a.cfg.PermissionsVersion != nil && req.Operation == opMonitor {
			// A token that this server cannot resolve is left to the target agent.
			if before, err := a.cfg.PermissionsVersion(ctx, req.Token, false); err == nil {
				return httpapi.RunUntilPermissionsChange(ctx, a.cfg.PermissionsVersion, req.Token, before, func(ctx context.Context) error {
					return next(ctx, req, send)
				})
			}
		}
		return next(ctx, req, send)
	}
}

// agentConns contains the agents that are connected to this server.
type agentConns struct {
	mu     sync.Mutex
	byNode map[rpc.Node]*rpc.ReverseConn
}

// acceptAgentConns accepts agent connections until ctx is done, and then closes them.
func (a *API) acceptAgentConns(ctx context.Context) {
	stop := context.AfterFunc(ctx, a.cfg.Port.CloseReverse)
	defer stop()
	var connected sync.WaitGroup
	defer connected.Wait()
	for {
		c, err := a.cfg.Port.AcceptReverse()
		if err != nil {
			return // the port is closed
		}
		connected.Go(func() {
			a.agentConns.add(c)
			select {
			case <-c.Closed():
			case <-ctx.Done():
			}
			a.agentConns.remove(c)
		})
	}
}

// add stores c, and closes an older connection from the same agent.
func (l *agentConns) add(c *rpc.ReverseConn) {
	l.mu.Lock()
	old := l.byNode[c.Node]
	if l.byNode == nil {
		l.byNode = map[rpc.Node]*rpc.ReverseConn{}
	}
	l.byNode[c.Node] = c
	l.mu.Unlock()
	if old != nil {
		old.Close()
	}
}

func (l *agentConns) remove(c *rpc.ReverseConn) {
	l.mu.Lock()
	if l.byNode[c.Node] == c {
		delete(l.byNode, c.Node)
	}
	l.mu.Unlock()
	c.Close()
}

func (l *agentConns) get(n rpc.Node) *rpc.ReverseConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byNode[n]
}

// forwardFromServer sends req from this server to the member's agent, if that is a server or connected to this one, and
// otherwise to the other servers.
func (a *API) forwardFromServer(ctx context.Context, m gossip.Member, req *Request, receive func(*ResponseChunk) error) error {
	direct := *req
	direct.Direct = true
	// Forged gossip can give the member the address of another server, which must not relay the request again.
	if s, ok := gossip.ServerFromMember(m); ok && !req.Direct {
		return streamFromAgent(ctx, a.cfg.Pool, s.Addr, acceptTimeout, &direct, receive)
	}
	if c := a.agentConns.get(nodeIdentity(m)); c != nil {
		err := streamFromAgent(ctx, c.Pool(), c.Addr(), acceptTimeout, req, receive)
		if failure.Is(err, failure.Unavailable) {
			c.Close() // the agent reconnects
		}
		return err
	}
	if req.Direct {
		return errNotConnected
	}
	for _, other := range a.cfg.Gossip.Members() {
		s, ok := gossip.ServerFromMember(other)
		if !ok || other.Status != gossip.StatusAlive || a.isLocalNode(other.Name) {
			continue
		}
		err := streamFromAgent(ctx, a.cfg.Pool, s.Addr, acceptTimeout+acceptTimeout/2, &direct, receive)
		unsupported := failure.Is(err, failure.Unsupported)
		if !errors.Is(err, errNotConnected) && !failure.Is(err, failure.Unavailable) && !unsupported {
			return err
		}
	}
	return errNotConnected
}
