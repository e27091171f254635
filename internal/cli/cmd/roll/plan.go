package roll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// plainName matches the node names that neither ssh nor the remote shell interprets. An agent chooses its own name.
var plainName = lazyregexp.New(`^[\pL\pN_][\pL\pN_.-]*$`)

// plan sets r.state to a new or resumed roll, checks and reports it, and returns a description for the confirmation
// prompt, or "" if there is nothing to do. It changes nothing in the cluster.
func (r *roller) plan(ctx context.Context, dryRun bool) (description string, err error) {
	err = withTimeout(ctx, func(ctx context.Context) error {
		return r.cluster.checkPermissions(ctx, []permission{
			{Resource: "operator", Access: "read"},
			{Resource: "key", Segment: stateKey, Access: "write"},
			{Resource: "key", Segment: heartbeatKey, Access: "write"},
		})
	})
	if err != nil {
		return "", err
	}
	r.force = r.force || dryRun // a dry run starts no command
	if err := r.awaitLock(ctx); err != nil {
		if r.state == nil && !failure.Is(err, failure.Conflict) {
			_ = r.loadState(ctx, true) // without a leader, this can still name the drained node
		}
		return "", err
	}
	switch {
	case r.abort && r.state == nil:
		r.report("", "No unfinished roll was found.")
		return "", nil
	case r.abort:
		return "discard the unfinished roll", nil
	case r.resume && r.state == nil:
		return "", cli.FailKindf(failure.NotFound, "No unfinished roll was found. Omit -resume to start a new one.")
	}
	var m *membership
	err = withTimeout(ctx, func(ctx context.Context) (err error) {
		m, err = r.cluster.readMembership(ctx)
		return err
	})
	if err != nil {
		return "", cli.Failf("Error reading the cluster members: %w", err)
	}
	if r.state != nil {
		err = r.adoptUnfinished()
	} else {
		err = r.selectNodes(ctx, m)
	}
	if err != nil {
		return "", err
	}
	if err := r.skipNodes(m); err != nil {
		return "", err
	}
	r.state.sortPending(m)
	if err := r.checkAccess(ctx, m); err != nil {
		return "", err
	}
	if err := r.checkPrograms(); err != nil {
		return "", err
	}
	count := cli.Pluralize(len(r.state.Pending), "node", "nodes")
	return fmt.Sprintf("run `%s` for %s, one at a time", r.formatCommand(), count), r.checkAndReportNodes(ctx, m)
}

// formatCommand returns the command as the operator would type it.
func (o *options) formatCommand() string {
	words := slices.Clone(o.command)
	for i, arg := range words {
		if plain := expandPlaceholders(arg, node{Name: "n", Address: "a"}); shellquote.Quote(plain) != plain {
			words[i] = shellquote.Quote(arg)
		}
	}
	return strings.Join(words, " ")
}

// adoptUnfinished checks that the arguments are those of the stored roll.
func (r *roller) adoptUnfinished() error {
	s := r.state
	summary := fmt.Sprintf("started %s, %s", s.Started.Local().Format(time.DateTime), s.formatProgress())
	switch {
	case s.Selector != r.selector():
		return cli.FailKindf(failure.Conflict, "An unfinished roll (%s) selected different nodes. Resume it with "+
			"%s, or run `ctl roll -abort` to discard it.",
			summary, cmp.Or(s.Selector, "no -servers, -service or -filter flag"))
	case s.CommandHash == r.commandHash():
	case !r.resume:
		return cli.FailKindf(failure.Conflict, "An unfinished roll (%s) used a different command. Add -resume to "+
			"continue with this command, or run `ctl roll -abort` to discard it.", summary)
	case s.Current != nil:
		s.Current.CommandDone = false
	}
	s.CommandHash = r.commandHash()
	r.report("", fmt.Sprintf("Resuming the unfinished roll (%s).", summary))
	return nil
}

