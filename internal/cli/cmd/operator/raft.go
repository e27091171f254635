package operator

import (
	"fmt"
	"strconv"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

func newListPeersCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "list-peers [options]",
		Short: "List the servers in the Raft configuration",
		Long: `List the servers in the Raft configuration, showing the leader, the voters and
how far each server's log lags behind the leader's. With --stale, any server can
respond, even if the cluster has no leader.`,
		Example: `ctl operator raft list-peers
ctl operator raft list-peers -stale -format json`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			id := func(p raftPeerRow) string { return p.ID }
			_, err = cli.ReadDocument(cmd.Context(), watch, peerView, id, func(q *api.QueryOptions) (cli.Document[raftPeerRow], *api.QueryMeta, error) {
				conf, err := client.Operator().RaftGetConfiguration(q)
				if err != nil {
					return cli.Document[raftPeerRow]{}, nil, cli.Failf("Error getting peers: %w", err)
				}
				return cli.Document[raftPeerRow]{JSON: conf, Rows: buildRaftPeerRows(conf.Servers)}, nil, nil
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// raftPeerRow is a Raft server and its leader, which is nil if unknown.
type raftPeerRow struct {
	*api.RaftServer
	leader *api.RaftServer
}

func buildRaftPeerRows(servers []*api.RaftServer) []raftPeerRow {
	var leader *api.RaftServer
	for _, s := range servers {
		if s.Leader {
			leader = s
		}
	}
	list := make([]raftPeerRow, len(servers))
	for i, s := range servers {
		list[i] = raftPeerRow{s, leader}
	}
	return list
}

func (p raftPeerRow) raftState() string {
	if p.Leader {
		return "leader"
	}
	return "follower"
}

// formatEntriesBehindLeader describes how many entries the peer's log is behind the leader's.
func (p raftPeerRow) formatEntriesBehindLeader() string {
	switch {
	case p.Leader || p.leader == nil:
		return "-"
	case p.leader.LastIndex >= p.LastIndex:
		return fmt.Sprintf("%d commits", p.leader.LastIndex-p.LastIndex)
	default: // the values are read at different times, so a peer may appear ahead
		return "0 commits"
	}
}

var peerView = cli.View[raftPeerRow]{
	JSON: func(p raftPeerRow) any { return p.RaftServer },
	Columns: []cli.Column[raftPeerRow]{
		{Name: "Node", Value: func(p raftPeerRow) string { return p.Node }},
		{Name: "ID", Value: func(p raftPeerRow) string { return p.ID }},
		{Name: "Address", Value: func(p raftPeerRow) string { return p.Address }},
		{Name: "State", Value: raftPeerRow.raftState},
		{Name: "Voter", Value: func(p raftPeerRow) string { return strconv.FormatBool(p.Voter) }},
		{Name: "RaftProtocol", Value: func(p raftPeerRow) string { return p.ProtocolVersion }},
		{Name: "Commit Index", Value: func(p raftPeerRow) string { return strconv.FormatUint(p.LastIndex, 10) }},
		{Name: "Trails Leader By", Value: raftPeerRow.formatEntriesBehindLeader},
	},
}

func newRemovePeerCommand(f *cli.Factory) *cobra.Command {
	var (
		conn        *cli.Conn
		change      *cli.Change
		id, address string
	)
	cmd := &cobra.Command{
		Use:   "remove-peer [options]",
		Short: "Remove a server from the Raft configuration",
		Long: `Remove a permanently failed server from the Raft configuration, so that it no
longer counts toward quorum. Use this only for a server that failed without
leaving the cluster. To remove a running server, use "ctl leave".`,
		Example: `ctl operator raft remove-peer -id 8b1d9a3e-0a57-4f10-9ccd-c2dcdd3e9e6a
ctl operator raft remove-peer -address 192.168.17.161:8300`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (id == "") == (address == "") {
				return cli.Usagef(cmd, "specify the peer to remove with either -id or -address; run `ctl operator raft "+
					"list-peers` to look them up")
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			remove, idKind, idValue := client.Operator().RaftRemovePeerByID, "id", id
			if address != "" {
				remove, idKind, idValue = client.Operator().RaftRemovePeerByAddress, "address", address
			}
			if ok, err := change.Begin("remove the server with %s %s from the Raft configuration", idKind, idValue); !ok {
				return err
			}
			if err := remove(idValue, conn.WriteOptions(cmd.Context())); err != nil {
				return cli.Failf("Error removing peer: %w", err)
			}
			return change.Printf("Removed peer with %s %q", idKind, idValue)
		},
	}
	cmd.Flags().StringVar(&id, "id", "", "`ID` of the server")
	cmd.Flags().StringVar(&address, "address", "", "`ADDRESS` of the server, as host:port")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

func newTransferLeaderCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		id     string
	)
	cmd := &cobra.Command{
		Use:   "transfer-leader [options]",
		Short: "Transfer leadership to another server",
		Long: `Transfer leadership to another voter, for example before maintenance on the
leader's host. Without --id, the voter with the most up-to-date log is chosen.`,
		Example: `ctl operator raft transfer-leader
ctl operator raft transfer-leader -id 8b1d9a3e-0a57-4f10-9ccd-c2dcdd3e9e6a`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			to := "another server"
			if id != "" {
				to = "server " + id
			}
			if ok, err := change.Begin("transfer leadership to %s", to); !ok {
				return err
			}
			resp, err := client.Operator().RaftLeaderTransfer(id, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return cli.Failf("Error transferring leadership: %w", err)
			}
			if !resp.Success {
				return cli.Failf("Error transferring leadership: the servers rejected the request")
			}
			return change.Printf("Success")
		},
	}
	cmd.Flags().StringVar(&id, "id", "", "`ID` of the new leader")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}
