package roll

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// inBubble runs a test with a fake clock and a new cluster.
func inBubble(t *testing.T, nodes string, test func(*testing.T, *fakeCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newFakeCluster(t, nodes)) })
}

// summary lists the number of commands per node, with * for maintenance mode.
func (c *fakeCluster) summary() string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(c.nodes)) {
		word := fmt.Sprint(name, "=", c.nodes[name].commands)
		if c.nodes[name].reason != "" {
			word += "*"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

// checkOutcome checks the error, and that it names every node that the roll has left drained.
func checkOutcome(t *testing.T, c *fakeCluster, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
	for name, n := range c.nodes {
		if err != nil && n.reason == api.RollMaintenanceReason && !strings.Contains(err.Error(), "`ctl drain -undo "+name+"`") {
			t.Errorf("%s is drained, but the error does not name it: %v", name, err)
		}
	}
}

// TestFaultAtEveryStep injects one fault before or after each request in turn, and then resumes the roll.
func TestFaultAtEveryStep(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	fast := func(o *options) { o.settle, o.drainWait = 0, 0 }
	for _, kind := range []string{"lost request", "interrupt", "kill", "kill on another host"} {
		for step, reached := 1, true; reached && !t.Failed(); step++ {
			inBubble(t, "s1 s2 s3 c1 c2", func(t *testing.T, c *fakeCluster) {
				c.bootTime, c.catchUpTime = time.Second, time.Second+pollInterval // few polls, so few steps
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				count, killed := 0, strings.HasPrefix(kind, "kill")
				first := &fakeRun{fakeCluster: c, fault: func() error {
					if count++; count < step || count > step && !killed {
						return nil
					}
					if kind != "lost request" {
						cancel()
					}
					return errRefused
				}}
				err := first.roll(ctx, fast)
				reached = count >= step
				if !killed && err != nil {
					checkOutcome(t, c, err, err.Error())
				}
				if value := c.values[stateKey]; kind == "kill on another host" && value != nil {
					c.values[stateKey] = bytes.Replace(value, []byte(`"Host":"`), []byte(`"Host":"other-`), 1)
				}
				if err != nil && (c.values[stateKey] != nil || c.nodes["c2"].commands == 0) {
					checkOutcome(t, c, (&fakeRun{fakeCluster: c}).roll(t.Context(), fast), "")
				}
				got := c.summary()
				if strings.ContainsAny(got, "*0") || strings.Count(got, "=1") < 4 {
					t.Errorf("got %s, want every node rolled and undrained, and at most one rolled twice", got)
				}
				if c.leaderChanges != 1 || c.values[stateKey] != nil {
					t.Errorf("got %d leader changes and state %s, want 1 and none", c.leaderChanges, c.values[stateKey])
				}
				if t.Failed() {
					t.Logf("%s at step %d: %v\n%s", kind, step, err, strings.Join(first.output, "\n"))
				}
			})
		}
	}
}

func TestRoll(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const untouched = "c1=0 c2=0 s1=0 s2=0 s3=0"
	web := func(o *options) { o.service = "web" }
	deny := func(permission string) func(*fakeCluster) { return func(c *fakeCluster) { c.denied = permission } }
	for _, test := range []struct {
		name, nodes string
		options     func(*options)
		before      func(*fakeCluster)
		command     func(ctx context.Context, c *fakeCluster, name string) error
		err, want   string
		code        int // as documented in the help; checked unless 0
	}{
		{name: "all nodes", want: "c1=1 c2=1 s1=1 s2=1 s3=1"},
		{name: "read replica", nodes: "s1 s2 s3 r1 c1", options: func(o *options) { o.servers = true },
			want: "c1=0 r1=1 s1=1 s2=1 s3=1"},
		{name: "single server", nodes: "s1", err: "pass -allow-outage", want: "s1=0"},
		{name: "single server, allowed", nodes: "s1", options: func(o *options) { o.allowOutage = true }, want: "s1=1"},
		{name: "second of three servers", options: func(o *options) { o.allowOutage, o.skip = true, []string{"s3"} },
			before: func(c *fakeCluster) { c.nodes["s3"].failed = true },
			err:    "would lose quorum", code: 16, want: untouched},
		{name: "a finished server fails midway", err: "would lose quorum", code: 16,
			want: "c1=0 c2=0 s1=0 s2=1 s3=1",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				c.edit(func() { c.nodes["s2"].failed = name == "s3" })
				return nil
			}},
		{name: "last instance", before: func(c *fakeCluster) { c.nodes["c1"].unhealthy = true },
			err: "lower -min-healthy", code: 16, want: untouched},
		{name: "last instance allowed, and a check that failed before", options: func(o *options) { o.minHealthy = 0 },
			before: func(c *fakeCluster) { c.nodes["c1"].unhealthy = true }, want: "c1=1 c2=1 s1=1 s2=1 s3=1"},
		{name: "operator's maintenance", nodes: "s1 c1 c2 c3", options: web,
			before: func(c *fakeCluster) { c.nodes["c1"].reason = "disk" }, want: "c1=1* c2=1 c3=1 s1=0"},
		{name: "node is down", nodes: "s1 c1 c2 c3", options: web,
			before: func(c *fakeCluster) { c.nodes["c3"].failed = true },
			err:    "-skip c3", code: 10, want: "c1=0 c2=0 c3=0 s1=0"},
		{name: "no operator:write", before: deny("operator:write"), err: "lacks operator:write", want: untouched},
		{name: "no node:write", before: deny("node:write"), err: "lacks node:write", want: untouched},
		{name: "no agent:read", before: deny("agent:read"), err: "lacks agent:read", want: untouched},
		{name: "no key:write", before: deny("key:write"), err: "lacks key:write", want: untouched},
		{name: "client agents require no operator:write", options: web, before: deny("operator:write"),
			want: "c1=1 c2=1 s1=0 s2=0 s3=0"},
		{name: "no match", options: func(o *options) { o.filter = "x" },
			err: "No node", code: 13, want: untouched},
		{name: "unknown service", options: func(o *options) { o.service = "x" }, err: "No node", want: untouched},
		{name: "some match", options: func(o *options) { o.filter = "s1 c2" }, want: "c1=0 c2=1 s1=1 s2=0 s3=0"},
		{name: "all match", options: func(o *options) { o.filter = "s1 s2 s3 c1 c2" },
			err: "every node", want: untouched},
		{name: "unknown skip", options: func(o *options) { o.skip = []string{"x"} }, err: "not found", want: untouched},
		{name: "hostile name", nodes: "s1 c1;id", options: func(o *options) { o.command = []string{"ssh", "{node}"} },
			err: "not safe", want: "c1;id=0 s1=0"},
		{name: "application only", options: web, want: "c1=1 c2=1 s1=0 s2=0 s3=0",
			command: func(context.Context, *fakeCluster, string) error { return nil }},
		{name: "no restart", options: func(o *options) { o.expectRestart = true },
			err: "has not restarted", want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(context.Context, *fakeCluster, string) error { return nil }},
		{name: "a broken connection is not a restart", options: func(o *options) { o.expectRestart = true },
			err: "has not restarted", want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				c.edit(func() {
					c.nodes[name].upAt = time.Now().Add(5 * time.Second)
				})
				return nil
			}},
		{name: "upgrade of an old agent", options: func(o *options) { o.expectRestart = true },
			before: func(c *fakeCluster) { c.nodes["s2"].old = true }, want: "c1=1 c2=1 s1=1 s2=1 s3=1"},
		{name: "restart of an old agent", options: func(o *options) { o.expectRestart = true },
			before: func(c *fakeCluster) { c.nodes["s2"].old = true },
			err:    "unknown whether the agent has restarted", code: 15, want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				c.restart(name)
				c.edit(func() { c.nodes[name].old = true })
				return nil
			}},
		{name: "other instance's agent was just killed", options: func(o *options) { o.filter = "c2" },
			before: func(c *fakeCluster) { c.nodes["c1"].upAt = time.Now().Add(time.Hour) },
			err:    "not counting node c1: connection refused", code: 16, want: untouched},
		{name: "other instance's agent is killed while draining", options: func(o *options) { o.filter = "c2" },
			before: func(c *fakeCluster) {
				time.AfterFunc(time.Second, func() { c.edit(func() { c.nodes["c1"].upAt = time.Now().Add(time.Hour) }) })
			},
			err: "not counting node c1", code: 16, want: untouched},
		{name: "other instance has no agent", options: func(o *options) { o.filter = "c2" },
			before: func(c *fakeCluster) { c.nodes["c1"].external = true }, want: "c1=0 c2=1 s1=0 s2=0 s3=0"},
		{name: "other instance's agent denies the token", options: func(o *options) { o.filter = "c2" },
			before: func(c *fakeCluster) { c.nodes["c1"].forbidden = true }, want: "c1=0 c2=1 s1=0 s2=0 s3=0"},
		{name: "late reboot", options: func(o *options) { o.expectRestart = true }, want: "c1=1 c2=1 s1=1 s2=1 s3=1",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				time.AfterFunc(30*time.Second, func() {
					c.edit(func() {
						if c.nodes[name].reason == "" {
							c.t.Errorf("%s rebooted after it was returned to service", name)
						}
					})
					c.restart(name)
				})
				return nil
			}},
		{name: "hanging command", err: "did not finish within -timeout", code: 15,
			want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(ctx context.Context, _ *fakeCluster, _ string) error {
				<-ctx.Done()
				return context.Cause(ctx)
			}},
		{name: "stale passing check", options: web, err: `check "http" is critical`, want: "c1=1* c2=0 s1=0 s2=0 s3=0",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				c.restart(name)
				c.edit(func() { c.nodes[name].brokenAt = time.Now().Add(c.bootTime + checkInterval) })
				return nil
			}},
		{name: "node never returns", err: "has not rejoined", code: 15, want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				c.edit(func() { c.nodes[name].failed = true })
				return nil
			}},
		{name: "quorum lost", err: "no quorum", want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(_ context.Context, c *fakeCluster, name string) error {
				c.edit(func() { c.nodes[name].failed, c.nodes["s3"].failed = true, true })
				return nil
			}},
		{name: "other instance fails while draining", options: web, err: "lower -min-healthy", want: untouched,
			before: func(c *fakeCluster) { c.nodes["c2"].brokenAt = time.Now().Add(time.Second) }},
		{name: "lock lost", err: "lost its lock", want: "c1=0 c2=0 s1=0 s2=1* s3=0",
			command: func(ctx context.Context, c *fakeCluster, _ string) error {
				c.edit(func() { clear(c.values); clear(c.indexes) })
				<-ctx.Done()
				return context.Cause(ctx)
			}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if test.nodes == "" {
				test.nodes = "s1 s2 s3 c1 c2"
			}
			inBubble(t, test.nodes, func(t *testing.T, c *fakeCluster) {
				run := &fakeRun{fakeCluster: c}
				if test.command != nil {
					run.command = func(ctx context.Context, name string) error { return test.command(ctx, c, name) }
				}
				if test.before != nil {
					test.before(c)
				}
				if test.options == nil {
					test.options = func(*options) {}
				}
				err := run.roll(t.Context(), test.options)
				checkOutcome(t, c, err, test.err)
				if got := max(cli.ExitCode(err), failure.KindOf(err).ExitCode()); test.code != 0 && got != test.code {
					t.Errorf("exit code %d, want %d", got, test.code)
				}
				if test.want == untouched && len(c.values) > 0 {
					t.Errorf("no node was rolled, but keys remain: %q", c.values)
				}
				if got := c.summary(); got != test.want {
					t.Errorf("got %s, want %s", got, test.want)
				}
			})
		})
	}
}

