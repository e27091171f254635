// Package check implements `ctl check`, which checks the cluster on behalf of a monitoring system.
//
// It runs each check once, compares the results with thresholds, and uses the exit codes of monitoring plugins: 0 ok, 1
// warning, 2 critical, 3 unknown. A state that cannot be read is unknown, never ok, and so is an invalid command line.
// All requests are reads. Package health evaluates servers and services, as it does for `ctl doctor`. Source:
// Monitoring Plugins Development Guidelines, plugin output and return codes; Prometheus text format.
package check

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// Check statuses. Their values are the plugin exit codes.
const (
	ok       = health.OK
	warning  = health.Warning
	critical = health.Critical
	unknown  = health.Unknown
)

// Default thresholds for the number of log entries that a server is behind the leader.
const (
	defaultGapWarning  = 1_000
	defaultGapCritical = 10_000
)

type options struct {
	f     *cli.Factory
	conn  *cli.Conn
	agent *client.Client

	format                  string
	filter                  *cli.Filter
	services                []string
	cluster                 bool
	tolerance               int
	gapWarning, gapCritical uint64
	timeout                 time.Duration
}

// NewCommand returns `ctl check`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{f: f}
	cmd := &cobra.Command{
		Use:   "check [options]",
		Short: "Run a Nagios-style probe with standard exit codes",
		Long: `Probe the cluster and report the result in a form that monitoring systems can
use. The probe verifies that:

  - the cluster has a leader, and no member has failed
  - no server is missing or lagging behind the leader
  - every service has a healthy instance, and no health check is failing
  - each --service has enough passing instances
  - scheduled snapshots are being saved

Maintenance mode does not count as a failure. With --cluster, service health is
ignored, except for services listed with --service.

By default, any missing server causes a warning. With --tolerance N, a missing
server causes a warning only if the failure tolerance is below N.

The autopilot setting min_quorum sets the expected number of servers. If
min_quorum is 0, the probe uses bootstrap_expect or the cluster's peak voter
count, whichever is greater. This fallback does not apply when you probe another
datacenter through a client agent.

To lower the expected number of servers, run "ctl operator autopilot set-config -min-quorum N".

Output formats are text, nagios (plugin output with performance data),
prometheus (for the node exporter's textfile collector) and json.

Exit codes follow the Nagios plugin convention:

  0  OK
  1  warning
  2  critical
  3  unknown: the agent is unreachable, a flag is invalid, or the data is
     filtered by ACLs, stale or out of sync

A complete result requires operator:read, plus node:read and service:read on
all nodes and services. With fewer permissions, any critical failure that the
token can see is still reported as critical.`,
		Example: `ctl check
ctl check -format nagios -service web:2:1
ctl check -format prometheus > cluster.prom`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usageError(cmd, fmt.Errorf("Too many arguments (expected 0, got %d)", len(args))) //nolint:staticcheck // same text as in all commands
			}
			return o.run(cmd)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.format, "format", "o", formatText, "output `FORMAT`: text, nagios, prometheus or json")
	flags.StringArrayVar(&o.services, "service", nil, "service to check, as `NAME[:WARNING[:CRITICAL]]`; web:3:2 "+
		"warns below 3 passing instances and is critical below 2; both default to 1 (repeatable)")
	flags.BoolVar(&o.cluster, "cluster", false, "check only the cluster and the services listed with --service")
	flags.IntVar(&o.tolerance, "tolerance", -1, "warn if the failure tolerance is below `N`; -1 warns if any server is missing")
	flags.Uint64Var(&o.gapWarning, "gap-warning", defaultGapWarning, "warn if a server is `N` Raft log entries behind the leader")
	flags.Uint64Var(&o.gapCritical, "gap-critical", defaultGapCritical, "report critical if a server is `N` Raft log entries behind the leader")
	flags.DurationVar(&o.timeout, "timeout", 10*time.Second, "maximum `DURATION` to wait before reporting unfinished checks as unknown")
	// This fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(outputFormats(), cobra.ShellCompDirectiveNoFileComp))
	o.filter = f.Filter(cmd, nil)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "service", agentconn.ServiceNames)
	cmd.SetFlagErrorFunc(usageError)
	return cmd
}

// usageError wraps a command line error so that the command exits with the unknown status.
func usageError(cmd *cobra.Command, err error) error {
	return cli.ExitWithCode(int(unknown), fmt.Errorf("%w. Run `%s -h` for usage", err, cmd.CommandPath()))
}

// serviceThresholds is the parsed value of --service.
type serviceThresholds struct {
	name              string
	warning, critical int
}

