package roll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

const (
	// maxLag is the number of log entries by which a server that has caught up may trail the leader. It is autopilot's
	// default.
	maxLag = 250
	// maxCheckInterval is the longest interval of a check whose next result is waited for.
	maxCheckInterval = time.Minute
	// probeTimeout leaves time for other agents within requestTimeout if one hangs.
	probeTimeout = 4 * time.Second
)

// nodeHealth is a node's entry in the catalog. It is empty if the node is not registered.
type nodeHealth struct {
	services map[string]string // names by ID
	checks   []api.Check
}

// check returns the check with an ID, or nil.
func (h *nodeHealth) check(id string) *api.Check {
	if i := slices.IndexFunc(h.checks, func(c api.Check) bool { return c.CheckID == id }); i >= 0 {
		return &h.checks[i]
	}
	return nil
}

func (h *nodeHealth) isDrained() bool { return h.check(api.NodeMaintenanceCheckID) != nil }

func (h *nodeHealth) isDrainedByRoll() bool {
	return h.isDrained() && h.check(api.NodeMaintenanceCheckID).Notes == api.RollMaintenanceReason
}

// relevantChecks returns the checks that show whether the node has recovered. That excludes those that follow a
// session, which may move to another node, and alias checks while they follow maintenance mode.
func (h *nodeHealth) relevantChecks() []api.Check {
	drained := h.isDrained()
	return slices.DeleteFunc(slices.Clone(h.checks), func(c api.Check) bool {
		return c.CheckID == api.NodeMaintenanceCheckID || c.Type == "session" || drained && c.Type == "alias"
	})
}

// formatFailing lists the relevant checks that are not passing. It returns "" if there are none.
func (h *nodeHealth) formatFailing() string {
	var failing []string
	for _, c := range h.relevantChecks() {
		if c.Status != api.Passing {
			failing = append(failing, fmt.Sprintf("%q (%s)", c.CheckID, c.Status))
		}
	}
	slices.Sort(failing)
	return health.FormatNames(failing)
}

// formatServices lists the node's services, and marks those whose instances are all critical.
func (h *nodeHealth) formatServices() string {
	var names []string
	healthy := h.baseline().Healthy
	for _, name := range slices.Compact(slices.Sorted(maps.Values(h.services))) {
		if healthy[name] > 0 {
			names = append(names, name)
		} else if name != api.ConsulService {
			names = append(names, name+" (critical)")
		}
	}
	return health.FormatNames(names)
}

// baseline is the health that a node must regain. It counts instances by service name, because their IDs may change.
type baseline struct {
	// Passing counts the passing instances, and Healthy also those with a warning. Both ignore node checks.
	Passing, Healthy map[string]int
	// NodeChecks holds the status of the node checks that are not passing, by ID.
	NodeChecks map[string]string
}

func (h *nodeHealth) baseline() baseline {
	b := baseline{map[string]int{}, map[string]int{}, map[string]string{}}
	warning, critical := map[string]bool{}, map[string]bool{}
	for _, c := range h.relevantChecks() {
		switch {
		case c.Status == api.Passing:
		case c.ServiceID == "":
			b.NodeChecks[c.CheckID] = c.Status
		case c.Status == api.Warning:
			warning[c.ServiceID] = true
		default:
			critical[c.ServiceID] = true
		}
	}
	for id, name := range h.services {
		if name == api.ConsulService || critical[id] { // servers have their own rules
			continue
		}
		b.Healthy[name]++
		if !warning[id] {
			b.Passing[name]++
		}
	}
	return b
}

// compareWith returns an error that describes how the node is less healthy than before, or nil.
func (h *nodeHealth) compareWith(before baseline) error {
	if serf := h.check(api.SerfHealthCheckID); serf == nil || serf.Status != api.Passing {
		return errors.New("the agent has not rejoined the cluster")
	}
	now := h.baseline()
	isWorse := func(service string) bool {
		return now.Healthy[service] < before.Healthy[service] || now.Passing[service] < before.Passing[service]
	}
	for _, c := range h.relevantChecks() {
		was := before.NodeChecks[c.CheckID]
		isWorseNodeCheck := c.ServiceID == "" && was != c.Status && was != api.Critical
		if c.Status != api.Passing && (isWorseNodeCheck || isWorse(c.ServiceName)) {
			reason := health.ShortCheckReason(c.CheckID, c.Output, c.Notes)
			return errors.New(strings.TrimSuffix(fmt.Sprintf("check %q is %s: %s", c.CheckID, c.Status, reason), ": "))
		}
	}
	for _, service := range slices.Sorted(maps.Keys(before.Healthy)) {
		if isWorse(service) {
			return fmt.Errorf("an instance of service %q is no longer registered", service)
		}
	}
	return nil
}

// checkPeriod returns the time within which the node's periodic checks produce a new result. Until then the catalog
// may show results from before the command, because checks keep their status when the agent restarts.
func (h *nodeHealth) checkPeriod() (period time.Duration) {
	for _, c := range h.checks {
		interval, _ := time.ParseDuration(c.Interval) // 0 if it has none
		timeout, _ := time.ParseDuration(c.Timeout)
		if interval > 0 && interval <= maxCheckInterval {
			period = max(period, interval+min(cmp.Or(timeout, interval), 10*time.Second))
		}
	}
	return period
}

