package agent

import (
	"context"
	"encoding/json"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint/preparedqueryapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// ownAPI returns a transport for requests of this agent's parts to its own HTTP API, within the process: they are
// handled here or by a server, like those of clients, and wait for a leader if there is none. Those without a token have
// the rights of the agent's own. It may be called before the API is built.
func (a *Agent) ownAPI() client.Transport {
	return inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
		if r.Token == "" {
			r.Token = a.access.tokens.Own()
		}
		return a.mux.Do(ctx, r)
	})
}

// AwaitCluster waits until the cluster has a leader whose first tasks are done: the catalog contains this node and, if
// it is enabled, there is a certificate authority. It reports false if ctx ends first.
func (a *Agent) AwaitCluster(ctx context.Context) bool {
	rt := a.rt.Load()
	done := a.await(ctx, "/v1/catalog/node/"+url.PathEscape(rt.NodeName), func(body []byte) bool {
		var node *struct{}
		return json.Unmarshal(body, &node) == nil && node != nil
	})
	if !done || !rt.Connect.Enabled {
		return done
	}
	return a.await(ctx, "/v1/connect/ca/roots", func(body []byte) bool {
		var roots struct{ ActiveRootID string }
		return json.Unmarshal(body, &roots) == nil && roots.ActiveRootID != ""
	})
}

// await repeats a blocking query until the body of a response satisfies done. It reports false if ctx ends first.
func (a *Agent) await(ctx context.Context, path string, done func(body []byte) bool) bool {
	api := client.New(a.ownAPI())
	ask := func(ctx context.Context, index uint64) ([]byte, uint64, error) {
		answer, err := api.Get(ctx, path, client.Options{Index: index, Wait: time.Minute}, nil)
		return answer.Body, answer.Index, err
	}
	for body, err := range client.Watch(ctx, 0, backoff.New(10*time.Millisecond, time.Second), ask) {
		if err == nil && done(body) {
			return true
		}
	}
	return false
}

// runQueryIn runs a prepared query at a server of another datacenter.
func (a *Agent) runQueryIn(ctx context.Context, datacenter, token string, body []byte) ([]byte, error) {
	o := client.Options{Datacenter: datacenter, Token: token}
	answer, err := client.New(a.clientAPI()).Put(ctx, preparedqueryapi.RunPath, o, json.RawMessage(body), nil)
	return answer.Body, err
}