func parseServiceThresholds(text string) (serviceThresholds, error) {
	parts := strings.Split(text, ":")
	w := serviceThresholds{name: parts[0], warning: 1, critical: 1}
	if w.name == "" || len(parts) > 3 {
		return w, fmt.Errorf("invalid -service %q: expected NAME[:WARNING[:CRITICAL]]", text)
	}
	for i, target := range []*int{&w.warning, &w.critical} {
		if len(parts) <= i+1 {
			break
		}
		n, err := strconv.Atoi(parts[i+1])
		if err != nil || n < 0 {
			return w, fmt.Errorf("invalid -service %q: %q is not a valid instance count", text, parts[i+1])
		}
		*target = n
	}
	if w.critical > w.warning {
		return w, fmt.Errorf("invalid -service %q: critical threshold %d is greater than warning threshold %d", text, w.critical, w.warning)
	}
	return w, nil
}

// result is the outcome of one check.
type result struct {
	Check    string
	Status   health.Level
	Message  string
	Value    *float64 `json:",omitempty"` // measured value; nil if unknown
	Warning  string   `json:",omitempty"` // range that raises no warning, in plugin syntax
	Critical string   `json:",omitempty"`
}

func (o *options) run(cmd *cobra.Command) error {
	if !slices.Contains(outputFormats(), o.format) {
		return usageError(cmd, fmt.Errorf("invalid -format %q: must be one of %s", o.format, strings.Join(outputFormats(), ", ")))
	}
	if o.filter.Enabled() && o.format != formatJSON && cmd.Flags().Changed("format") {
		return usageError(cmd, fmt.Errorf("-jq requires -format json and cannot be used with -format %s", o.format))
	}
	if o.gapCritical < o.gapWarning {
		return usageError(cmd, fmt.Errorf("-gap-critical %d must not be less than -gap-warning %d", o.gapCritical, o.gapWarning))
	}
	var services []serviceThresholds
	for _, text := range o.services {
		w, err := parseServiceThresholds(text)
		if err != nil {
			return usageError(cmd, err)
		}
		services = append(services, w)
	}
	client, err := o.conn.Client()
	if err != nil {
		return cli.ExitWithCode(int(unknown), err)
	}
	o.agent = o.conn.API().Client
	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()
	results := o.runChecks(client, o.conn.QueryOptions(ctx), services)
	overall := ok
	for _, r := range results {
		overall = health.WorseLevel(overall, r.Status)
	}
	if err := o.printResults(overall, results); err != nil {
		return cli.ExitWithCode(int(unknown), err)
	}
	if overall == ok {
		return nil
	}
	return cli.ExitWithCode(int(overall), nil)
}

// runChecks runs all checks. Without a leader, it allows stale reads.
func (o *options) runChecks(client *consulapi.Client, q *consulapi.QueryOptions, services []serviceThresholds) []result {
	leader := checkLeaderExists(client, q)
	if leader.Status == critical {
		q.AllowStale = true
	}
	results := []result{leader}
	scope := clusterhealth.Scope{Datacenter: q.Datacenter}
	gaps := clusterhealth.ReadGaps(q.Context(), o.agent, scope, leader.Status != critical)
	members, membersErr := clusterhealth.ListMembers(client, q)
	var (
		servers    *clusterhealth.Servers
		serversErr = membersErr
	)
	if membersErr == nil {
		results[0].Message = addressWithMemberName(leader.Message, members)
		servers, serversErr = clusterhealth.ReadServers(q.Context(), o.agent, members, gaps.NodesHidden || gaps.Error != "", leader.Status == ok)
	}
	if serversErr != nil {
		results = append(results, unknownResult("servers", serversErr), unknownResult("gap", serversErr))
	} else {
		if servers.Level() != health.OK {
			servers.ReadDurations(q.Context(), o.agent)
		}
		results[0] = reconcileLeaderResult(servers, results[0], members)
		q.AllowStale = results[0].Status != ok
		results = append(results, o.checkFailureTolerance(servers))
		if results[0].Status == ok { // otherwise there is no gap to measure
			results = append(results, o.checkRaftLogLag(servers.Raft))
		}
	}
	gaps.NoLeader = results[0].Status == critical
	all, err := clusterhealth.ReadServices(q.Context(), o.agent, gaps)
	if membersErr != nil {
		results = append(results, unknownResult("members", membersErr))
	} else {
		results = append(results, checkFailedMembers(members, all, clusterhealth.ReadNameConflicts(q.Context(), o.agent, members), gaps))
	}
	switch {
	case o.cluster:
	case err != nil:
		results = append(results, unknownResult("services", err))
	default:
		results = append(results, checkAllServicesHealth(all))
	}
	if results[0].Status == ok { // only the leader knows them
		results = append(results, o.checkScheduledSnapshots(q.Context())...)
	}
	for _, w := range services {
		scope.Service = w.name
		r := checkPassingInstances(client, q, w, clusterhealth.ReadGaps(q.Context(), o.agent, scope, !gaps.NoLeader))
		if note := clusterhealth.DescribeFailingProxies(q.Context(), o.agent, w.name, gaps); note != "" {
			r.Message += "; " + note
		}
		results = append(results, r)
	}
	return results
}