// selectNodes starts a roll of the selected nodes.
func (r *roller) selectNodes(ctx context.Context, m *membership) error {
	names := slices.Collect(maps.Keys(m.nodes))
	if r.service+r.filter != "" {
		err := withTimeout(ctx, func(ctx context.Context) (err error) {
			names, err = r.cluster.listNodes(ctx, r.service, r.filter)
			return err
		})
		if err != nil {
			return cli.Failf("Error selecting nodes with %s: %w", r.selector(), err)
		}
	}
	slices.Sort(names)
	s := &state{Started: time.Now(), Selector: r.selector(), CommandHash: r.commandHash()}
	var external []string
	for _, name := range slices.Compact(names) {
		if n, ok := m.nodes[name]; !ok {
			external = append(external, name)
		} else if n.Server || !r.servers {
			s.Pending = append(s.Pending, n)
		}
	}
	if len(external) > 0 {
		r.report("", "Ignoring nodes that do not run an agent: "+health.FormatNames(external))
	}
	switch {
	case len(s.Pending) == 0:
		return cli.FailKindf(failure.NotFound, "No node with an agent matches %s. Run `ctl catalog nodes -detailed` "+
			"or `ctl catalog services` to see what is registered.", r.selector())
	case r.filter != "" && len(s.Pending) == len(m.nodes):
		return cli.Failf("%s matches every node. Narrow the filter, or omit it to roll all nodes.", r.selector())
	}
	r.state = s
	return nil
}

// skipNodes removes the nodes of -skip from the roll.
func (r *roller) skipNodes(m *membership) error {
	s := r.state
	for _, name := range r.skip {
		if slices.Contains(s.Skipped, name) { // it may have left the cluster since
			continue
		}
		if _, known := m.nodes[name]; !known && !s.isPending(name) {
			return cli.FailKindf(failure.NotFound, "-skip: node %q not found. Run `ctl members` to list them.", name)
		}
		s.Skipped = append(s.Skipped, name)
		if t := s.Current; t != nil && t.Node.Name == name {
			s.LeftDrained, s.Current = s.drainedNodes(), nil
		}
		s.removePending(name)
	}
	if len(s.Pending) == 0 && r.stored == nil {
		return cli.FailKindf(failure.NotFound, "-skip excludes every selected node.")
	}
	return nil
}

func (s *state) isPending(name string) bool {
	return slices.ContainsFunc(s.Pending, func(n node) bool { return n.Name == name })
}

func (s *state) removePending(name string) {
	s.Pending = slices.DeleteFunc(s.Pending, func(n node) bool { return n.Name == name })
}

// drainedNodes names the nodes that the roll may have left in maintenance mode.
func (s *state) drainedNodes() []string {
	if s.Current == nil || !s.Current.Drained {
		return s.LeftDrained
	}
	return append(slices.Clone(s.LeftDrained), s.Current.Node.Name)
}

// role returns a node's role, and its rank in the order of a roll.
func (m *membership) role(n node) (name string, rank int) {
	switch s := m.raftServer(n.Name); {
	case !n.Server:
		return "client", 4
	case s == nil:
		return "server", 1
	case !s.Voter:
		return "non-voter", 1
	case s != m.servers.Leader:
		return "follower", 2
	}
	return "leader", 3
}

// sortPending puts the current node first and the leader after the other servers.
func (s *state) sortPending(m *membership) {
	rank := func(n node) int {
		if s.Current != nil && s.Current.Node.Name == n.Name {
			return 0
		}
		_, rank := m.role(n)
		return rank
	}
	slices.SortFunc(s.Pending, func(a, b node) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Name, b.Name)) })
}

// checkAccess checks that the token is allowed to roll the pending nodes, and that their names are safe to use.
func (r *roller) checkAccess(ctx context.Context, m *membership) error {
	var required []permission
	if m.servers.Voters > 1 && slices.ContainsFunc(r.state.Pending, func(n node) bool { return n.Server }) {
		required = append(required, permission{Resource: "operator", Access: "write"})
	}
	usesName := strings.Contains(strings.Join(r.command, " "), "{node}")
	for _, n := range r.state.Pending {
		if usesName && !plainName().MatchString(n.Name) {
			return cli.Failf("Node name %q is not safe to use in a command. Use {address} instead of {node}, or "+
				"exclude the node with -skip.", n.Name)
		}
		required = append(required,
			permission{Resource: "node", Segment: n.Name, Access: "write"},
			permission{Resource: "agent", Segment: n.Name, Access: "read"})
	}
	return withTimeout(ctx, func(ctx context.Context) error { return r.cluster.checkPermissions(ctx, required) })
}

// checkPrograms checks that a program with placeholders exists for every pending node. validate checks other programs.
func (r *roller) checkPrograms() error {
	for _, n := range r.state.Pending {
		if program := expandPlaceholders(r.command[0], n); program != r.command[0] {
			if _, err := exec.LookPath(program); err != nil {
				return cli.Failf("Cannot run the command for node %s: %w. It is not run in a shell, so pass the "+
					"program and its arguments separately, or use `sh -c`.", n.Name, err)
			}
		}
	}
	return nil
}

