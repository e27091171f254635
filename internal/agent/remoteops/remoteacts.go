package remoteops

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Gossip is the pool of the datacenter; [gossip.Pool] implements it.
type Gossip interface {
	Members() []gossip.Member
	LocalMember() gossip.Member
}

// Logs provides the log stream of the agent.
type Logs interface {
	Subscribe(level string, json bool) (*logging.Subscription, error)
}

// Credentials replaces tokens by credentials for one request, and accepts these; [delegation.Agent] implements it.
type Credentials interface {
	Exchange(ctx context.Context, token string, req delegation.Request) (string, error)
	Serve(ctx context.Context, token, method, uri string, handle func(context.Context))
}

// Config contains the dependencies of an API. All are required, except for those of the other role.
type Config struct {
	NodeName, Datacenter string
	// Allowed is remote_acts of this agent.
	Allowed bool
	Gossip  Gossip
	// Own is the HTTP API of this agent.
	Own    client.Transport
	Logs   Logs
	Authz  authz.Resolver
	Logger *slog.Logger
	// Credentials keeps the tokens of operators away from the agents of other nodes.
	Credentials Credentials
	// Pool holds the connections to servers.
	Pool *rpc.Pool

	// Port is the cluster port of a server.
	Port *rpc.Mux
	// Rights lets a server end the streams of a token whose permissions have changed.
	Rights httpapi.PermissionsVersionFunc
	// ToServer calls open with the address of a server, on a client agent.
	ToServer func(ctx context.Context, open func(ctx context.Context, addr string) error) error
}

// API acts on this agent and passes requests on. Create it with New.
type API struct {
	cfg Config
	own *client.Client
	// running has an element for each request of another agent in progress, and readers for each reader of
	// the log. They are separate, so that readers never prevent maintenance.
	running, readers chan struct{}
	callees          callees // only on a server
}

// maxRunning is the maximum number of concurrent requests of other agents, and that of readers of the log.
const maxRunning = 32

// New returns an API. Run must run for other agents to reach this one.
func New(cfg Config) *API {
	return &API{cfg: cfg, own: client.New(cfg.Own), running: make(chan struct{}, maxRunning), readers: make(chan struct{}, maxRunning)}
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodPut, Pattern: "/v1/ctl/node/{node}/maintenance", Where: httpapi.Local, Handle: a.maintenance},
		{Method: http.MethodGet, Pattern: "/v1/ctl/node/{node}/monitor", Where: httpapi.Local, Handle: a.monitor},
	}
}

// maxReason is the maximum length of the reason for maintenance, in bytes.
const maxReason = 4 << 10

func (a *API) maintenance(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx)
	req, err := a.request(r, maintenance)
	if err != nil {
		return nil, err
	}
	if req.Enable, err = strconv.ParseBool(r.Query.Get("enable")); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Invalid value for enable: %q; use enable=true or enable=false", r.Query.Get("enable"))
	}
	req.Reason, req.Service = r.Query.Get("reason"), r.Query.Get("service")
	if len(req.Reason) > maxReason {
		return nil, failure.Newf(failure.BadRequest, "the reason has %d bytes; at most %d are allowed", len(req.Reason), maxReason)
	}
	if r.Has("service") && req.Service == "" {
		return nil, failure.New(failure.BadRequest, "Missing service ID")
	}
	return nil, a.do(ctx, req, func(*Part) error { return nil })
}

func (a *API) monitor(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx)
	req, err := a.request(r, monitor)
	if err != nil {
		return nil, err
	}
	req.Level, req.JSON = cmp.Or(r.Query.Get("loglevel"), "INFO"), r.Has("logjson")
	// The status of a response cannot change after the stream has begun.
	check := *req
	check.Check = true
	if err := a.do(ctx, &check, func(*Part) error { return nil }); err != nil {
		return nil, err
	}
	return &httpapi.Response{ContentType: "text/plain; charset=utf-8", Stream: func(ctx context.Context, w io.Writer) error {
		err := a.do(ctx, req, func(p *Part) error {
			if len(p.Lines) == 0 {
				return nil
			}
			_, err := w.Write(p.Lines)
			return err
		})
		if err != nil && ctx.Err() == nil {
			a.cfg.Logger.Info("the log stream of another agent ended", logging.KeyNode, req.Node, logging.KeyError, err)
		}
		return nil
	}}, nil
}

func (a *API) request(r *httpapi.Request, act string) (*Request, error) {
	if dc := r.Options.Datacenter; dc != "" && !strings.EqualFold(dc, a.cfg.Datacenter) {
		return nil, failure.Newf(failure.BadRequest, "nodes of datacenter %q can only be reached through an agent of that datacenter", dc)
	}
	return &Request{Act: act, Node: r.PathValue("node"), Token: r.Options.Token, Agent: a.cfg.NodeName, Client: r.RemoteAddr}, nil
}

const (
	// retryTime is how long a request is repeated while the agent of the node is between two connections.
	// Less fails requests when a server is killed; more delays the error if the agent hangs.
	retryTime = 8 * time.Second
	// retryPause is the time between two attempts.
	retryPause = 100 * time.Millisecond
)

