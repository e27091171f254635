// Package session implements the commands that list, create and destroy sessions. Consul's CLI has none of them.
package session

import (
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl session`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("session", "Manage the sessions that hold locks",
		`ctl session list
ctl session create -ttl 30s -name deploy
ctl session destroy 1e5a1c7a-0c0e-4f4b-9d2c-5b8a3f1d2e4f`, newListCommand(f), newCreateCommand(f), newDestroyCommand(f))
}

var sessionView = cli.View[*api.SessionEntry]{
	Empty: "No sessions",
	Columns: []cli.Column[*api.SessionEntry]{
		{Name: "ID", Value: func(s *api.SessionEntry) string { return s.ID }},
		{Name: "Node", Value: func(s *api.SessionEntry) string { return s.Node }},
		{Name: "Name", Value: func(s *api.SessionEntry) string { return s.Name }},
		{Name: "TTL", Value: func(s *api.SessionEntry) string { return s.TTL }},
		{Name: "Behavior", Value: func(s *api.SessionEntry) string { return s.Behavior }},
		{Name: "LockDelay", Wide: true, Value: func(s *api.SessionEntry) string { return s.LockDelay.String() }},
		{Name: "Checks", Wide: true, Value: func(s *api.SessionEntry) string { return strings.Join(s.NodeChecks, ",") }},
	},
}

func newListCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "list [options] [NODE]",
		Short: "List all sessions or the sessions on one node",
		Example: `ctl session list
ctl session list n1`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			id := func(s *api.SessionEntry) string { return s.ID }
			_, err = cli.Read(cmd.Context(), watch, sessionView, id, func(q *api.QueryOptions) (list []*api.SessionEntry, meta *api.QueryMeta, err error) {
				if len(args) == 1 {
					list, meta, err = client.Session().Node(args[0], q)
				} else {
					list, meta, err = client.Session().List(q)
				}
				if err != nil {
					err = cli.Failf("Error listing sessions: %w", err)
				}
				return list, meta, err
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

func newCreateCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		s      struct {
			Node                           string `json:",omitempty"`
			Name, TTL, LockDelay, Behavior string
		}
		delay time.Duration
		ttl   time.Duration
	)
	cmd := &cobra.Command{
		Use:   "create [options]",
		Short: "Create a session and print its ID",
		Long: `Create a session and print its ID. The session is invalidated if its node or one
of its health checks fails. With -ttl, it also expires unless it is renewed.
"ctl lock" creates and renews its own session.`,
		Example: `ctl session create -ttl 30s -name deploy
ctl kv put -acquire -session=$(ctl session create) deploy/lock me`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("create a session"); !ok || err != nil {
				return err
			}
			if ttl != 0 {
				s.TTL = ttl.String()
			}
			// The official client omits a lock-delay of 0, which would then become the default.
			s.LockDelay = delay.String()
			var created struct{ ID string }
			if _, err := client.Raw().Write("/v1/session/create", &s, &created, conn.WriteOptions(cmd.Context())); err != nil {
				return cli.Failf("Error creating the session: %w", err)
			}
			return change.Record(created.ID, "%s", created.ID)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&s.Name, "name", "", "human-readable `NAME` for the session")
	flags.StringVar(&s.Node, "node", "", "`NODE` to bind the session to (default: the agent's node)")
	flags.DurationVar(&ttl, "ttl", 0, "`DURATION` after which the session can expire unless renewed; 0 disables the TTL")
	flags.DurationVar(&delay, "lock-delay", 15*time.Second, "after the session is invalidated, block its locks "+
		"from being acquired for this `DURATION`")
	flags.StringVar(&s.Behavior, "behavior", "release", "`ACTION` to take on locked keys when the session is invalidated: release or delete")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

func newDestroyCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var change *cli.Change
	cmd := &cobra.Command{
		Use:   "destroy [options] ID...",
		Short: "Destroy sessions and release their locks",
		Long: `Destroy sessions and release the locks they hold. If a session was created with
-behavior delete, its locked keys are deleted instead. Lock holders lose their
locks without warning.`,
		Example: `ctl session destroy 1e5a1c7a-0c0e-4f4b-9d2c-5b8a3f1d2e4f`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef(cmd, "Missing session ID; run `ctl session list` to find it")
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("destroy sessions %s", strings.Join(args, ", ")); !ok || err != nil {
				return err
			}
			for _, id := range args {
				found, _, err := client.Session().Info(id, conn.QueryOptions(cmd.Context()))
				if err != nil {
					return cli.Failf("Error reading session %s: %w", id, err)
				}
				if found == nil {
					return cli.Failf("Error! Session %q not found", id)
				}
				if _, err := client.Session().Destroy(id, conn.WriteOptions(cmd.Context())); err != nil {
					return cli.Failf("Error destroying session %s: %w", id, err)
				}
				if err := change.Record(id, "Destroyed session: %s", id); err != nil {
					return err
				}
			}
			return nil
		},
	}
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	change.RequireConfirmation()
	return cmd
}