func TestLeadershipMovesMeanwhile(t *testing.T) {
	inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
		var order []string
		run := &fakeRun{fakeCluster: c, command: func(_ context.Context, name string) error {
			if order = append(order, name); len(order) == 1 {
				c.edit(func() { c.leader = "s3" })
			}
			return nil
		}}
		checkOutcome(t, c, run.roll(t.Context()), "")
		if got := strings.Join(order, " "); got != "s2 s1 s3" || c.leaderChanges != 1 {
			t.Errorf("order %s with %d transfers, want s2 s1 s3 with 1", got, c.leaderChanges)
		}
	})
}

func TestSecondRun(t *testing.T) {
	for _, test := range []struct {
		name      string
		options   func(*options)
		err, want string
	}{
		{"same", func(*options) {}, "", "s1=1 s2=1 s3=2"},
		{"other selector", func(o *options) { o.servers = true }, "selected different nodes", "s1=0 s2=1 s3=1*"},
		{"other command", func(o *options) { o.command = []string{"x"} }, "Add -resume", "s1=0 s2=1 s3=1*"},
		{"resume", func(o *options) { o.command, o.resume = []string{"x"}, true }, "", "s1=1 s2=1 s3=2"},
		{"skip", func(o *options) { o.skip = []string{"s3"} }, "", "s1=1 s2=1 s3=1*"},
		{"misspelled skip", func(o *options) { o.skip = []string{"s33"} }, "not found", "s1=0 s2=1 s3=1*"},
		{"abort", func(o *options) { o.abort = true }, "", "s1=0 s2=1 s3=1*"},
	} {
		t.Run(test.name, func(t *testing.T) {
			inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
				first := &fakeRun{fakeCluster: c, command: func(_ context.Context, name string) error {
					return map[string]error{"s3": errors.New("exit status 1")}[name]
				}}
				checkOutcome(t, c, first.roll(t.Context()), "the command failed: exit status 1")
				second := &fakeRun{fakeCluster: c}
				err := second.roll(t.Context(), test.options)
				checkOutcome(t, c, err, test.err)
				named := strings.Contains(fmt.Sprint(second.output, err), "ctl drain -undo s3")
				got := c.summary()
				if got != test.want || named != strings.Contains(got, "*") || err == nil && len(c.values) > 0 {
					t.Errorf("got %s, s3 named: %t, keys %q; want %s", got, named, c.values, test.want)
				}
			})
		})
	}
}

