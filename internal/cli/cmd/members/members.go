// Package members implements the cluster membership commands: members, join, leave and force-leave.
//
// Output, columns and exit codes match Consul's CLI.
package members

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type membersOptions struct {
	f        *cli.Factory
	conn     *cli.Conn
	out      *cli.Output
	watch    *cli.Watch
	wan      bool
	detailed bool
	status   string
	filter   string
	segment  string
}

// NewCommand returns `ctl members`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &membersOptions{f: f}
	cmd := &cobra.Command{
		Use:        "members [options]",
		SuggestFor: []string{"nodes", "node"},
		Short:      "List cluster members",
		Long: `List the cluster members in the agent's gossip pool, with their name, address,
status (alive, leaving, left or failed), role and version. Servers are listed
first. Exits with code 2 if no members match.`,
		Example: `ctl members
ctl members -status 'alive|failed'
ctl members -detailed
ctl members -format json
ctl members -watch`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runMembers(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.wan, "wan", false, "list the servers in all datacenters (WAN gossip)")
	flags.BoolVar(&o.detailed, "detailed", false, "show each member's gossip tags")
	flags.StringVar(&o.status, "status", ".*", "only list members whose status matches `REGEX`")
	flags.StringVar(&o.filter, "filter", "", "filter the members with this `EXPRESSION`, such as 'Tags[\"role\"] == consul'")
	flags.StringVar(&o.segment, "segment", consulapi.AllSegments, "network segment `NAME`; only the default segment exists")
	flags.Lookup("segment").Hidden = true
	// This fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc("status", cobra.FixedCompletions(statusNames()[1:], cobra.ShellCompDirectiveNoFileComp))
	o.out = f.Output(cmd)
	o.conn = f.Connect(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	return cmd
}

func (o *membersOptions) runMembers(ctx context.Context) error {
	status, err := regexp.Compile(o.status)
	if err != nil {
		return cli.Failf("Failed to compile status regexp: %w", err)
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	view := memberView
	if o.detailed {
		view = detailedMemberView
	}
	name := func(m *consulapi.AgentMember) string { return m.Name }
	found, err := cli.Read(ctx, o.watch, view, name, func(q *consulapi.QueryOptions) ([]*consulapi.AgentMember, *consulapi.QueryMeta, error) {
		all, err := o.fetchMembers(q.Context())
		if err != nil {
			return nil, nil, cli.Failf("Error retrieving members: %w", err)
		}
		found := slices.DeleteFunc(all, func(m *consulapi.AgentMember) bool { return !status.MatchString(statusName(m.Status)) })
		slices.SortFunc(found, compareServersFirst)
		return found, nil, nil
	})
	if err == nil && len(found) == 0 {
		return cli.ErrNoMatch
	}
	return err
}

// fetchMembers queries all members. It does not use the official client's method, which cannot be canceled.
func (o *membersOptions) fetchMembers(ctx context.Context) ([]*consulapi.AgentMember, error) {
	params := url.Values{"segment": {o.segment}}
	if o.wan {
		params.Set("wan", "1")
		if o.segment == consulapi.AllSegments {
			params.Set("segment", "") // the agent rejects a segment for the WAN pool
		}
	}
	if o.filter != "" {
		params.Set("filter", o.filter)
	}
	var all []*consulapi.AgentMember
	_, err := o.conn.API().Get(ctx, "/v1/agent/members", client.Options{Query: params}, &all)
	for _, m := range all {
		if o.segment == "" && m.Tags != nil {
			m.Tags["segment"] = cmp.Or(m.Tags["segment"], "<default>") // also for servers
		}
	}
	return all, err
}

// compareServersFirst sorts servers first, then by segment, partition and name.
func compareServersFirst(a, b *consulapi.AgentMember) int {
	return cmp.Or(
		cmp.Compare(memberSegment(a), memberSegment(b)),
		cmp.Compare(memberPartition(a), memberPartition(b)),
		cmp.Compare(a.Name, b.Name),
	)
}

// memberView is the default table. For a member of unknown role, the agent-only columns are empty.
var memberView = cli.View[*consulapi.AgentMember]{
	Columns: []cli.Column[*consulapi.AgentMember]{
		{Name: "Node", Value: func(m *consulapi.AgentMember) string { return m.Name }},
		{Name: "Address", Value: gossipAddress},
		{Name: "Status", Value: func(m *consulapi.AgentMember) string { return statusName(m.Status) }, Tone: statusTone},
		{Name: "Type", Value: memberRole},
		{Name: "Build", Value: blankForUnknownRole(memberVersion)},
		{Name: "Protocol", Value: blankForUnknownRole(func(m *consulapi.AgentMember) string { return m.Tags["vsn"] })},
		{Name: "DC", Value: blankForUnknownRole(func(m *consulapi.AgentMember) string { return m.Tags["dc"] })},
		{Name: "Partition", Value: blankForUnknownRole(memberPartition)},
		{Name: "Segment", Value: blankForUnknownRole(memberSegment)},
		{Name: "ID", Wide: true, Value: blankForUnknownRole(func(m *consulapi.AgentMember) string { return m.Tags["id"] })},
		{Name: "Tags", Wide: true, Value: formatTags},
	},
}

// detailedMemberView is the table for -detailed.
var detailedMemberView = cli.View[*consulapi.AgentMember]{
	Columns: []cli.Column[*consulapi.AgentMember]{
		{Name: "Node", Value: func(m *consulapi.AgentMember) string { return m.Name }},
		{Name: "Address", Value: gossipAddress},
		{Name: "Status", Value: func(m *consulapi.AgentMember) string { return statusName(m.Status) }, Tone: statusTone},
		{Name: "Tags", Value: formatTags},
	},
}

func blankForUnknownRole(value func(*consulapi.AgentMember) string) func(*consulapi.AgentMember) string {
	return func(m *consulapi.AgentMember) string {
		if memberRole(m) == "unknown" {
			return ""
		}
		return value(m)
	}
}

func memberVersion(m *consulapi.AgentMember) string { return buildinfo.MemberVersion(m.Tags["build"]) }

func formatTags(m *consulapi.AgentMember) string {
	list := []string{}
	for k, v := range m.Tags {
		list = append(list, k+"="+v)
	}
	if _, ok := m.Tags["ap"]; !ok {
		list = append(list, "ap="+memberPartition(m))
	}
	slices.Sort(list)
	return strings.Join(list, ",")
}

func statusTone(m *consulapi.AgentMember) iostreams.Tone {
	switch statusName(m.Status) {
	case "alive":
		return iostreams.Good
	case "failed":
		return iostreams.Bad
	case "leaving":
		return iostreams.Warn
	default:
		return iostreams.Faint
	}
}

func gossipAddress(m *consulapi.AgentMember) string {
	return net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port)))
}

func memberRole(m *consulapi.AgentMember) string {
	switch m.Tags["role"] {
	case api.RoleServer:
		return "server"
	case api.RoleClient:
		return "client"
	default:
		return "unknown"
	}
}

func memberSegment(m *consulapi.AgentMember) string {
	if s := m.Tags["segment"]; s != "" {
		return s
	}
	if memberRole(m) == "server" {
		return "<all>"
	}
	return "<default>"
}

func memberPartition(m *consulapi.AgentMember) string {
	if p := m.Tags["ap"]; p != "" {
		return p
	}
	return "default"
}

// statusNames returns the status names, indexed by the HTTP API's status numbers.
func statusNames() []string { return []string{"none", "alive", "leaving", "left", "failed"} }

func statusName(status int) string {
	names := statusNames()
	if status < 0 || status >= len(names) {
		return "unknown"
	}
	return names[status]
}
