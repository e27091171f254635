package agent

import (
	"log/slog"
	"slices"

	"github.com/ctl-sh/ctl/internal/agent/agentapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/connectapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/eventapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/exporterapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/serviceapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/verdictapi"
	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/agent/remoteops"
	"github.com/ctl-sh/ctl/internal/agent/usage"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/openapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/dnsapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/history"
	"github.com/ctl-sh/ctl/internal/server/replication"
)

// Routes returns an agent's route table, for code that documents or inspects it. The handlers have no dependencies and
// must not be called.
func Routes() []httpapi.Route {
	a := &Agent{
		log:          slog.New(slog.DiscardHandler),
		acls:         &aclManager{},
		leaderConfig: &leaderTaskConfig{},
	}
	return slices.Concat(
		a.newEndpoints(&config.Runtime{Config: &config.Config{}}, nil).routes(),
		remoteops.New(remoteops.Config{}).Routes(),
		history.Routes(nil),
		(*usage.Server)(nil).Routes(),
		(&agentapi.API{}).Routes(),
		(&connectapi.API{}).Routes(),
		(&dnsapi.API{}).Routes(),
		(&serviceapi.API{}).Routes(),
		(&eventapi.API{}).Routes(),
		(&streamapi.API{}).Routes(),
		(&auth.Store{}).Routes(nil),
		(&auth.Resolver{}).Routes(),
		openapi.Routes(),
		(*delegation.Issuer)(nil).Routes(),
		(&verdictapi.API{}).Routes(),
		exporterapi.Routes(exporterapi.Config{}),
		replication.New(replication.Config{}).Routes(),
	)
}