// errAbsent means that the agent of the node has no connection to the asked servers.
var errAbsent = errors.New("its agent has no connection to a server; with mTLS, its certificate must name the node (ctl init -renew)")

// errOldAgent means that the agent of the node took a credential for an unknown token.
var errOldAgent = errors.New("has an older version, which needs the token itself: use its agent directly")

// do performs req on its node and calls receive with the parts of the answer.
func (a *API) do(ctx context.Context, req *Request, receive func(*Part) error) error {
	if a.isOwn(req.Node) {
		return a.perform(ctx, req, receive)
	}
	began := false
	for end := time.Now().Add(retryTime); ; backoff.Sleep(ctx, retryPause) {
		m, err := a.member(req.Node)
		if err != nil {
			return err
		}
		err = a.pass(ctx, m, req, func(p *Part) error {
			began = began || len(p.Lines) > 0
			return receive(p)
		})
		older := failure.Is(err, failure.Unsupported)
		again := errors.Is(err, errAbsent) || failure.KindOf(err).Retryable()
		switch {
		case errors.Is(err, errOldAgent):
			return failure.Newf(failure.Unsupported, "node %s %w", m.Name, err)
		case err == nil, ctx.Err() != nil, !again && !older:
			return err
		case older:
			return failure.Newf(failure.Unsupported, "node %s cannot be reached through the cluster, because a server has an older version: %w", m.Name, err)
		case began || time.Now().After(end):
			return failure.Newf(failure.Unavailable, "node %s cannot be reached through the cluster: %w", m.Name, err)
		}
	}
}

func (a *API) isOwn(node string) bool { return strings.EqualFold(node, a.cfg.NodeName) }

// member returns the member of a node, or the reason why its agent cannot answer.
func (a *API) member(node string) (gossip.Member, error) {
	for _, m := range a.cfg.Gossip.Members() {
		switch {
		case !strings.EqualFold(m.Name, node):
		case m.Status != gossip.StatusAlive:
			return m, failure.Newf(failure.Conflict, "the agent of node %s does not run: its state is %s", m.Name, m.Status)
		case !m.AcceptsRemoteOperations():
			return m, refusal(m.Name)
		default:
			return m, nil
		}
	}
	return gossip.Member{}, failure.Newf(failure.NotFound, "node %q is not a member of datacenter %s", node, a.cfg.Datacenter)
}

// refusal is the answer for an agent without remote_acts.
func refusal(node string) error {
	return failure.Newf(failure.PermissionDenied,
		`node %s accepts no requests of other agents: set "remote_acts": true in the configuration of its agent and restart it, or use the agent itself`, node)
}

// pass sends req one step closer to the agent of the member.
func (a *API) pass(ctx context.Context, m gossip.Member, req *Request, receive func(*Part) error) error {
	req, err := a.withCredential(ctx, req)
	if err != nil {
		return err
	}
	err = a.send(ctx, m, req, receive)
	if failure.Is(err, failure.PermissionDenied) && delegation.IsCredential(req.Token) && unknownToken(err) {
		return errOldAgent
	}
	return err
}

// unknownToken reports whether err is the response of an agent, which may be of any version, to an unknown token.
func unknownToken(err error) bool { return strings.Contains(err.Error(), failure.TextACLNotFound) }

// send is pass for a request that has its credential.
func (a *API) send(ctx context.Context, m gossip.Member, req *Request, receive func(*Part) error) error {
	if a.cfg.Port != nil {
		return a.fromServer(ctx, m, req, receive)
	}
	var absent error // is no failure of the server
	err := a.cfg.ToServer(ctx, func(ctx context.Context, addr string) error {
		err := open(ctx, a.cfg.Pool, addr, 3*answerTime, req, receive)
		if errors.Is(err, errAbsent) {
			absent, err = err, nil
		}
		return err
	})
	return cmp.Or(err, absent)
}

// withCredential returns a copy of req with a credential in place of its token. Each attempt needs its own, because
// a credential is lost with the server that issued it.
func (a *API) withCredential(ctx context.Context, req *Request) (*Request, error) {
	method, path, query := req.equivalent()
	delegated := delegation.Request{Node: req.Node, Method: method, URI: path + "?" + query.Encode()}
	credential, err := a.cfg.Credentials.Exchange(ctx, req.Token, delegated)
	next := *req
	next.Token = credential
	return &next, err
}

// answerTime is the time for the agent of the node to accept a request. Each step before it has more.
const answerTime = 2 * time.Second

// open sends req to another agent, which must begin its answer within a time.
func open(ctx context.Context, pool *rpc.Pool, addr string, within time.Duration, req *Request, receive func(*Part) error) error {
	silent := failure.Newf(failure.Unavailable, "%s did not answer within %v", addr, within)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(within, func() { cancel(silent) })
	defer timer.Stop()
	err := rpc.OpenStream(ctx, pool, addr, method, req, func(p *Part) error {
		timer.Stop()
		if p.Absent {
			return errAbsent
		}
		return receive(p)
	})
	if errors.Is(err, silent) {
		return silent
	}
	return err
}
