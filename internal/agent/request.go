package agent

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint/preparedqueryapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// apiWithAgentToken returns an in-process transport from this agent's components to its own HTTP API. Requests are
// handled locally or by a server, like those of clients, and wait for a leader if there is none. Those without a token
// use the agent token.
func (a *Agent) apiWithAgentToken() client.Transport {
	return inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
		if r.Token == "" {
			r.Token = a.tokens.AgentToken()
		}
		return a.ref.serveOwnRequest(ctx, r)
	})
}

// apiWithCallerToken is like apiWithAgentToken, but for requests on behalf of clients: those without a token get the
// permissions of the anonymous token, not the agent's.
func (a *Agent) apiWithCallerToken() client.Transport {
	return inprocess.Transport(a.ref.serveOwnRequest)
}

// AwaitCluster waits until the cluster has a leader whose first tasks are done: the catalog contains this node and the
// CA, if enabled, is initialized. It reports false if ctx is canceled first.
func (a *Agent) AwaitCluster(ctx context.Context) bool {
	rt := a.rt.Load()
	done := a.watchPathUntil(ctx, "/v1/catalog/node/"+url.PathEscape(rt.NodeName), func(body []byte) bool {
		var found struct{ Node struct{ Node string } }
		return json.Unmarshal(body, &found) == nil && strings.EqualFold(found.Node.Node, rt.NodeName)
	})
	if !done || !rt.Connect.Enabled {
		return done
	}
	return a.watchPathUntil(ctx, "/v1/connect/ca/roots", func(body []byte) bool {
		var roots struct{ ActiveRootID string }
		return json.Unmarshal(body, &roots) == nil && roots.ActiveRootID != ""
	})
}

// watchPathUntil repeats a blocking query until the response body satisfies done. It reports false if ctx is canceled
// first.
func (a *Agent) watchPathUntil(ctx context.Context, path string, done func(body []byte) bool) bool {
	api := client.New(a.apiWithAgentToken())
	fetch := func(ctx context.Context, index uint64) ([]byte, uint64, error) {
		resp, err := api.Get(ctx, path, client.Options{Index: index, Wait: time.Minute}, nil)
		return resp.Body, resp.Index, err
	}
	for body, err := range client.Watch(ctx, 0, backoff.New(10*time.Millisecond, time.Second), fetch) {
		if err == nil && done(body) {
			return true
		}
	}
	return false
}

// runRemotePreparedQuery runs a prepared query on a server in another datacenter.
func (a *Agent) runRemotePreparedQuery(ctx context.Context, datacenter, token string, body []byte) ([]byte, bool, error) {
	o := client.Options{Datacenter: datacenter, Token: token}
	resp, err := client.New(a.apiWithCallerToken()).Put(ctx, preparedqueryapi.RunPath, o, json.RawMessage(body), nil)
	return resp.Body, resp.IsFiltered(), err
}
