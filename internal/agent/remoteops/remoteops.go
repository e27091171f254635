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

// Gossip is the datacenter's gossip pool; [gossip.Pool] implements it.
type Gossip interface {
	Members() []gossip.Member
	LocalMember() gossip.Member
	Size() int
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
	// Allowed is this agent's remote_operations setting.
	Allowed bool
	Gossip  Gossip
	// LocalAPI is the HTTP API of this agent.
	LocalAPI client.Transport
	Logs     Logs
	Authz    authz.Resolver
	Logger   *slog.Logger
	// Credentials keeps the tokens of operators away from the agents of other nodes.
	Credentials Credentials
	// Pool holds the connections to servers.
	Pool *rpc.Pool

	// Port is the cluster port of a server.
	Port *rpc.Mux
	// PermissionsVersion lets a server close the streams of a token whose permissions have changed.
	PermissionsVersion httpapi.PermissionsVersionFunc
	// ToServer calls open with the address of a server, on a client agent.
	ToServer func(ctx context.Context, open func(ctx context.Context, addr string) error) error
}

// API performs operations on this agent and forwards requests for other nodes. Create it with New.
type API struct {
	cfg      Config
	localAPI *client.Client
	// requestSlots and logReaderSlots are semaphores for other agents' requests and for log readers. They are separate,
	// so that readers never block maintenance.
	requestSlots, logReaderSlots chan struct{}
	agentConns                   agentConns // only on a server
}

// maxRunning limits both the concurrent requests from other agents and the log readers.
const maxRunning = 32

// New returns an API. Run must run for other agents to reach this one.
func New(cfg Config) *API {
	return &API{cfg: cfg, localAPI: client.New(cfg.LocalAPI), requestSlots: make(chan struct{}, maxRunning), logReaderSlots: make(chan struct{}, maxRunning)}
}

// Routes returns the HTTP routes under /v1/ctl/node.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodPut, Pattern: "/v1/ctl/node/{node}/maintenance", Where: httpapi.Local, Handle: a.handleSetMaintenance},
		{Method: http.MethodGet, Pattern: "/v1/ctl/node/{node}/monitor", Where: httpapi.Local, Handle: a.handleStreamNodeLog},
	}
}

// maxReasonBytes is the maximum length of the reason for maintenance, in bytes.
const maxReasonBytes = 4 << 10

func (a *API) handleSetMaintenance(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx)
	req, err := a.newRequest(r, opMaintenance)
	if err != nil {
		return nil, err
	}
	if req.Enable, err = strconv.ParseBool(r.Query.Get("enable")); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Invalid value for enable: %q; use enable=true or enable=false", r.Query.Get("enable"))
	}
	req.Reason, req.Service = r.Query.Get("reason"), r.Query.Get("service")
	if len(req.Reason) > maxReasonBytes {
		return nil, failure.Newf(failure.BadRequest, "reason is too long: %d bytes, the limit is %d", len(req.Reason), maxReasonBytes)
	}
	if r.Has("service") && req.Service == "" {
		return nil, failure.New(failure.BadRequest, "Missing service ID")
	}
	return nil, a.performOnNode(ctx, req, func(*ResponseChunk) error { return nil })
}

func (a *API) handleStreamNodeLog(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx)
	req, err := a.newRequest(r, opMonitor)
	if err != nil {
		return nil, err
	}
	req.Level, req.JSON = cmp.Or(r.Query.Get("loglevel"), "INFO"), r.Has("logjson")
	// The status of a response cannot change after the stream has begun.
	check := *req
	check.Check = true
	if err := a.performOnNode(ctx, &check, func(*ResponseChunk) error { return nil }); err != nil {
		return nil, err
	}
	return &httpapi.Response{ContentType: "text/plain; charset=utf-8", Stream: func(ctx context.Context, w io.Writer) error {
		err := a.performOnNode(ctx, req, func(p *ResponseChunk) error {
			if len(p.Lines) == 0 {
				return nil
			}
			_, err := w.Write(p.Lines)
			return err
		})
		if err != nil && ctx.Err() == nil {
			a.cfg.Logger.Info("remote log stream closed", logging.KeyNode, req.Node, logging.KeyError, err)
		}
		return nil
	}}, nil
}

func (a *API) newRequest(r *httpapi.Request, op string) (*Request, error) {
	if dc := r.Options.Datacenter; dc != "" && !strings.EqualFold(dc, a.cfg.Datacenter) {
		return nil, failure.Newf(failure.BadRequest, "nodes in datacenter %q can only be reached through an agent in that datacenter", dc)
	}
	return &Request{Operation: op, Node: r.PathValue("node"), Token: r.Options.Token, Agent: a.cfg.NodeName, Client: r.RemoteAddr}, nil
}

const (
	// retryTimeout is how long a request is retried while the target agent reconnects. A shorter one fails requests
	// when a server is killed; a longer one delays the error if the agent hangs.
	retryTimeout = 8 * time.Second
	retryDelay   = 100 * time.Millisecond
)

// errNotConnected means that the target agent has no connection to the queried servers.
var errNotConnected = errors.New("its agent is not connected to a server; with mTLS, the agent's certificate must include the " +
	"node name (run `ctl init -renew`)")

// errOldAgent means that the target agent mistook a credential for an unknown token.
var errOldAgent = errors.New("runs an older version that does not accept delegated credentials; connect to its agent directly")