// checkQuorum fails unless the servers have a quorum and a leader.
func (m *membership) checkQuorum() error {
	if !m.servers.HasQuorum() || m.servers.Leader == nil {
		return failure.Newf(failure.NoLeader, "the cluster has no leader (%v)", m.servers)
	}
	return nil
}

// isCaughtUp reports whether a server responds and has nearly all of the leader's log. There must be a leader.
func (m *membership) isCaughtUp(s *health.Server) bool {
	return m.alive[s.Node] && s.LastIndex > 0 && s.LastIndex+maxLag >= m.servers.Leader.LastIndex
}

// otherVoters returns the voters that are caught up, except for the named one. There must be a leader.
func (m *membership) otherVoters(name string) []*health.Server {
	return slices.DeleteFunc(slices.Clone(m.servers.Raft), func(s *health.Server) bool {
		return s.Node == name || !s.Voter || !m.isCaughtUp(s)
	})
}

// declinef returns the error for a node that the cluster cannot do without.
func declinef(format string, args ...any) error {
	return cli.ExitWithCode(cli.ExitUnhealthy, fmt.Errorf(format, args...))
}

// checkFailureTolerance fails unless the servers keep their quorum without the named node.
func (r *roller) checkFailureTolerance(m *membership, name string) error {
	if err := m.checkQuorum(); err != nil {
		return err
	}
	s, others := m.raftServer(name), len(m.otherVoters(name))
	switch {
	case s == nil || !s.Voter || others >= m.servers.QuorumSize():
		return nil
	case m.servers.Wanted > 2 || others < m.servers.Wanted-1:
		return declinef("the cluster would lose quorum without server %s, because another server is down or "+
			"lagging (%v); run `ctl operator raft list-peers` and restore that server first", name, m.servers)
	case !r.allowOutage:
		return declinef("a cluster of %s loses quorum while %s restarts; pass -allow-outage to accept the outage",
			cli.Pluralize(m.servers.Wanted, "server", "servers"), name)
	}
	return nil
}

// checkMinHealthy fails unless every service that is healthy on the named node has enough healthy instances elsewhere.
func (r *roller) checkMinHealthy(ctx context.Context, m *membership, name string, b baseline) error {
	if r.minHealthy == 0 || slices.Contains(slices.Collect(maps.Values(b.NodeChecks)), api.Critical) {
		return nil // a critical node check has already taken the instances out of service
	}
	var short, drained []string
	for _, service := range slices.Sorted(maps.Keys(b.Healthy)) {
		if _, ok := m.instances[service]; !ok {
			nodes, err := r.cluster.listInstances(ctx, service)
			if err != nil {
				return err
			}
			m.instances[service] = nodes
		}
		count, note := 0, ""
		for _, other := range m.instances[service].healthy {
			if other == name || count == r.minHealthy {
				continue
			}
			if err := r.checkRunning(ctx, m, other); err != nil {
				note = fmt.Sprintf(" (not counting node %s: %v)", other, err)
			} else {
				count++
			}
		}
		if count < r.minHealthy {
			instances := cli.Pluralize(count, "healthy instance", "healthy instances")
			short = append(short, fmt.Sprintf("%q with %s%s", service, instances, note))
			drained = append(drained, m.instances[service].drained...)
		}
	}
	if len(short) == 0 {
		return nil
	}
	var cause, undo string
	if i := slices.IndexFunc(drained, func(other string) bool { return other != name }); i >= 0 {
		cause = fmt.Sprintf("node %s is in maintenance mode, and ", drained[i])
		undo = fmt.Sprintf("run `%s` to return it to service, ", shellquote.FormatCommand(r.undoCommand, drained[i]))
	}
	return declinef("%sdraining %s would leave service %s; %sadd instances, or lower -min-healthy from %d",
		cause, name, health.FormatNames(short), undo, r.minHealthy)
}

var errNotRunning = errors.New("the agent is not running")

// checkRunning fails if the named node has an agent that does not respond. The catalog shows the instances of a dead
// agent as healthy until gossip notices. A rejection is a response, so the token requires no permission on the node.
func (r *roller) checkRunning(ctx context.Context, m *membership, name string) error {
	switch alive, hasAgent := m.alive[name]; {
	case !hasAgent:
		return nil
	case !alive:
		return errNotRunning
	}
	err, cached := m.probes[name]
	if !cached {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		if err = r.cluster.probe(ctx, m.nodes[name]); agentconn.IsRejection(err) {
			err = nil
		}
		m.probes[name] = err
	}
	return err
}

// checkRemovable fails unless the cluster can do without the named node.
func (r *roller) checkRemovable(ctx context.Context, m *membership, name string, h *nodeHealth) error {
	if err := r.checkFailureTolerance(m, name); err != nil || h.isDrained() {
		return err
	}
	return r.checkMinHealthy(ctx, m, name, h.baseline())
}