// reconcileLeaderResult corrects the leader reported by the agent with the servers' state. Right after a leader goes
// down, the agent reports either the old leader or none.
func reconcileLeaderResult(s *clusterhealth.Servers, reported result, members []*consulapi.AgentMember) result {
	if reported.Status == unknown {
		return reported
	}
	r := reported
	switch {
	case !s.HasQuorum() && reported.Status == ok:
		r.Status, r.Message, r.Value = critical, "leader "+reported.Message+" has lost quorum", floatPtr(0)
	case s.HasQuorum() && s.Leader == nil:
		r.Status, r.Message, r.Value = critical, "the cluster has no leader", floatPtr(0)
	case s.HasQuorum() && s.Leader.Address != "":
		r.Status, r.Message, r.Value = ok, addressWithMemberName(s.Leader.Address, members), floatPtr(1)
	}
	switch d := clusterhealth.DurationSuffix(s.LeaderFor); {
	case d == "":
	case r.Status == ok:
		r.Message += d
	case s.Leader == nil:
		r.Message = "the cluster has had no leader" + d
	}
	return r
}

func unknownResult(name string, err error) result {
	return result{Check: name, Status: unknown, Message: clusterhealth.DescribeError(err)}
}

func floatPtr(n int) *float64 {
	v := float64(n)
	return &v
}

func checkLeaderExists(client *consulapi.Client, q *consulapi.QueryOptions) result {
	address, err := client.Status().LeaderWithQueryOptions(q)
	switch {
	case err != nil:
		return unknownResult("leader", err)
	case address == "":
		return result{Check: "leader", Status: critical, Message: "the cluster has no leader", Value: floatPtr(0), Critical: "1:"}
	default:
		return result{Check: "leader", Message: address, Value: floatPtr(1), Critical: "1:"}
	}
}

// addressWithMemberName formats a server address as "name (address)" if a member matches it.
func addressWithMemberName(address string, members []*consulapi.AgentMember) string {
	for _, m := range members {
		if m.Tags["role"] == api.RoleServer && net.JoinHostPort(m.Addr, m.Tags["port"]) == address {
			return fmt.Sprintf("%s (%s)", m.Name, address)
		}
	}
	return address
}

// Serf member status codes.
const (
	memberAlive  = 1
	memberFailed = 4
)

// checkFailureTolerance checks the failure tolerance and whether a server is missing. With -tolerance, only the failure
// tolerance counts.
func (o *options) checkFailureTolerance(s *clusterhealth.Servers) result {
	minTolerance := o.tolerance
	if minTolerance < 0 {
		minTolerance = max(0, (s.Wanted-1)/2)
	}
	r := result{
		Check: "servers", Status: s.Level(), Message: s.String(),
		Value: floatPtr(s.FailureTolerance()), Warning: fmt.Sprintf("%d:", minTolerance), Critical: "0:",
	}
	if r.Status == unknown {
		r.Value = nil
	} else if o.tolerance >= 0 && s.HasQuorum() {
		r.Status = ok
		if s.FailureTolerance() < minTolerance {
			r.Status = warning
		}
	}
	if missing := s.DescribeMissing(); len(missing) > 0 {
		slices.Sort(missing)
		r.Message += "; missing: " + health.FormatNames(missing)
	}
	if joining := s.PendingVoters(); len(joining) > 0 {
		r.Message += "; not yet voting: " + health.FormatNames(joining)
	}
	return r
}

// checkAllServicesHealth checks whether each service has a healthy instance and whether any checks are failing.
func checkAllServicesHealth(s *clusterhealth.Services) result {
	r := result{Check: "services", Status: s.Level(), Message: s.String(), Value: floatPtr(s.Failing), Warning: "0"}
	if r.Status == unknown {
		r.Value = nil
	}
	if len(s.Failures) > 0 {
		r.Message += "; " + strings.Join(s.FailureSummaries(), "; ")
	}
	if len(s.Maintenance) > 0 {
		r.Message += "; in maintenance: " + health.FormatNames(s.Maintenance)
	}
	return r
}

