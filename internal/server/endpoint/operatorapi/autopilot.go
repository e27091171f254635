package operatorapi

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// duration is a time.Duration that is encoded in JSON as a string such as "200ms". It also accepts a number of
// nanoseconds.
type duration time.Duration

// MarshalJSON implements json.Marshaler.
func (d duration) MarshalJSON() ([]byte, error) {
	return []byte(strconv.Quote(time.Duration(d).String())), nil
}

// UnmarshalJSON implements json.Unmarshaler. Null is zero, as in Consul.
func (d *duration) UnmarshalJSON(b []byte) error {
	s := string(b)
	if s == "null" {
		*d = 0
		return nil
	}
	text, err := strconv.Unquote(s)
	if err != nil { // not a string: a number
		n, err := strconv.ParseFloat(s, 64)
		if err == nil {
			*d = duration(n)
		}
		return err
	}
	parsed, err := time.ParseDuration(text)
	if err == nil {
		*d = duration(parsed)
	}
	return err
}

// autopilotConfigJSON is autopilot.Config in the format of the public API.
type autopilotConfigJSON struct {
	CleanupDeadServers      bool
	LastContactThreshold    duration
	MaxTrailingLogs         uint64
	MinQuorum               uint
	ServerStabilizationTime duration
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	CreateIndex             uint64
	ModifyIndex             uint64
}

func newAutopilotConfigJSON(c autopilot.Config) *autopilotConfigJSON {
	return &autopilotConfigJSON{
		CleanupDeadServers:      c.CleanupDeadServers,
		LastContactThreshold:    duration(c.LastContactThreshold),
		MaxTrailingLogs:         c.MaxTrailingLogs,
		MinQuorum:               c.MinQuorum,
		ServerStabilizationTime: duration(c.ServerStabilizationTime),
		RedundancyZoneTag:       c.RedundancyZoneTag,
		DisableUpgradeMigration: c.DisableUpgradeMigration,
		UpgradeVersionTag:       c.UpgradeVersionTag,
		CreateIndex:             c.CreateIndex,
		ModifyIndex:             c.ModifyIndex,
	}
}

func (s *autopilotConfigJSON) toConfig() autopilot.Config {
	return autopilot.Config{
		CleanupDeadServers:      s.CleanupDeadServers,
		LastContactThreshold:    time.Duration(s.LastContactThreshold),
		MaxTrailingLogs:         s.MaxTrailingLogs,
		MinQuorum:               s.MinQuorum,
		ServerStabilizationTime: time.Duration(s.ServerStabilizationTime),
		RedundancyZoneTag:       s.RedundancyZoneTag,
		DisableUpgradeMigration: s.DisableUpgradeMigration,
		UpgradeVersionTag:       s.UpgradeVersionTag,
	}
}

func (a *operatorAPI) handleGetAutopilotConfig(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	var c autopilot.Config
	o := r.Options
	o.MinIndex = 0 // settings do not support blocking queries
	_, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		c, res, err = autopilot.Get(ws, tx)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: newAutopilotConfigJSON(c)}, nil
}

func (a *operatorAPI) handleSetAutopilotConfig(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	// Missing fields take their defaults, not the current values.
	body := newAutopilotConfigJSON(autopilot.DefaultConfig())
	if err := r.DecodeStrict("Error parsing autopilot config", body); err != nil {
		return nil, err
	}
	change := &autopilot.Change{Config: body.toConfig()}
	if r.Has("cas") {
		var err error
		change.CAS = true
		if change.Index, err = strconv.ParseUint(r.Query.Get("cas"), 10, 64); err != nil {
			return nil, failure.Newf(failure.BadRequest, "Error parsing cas value: %w", err)
		}
	}
	stored, err := a.Applier.Apply(ctx, autopilot.TypeChange, change)
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: stored}, nil
}

// serverHealth is a server in the health response.
type serverHealth struct {
	ID          string
	Name        string
	Address     string
	SerfStatus  string
	Version     string
	Leader      bool
	LastContact duration
	LastTerm    uint64
	LastIndex   uint64
	Healthy     bool
	Voter       bool
	StableSince time.Time
}

// clusterHealth is the autopilot health response.
type clusterHealth struct {
	Healthy          bool
	FailureTolerance int
	Servers          []serverHealth
}

func (a *operatorAPI) handleGetAutopilotHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	h, err := a.Health(ctx)
	if err != nil {
		return nil, err
	}
	body := clusterHealth{h.Healthy, h.FailureTolerance, make([]serverHealth, 0, len(h.Servers))}
	public := h.publicIDsByRaftID()
	for _, s := range h.Servers {
		body.Servers = append(body.Servers, serverHealth{
			ID: public[s.ID], Name: s.Name, Address: s.Address, SerfStatus: s.NodeStatus, Version: s.Version,
			Leader: s.Leader, LastContact: duration(s.LastContact), LastTerm: s.LastTerm, LastIndex: s.LastIndex,
			Healthy: s.Healthy, Voter: s.Voter, StableSince: s.StableSince.UTC(),
		})
	}
	resp := &httpapi.Response{Body: body}
	if !h.Healthy {
		resp.Status = http.StatusTooManyRequests
	}
	return resp, nil
}

// publicIDsByRaftID maps the servers' Raft IDs to the IDs that clients use.
func (h Health) publicIDsByRaftID() map[string]string {
	ids := make([]string, 0, len(h.Servers))
	for _, s := range h.Servers {
		ids = append(ids, s.ID)
	}
	return publicIDsByRaftID(ids)
}

// serverState is a server in the state response.
type serverState struct {
	ID          string
	Name        string
	Address     string
	NodeStatus  string
	Version     string
	LastContact duration
	LastTerm    uint64
	LastIndex   uint64
	Healthy     bool
	StableSince time.Time
	ReadReplica bool
	Status      string
	Meta        map[string]string
	NodeType    string
}

// clusterState is the autopilot state response.
type clusterState struct {
	Healthy                    bool
	FailureTolerance           int
	OptimisticFailureTolerance int // failures tolerated with redundancy zones, which do not exist here
	Servers                    map[string]serverState
	Leader                     string
	Voters                     []string
	ReadReplicas               []string `json:",omitempty"`
}

func (a *operatorAPI) handleGetAutopilotState(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	h, err := a.Health(ctx)
	if err != nil {
		return nil, err
	}
	body := clusterState{h.Healthy, h.FailureTolerance, h.FailureTolerance, make(map[string]serverState), "", make([]string, 0, len(h.Voters)), nil}
	known, public := a.gossipServersByRaftID(), h.publicIDsByRaftID()
	body.Leader = public[h.Leader]
	for _, id := range h.Voters {
		body.Voters = append(body.Voters, public[id])
	}
	for _, s := range h.Servers {
		row := serverState{
			ID: public[s.ID], Name: s.Name, Address: s.Address, NodeStatus: s.NodeStatus, Version: s.Version,
			LastContact: duration(s.LastContact), LastTerm: s.LastTerm, LastIndex: s.LastIndex,
			Healthy: s.Healthy, StableSince: s.StableSince.UTC(), Status: s.Status, Meta: s.Meta,
			ReadReplica: known[s.ID].NonVoter, NodeType: "voter",
		}
		if row.ReadReplica {
			row.NodeType = "read-replica"
			body.ReadReplicas = append(body.ReadReplicas, row.ID)
		}
		body.Servers[row.ID] = row
	}
	return &httpapi.Response{Body: body}, nil
}
