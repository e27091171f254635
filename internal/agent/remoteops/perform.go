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

// serveRemoteRequest serves another agent's request for this node.
func (a *API) serveRemoteRequest(ctx context.Context, req *Request, send func(*ResponseChunk) error) error {
	if !a.cfg.Allowed {
		return errRemoteOpsDisabled(a.cfg.NodeName)
	}
	slots, kind := a.requestSlots, "requests"
	if req.Operation == opMonitor {
		slots, kind = a.logReaderSlots, "log streams"
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		return failure.Newf(failure.RateLimited, "node %s is already serving the maximum of %d remote %s", a.cfg.NodeName, maxRunning, kind)
	}
	if !req.Check {
		a.cfg.Logger.Info("received remote operation", "operation", req.Operation, "agent", req.Agent, logging.KeyRemote, req.Client)
	}
	return a.performLocally(ctx, req, send)
}

func (a *API) performLocally(ctx context.Context, req *Request, send func(*ResponseChunk) error) error {
	if err := send(&ResponseChunk{}); err != nil {
		return err
	}
	if req.Operation != opMaintenance && req.Operation != opMonitor {
		return failure.Newf(failure.Unsupported, "this agent version does not support the remote operation %q", req.Operation)
	}
	method, path, query := req.equivalentHTTPRequest()
	var err error
	a.cfg.Credentials.Serve(ctx, req.Token, method, path+"?"+query.Encode(), func(ctx context.Context) {
		if req.Operation == opMaintenance {
			err = a.setMaintenance(ctx, req)
		} else {
			err = a.streamLog(ctx, req, send)
		}
	})
	return err
}

// equivalentHTTPRequest returns the HTTP request to the target agent that has the same effect as r.
func (r *Request) equivalentHTTPRequest() (method, path string, query url.Values) {
	if r.Operation != opMaintenance {
		return http.MethodGet, "/v1/agent/monitor", url.Values{"loglevel": {r.Level}}
	}
	path = "/v1/agent/maintenance"
	if r.Service != "" {
		path = "/v1/agent/service/maintenance/" + url.PathEscape(r.Service)
	}
	return http.MethodPut, path, url.Values{"enable": {strconv.FormatBool(r.Enable)}, "reason": {r.Reason}}
}

// setMaintenance calls the local HTTP API, which checks permissions.
func (a *API) setMaintenance(ctx context.Context, req *Request) error {
	_, path, query := req.equivalentHTTPRequest()
	_, err := a.localAPI.Put(ctx, path, client.Options{Token: req.Token, Query: query}, json.RawMessage(nil), nil)
	if status, ok := errors.AsType[*client.StatusError](err); ok {
		return failure.New(failure.KindOf(err), status.Text)
	}
	return err
}

// streamLog sends this agent's log lines until ctx is done. If the reader is slow, send blocks, and the subscription
// drops lines.
func (a *API) streamLog(ctx context.Context, req *Request, send func(*ResponseChunk) error) error {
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
			if err := send(&ResponseChunk{Lines: line}); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
