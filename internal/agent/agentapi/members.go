package agentapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

// allSegments selects the members of all network segments.
const allSegments = "_all"

func (a *API) handleListMembers(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	wan, segment := r.Query.Get("wan") != "", r.Query.Get("segment")
	if segment != "" && segment != allSegments {
		if wan {
			return nil, failure.New(failure.BadRequest, "Cannot provide a segment with wan=true")
		}
		return nil, failure.New(failure.Invalid, "Network segments are not supported")
	}
	filter, err := filter.Compile[gossip.Member](r.Query.Get("filter"))
	if err != nil {
		return nil, failure.Wrap(failure.Invalid, err)
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	all := a.Agent.Members(wan)
	members := make([]gossip.Member, 0, len(all))
	for i := range all {
		m := &all[i]
		if r.Visible(auth.Allow(authz.Node, m.Name, authz.Read)) && filter.Match(m) {
			members = append(members, *m)
		}
	}
	return &httpapi.Response{Body: members}, nil
}

func (a *API) handleJoinCluster(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	address := r.PathValue("address")
	if address == "" {
		return nil, failure.New(failure.BadRequest, "Missing address to join")
	}
	if err := a.requireAgentAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	_, err := a.Agent.Join(ctx, []string{address}, r.Query.Get("wan") != "")
	return nil, defaultKindToInvalid(err)
}

func (a *API) handleForceLeave(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	node := r.PathValue("node")
	if node == "" {
		return nil, failure.New(failure.BadRequest, failure.TextMissingNode)
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Write); err != nil {
		return nil, err
	}
	return nil, defaultKindToInvalid(a.Agent.ForceLeave(ctx, node, r.Has("prune"), r.Has("wan")))
}

func (a *API) handleLeaveCluster(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireAgentAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	// The agent leaves even if the client closes the connection.
	return nil, defaultKindToInvalid(a.Agent.Leave(context.WithoutCancel(ctx)))
}

// handleReloadConfig responds without a body, as Consul does, unless some changed settings need a restart.
func (a *API) handleReloadConfig(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireAgentAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	needRestart, err := a.Agent.Reload(ctx)
	if err != nil || len(needRestart) == 0 {
		return nil, defaultKindToInvalid(err)
	}
	return &httpapi.Response{Body: struct{ NeedRestart []string }{needRestart}}, nil
}