// checkScheduledSnapshots checks whether scheduled snapshots are saved. There is no result if none are scheduled.
func (o *options) checkScheduledSnapshots(ctx context.Context) []result {
	s, err := clusterhealth.ReadSnapshots(ctx, o.agent)
	switch {
	case err != nil:
		return []result{unknownResult("snapshots", err)}
	case !s.Enabled:
		return nil
	}
	r := result{Check: "snapshots", Status: s.Level(), Message: s.String(), Warning: strconv.FormatFloat(2*s.Interval, 'f', -1, 64)}
	if s.Age != nil {
		r.Value = floatPtr(int(*s.Age))
	}
	if s.Error != "" {
		r.Message += ": " + s.Error
	}
	return []result{r}
}

// checkRaftLogLag checks how many log entries the slowest server is behind the leader. An index of 0 means that the
// server did not report one.
func (o *options) checkRaftLogLag(servers []*health.Server) result {
	var leaderIndex, gap uint64
	for _, s := range servers {
		if s.Leader {
			leaderIndex = s.LastIndex
		}
	}
	r := result{Check: "gap", Warning: strconv.FormatUint(o.gapWarning, 10), Critical: strconv.FormatUint(o.gapCritical, 10)}
	if leaderIndex == 0 {
		r.Status, r.Message = unknown, "the agent does not report the servers' Raft indexes"
		return r
	}
	slowest := ""
	for _, s := range servers {
		if s.LastIndex > 0 && s.LastIndex < leaderIndex && leaderIndex-s.LastIndex > gap {
			gap, slowest = leaderIndex-s.LastIndex, s.Node
		}
	}
	v := float64(gap)
	r.Value = &v
	r.Message = "no server is behind the leader"
	if gap > 0 {
		r.Message = fmt.Sprintf("%s is %s behind the leader", slowest, cli.Pluralize(int(gap), "entry", "entries"))
	}
	switch {
	case gap >= o.gapCritical:
		r.Status = critical
	case gap >= o.gapWarning:
		r.Status = warning
	}
	return r
}

// checkFailedMembers checks for failed members and name conflicts. A node in maintenance mode is allowed to be down;
// services is nil if those nodes are unknown.
func checkFailedMembers(members []*consulapi.AgentMember, services *clusterhealth.Services, nameConflicts []string, gaps health.Gaps) result {
	var names, inMaintenance []string
	up := 0
	for _, m := range members {
		switch {
		case m.Status == memberAlive:
			up++
		case m.Status == memberFailed && services.InMaintenance(m.Name):
			inMaintenance = append(inMaintenance, m.Name)
		case m.Status == memberFailed:
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	r := result{Check: "members", Value: floatPtr(len(names)), Warning: "0", Message: fmt.Sprintf("%d alive, %d failed", up, len(names))}
	if len(names) > 0 {
		r.Status = warning
		r.Message += ": " + strings.Join(names, ", ")
	}
	if len(inMaintenance) > 0 {
		slices.Sort(inMaintenance)
		r.Message += "; down for maintenance: " + health.FormatNames(inMaintenance)
	}
	if len(nameConflicts) > 0 {
		r.Status = warning
		r.Message += "; duplicate node name: " + health.FormatNames(nameConflicts)
	}
	// Gossip needs neither a leader nor the catalog.
	hidden := health.Gaps{Visibility: health.Visibility{NodesHidden: gaps.NodesHidden}, Error: gaps.Error}
	if hidden.Any() {
		r.Status, r.Value, r.Message = hidden.Verdict(r.Status), nil, r.Message+"; "+hidden.String()
	}
	return r
}

func checkPassingInstances(client *consulapi.Client, q *consulapi.QueryOptions, w serviceThresholds, gaps health.Gaps) result {
	name := "service/" + w.name
	instances, _, err := client.Health().Service(w.name, "", false, q)
	if err != nil {
		return unknownResult(name, err)
	}
	passing := 0
	for _, i := range instances {
		if i.Checks.AggregatedStatus() == api.Passing {
			passing++
		}
	}
	r := result{
		Check: name, Value: floatPtr(passing), Warning: fmt.Sprintf("%d:", w.warning), Critical: fmt.Sprintf("%d:", w.critical),
		Message: fmt.Sprintf("%d of %d instances passing", passing, len(instances)),
	}
	switch {
	case gaps.IsFiltered(): // hidden instances may be passing
	case passing < w.critical:
		r.Status = critical
	case passing < w.warning:
		r.Status = warning
	}
	if r.Status = gaps.Verdict(r.Status); gaps.Any() {
		r.Message += "; " + gaps.String()
	}
	if r.Status == unknown {
		r.Value = nil
	}
	return r
}
