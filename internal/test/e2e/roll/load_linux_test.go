package roll

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// The kinds of problems that a load reports.
const (
	failedWrite   = "failed write"
	lostWrite     = "lost write"
	failedLookup  = "failed DNS lookup"
	noInstance    = "service without a healthy instance"
	failedRenewal = "failed session renewal"
	lostLock      = "lost lock"
	lockExited    = "ctl lock exited"
	leaderChanges = "wrong number of leader changes"
)

// errEmpty is a successful response without instances. Clients do not retry it.
var errEmpty = errors.New("no instances")

// load runs a writer, a lock holder, `ctl lock`, a DNS client and a health client against every agent.
type load struct {
	*cluster
	cancel    context.CancelFunc
	clients   sync.WaitGroup
	elections int                  // count at the start
	sessions  []string             // by node
	commands  []*agentproc.Process // `ctl lock`, by node

	mu       sync.Mutex
	problems map[string][]string // by kind
	written  []string            // acknowledged keys
	requests int
	retries  int
}

// startLoad returns once all locks are held.
func (c *cluster) startLoad() *load {
	ctx, cancel := context.WithCancel(c.t.Context())
	l := &load{cluster: c, cancel: cancel, problems: map[string][]string{}}
	c.t.Cleanup(l.clients.Wait)
	for i, n := range c.nodes {
		for _, service := range services {
			c.await("DNS on "+n.name, func() error { return lookUp(n, service) })
		}
		session := l.acquireLocks(n)
		l.repeat(ctx, time.Second, func(int) {
			l.send(failedRenewal, i, func(n *node) error { return c.call(n, "PUT", "session/renew/"+session, "", nil) })
		})
	}
	l.elections = c.countElections()
	for i := range c.nodes {
		l.repeat(ctx, 20*time.Millisecond, func(round int) { l.write(i, fmt.Sprintf("load/%d/%d", i, round)) })
		l.repeat(ctx, 10*time.Millisecond, func(round int) {
			l.send(failedLookup, i, func(n *node) error { return lookUp(n, services[round%len(services)]) })
		})
		l.repeat(ctx, 50*time.Millisecond, func(round int) {
			l.send(noInstance, i, func(n *node) error { return l.findInstance(n, services[round%len(services)]) })
		})
	}
	return l
}

// acquireLocks takes one lock with a session that depends on the node's health and on a TTL, and one with `ctl lock`.
// It returns the session.
func (l *load) acquireLocks(n *node) string {
	var session struct{ ID string }
	l.must(l.call(n, "PUT", "session/create", `{"TTL": "15s", "NodeChecks": ["serfHealth"]}`, &session))
	l.must(l.call(n, "PUT", "kv/held/"+n.name+"?acquire="+session.ID, "", nil))
	p, err := agentproc.Start(agentproc.Spec{
		Binary: firstBinary(),
		Dir:    filepath.Join(n.dir, "lock"),
		Args:   []string{"lock", "command/" + n.name, "echo holding; exec sleep 3600"},
		Env:    l.commandEnv(n),
	})
	l.must(err)
	l.t.Cleanup(p.Kill)
	l.must(p.Await(l.t.Context(), 10*time.Millisecond, func(context.Context) bool { return p.LogTail(8) == "holding\n" }))
	l.sessions, l.commands = append(l.sessions, session.ID), append(l.commands, p)
	return session.ID
}

func (l *load) repeat(ctx context.Context, interval time.Duration, step func(round int)) {
	l.clients.Go(func() {
		for round := 0; backoff.Sleep(ctx, interval); round++ {
			step(round)
		}
	})
}

// send runs a request against agent i and reports whether it succeeded. If that agent was restarting and the failure
// is one that clients retry, it tries the next agent. Any other failure is a problem of the given kind.
func (l *load) send(kind string, i int, request func(*node) error) bool {
	n := l.nodes[i%len(l.nodes)]
	phase := n.phase.Load()
	err := request(n)
	retry := err != nil && isRetryable(err) && (phase%2 == 1 || phase != n.phase.Load())
	l.mu.Lock()
	l.requests++
	if retry {
		l.retries++
	}
	l.mu.Unlock()
	if retry {
		return l.send(kind, i+1, request)
	}
	if err != nil {
		l.report(kind, "%s at %s: %v", n.name, time.Now().Format("15:04:05.000"), err)
	}
	return err == nil
}

func isRetryable(err error) bool {
	if response, ok := errors.AsType[*statusError](err); ok {
		return response.status >= http.StatusInternalServerError
	}
	return !errors.Is(err, errEmpty)
}

func (l *load) report(kind, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.problems[kind] = append(l.problems[kind], fmt.Sprintf(format, args...))
}

func (l *load) write(i int, key string) {
	if l.send(failedWrite, i, func(n *node) error { return l.call(n, "PUT", "kv/"+key, "value", nil) }) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.written = append(l.written, key)
	}
}

func lookUp(n *node, service string) error {
	client := dns.Client{Timeout: 5 * time.Second}
	answer, _, err := client.Exchange(new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeA), n.address+":8600")
	switch {
	case err != nil:
		return err
	case answer.Rcode == dns.RcodeServerFailure:
		return fmt.Errorf("%s: SERVFAIL", service)
	case len(answer.Answer) == 0:
		return fmt.Errorf("%s: %s: %w", service, dns.RcodeToString[answer.Rcode], errEmpty)
	}
	return nil
}

func (l *load) findInstance(n *node, service string) error {
	var instances []struct{}
	if err := l.call(n, "GET", "health/service/"+service+"?passing", "", &instances); err != nil {
		return err
	}
	if len(instances) == 0 {
		return fmt.Errorf("%s: %w", service, errEmpty)
	}
	return nil
}

// kinds returns the sorted kinds of the problems so far.
func (l *load) kinds() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.problems))
}

// finish stops the clients, and adds the problems that the final state shows. It expects one leader change.
func (l *load) finish() {
	l.cancel()
	l.clients.Wait()
	var keys []string
	l.must(l.call(l.nodes[0], "GET", "kv/load/?keys&consistent", "", &keys))
	for _, key := range l.written {
		if _, found := slices.BinarySearch(keys, key); !found {
			l.report(lostWrite, "%s", key)
		}
	}
	for i, n := range l.nodes {
		var held []struct{ Session string }
		l.must(l.call(l.nodes[0], "GET", "kv/held/"+n.name, "", &held))
		if held[0].Session != l.sessions[i] {
			l.report(lostLock, "%s: session = %q, want %q", n.name, held[0].Session, l.sessions[i])
		}
		if !l.commands[i].Running() {
			l.report(lockExited, "%s: %s", n.name, l.commands[i].LogTail(1000))
		}
	}
	changes := l.countElections() - l.elections
	if changes != 1 {
		l.report(leaderChanges, "got %d, want 1", changes)
	}
	l.t.Logf("%d requests, %d retried at another agent, %d acknowledged writes, %d leader changes",
		l.requests, l.retries, len(l.written), changes)
}

// verify finishes the load and fails the test for each kind of problem.
func (l *load) verify() {
	l.t.Helper()
	l.finish()
	for kind, list := range l.problems {
		l.t.Errorf("%s (%d times): %q", kind, len(list), list[:min(len(list), 5)])
	}
}
