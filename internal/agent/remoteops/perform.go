package remoteops

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// answer answers the request of another agent for this one.
func (a *API) answer(ctx context.Context, req *Request, send func(*Part) error) error {
	if !a.cfg.Allowed {
		return refusal(a.cfg.NodeName)
	}
	running, kind := a.running, "requests"
	if req.Act == monitor {
		running, kind = a.readers, "readers of its log"
	}
	select {
	case running <- struct{}{}:
		defer func() { <-running }()
	default:
		return failure.Newf(failure.RateLimited, "node %s already answers %d %s through other agents", a.cfg.NodeName, maxRunning, kind)
	}
	if !req.Check {
		a.cfg.Logger.Info("request of another agent", "act", req.Act, "agent", req.Agent, logging.KeyRemote, req.Client)
	}
	return a.perform(ctx, req, send)
}

// perform performs req on this agent.
func (a *API) perform(ctx context.Context, req *Request, send func(*Part) error) error {
	if err := send(&Part{}); err != nil {
		return err
	}
	if req.Act != maintenance && req.Act != monitor {
		return failure.Newf(failure.Unsupported, "this version of the agent does not know the act %q", req.Act)
	}
	method, path, query := req.equivalent()
	var err error
	a.cfg.Credentials.Serve(ctx, req.Token, method, path+"?"+query.Encode(), func(ctx context.Context) {
		if req.Act == maintenance {
			err = a.setMaintenance(ctx, req)
		} else {
			err = a.follow(ctx, req, send)
		}
	})
	return err
}

// equivalent returns the HTTP request to the agent of the node that has the effect of r.
func (r *Request) equivalent() (method, path string, query url.Values) {
	if r.Act != maintenance {
		return http.MethodGet, "/v1/agent/monitor", url.Values{"loglevel": {r.Level}}
	}
	path = "/v1/agent/maintenance"
	if r.Service != "" {
		path = "/v1/agent/service/maintenance/" + url.PathEscape(r.Service)
	}
	return http.MethodPut, path, url.Values{"enable": {strconv.FormatBool(r.Enable)}, "reason": {r.Reason}}
}

// setMaintenance uses the routes for clients of this agent, which check permissions.
func (a *API) setMaintenance(ctx context.Context, req *Request) error {
	_, path, query := req.equivalent()
	_, err := a.own.Put(ctx, path, client.Options{Token: req.Token, Query: query}, json.RawMessage(nil), nil)
	if status, ok := errors.AsType[*client.StatusError](err); ok {
		return failure.New(failure.KindOf(err), status.Text)
	}
	return err
}

// follow sends the lines of this agent's log until ctx ends. If the reader is slow, send blocks, and the
// subscription drops lines.
func (a *API) follow(ctx context.Context, req *Request, send func(*Part) error) error {
	if err := authz.Require(ctx, a.cfg.Authz, req.Token, authz.Agent, a.cfg.NodeName, authz.Read); err != nil {
		return err
	}
	if _, err := logging.ParseLevel(req.Level); err != nil {
		return failure.Newf(failure.BadRequest, "Unknown log level: %s", req.Level)
	}
	if req.Check {
		return nil
	}
	lines, err := a.cfg.Logs.Subscribe(req.Level, req.JSON)
	if err != nil {
		return err
	}
	defer lines.Close()
	for {
		select {
		case line, ok := <-lines.Lines():
			if !ok {
				return nil
			}
			if err := send(&Part{Lines: line}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