// checkAndReportNodes reports the plan, and fails if a node could not be rolled now. While a turn is unfinished the
// cluster is expected to be degraded, so the nodes are checked only in their turns.
func (r *roller) checkAndReportNodes(ctx context.Context, m *membership) error {
	s := r.state
	var nameWidth, addressWidth int
	for _, n := range s.Pending {
		nameWidth, addressWidth = max(nameWidth, len(n.Name)), max(addressWidth, len(n.Address))
	}
	var problems []error
	r.report("", "Plan:")
	for i, n := range s.Pending {
		var h *nodeHealth
		err := withTimeout(ctx, func(ctx context.Context) (err error) {
			if h, err = r.cluster.readNode(ctx, n.Name); err != nil || s.Current != nil {
				return err
			}
			if err := r.checkRemovable(ctx, m, n.Name, h); err != nil {
				return err
			}
			return r.checkReachable(ctx, m, n)
		})
		if h == nil {
			return cli.Failf("Error reading node %s: %w", n.Name, err)
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("  %s: %w", n.Name, err))
		}
		role, _ := m.role(n)
		notes := h.formatServices()
		if h.isDrained() && !h.isDrainedByRoll() {
			notes = "stays in maintenance mode"
		}
		line := fmt.Sprintf("%3d. %-*s  %-*s  %-9s  %s",
			s.Done+i+1, nameWidth, n.Name, addressWidth, n.Address, role, notes)
		r.report(n.Name, strings.TrimRight(line, " "))
	}
	if len(problems) > 0 {
		return cli.Failf("Cannot start the roll. Nothing was changed.\n%w", errors.Join(problems...))
	}
	r.reportSkipped(s, "Skipping %s for the rest of this roll. To roll skipped nodes, start another roll afterward")
	return nil
}

// reportSkipped names the nodes that any run of the roll has skipped, in format, and adds the flag that selects them.
func (r *roller) reportSkipped(s *state, format string) {
	var terms []string
	for _, name := range s.Skipped {
		terms = append(terms, fmt.Sprintf("Node == %q", name))
	}
	if len(terms) > 0 {
		filter := shellquote.Quote(strings.Join(terms, " or "))
		r.report("", fmt.Sprintf(format+" with -filter %s.", strings.Join(s.Skipped, ", "), filter))
	}
}

// checkReachable fails unless the node's agent responds.
func (r *roller) checkReachable(ctx context.Context, m *membership, n node) error {
	err := errNotRunning
	if m.alive[n.Name] {
		err = r.cluster.probe(ctx, n)
	}
	if err == nil || agentconn.IsRejection(err) {
		return err
	}
	return failure.Newf(failure.Unavailable, "%w; start the agent, or add -skip %s", err, shellquote.Quote(n.Name))
}

// reportEnd reports a roll that was completed or discarded.
func (r *roller) reportEnd(s *state) {
	if r.abort {
		r.report("", fmt.Sprintf("Discarded the unfinished roll; %s not rolled.",
			cli.Pluralize(len(s.Pending), "node was", "nodes were")))
	} else {
		r.report("", fmt.Sprintf("Rolled %s.", cli.Pluralize(s.Done, "node", "nodes")))
	}
	for _, name := range slices.Sorted(maps.Keys(s.Failing)) {
		r.report(name, fmt.Sprintf("Node %s was rolled, but had failing checks: %s.", name, s.Failing[name]))
	}
	r.reportSkipped(s, "Skipped %s. To roll skipped nodes, start another roll")
	for _, name := range s.drainedNodes() {
		r.report(name, r.describeDrained(name))
	}
}

func (r *roller) describeDrained(name string) string {
	verb := "is left"
	if r.unconfirmed {
		verb = "may be left"
	}
	return fmt.Sprintf("Node %s %s in maintenance mode. To return it to service, run `%s`.", name, verb,
		shellquote.FormatCommand(r.undoCommand, name))
}

// explainExit adds to err which nodes are left drained and how to continue. If ctx is done, its cause replaces err.
func (r *roller) explainExit(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	s := r.state
	if s == nil || r.stored == nil {
		return err
	}
	var text string
	for _, name := range s.drainedNodes() {
		text += "\n" + r.describeDrained(name)
	}
	if r.self != nil && !errors.Is(err, errLockLost) {
		text += fmt.Sprintf("\n%s. Run the same command again to resume", s.formatProgress())
		if s.Current != nil {
			text += fmt.Sprintf(", add -skip %s to continue without that node", shellquote.Quote(s.Current.Node.Name))
		}
		text += ", or run `ctl roll -abort` to discard the roll."
	}
	return cli.Failf("%w%s", err, text)
}
