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

// nodeOf returns the identity of a member's agent on its connection.
func nodeOf(m gossip.Member) rpc.Node {
	return rpc.Node{Name: strings.ToLower(m.Name), ID: m.Tags["id"], Addr: net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port)))}
}

// Run accepts the connections of agents on a server, and keeps a connection to a server on a client agent
// with remote_acts, until ctx ends.
func (a *API) Run(ctx context.Context, ready func()) error {
	ready()
	switch {
	case a.cfg.Port != nil:
		a.accept(ctx)
	case a.cfg.Allowed:
		a.connect(ctx)
	}
	<-ctx.Done()
	return nil
}

const (
	// A lost connection is replaced after a random pause between zero and reconnectMin, and up to
	// reconnectMax if attempts fail repeatedly.
	reconnectMin = 200 * time.Millisecond
	reconnectMax = 3 * time.Second
	// probeTime is how long the connection may be idle before it is probed. More delays the change to
	// another server if the machine of this one fails.
	probeTime = 10 * time.Second
	// maxRequest is the maximum size of a request in bytes.
	maxRequest = 64 << 10
)

func (a *API) connect(ctx context.Context) {
	pause := backoff.New(reconnectMin, reconnectMax)
	cfg := rpc.ServerConfig{Logger: a.cfg.Logger, MaxRequestBytes: maxRequest, MaxConcurrentStreams: 2 * maxRunning, KeepaliveInterval: probeTime}
	warnings := rate.Sometimes{Interval: 10 * time.Minute}
	for ctx.Err() == nil {
		began := time.Now()
		err := a.cfg.ToServer(ctx, func(ctx context.Context, addr string) error {
			return rpc.ServeReverse(ctx, a.cfg.Pool, addr, nodeOf(a.cfg.Gossip.LocalMember()), cfg, a.Handle())
		})
		if time.Since(began) > reconnectMax {
			pause.Reset()
		}
		if _, refused := errors.AsType[*rpc.RejectedError](err); refused {
			warnings.Do(func() { a.cfg.Logger.Warn("a server refused the connection for remote_acts", logging.KeyError, err) })
		}
		a.cfg.Logger.Debug("no connection for remote_acts", logging.KeyError, err)
		backoff.Sleep(ctx, pause.Next())
	}
}

// Handle returns the call by which this agent receives requests of other agents.
func (a *API) Handle() rpc.Registration {
	return rpc.HandleStream(method, a.distrustCaller(func(ctx context.Context, req *Request, send func(*Part) error) error {
		if a.isOwn(req.Node) {
			return a.answer(ctx, req, send)
		}
		err := errAbsent
		if a.cfg.Port != nil {
			m, unusable := a.member(req.Node)
			if unusable != nil {
				return unusable
			}
			// An agent of an older version has sent the token itself.
			if req, err = a.withCredential(ctx, req); err == nil {
				err = a.fromServer(ctx, m, req, send)
			}
		}
		if errors.Is(err, errAbsent) || failure.Is(err, failure.Unavailable) {
			return send(&Part{Absent: true})
		}
		return err
	}))
}

type handler = func(ctx context.Context, req *Request, send func(*Part) error) error

// distrustCaller returns next for callers that may be compromised client hosts. The log of the node names such a caller
// by its certificate or address, and a stream ends with the permissions of its token whatever the caller does.
func (a *API) distrustCaller(next handler) handler {
	return func(ctx context.Context, req *Request, send func(*Part) error) error {
		if caller := rpc.CallerOf(ctx); !caller.Server {
			req.Agent = cmp.Or(caller.Node, rpc.HostOf(ctx), caller.Name)
		}
		if a.cfg.Rights != nil && req.Act == monitor {
			// What this server cannot resolve is left to the agent of the node.
			if before, err := a.cfg.Rights(ctx, req.Token, false); err == nil {
				return httpapi.RunUntilPermissionsChange(ctx, a.cfg.Rights, req.Token, before, func(ctx context.Context) error {
					return next(ctx, req, send)
				})
			}
		}
		return next(ctx, req, send)
	}
}

// callees contains the agents that are connected to this server.
type callees struct {
	mu     sync.Mutex
	byNode map[rpc.Node]*rpc.ReverseConn
}

// accept accepts connections of agents until ctx ends, and then closes them.
func (a *API) accept(ctx context.Context) {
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
			a.callees.add(c)
			select {
			case <-c.Closed():
			case <-ctx.Done():
			}
			a.callees.remove(c)
		})
	}
}

// add stores c instead of an older connection of the same agent, which is closed.
func (l *callees) add(c *rpc.ReverseConn) {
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

func (l *callees) remove(c *rpc.ReverseConn) {
	l.mu.Lock()
	if l.byNode[c.Node] == c {
		delete(l.byNode, c.Node)
	}
	l.mu.Unlock()
	c.Close()
}

func (l *callees) get(n rpc.Node) *rpc.ReverseConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byNode[n]
}

// fromServer sends req from this server to the agent of the member, if it is a server or connected to this
// one, and otherwise to the other servers.
func (a *API) fromServer(ctx context.Context, m gossip.Member, req *Request, receive func(*Part) error) error {
	direct := *req
	direct.Direct = true
	// Forged gossip can give the member the address of another server, which must not relay the request again.
	if s, ok := gossip.ServerFromMember(m); ok && !req.Direct {
		return open(ctx, a.cfg.Pool, s.Addr, answerTime, &direct, receive)
	}
	if c := a.callees.get(nodeOf(m)); c != nil {
		err := open(ctx, c.Pool(), c.Addr(), answerTime, req, receive)
		if failure.Is(err, failure.Unavailable) {
			c.Close() // the agent connects again
		}
		return err
	}
	if req.Direct {
		return errAbsent
	}
	for _, other := range a.cfg.Gossip.Members() {
		s, ok := gossip.ServerFromMember(other)
		if !ok || other.Status != gossip.StatusAlive || a.isOwn(other.Name) {
			continue
		}
		err := open(ctx, a.cfg.Pool, s.Addr, answerTime+answerTime/2, &direct, receive)
		older := failure.Is(err, failure.Unsupported)
		if !errors.Is(err, errAbsent) && !failure.Is(err, failure.Unavailable) && !older {
			return err
		}
	}
	return errAbsent
}
