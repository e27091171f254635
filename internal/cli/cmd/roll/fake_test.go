package roll

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// checkInterval is the time after which a restarted fakeNode has a new check result.
const checkInterval = 4 * time.Second

// fakeNode is a server if its name starts with s, a read replica with r, and otherwise a client that runs web.
type fakeNode struct {
	reason     string    // of its maintenance mode
	upAt       time.Time // gossip and the catalog do not notice the restart
	caughtUpAt time.Time
	failed     bool      // gossip has noticed
	brokenAt   time.Time // from when its check is critical, if not zero
	starts     int       // how often the agent was restarted
	old        bool      // the agent does not publish its start time
	probes     int
	forbidden  bool // the token lacks agent:read
	external   bool // the node has no agent
	commands   int
	unhealthy  bool // from the start
}

// fakeCluster is a datacenter that fails the test if a command runs when it must not.
type fakeCluster struct {
	t *testing.T
	// bootTime and catchUpTime are the delays after which a restarted node responds and has caught up.
	bootTime, catchUpTime time.Duration

	mu            sync.Mutex
	nodes         map[string]*fakeNode
	leader        string
	leaderChanges int
	values        map[string][]byte
	indexes       map[string]uint64
	index         uint64
	running       bool
	denied        string // a permission, such as operator:write
}

func newFakeCluster(t *testing.T, names string) *fakeCluster {
	c := &fakeCluster{
		t: t, bootTime: 2 * time.Second, catchUpTime: 9 * time.Second,
		nodes: map[string]*fakeNode{}, leader: "s1", values: map[string][]byte{}, indexes: map[string]uint64{},
	}
	for name := range strings.FieldsSeq(names) {
		c.nodes[name] = &fakeNode{}
	}
	return c
}