// TestResumeAfterOutage resumes a roll whose command has left its node down, while another server failed.
func TestResumeAfterOutage(t *testing.T) {
	inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
		first := &fakeRun{fakeCluster: c, command: func(context.Context, string) error {
			c.edit(func() { c.nodes["s2"].failed, c.nodes["s3"].failed = true, true })
			return nil
		}}
		checkOutcome(t, c, first.roll(t.Context()), "no quorum")
		next := &fakeRun{fakeCluster: c}
		checkOutcome(t, c, next.roll(t.Context()), "no quorum")
		c.restart("s3")
		checkOutcome(t, c, next.roll(t.Context()), "")
		if got, want := c.summary(), "s1=1 s2=2 s3=1"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// TestSkippedNodeLeaves resumes with the same arguments after a skipped node was removed from the cluster.
func TestSkippedNodeLeaves(t *testing.T) {
	inBubble(t, "s1 c1 c2 c3", func(t *testing.T, c *fakeCluster) {
		skip := func(o *options) { o.service, o.skip = "web", []string{"c3"} }
		first := &fakeRun{fakeCluster: c, command: func(context.Context, string) error { return errRefused }}
		checkOutcome(t, c, first.roll(t.Context(), skip), "the command failed")
		delete(c.nodes, "c3")
		checkOutcome(t, c, (&fakeRun{fakeCluster: c}).roll(t.Context(), skip), "")
	})
}

// TestForgedStateNeverReachesTheCommand resumes states that someone else has written. The command runs without further
// checks for a current node that is down.
func TestForgedStateNeverReachesTheCommand(t *testing.T) {
	const (
		prefix = `{"CommandHash":"x","Current":{"CommandStarted":true,"Node":%s},"Pending":[%s]}`
		valid  = `{"Name":"gone","Address":"192.0.2.1"}`
	)
	for _, value := range []string{
		"[1", "null", "{}",
		fmt.Sprintf(prefix, `{"Name":"gone","Address":"$(id)"}`, valid),
		fmt.Sprintf(prefix, `{"Name":"gone","Address":"fe80::1%$(id)"}`, valid),
		fmt.Sprintf(prefix, `{"Name":"$(id)","Address":"192.0.2.1"}`, valid),
		fmt.Sprintf(prefix, valid, `{"Name":"gone","Address":"$(id)"}`),
	} {
		inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
			c.values[stateKey], c.indexes[stateKey] = []byte(value), 1
			run := &fakeRun{fakeCluster: c}
			checkOutcome(t, c, run.roll(t.Context(), func(o *options) { o.resume = true }), "does not contain")
			checkOutcome(t, c, run.roll(t.Context(), func(o *options) { o.abort = true }), "")
			if t.Failed() || len(c.values) > 0 {
				t.Errorf("state %s was not rejected and deleted; keys: %q", value, c.values)
			}
		})
	}
}

