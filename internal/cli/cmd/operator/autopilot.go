package operator

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"time"

	apiclient "github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

func newAutopilotGetConfigCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "get-config [options]",
		Short: "Show the autopilot configuration",
		Long: "Show the autopilot configuration, which controls how the leader removes failed\n" +
			"servers, evaluates server health and promotes new servers to voters.",
		Example: `ctl operator autopilot get-config
ctl operator autopilot get-config -format json`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			name := func(e configRow) string { return e.Key }
			_, err = cli.ReadDocument(cmd.Context(), watch, configRowView, name, func(q *api.QueryOptions) (cli.Document[configRow], *api.QueryMeta, error) {
				conf, err := client.Operator().AutopilotGetConfiguration(q)
				if err != nil {
					return cli.Document[configRow]{}, nil, cli.Failf("Error querying Autopilot configuration: %w", err)
				}
				return cli.Document[configRow]{JSON: conf, Rows: autopilotConfigRows(conf)}, nil, nil
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// configRow is one line of the configuration.
type configRow struct {
	Key   string
	Value any
}

var configRowView = cli.View[configRow]{
	Line: func(w io.Writer, _ int, e configRow) {
		if text, ok := e.Value.(string); ok {
			e.Value = strconv.Quote(text)
		}
		fmt.Fprintf(w, "%s = %v\n", e.Key, e.Value)
	},
	Columns: []cli.Column[configRow]{
		{Name: "Key", Value: func(e configRow) string { return e.Key }},
		{Name: "Value", Value: func(e configRow) string { return fmt.Sprint(e.Value) }},
	},
	JSON: func(e configRow) any {
		if d, ok := e.Value.(time.Duration); ok {
			e.Value = d.String()
		}
		return e
	},
}

func autopilotConfigRows(c *api.AutopilotConfiguration) []configRow {
	return []configRow{
		{"CleanupDeadServers", c.CleanupDeadServers},
		{"LastContactThreshold", durationOrZero(c.LastContactThreshold)},
		{"MaxTrailingLogs", c.MaxTrailingLogs},
		{"MinQuorum", c.MinQuorum},
		{"ServerStabilizationTime", durationOrZero(c.ServerStabilizationTime)},
		{"RedundancyZoneTag", c.RedundancyZoneTag},
		{"DisableUpgradeMigration", c.DisableUpgradeMigration},
		{"UpgradeVersionTag", c.UpgradeVersionTag},
	}
}

func durationOrZero(d *api.ReadableDuration) time.Duration {
	if d == nil {
		return 0
	}
	return d.Duration()
}

type setConfigOptions struct {
	conn   *cli.Conn
	change *cli.Change

	cleanup       bool
	lastContact   time.Duration
	maxTrailing   uint64
	minQuorum     uint
	stabilization time.Duration
	zoneTag       string
	noMigration   bool
	versionTag    string
}

func newAutopilotSetConfigCommand(f *cli.Factory) *cobra.Command {
	o := &setConfigOptions{}
	cmd := &cobra.Command{
		Use:   "set-config [options]",
		Short: "Update the autopilot configuration",
		Long: `Update the autopilot configuration. Settings that you omit keep their current
values. The update fails if another client changes the configuration at the same
time.`,
		Example: `ctl operator autopilot set-config -cleanup-dead-servers=false
ctl operator autopilot set-config -min-quorum=3 -last-contact-threshold=500ms`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runSetConfig(cmd) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.cleanup, "cleanup-dead-servers", false, "remove failed servers if enough healthy ones remain")
	flags.DurationVar(&o.lastContact, "last-contact-threshold", 0, "maximum `DURATION` without leader contact before a server "+
		"is considered unhealthy")
	flags.Uint64Var(&o.maxTrailing, "max-trailing-logs", 0, "maximum `NUMBER` of log entries a server can lag behind before "+
		"it is considered unhealthy")
	flags.UintVar(&o.minQuorum, "min-quorum", 0, "minimum `NUMBER` of voters to keep when removing failed servers")
	flags.DurationVar(&o.stabilization, "server-stabilization-time", 0, "promote a new server to voter after it has been healthy for `DURATION`")
	flags.StringVar(&o.zoneTag, "redundancy-zone-tag", "", "accepted for compatibility; `TAG` has no effect")
	flags.BoolVar(&o.noMigration, "disable-upgrade-migration", false, "accepted for compatibility; has no effect")
	flags.StringVar(&o.versionTag, "upgrade-version-tag", "", "accepted for compatibility; `TAG` has no effect")
	argv.AllowSeparateValue(flags.Lookup("cleanup-dead-servers"))
	argv.AllowSeparateValue(flags.Lookup("disable-upgrade-migration"))
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	return cmd
}

func (o *setConfigOptions) runSetConfig(cmd *cobra.Command) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("update the autopilot configuration"); !ok {
		return err
	}
	// The update is a check-and-set, so the configuration must be read from the leader.
	query := o.conn.QueryOptions(cmd.Context())
	query.AllowStale = false
	conf, err := client.Operator().AutopilotGetConfiguration(query)
	if err != nil {
		return cli.Failf("Error querying Autopilot configuration: %w", err)
	}
	o.applyChangedFlags(cmd, conf)
	ok, err := client.Operator().AutopilotCASConfiguration(conf, o.conn.WriteOptions(cmd.Context()))
	if err != nil {
		return cli.Failf("Error setting Autopilot configuration: %w", err)
	}
	if !ok {
		return cli.FailKindf(failure.Conflict, "Configuration could not be atomically updated, please try again")
	}
	return o.change.Printf("Configuration updated!")
}

// applyChangedFlags sets the fields of conf whose flags were given.
func (o *setConfigOptions) applyChangedFlags(cmd *cobra.Command, conf *api.AutopilotConfiguration) {
	for name, set := range map[string]func(){
		"cleanup-dead-servers":      func() { conf.CleanupDeadServers = o.cleanup },
		"last-contact-threshold":    func() { conf.LastContactThreshold = api.NewReadableDuration(o.lastContact) },
		"max-trailing-logs":         func() { conf.MaxTrailingLogs = o.maxTrailing },
		"min-quorum":                func() { conf.MinQuorum = o.minQuorum },
		"server-stabilization-time": func() { conf.ServerStabilizationTime = api.NewReadableDuration(o.stabilization) },
		"redundancy-zone-tag":       func() { conf.RedundancyZoneTag = o.zoneTag },
		"disable-upgrade-migration": func() { conf.DisableUpgradeMigration = o.noMigration },
		"upgrade-version-tag":       func() { conf.UpgradeVersionTag = o.versionTag },
	} {
		if cmd.Flags().Changed(name) {
			set()
		}
	}
}

func newAutopilotStateCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "state [options]",
		Short: "Show server health and failure tolerance",
		Long: `Show the health of each server as seen by the leader, and the cluster's failure
tolerance. A server's version is shown as unknown if the token lacks node:read
for that server, or if you query another datacenter through a client agent.`,
		Example: `ctl operator autopilot state
ctl operator autopilot state -format json`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			id := func(s serverRow) string { return s.ID }
			_, err = cli.ReadDocument(cmd.Context(), watch, serverHealthView, id, func(q *api.QueryOptions) (cli.Document[serverRow], *api.QueryMeta, error) {
				state, err := client.Operator().AutopilotState(q)
				if err != nil {
					return cli.Document[serverRow]{}, nil, cli.Failf("Error querying Autopilot state: %w", err)
				}
				return autopilotStateDocument(state, readServerRows(q.Context(), conn, state)), nil, nil
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// serverRow is a server with the version to display. Its JSON form is that of the API.
type serverRow struct {
	api.AutopilotServer
	displayVersion string
}

func autopilotStateDocument(state *api.AutopilotState, servers []serverRow) cli.Document[serverRow] {
	head := struct {
		api.AutopilotState
		Servers any `json:",omitempty"` // shown as rows
	}{AutopilotState: *state}
	head.AutopilotState.Servers = nil
	return cli.Document[serverRow]{JSON: state, Head: head, Rows: servers, Text: func(w io.Writer) error {
		writeAutopilotState(w, state, servers)
		return nil
	}}
}

// serverHealthView is the view of the servers for -o table.
var serverHealthView = cli.View[serverRow]{
	Columns: []cli.Column[serverRow]{
		{Name: "Name", Value: func(s serverRow) string { return s.Name }},
		{Name: "Address", Value: func(s serverRow) string { return s.Address }},
		{Name: "Status", Value: func(s serverRow) string { return string(s.Status) }},
		{Name: "Healthy", Value: func(s serverRow) string { return strconv.FormatBool(s.Healthy) }, Tone: healthTone},
		{Name: "Last Contact", Value: func(s serverRow) string { return durationOrZero(s.LastContact).String() }},
		{Name: "Last Index", Value: func(s serverRow) string { return strconv.FormatUint(s.LastIndex, 10) }},
		{Name: "ID", Wide: true, Value: func(s serverRow) string { return s.ID }},
		{Name: "Version", Wide: true, Value: func(s serverRow) string { return s.displayVersion }},
		{Name: "Node Status", Wide: true, Value: func(s serverRow) string { return s.NodeStatus }},
		{Name: "Last Term", Wide: true, Value: func(s serverRow) string { return strconv.FormatUint(s.LastTerm, 10) }},
	},
}

func healthTone(s serverRow) iostreams.Tone {
	if s.Healthy {
		return iostreams.Good
	}
	return iostreams.Bad
}

// readServerRows returns the servers of s, sorted by ID. Autopilot reports the same Consul version for every ctl
// server, so their own versions come from gossip: from the LAN pool or, for another datacenter, the WAN pool.
func readServerRows(ctx context.Context, conn *cli.Conn, s *api.AutopilotState) []serverRow {
	var rows []serverRow
	for _, id := range slices.Sorted(maps.Keys(s.Servers)) {
		row := serverRow{s.Servers[id], s.Servers[id].Version}
		if row.Version == buildinfo.ConsulCompat {
			row.displayVersion = unknownVersion
		}
		rows = append(rows, row)
	}
	for _, pool := range []url.Values{{}, {"wan": {"1"}}} {
		if !slices.ContainsFunc(rows, func(r serverRow) bool { return r.displayVersion == unknownVersion }) {
			break
		}
		var members []api.AgentMember
		if _, err := conn.API().Get(ctx, "/v1/agent/members", apiclient.Options{Query: pool}, &members); err != nil {
			continue // the versions remain unknown
		}
		for _, m := range members {
			if i := slices.IndexFunc(rows, func(r serverRow) bool { return r.ID == m.Tags["id"] }); i >= 0 {
				rows[i].displayVersion = buildinfo.MemberVersion(m.Tags["build"])
			}
		}
	}
	return rows
}

// unknownVersion is displayed for a server that the agent does not know or the token cannot read.
const unknownVersion = "unknown"

func writeAutopilotState(w io.Writer, s *api.AutopilotState, servers []serverRow) {
	fmt.Fprintf(w, "Healthy:                      %v\n", s.Healthy)
	fmt.Fprintf(w, "Failure Tolerance:            %d\n", s.FailureTolerance)
	fmt.Fprintf(w, "Optimistic Failure Tolerance: %d\n", s.OptimisticFailureTolerance)
	fmt.Fprintf(w, "Leader:                       %s\n", s.Leader)
	writeIDs(w, "Voters", s.Voters)
	if len(s.ReadReplicas) > 0 {
		writeIDs(w, "Read Replicas", s.ReadReplicas)
	}
	fmt.Fprintln(w, "Servers:")
	for _, server := range servers {
		writeAutopilotServer(w, server)
	}
	fmt.Fprintln(w)
}

func writeIDs(w io.Writer, title string, ids []string) {
	fmt.Fprintf(w, "%s:\n", title)
	for _, id := range ids {
		fmt.Fprintf(w, "   %s\n", id)
	}
}

func writeAutopilotServer(w io.Writer, s serverRow) {
	fmt.Fprintf(w, "   %s\n", s.ID)
	line := func(label string, value any) { fmt.Fprintf(w, "      %-16s %v\n", label+":", value) }
	line("Name", s.Name)
	line("Address", s.Address)
	line("Version", s.displayVersion)
	line("Status", s.Status)
	line("Node Type", s.NodeType)
	line("Node Status", s.NodeStatus)
	line("Healthy", s.Healthy)
	line("Last Contact", durationOrZero(s.LastContact))
	line("Last Term", s.LastTerm)
	line("Last Index", s.LastIndex)
	if len(s.Meta) > 0 {
		fmt.Fprintln(w, "      Meta")
		for _, k := range slices.Sorted(maps.Keys(s.Meta)) {
			fmt.Fprintf(w, "         %q: %q\n", k, s.Meta[k])
		}
	}
}
