package gossip_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

func TestRestartFindsTheOthersInTheSnapshot(t *testing.T) {
	for _, c := range []struct {
		name          string
		leave, rejoin bool
		want          bool
	}{
		{"after a stop", false, false, true},
		{"after leaving", true, false, false},
		{"after leaving, with rejoin_after_leave", true, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				conf := l.clientConfig(2)
				conf.Dir, conf.RejoinAfterLeave = dir, c.rejoin
				a, b := l.startAgent(l.clientConfig(1)), l.startAgent(conf)
				b.mustJoin(a)
				waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
				time.Sleep(time.Second) // serf writes its snapshot after the events
				if c.leave {
					if err := b.Leave(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				b.kill()
				time.Sleep(time.Minute)
				b = l.startAgent(conf)
				if got := len(b.PreviousMembers()) == 1; got != c.want {
					t.Errorf("previous members are %v", b.PreviousMembers())
				}
				time.Sleep(5 * time.Second)
				if got := a.aliveAddrOf("node-2") != ""; got != c.want {
					t.Errorf("node-1 sees %s", a.memberStatuses())
				}
				if runtime.GOOS == "windows" {
					return
				}
				for path, want := range map[string]os.FileMode{"serf": 0o700, "serf/local.snapshot": 0o600} {
					if info, err := os.Stat(filepath.Join(dir, path)); err != nil || info.Mode().Perm() != want {
						t.Errorf("%s: %v, %v", path, info.Mode(), err)
					}
				}
			})
		})
	}
}

// Serf tries the members of its snapshot only once. Servers that start together after a power
// failure would therefore not find each other without RetryJoin.
func TestAllStartAgainFromTheirSnapshots(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		start := func(n int) *agent {
			conf := l.clientConfig(n)
			conf.Dir = dirs[n-1]
			return l.startAgent(conf)
		}
		agents := []*agent{start(1), start(2), start(3)}
		agents[1].mustJoin(agents[0])
		agents[2].mustJoin(agents[0])
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", agents...)
		time.Sleep(time.Second)
		for _, a := range agents {
			a.kill()
		}
		time.Sleep(time.Hour)
		for i := range agents {
			agents[i] = start(i + 1)
			agents[i].startRetryJoin(t, gossip.RetryJoinConfig{})
			time.Sleep(20 * time.Second)
		}
		waitForStatuses(t, 40*time.Second, "node-1=alive node-2=alive node-3=alive", agents...)
	})
}

// TestARestartContactsFewMembers restarts an agent whose snapshot names all members. The cost of a push/pull is linear
// in the cluster's size, so one with each member would be quadratic.
func TestARestartContactsFewMembers(t *testing.T) {
	const members = 60
	dir := t.TempDir()
	var snapshot strings.Builder
	for n := 1; n <= members; n++ {
		fmt.Fprintf(&snapshot, "alive: node-%d 127.0.0.%[1]d:8301\n", n)
	}
	mustWriteFile(t, filepath.Join(dir, "serf", "local.snapshot"), snapshot.String())
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		var others []*agent
		for n := 1; n <= members; n++ {
			others = append(others, l.startAgent(l.clientConfig(n)))
			if n > 1 {
				others[n-1].mustJoin(others[0])
			}
		}
		time.Sleep(10 * time.Second)
		conf := l.clientConfig(members + 1)
		conf.Dir = dir
		l.delay = 50 * time.Millisecond
		b := l.startAgent(conf)
		b.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}})
		time.Sleep(10 * time.Second)
		contacts := 0
		for _, a := range others {
			contacts += strings.Count(a.log.String(), "Stream connection from="+conf.BindAddr+":")
		}
		if contacts == 0 || contacts > 25 {
			t.Errorf("the agent opened %d connections to %d members, want at most 25", contacts, members)
		}
		if got := len(b.Members()); got != members+1 {
			t.Errorf("it knows %d members, want %d", got, members+1)
		}
	})
}

func TestCorruptSnapshotLinesAreSkipped(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, filepath.Join(dir, "serf", "local.snapshot"),
		"alive: node-1 127.0.0.1:8301\nclock: x\nali\x00\xffve: \nalive: \nalive: node-9\nleave \nnot-alive: node-7\nalive: no de 127.0.0.4:8301")
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		conf := l.clientConfig(2)
		conf.Dir = dir
		b := l.startAgent(conf)
		if diff := cmp.Diff([]string{"127.0.0.1:8301", "127.0.0.4:8301"}, b.PreviousMembers()); diff != "" {
			t.Error(diff)
		}
		waitForStatuses(t, 10*time.Second, "node-1=alive node-2=alive", a, b)
	})
}

func TestDirectoryThatCannotBeWritten(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	mustWriteFile(t, file, "")
	conf := gossip.DefaultConfig(gossip.LAN)
	conf.NodeName, conf.Identity.Datacenter, conf.Dir = "a", "dc1", file
	p, err := gossip.New(conf)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Run(t.Context(), func() {}); err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("got %v", err)
	}
	if err := p.Run(t.Context(), func() {}); err == nil || !strings.Contains(err.Error(), "already been run") {
		t.Errorf("a second run: %v", err)
	}
}