// TestSimultaneousRuns starts two runs that both find no lock.
func TestSimultaneousRuns(t *testing.T) {
	inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
		results := make(chan error)
		for range 2 {
			go func() { results <- (&fakeRun{fakeCluster: c, confirmTime: time.Second}).roll(t.Context()) }()
		}
		loser, winner := <-results, <-results
		checkOutcome(t, c, loser, "Another roll started")
		checkOutcome(t, c, winner, "")
		if got, want := c.summary(), "s1=1 s2=1 s3=1"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// TestRunsNeverOverlap starts a second run while the command of the first one runs. beginCommand detects an overlap.
func TestRunsNeverOverlap(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for _, situation := range []string{"same host", "other host", "other host, cut off"} {
		inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
			cutOff := false
			first := &fakeRun{
				fakeCluster: c,
				fault:       func() error { return map[bool]error{true: errRefused}[cutOff] },
				command: func(ctx context.Context, _ string) error {
					<-ctx.Done()
					return context.Cause(ctx)
				},
			}
			done := make(chan error)
			go func() { done <- first.roll(t.Context()) }()
			backoff.Sleep(t.Context(), 5*time.Second)
			want := "Another roll is running"
			if situation == "other host, cut off" {
				c.edit(func() { cutOff, want = true, "" })
			}
			second := &fakeRun{fakeCluster: c}
			if situation != "same host" {
				os.RemoveAll(dir) // another host does not see the lock file
				os.Mkdir(dir, 0o700)
			}
			err := second.roll(t.Context())
			if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: second run = %v, want %q", situation, err, want)
			}
			<-done
		})
	}
}