// performOnNode performs req on its target node and calls receive with each response chunk.
func (a *API) performOnNode(ctx context.Context, req *Request, receive func(*ResponseChunk) error) error {
	if a.isLocalNode(req.Node) {
		return a.performLocally(ctx, req, receive)
	}
	streamed := false
	for deadline := time.Now().Add(retryTimeout); ; backoff.Sleep(ctx, retryDelay) {
		m, err := a.findTargetMember(req.Node)
		if err != nil {
			return err
		}
		err = a.forwardWithCredential(ctx, m, req, func(p *ResponseChunk) error {
			streamed = streamed || len(p.Lines) > 0
			return receive(p)
		})
		unsupported := failure.Is(err, failure.Unsupported)
		retryable := errors.Is(err, errNotConnected) || failure.KindOf(err).Retryable()
		switch {
		case errors.Is(err, errOldAgent):
			return failure.Newf(failure.Unsupported, "node %s %w", m.Name, err)
		case err == nil, ctx.Err() != nil, !retryable && !unsupported:
			return err
		case unsupported:
			return failure.Newf(failure.Unsupported, "cannot reach node %s through the cluster because a server runs an older version: %w", m.Name, err)
		case streamed || time.Now().After(deadline):
			return failure.Newf(failure.Unavailable, "cannot reach node %s through the cluster: %w", m.Name, err)
		}
	}
}

func (a *API) isLocalNode(node string) bool { return strings.EqualFold(node, a.cfg.NodeName) }

// findTargetMember returns a node's gossip member, or the reason why its agent cannot serve requests.
func (a *API) findTargetMember(node string) (gossip.Member, error) {
	for _, m := range a.cfg.Gossip.Members() {
		switch {
		case !strings.EqualFold(m.Name, node):
		case m.Status != gossip.StatusAlive:
			return m, failure.Newf(failure.Conflict, "the agent on node %s is not running (status: %s)", m.Name, m.Status)
		case !m.AcceptsRemoteOperations():
			return m, errRemoteOpsDisabled(m.Name)
		default:
			return m, nil
		}
	}
	return gossip.Member{}, failure.Newf(failure.NotFound, "node %q is not a member of datacenter %s", node, a.cfg.Datacenter)
}

// errRemoteOpsDisabled returns the error for an agent without remote_operations.
func errRemoteOpsDisabled(node string) error {
	return failure.Newf(failure.PermissionDenied,
		`remote operations are disabled on node %s; set "remote_operations": true in its agent configuration and restart it, or connect to that agent directly`, node)
}

// forwardWithCredential replaces the token in req by a credential and sends it one hop closer to the member's agent.
func (a *API) forwardWithCredential(ctx context.Context, m gossip.Member, req *Request, receive func(*ResponseChunk) error) error {
	req, err := a.exchangeTokenForCredential(ctx, req)
	if err != nil {
		return err
	}
	err = a.sendToNextHop(ctx, m, req, receive)
	if failure.Is(err, failure.PermissionDenied) && delegation.IsCredential(req.Token) && isUnknownTokenError(err) {
		return errOldAgent
	}
	return err
}

// isUnknownTokenError reports whether err is the response of an agent, which may be of any version, to an unknown
// token.
func isUnknownTokenError(err error) bool {
	return strings.Contains(err.Error(), failure.TextACLNotFound)
}

// sendToNextHop forwards a request that already has its credential.
func (a *API) sendToNextHop(ctx context.Context, m gossip.Member, req *Request, receive func(*ResponseChunk) error) error {
	if a.cfg.Port != nil {
		return a.forwardFromServer(ctx, m, req, receive)
	}
	var notConnected error // not a failure of the server
	err := a.cfg.ToServer(ctx, func(ctx context.Context, addr string) error {
		err := streamFromAgent(ctx, a.cfg.Pool, addr, 3*acceptTimeout, req, receive)
		if errors.Is(err, errNotConnected) {
			notConnected, err = err, nil
		}
		return err
	})
	return cmp.Or(err, notConnected)
}

// exchangeTokenForCredential returns a copy of req with a credential in place of its token. Each attempt needs its own,
// because a credential is lost with the server that issued it.
func (a *API) exchangeTokenForCredential(ctx context.Context, req *Request) (*Request, error) {
	method, path, query := req.equivalentHTTPRequest()
	delegated := delegation.Request{Node: req.Node, Method: method, URI: path + "?" + query.Encode()}
	credential, err := a.cfg.Credentials.Exchange(ctx, req.Token, delegated)
	next := *req
	next.Token = credential
	return &next, err
}

// acceptTimeout is how long the target agent has to accept a request. Each earlier hop waits longer.
const acceptTimeout = 2 * time.Second

// streamFromAgent sends req to another agent, which must start its response within firstChunkTimeout.
func streamFromAgent(ctx context.Context, pool *rpc.Pool, addr string, firstChunkTimeout time.Duration, req *Request, receive func(*ResponseChunk) error) error {
	timeoutErr := failure.Newf(failure.Unavailable, "%s did not respond within %v", addr, firstChunkTimeout)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(firstChunkTimeout, func() { cancel(timeoutErr) })
	defer timer.Stop()
	err := rpc.OpenStream(ctx, pool, addr, streamMethod, req, func(p *ResponseChunk) error {
		timer.Stop()
		if p.Absent {
			return errNotConnected
		}
		return receive(p)
	})
	if errors.Is(err, timeoutErr) {
		return timeoutErr
	}
	return err
}
