package operatorapi

import (
	"context"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// raftServer is a server in a response.
type raftServer struct {
	ID              string
	Node            string
	Address         string
	Leader          bool
	ProtocolVersion string
	Voter           bool
	LastIndex       uint64
}

// raftConfiguration is the Raft configuration response.
type raftConfiguration struct {
	Servers []raftServer
	Index   uint64
}

const (
	// unknownNode is shown as the name of a server that gossip does not know.
	unknownNode = "(unknown)"
	// raftProtocol is the Raft protocol of a server that does not report it.
	raftProtocol = 3
)

func (a *operatorAPI) handleGetRaftConfig(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	if err := a.waitForConsistentRead(ctx, r.Options); err != nil {
		return nil, err
	}
	servers, index, err := a.Raft.Configuration()
	if err != nil {
		return nil, err
	}
	known, last, public := a.gossipServersByRaftID(), a.LastIndexes(ctx), publicIDsByRaftID(raftIDs(servers))
	leader := a.Raft.Leadership().Get().LeaderID
	body := raftConfiguration{Servers: make([]raftServer, 0, len(servers)), Index: index}
	for _, s := range servers {
		row := raftServer{
			ID: public[s.ID], Node: unknownNode, Address: s.Address, Voter: s.Voter,
			Leader: s.ID == leader, ProtocolVersion: strconv.Itoa(raftProtocol), LastIndex: last[s.ID],
		}
		if g, ok := known[s.ID]; ok {
			row.Node = g.Name
			if g.RaftVersion > 0 {
				row.ProtocolVersion = strconv.Itoa(g.RaftVersion)
			}
		}
		body.Servers = append(body.Servers, row)
	}
	return &httpapi.Response{Body: body}, nil
}

// waitForConsistentRead waits until this server has applied everything committed before the request, including
// configurations, unless the request accepts a stale response, which is needed if there is no leader. It does not block
// for a later change.
func (a *operatorAPI) waitForConsistentRead(ctx context.Context, o query.Options) error {
	o.MinIndex = 0
	_, err := a.Reader.Read(ctx, o, func(store.WatchSet, *store.Txn) (query.Result, error) {
		return query.Result{Found: true}, nil
	})
	return err
}

func (a *operatorAPI) handleTransferLeader(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	servers, _, err := a.Raft.Configuration()
	if err != nil {
		return nil, err
	}
	id := r.Query.Get("id")
	if id != "" {
		s, err := findRaftServer(servers, "id", id)
		if err != nil {
			return nil, err
		}
		if a.gossipServersByRaftID()[s.ID].NonVoter {
			return nil, failure.Newf(failure.Invalid, "server %q is a read replica and cannot become the leader", id)
		}
		id = s.ID
	}
	leader := a.Raft.Leadership().Get().LeaderID
	if !slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.Voter && s.ID != leader }) {
		return nil, failure.New(failure.Invalid, "cannot find peer")
	}
	if err := a.Raft.TransferLeadership(ctx, id); err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: struct{ Success bool }{true}}, nil
}

func (a *operatorAPI) handleRemoveRaftPeer(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	by, value := "id", r.Query.Get("id")
	switch address := r.Query.Get("address"); {
	case value == "" && address == "":
		return nil, failure.New(failure.BadRequest, "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")
	case value != "" && address != "":
		return nil, failure.New(failure.BadRequest, "Must specify only one of ?id or ?address")
	case address != "":
		by, value = "address", address
	}
	if err := a.requireOperatorAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	servers, _, err := a.Raft.Configuration()
	if err != nil {
		return nil, err
	}
	s, err := findRaftServer(servers, by, value)
	if err != nil {
		return nil, err
	}
	if err := a.Raft.RemoveServer(ctx, s.ID); err != nil || !s.Voter {
		return nil, err
	}
	return nil, a.reduceExpectedVoters(ctx)
}

// reduceExpectedVoters lowers the expected number of voters to the current number, after an operator has removed one.
func (a *operatorAPI) reduceExpectedVoters(ctx context.Context) error {
	tx, _ := a.DB.Read()
	info, err := clusterinfo.Get(nil, tx)
	if err != nil {
		return err
	}
	servers, _, err := a.Raft.Configuration()
	if err != nil {
		return err
	}
	n := uint64(0)
	for _, s := range servers {
		if s.Voter {
			n++
		}
	}
	if n >= info.Voters {
		return nil
	}
	if _, err := a.Applier.Apply(ctx, clusterinfo.TypeResize, &clusterinfo.Resize{Voters: n, Reduce: true}); err != nil && !failure.Is(err, failure.NoLeader) {
		return err
	}
	return nil // a leader that removed itself leaves the number as it is
}

// publicIDsByRaftID maps Raft IDs to the IDs that clients use: the node ID or, while two logs of one node are in the
// configuration, the Raft ID.
func publicIDsByRaftID(ids []string) map[string]string {
	logs := map[string]int{}
	for _, id := range ids {
		logs[identity.NodeIDFromRaftID(id)]++
	}
	public := make(map[string]string, len(ids))
	for _, id := range ids {
		public[id] = id
		if node := identity.NodeIDFromRaftID(id); logs[node] == 1 {
			public[id] = node
		}
	}
	return public
}

func raftIDs(servers []consensus.Server) []string {
	ids := make([]string, 0, len(servers))
	for _, s := range servers {
		ids = append(ids, s.ID)
	}
	return ids
}

// findRaftServer returns the server with the given ID or address.
func findRaftServer(servers []consensus.Server, by, value string) (consensus.Server, error) {
	public := publicIDsByRaftID(raftIDs(servers))
	for _, s := range servers {
		if by == "id" && (s.ID == value || public[s.ID] == value) || by == "address" && s.Address == value {
			return s, nil
		}
	}
	return consensus.Server{}, failure.Newf(failure.Invalid, "%s %q was not found in the Raft configuration", by, value)
}