// TestTakeover resumes a roll that was killed on another host, whose command may run for another hour.
func TestTakeover(t *testing.T) {
	for _, force := range []bool{false, true} {
		inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
			deadline := time.Now().Add(time.Hour)
			c.values[stateKey], _ = json.Marshal(state{
				Owner: &owner{Host: "other"}, CommandHash: "x", CommandDeadline: deadline,
				Pending: []node{{Name: "s2", Address: "192.0.2.1", Server: true}},
			})
			c.indexes[stateKey] = 1
			var started time.Time
			run := &fakeRun{fakeCluster: c, command: func(context.Context, string) error {
				started = time.Now()
				return nil
			}}
			checkOutcome(t, c, run.roll(t.Context(), func(o *options) { o.resume, o.force = true, force }), "")
			if started.IsZero() || started.Before(deadline) != force {
				t.Errorf("with -force=%t, the command started at %v; the deadline was %v", force, started, deadline)
			}
		})
	}
}

// TestProbesOnlyWhatItCountsOn rolls one of five instances, of which the first is dead.
func TestProbesOnlyWhatItCountsOn(t *testing.T) {
	inBubble(t, "s1 c1 c2 c3 c4 c5", func(t *testing.T, c *fakeCluster) {
		c.nodes["c1"].upAt = time.Now().Add(time.Hour)
		run := &fakeRun{fakeCluster: c}
		checkOutcome(t, c, run.roll(t.Context(), func(o *options) { o.filter, o.minHealthy = "c5", 2 }), "")
		if c.nodes["c3"].probes == 0 || c.nodes["c4"].probes > 0 {
			t.Errorf("c3 was probed %d times and c4 %d times, want only c3", c.nodes["c3"].probes, c.nodes["c4"].probes)
		}
	})
}

// checkOutput checks that the run has printed each text, in order.
func (r *fakeRun) checkOutput(texts ...string) {
	r.t.Helper()
	output := strings.Join(r.output, "\n") + "\n"
	rest := output
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			r.t.Errorf("%q is missing or out of order in:\n%s", text, output)
			return
		}
	}
}

// failOn returns a command that fails for one node.
func failOn(node string) func(context.Context, string) error {
	return func(_ context.Context, name string) error { return map[string]error{node: errRefused}[name] }
}

