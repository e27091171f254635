// Package doctor implements `ctl doctor`, which diagnoses cluster problems and suggests fixes.
//
// It only reads. Its findings are based on what agents report over HTTP, and each finding names its sources. Whatever
// the responses do not prove is listed as not checked, never as healthy. Where possible, a problem is reported as one
// finding, with its consequences as evidence. Consul has no such command, so exit codes are detailed. Package
// e2e/doctor tests it against clusters with real faults.
package doctor

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// defaultTimeout is the timeout of each request to an agent.
const defaultTimeout = 5 * time.Second

type options struct {
	conn    *cli.Conn
	out     *cli.Output
	all     bool
	addrs   []string
	configs []string
	timeout time.Duration
}

// NewCommand returns `ctl doctor`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "doctor [options]",
		Short: "Diagnose configuration and state, and suggest fixes",
		Long: `Diagnose the configuration and state of the cluster and its agents. Each
problem is reported with the evidence for it and a suggested fix. The command
is safe to run: each agent only pings other members and writes one small
temporary file to measure disk latency.

By default, doctor queries the configured agent, or every address in the current
context. Use -addr to query additional agents. Use -all to query up to 256
members, servers first. With -all, every member must use the same HTTP port.

One agent is enough for most checks. However, disks, clocks and open ports are
checked only on the queried agents. If gossip between two agents is blocked,
query both agents to find out which direction is affected.

Your token is sent only to addresses that you specify. With -all, each
discovered member receives a single-use credential instead of your token. The
credential is valid only on that member.

The checks cover:

  servers      leader, quorum, missing or unhealthy servers, stale Raft peers,
               scheduled snapshots
  members      failed members, gossip connectivity and encryption keys,
               duplicate node names, retry_join, mixed versions
  services     services without a healthy instance, failing health checks,
               maintenance mode, empty service subsets
  security     gossip encryption, script checks or HTTP API exposed to the
               network, TLS, certificate expiry
  hosts        clock skew, disk space and latency
  federation   connectivity between datacenters, replication, cluster peering

Servers and services are evaluated the same way as in "ctl check".

With -config-dir, doctor also checks the local host against the agent
configuration. The configuration must be valid, and no other process can be
using its ports. The data directory must be writable and have free space. By
default, doctor then queries the HTTP address in the configuration. The agent
does not have to be running yet.

Exit codes:

   0  no warnings or critical findings (notes do not count)
   3  unknown: no findings, but server or service data could not be read, or is
      filtered by ACLs, stale or out of sync
  10  no agent could be reached
  12  the token lacks agent:read
  16  at least one warning or critical finding

A complete result requires agent:read and operator:read, plus node:read and
service:read on all nodes and services. With -all, you need agent:read on every
member.`,
		Example: `ctl doctor
ctl doctor -all
ctl doctor -addr 10.0.0.1:8500,10.0.0.2:8500
ctl doctor -config-dir /etc/ctl.d
ctl doctor -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.timeout <= 0 {
				return cli.Usagef(cmd, "-timeout %v must be greater than 0", o.timeout)
			}
			return o.run(cmd.Context())
		},
	}
	cmd.Flags().BoolVar(&o.all, "all", false, "query every member, on the same HTTP port as the first agent")
	cmd.Flags().StringSliceVar(&o.addrs, "addr", nil, "`ADDRESSES` of additional agents to query (repeatable)")
	cmd.Flags().StringArrayVar(&o.configs, "config-dir", nil, "also check the local host against the configuration file or "+
		"directory at `PATH` (repeatable)")
	cmd.Flags().DurationVar(&o.timeout, "timeout", defaultTimeout, "maximum `DURATION` to wait for each response from an agent")
	o.out = f.Output(cmd)
	o.conn = f.Connect(cmd)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// Severities, in descending order.
const (
	critical = "critical" // functionality is lost, or access is unprotected
	warning  = "warning"  // security or availability is reduced
	note     = "note"     // for information
)

var severities = []string{critical, warning, note}

// finding is a problem that was found.
type finding struct {
	Severity string
	Check    string // name of the check; see allChecks
	Subject  string // node or other object concerned; empty for the cluster
	Summary  string
	Evidence []string // observations with their sources
	Fix      string
}

// queriedAgent is an agent's entry in the report.
type queriedAgent struct {
	Address string
	Node    string // empty if it did not respond
	Error   string // why it did not respond
}

// report is the result of the command.
type report struct {
	Healthy bool // Status is OK
	// Status is CRITICAL or WARNING if there are such findings, otherwise UNKNOWN or OK.
	Status health.Level
	// Unknown lists the reasons why servers or services may have a failure that no finding shows.
	Unknown []string `json:",omitempty"`
	State   string   // leader and servers in one line; empty if unknown
	// Datacenters describes the WAN-federated datacenters in one line; empty if there is only one.
	Datacenters string `json:",omitempty"`
	Agents      []queriedAgent
	Findings    []finding // in descending order of severity
	Unchecked   []string  // checks that were not possible, with reasons
}

func (o *options) run(ctx context.Context) error {
	var l *localHost
	var at []string
	if len(o.configs) > 0 {
		l = loadLocalConfig(o.configs)
		at = l.httpAPIAddresses()
	}
	c, err := o.queryCluster(ctx, at)
	if err != nil && (l == nil || len(c.views) == 0 || ctx.Err() != nil) {
		return err
	}
	r := &report{}
	if err == nil {
		r = runChecks(c)
	} else {
		r.addQueriedAgents(c)
		if agentconn.IsStatusError(err) { // the agent is running
			r.Unknown = append(r.Unknown, "cluster state: "+clusterhealth.DescribeError(err))
		} else {
			r.Unchecked = append(r.Unchecked, "cluster state: "+err.Error())
		}
	}
	if l != nil {
		l.checkPortsAndDisk(c)
		r.Findings = append(l.findings, r.Findings...)
		r.Unchecked = append(l.unchecked, r.Unchecked...)
	}
	r.sortAndSetStatus()
	view := findingView
	if len(r.Unknown) > 0 {
		view.Empty = "No problems found, but the cluster state is unknown."
	}
	err = cli.ShowDocument(o.out, view, r, r.Findings, func(w io.Writer) error { return r.writeText(w) })
	switch {
	case err != nil || r.Healthy:
		return err
	case r.Status == health.Unknown:
		return cli.UnknownStateError(strings.Join(r.Unknown, "; "))
	default:
		return cli.ErrUnhealthy
	}
}

func runChecks(c *clusterState) *report {
	r := &report{State: c.summarizeServers(), Datacenters: c.summarizeDatacenters(), Unknown: c.unknown}
	r.addQueriedAgents(c)
	for _, check := range allChecks {
		r.Findings = append(r.Findings, check(c)...)
	}
	r.Unchecked = append(r.Unchecked, c.unchecked...)
	return r
}

func (r *report) addQueriedAgents(c *clusterState) {
	for _, v := range c.views {
		a := queriedAgent{Address: v.address}
		if v.err != nil {
			a.Error = v.err.Error()
		} else {
			a.Node = v.nodeName()
		}
		r.Agents = append(r.Agents, a)
	}
}

// sortAndSetStatus sorts the findings and sets Status and Healthy. Empty lists become [] instead of null in JSON.
func (r *report) sortAndSetStatus() {
	slices.SortStableFunc(r.Findings, func(a, b finding) int {
		return slices.Index(severities, a.Severity) - slices.Index(severities, b.Severity)
	})
	switch {
	case len(r.Findings) > 0 && r.Findings[0].Severity == critical:
		r.Status = health.Critical
	case len(r.Findings) > 0 && r.Findings[0].Severity == warning:
		r.Status = health.Warning
	case len(r.Unknown) > 0:
		r.Status = health.Unknown
	}
	r.Healthy = r.Status == health.OK
	r.Agents = append([]queriedAgent{}, r.Agents...)
	r.Findings = append([]finding{}, r.Findings...)
	r.Unchecked = append([]string{}, r.Unchecked...)
}

var findingView = cli.View[finding]{
	Empty: "No problems found.",
	Name:  func(f finding) string { return strings.TrimSuffix(f.Check+"/"+f.Subject, "/") },
	Columns: []cli.Column[finding]{
		{Name: "Severity", Value: func(f finding) string { return f.Severity }, Tone: func(f finding) iostreams.Tone {
			if f.Severity == critical {
				return iostreams.Bad
			}
			return iostreams.Warn
		}},
		{Name: "Check", Value: func(f finding) string { return f.Check }},
		{Name: "Subject", Value: func(f finding) string { return f.Subject }},
		{Name: "Finding", Value: func(f finding) string { return f.Summary }},
		{Name: "Evidence", Wide: true, Value: func(f finding) string { return strings.Join(f.Evidence, "; ") }},
		{Name: "Fix", Wide: true, Value: func(f finding) string { return f.Fix }},
	},
}

// writeText writes the report as text, grouped by severity.
func (r *report) writeText(w io.Writer) error {
	var names []string
	for _, a := range r.Agents {
		if a.Error == "" {
			names = append(names, fmt.Sprintf("%s (%s)", a.Node, a.Address))
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(w, "Queried %s.\n", strings.Join(names, ", "))
	}
	if r.State != "" {
		fmt.Fprintf(w, "%s.\n", r.State)
	}
	if r.Datacenters != "" {
		fmt.Fprintf(w, "Datacenters: %s.\n", r.Datacenters)
	}
	last := ""
	for _, f := range r.Findings {
		if f.Severity != last {
			fmt.Fprintf(w, "\n%s\n", strings.ToUpper(f.Severity))
			last = f.Severity
		}
		fmt.Fprintf(w, "  %s: %s\n", f.Check, f.Summary)
		for _, e := range f.Evidence {
			fmt.Fprintf(w, "    seen: %s\n", e)
		}
		fmt.Fprintf(w, "    fix:  %s\n", f.Fix)
	}
	if len(r.Unknown) > 0 {
		fmt.Fprintf(w, "\nUNKNOWN\n  %s\n", strings.Join(r.Unknown, "\n  "))
	} else if len(r.Findings) == 0 {
		fmt.Fprintln(w, "No problems found.")
	}
	if len(r.Unchecked) > 0 {
		fmt.Fprintln(w, "\nNot checked")
		for _, u := range r.Unchecked {
			fmt.Fprintf(w, "  %s\n", u)
		}
	}
	return nil
}

// allAgentsFailedError returns the error for when no agent could be queried.
func allAgentsFailedError(views []*agentView) error {
	if len(views) == 1 {
		return cli.Failf("Error querying the agent at %s: %w", views[0].address, views[0].err)
	}
	var texts []string
	for _, v := range views {
		texts = append(texts, v.address+": "+v.err.Error())
	}
	return cli.FailKindf(failure.Unavailable, "None of the %d agents could be queried: %s", len(views), strings.Join(texts, "; "))
}