func (c *fakeCluster) edit(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (n *fakeNode) isUp() bool       { return !n.failed && !time.Now().Before(n.upAt) }
func (n *fakeNode) isCaughtUp() bool { return n.isUp() && !time.Now().Before(n.caughtUpAt) }
func (n *fakeNode) isBroken() bool {
	return n.unhealthy || !n.brokenAt.IsZero() && !time.Now().Before(n.brokenAt)
}

func (c *fakeCluster) restart(name string) {
	c.edit(func() {
		n := c.nodes[name]
		n.starts++
		n.failed, n.old = false, false
		n.upAt, n.caughtUpAt = time.Now().Add(c.bootTime), time.Now().Add(c.catchUpTime)
	})
}

// beginCommand checks the invariants for running the command on a node.
func (c *fakeCluster) beginCommand(name string, o *options) {
	c.mu.Lock()
	defer c.mu.Unlock()
	voters, otherVoters, otherInstances := 0, 0, 0
	for other, n := range c.nodes {
		if other[0] == 's' {
			voters++
		}
		switch {
		case other == name:
		case other[0] == 's' && n.isCaughtUp():
			otherVoters++
		case other[0] == 'c' && n.isUp() && n.reason == "" && !n.isBroken():
			otherInstances++
		}
	}
	n := c.nodes[name]
	wasServing := name[0] == 'c' && n.reason == api.RollMaintenanceReason && !n.unhealthy
	for violation, found := range map[string]bool{
		"another command was running":    c.running,
		"it was not drained":             n.reason == "",
		"it was the leader":              c.leader == name && voters > 1,
		"the quorum required it":         name[0] == 's' && otherVoters <= voters/2 && !o.allowOutage,
		"its service had too few others": wasServing && otherInstances < o.minHealthy,
	} {
		if found {
			c.t.Errorf("the command ran for %s although %s", name, violation)
		}
	}
	c.running = true
	n.commands++
}

// fakeRun is one process that uses a fakeCluster.
type fakeRun struct {
	*fakeCluster
	// fault is called before and after each request, with the cluster locked. Its error replaces the response.
	fault func() error
	// command replaces restarting the agent.
	command func(ctx context.Context, name string) error
	// confirmTime is how long the operator takes to confirm the plan.
	confirmTime time.Duration
	output      []string
}

func (r *fakeRun) do(ctx context.Context, request func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	fault := r.fault
	if fault == nil {
		fault = func() error { return nil }
	}
	if err := cmp.Or(fault(), ctx.Err()); err != nil {
		return err
	}
	return cmp.Or(request(), fault())
}

// roll runs ctl roll with the default options, as changed by configure.
func (r *fakeRun) roll(ctx context.Context, configure ...func(*options)) error {
	o := &options{
		command: []string{"restart"}, minHealthy: 1, timeout: time.Minute, drainWait: 2 * time.Second, settle: -1,
	}
	for _, f := range configure {
		f(o)
	}
	roller := &roller{options: o, cluster: r, undoCommand: "drain -undo"}
	roller.report = func(_, text string) { r.output = append(r.output, text) }
	roller.execute = func(ctx context.Context, n node, deadline time.Time) error {
		r.beginCommand(n.Name, o)
		defer r.edit(func() { r.running = false })
		if r.command == nil {
			r.restart(n.Name)
			backoff.Sleep(ctx, time.Second)
			return r.do(ctx, func() error { return nil })
		}
		ctx, cancel := context.WithDeadlineCause(ctx, deadline, errExpired)
		defer cancel()
		return r.command(ctx, n.Name)
	}
	description, err := roller.plan(ctx, false)
	if err == nil && description != "" {
		backoff.Sleep(ctx, r.confirmTime)
		err = roller.run(ctx)
	}
	return roller.explainExit(ctx, err)
}

func (r *fakeRun) checkPermissions(ctx context.Context, required []permission) error {
	return r.do(ctx, func() error {
		if slices.ContainsFunc(required, func(p permission) bool { return p.Resource+":"+p.Access == r.denied }) {
			return errors.New("the token lacks " + r.denied)
		}
		return nil
	})
}

func (r *fakeRun) readMembership(ctx context.Context) (*membership, error) {
	m := newMembership()
	m.servers = &clusterhealth.Servers{}
	return m, r.do(ctx, func() error {
		var members []health.Member
		for _, name := range slices.Sorted(maps.Keys(r.nodes)) {
			n := r.nodes[name]
			if n.external {
				continue
			}
			m.nodes[name], m.alive[name] = node{name, "192.0.2.1", name[0] != 'c'}, !n.failed
			if m.started[name] = strconv.Itoa(n.starts); n.old {
				m.started[name] = ""
			}
			if name[0] == 'c' {
				continue
			}
			s := &health.Server{ID: name, Node: name, Voter: name[0] == 's'}
			if n.isCaughtUp() {
				s.LastIndex = 1000
			} else if n.isUp() {
				s.LastIndex = 1
			}
			if name == r.leader && n.isUp() {
				m.servers.Leader = s
			}
			m.servers.Raft = append(m.servers.Raft, s)
			tags := map[string]string{"role": api.RoleServer}
			members = append(members, health.Member{Name: name, Alive: !n.failed, Tags: tags})
		}
		m.servers.Servers = *health.EvaluateServers(m.servers.Raft, members, 0, false)
		return nil
	})
}

func (r *fakeRun) listNodes(ctx context.Context, service, filter string) (names []string, err error) {
	err = r.do(ctx, func() error {
		for name := range r.nodes {
			if service == "web" && name[0] == 'c' || filter != "" && strings.Contains(filter, name) {
				names = append(names, name)
			}
		}
		return nil
	})
	return names, err
}

func (r *fakeRun) readNode(ctx context.Context, name string) (*nodeHealth, error) {
	h := &nodeHealth{services: map[string]string{}}
	status := map[bool]string{false: api.Passing, true: api.Critical}
	err := r.do(ctx, func() error {
		n := r.nodes[name]
		h.checks = []api.Check{{CheckID: api.SerfHealthCheckID, Status: status[n.failed]}}
		if n.reason != "" {
			h.checks = append(h.checks,
				api.Check{CheckID: api.NodeMaintenanceCheckID, Status: api.Critical, Notes: n.reason})
		}
		if name[0] == 'c' {
			h.services = map[string]string{"web1": "web"}
			h.checks = append(h.checks,
				api.Check{CheckID: "http", ServiceID: "web1", ServiceName: "web", Status: status[n.isBroken()],
					Interval: checkInterval.String()},
				api.Check{CheckID: "alias", ServiceID: "web1", ServiceName: "web", Status: status[n.reason != ""],
					Type: "alias"})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return h, nil
}

func (r *fakeRun) listInstances(ctx context.Context, _ string) (names instances, err error) {
	err = r.do(ctx, func() error {
		for _, name := range slices.Sorted(maps.Keys(r.nodes)) {
			if n := r.nodes[name]; name[0] == 'c' && !n.failed && n.reason == "" && !n.isBroken() {
				names.healthy = append(names.healthy, name)
			} else if name[0] == 'c' && n.reason != "" {
				names.drained = append(names.drained, name)
			}
		}
		return nil
	})
	return names, err
}

var errRefused = errors.New("connection refused")

func (r *fakeRun) setMaintenance(ctx context.Context, target node, enable bool) error {
	return r.do(ctx, func() error {
		switch n := r.nodes[target.Name]; {
		case !n.isUp():
			return errRefused
		case enable:
			n.reason = cmp.Or(n.reason, api.RollMaintenanceReason)
		default:
			n.reason = ""
		}
		return nil
	})
}

func (r *fakeRun) probe(ctx context.Context, target node) error {
	return r.do(ctx, func() error {
		n := r.nodes[target.Name]
		switch n.probes++; {
		case !n.isUp():
			return errRefused
		case n.forbidden:
			return &client.StatusError{Status: http.StatusForbidden}
		}
		return nil
	})
}

func (r *fakeRun) transferLeadership(ctx context.Context, id string) error {
	return r.do(ctx, func() error {
		r.leader = id
		r.leaderChanges++
		return nil
	})
}

func (r *fakeRun) getKey(ctx context.Context, key string, _ bool) (value []byte, index uint64, err error) {
	err = r.do(ctx, func() error {
		value, index = r.values[key], r.indexes[key]
		return nil
	})
	return value, index, err
}

func (r *fakeRun) casKey(ctx context.Context, key string, value []byte, index uint64) (ok bool, err error) {
	err = r.do(ctx, func() error {
		if ok = r.indexes[key] == index; ok {
			r.index++
			if r.values[key], r.indexes[key] = value, r.index; value == nil {
				delete(r.values, key)
				delete(r.indexes, key)
			}
		}
		return nil
	})
	return ok && err == nil, err
}