func TestEarlierSkipIsReported(t *testing.T) {
	inBubble(t, "s1 s2 s3 c1 c2", func(t *testing.T, c *fakeCluster) {
		first := &fakeRun{fakeCluster: c, command: failOn("c1")}
		checkOutcome(t, c, first.roll(t.Context(), func(o *options) { o.skip = []string{"s3", "c2"} }), "command failed")
		second := &fakeRun{fakeCluster: c}
		checkOutcome(t, c, second.roll(t.Context()), "")
		const hint = `-filter 'Node == "s3" or Node == "c2"'`
		second.checkOutput("Plan:", "Skipping s3, c2", hint, "running the command", "Rolled 3", "Skipped s3, c2", hint)
	})
}

func TestRefusedRunDoesNotAnnounceItsSkip(t *testing.T) {
	inBubble(t, "s1 c1 c2", func(t *testing.T, c *fakeCluster) {
		run := &fakeRun{fakeCluster: c}
		checkOutcome(t, c, run.roll(t.Context(), func(o *options) { o.skip = []string{"c1"} }), "Nothing was changed")
		if out := strings.Join(run.output, "\n"); strings.Contains(out, "Skipping") {
			t.Errorf("the skip was not saved, but the output is:\n%s", out)
		}
	})
}

func TestCheckThatFailedBeforeIsReported(t *testing.T) {
	inBubble(t, "s1 c1 c2 c3", func(t *testing.T, c *fakeCluster) {
		c.nodes["c1"].unhealthy = true
		web := func(o *options) { o.service = "web" }
		first := &fakeRun{fakeCluster: c, command: failOn("c3")}
		checkOutcome(t, c, first.roll(t.Context(), web), "command failed")
		first.checkOutput("client     web (critical)\n", "client     web\n",
			`c1: checks are failing as before: "http" (critical); no agent restart was seen`, "c2: healthy; no agent")
		second := &fakeRun{fakeCluster: c}
		checkOutcome(t, c, second.roll(t.Context(), web), "")
		second.checkOutput("Rolled 3 nodes.\n" + `Node c1 was rolled, but had failing checks: "http" (critical).`)
	})
}

func TestRefusalNamesDrainedNode(t *testing.T) {
	inBubble(t, "s1 c1 c2", func(t *testing.T, c *fakeCluster) {
		web := func(o *options) { o.service = "web" }
		run := &fakeRun{fakeCluster: c, command: failOn("c1")}
		checkOutcome(t, c, run.roll(t.Context(), web), "command failed")
		checkOutcome(t, c, run.roll(t.Context(), func(o *options) { o.abort = true }), "")
		checkOutcome(t, c, run.roll(t.Context(), web), "c2: node c1 is in maintenance mode, and draining c2 would")
	})
}

func TestProgramIsCheckedForEveryNode(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "s2.exe"), nil, 0o700); err != nil {
		t.Fatal(err)
	}
	for program, node := range map[string]string{"s2.exe {node}": "s2", "{node}.exe": "s3"} {
		inBubble(t, "s1 s2 s3", func(t *testing.T, c *fakeCluster) {
			run := &fakeRun{fakeCluster: c}
			err := run.roll(t.Context(), func(o *options) { o.command = []string{filepath.Join(dir, program)} })
			checkOutcome(t, c, err, "Cannot run the command for node "+node)
			code := max(cli.ExitCode(err), failure.KindOf(err).ExitCode())
			if got := c.summary(); got != "s1=0 s2=0 s3=0" || code != 1 {
				t.Errorf("%s: got %s and exit code %d, want no change and 1", program, got, code)
			}
		})
	}
}

func TestUsage(t *testing.T) {
	var cases []clitest.Case
	for args, text := range map[string]string{
		"":                              "missing command",
		"-service '' -- true":           "-service must not be empty",
		"-filter '' -- true":            "-filter must not be empty",
		"-servers -service web -- true": "-servers, -service and -filter are mutually exclusive",
		"-min-healthy -1 -- true":       "-min-healthy must be at least 0",
		"-timeout 0s -- true":           "-timeout must be greater than 0",
		"-settle 1h -- true":            "-settle must be at least 0 and less than -timeout",
		"-timeout 25h -- true":          "-timeout must be at most",
		"-drain-wait -1s -- true":       "-drain-wait must be at least 0",
		"-abort -- true":                "-abort cannot be combined",
		"-- no-such-program":            "cannot run the command",
	} {
		cases = append(cases, clitest.Case{Name: args, Args: "roll " + args, Code: 1, Err: text})
	}
	clitest.Check(t, NewCommand, cases)
}
