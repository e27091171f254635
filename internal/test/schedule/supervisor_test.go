package schedule

import (
	"testing"
	"testing/synctest"
	"time"
)

// fakeAgents tracks only which agents are running.
type fakeAgents struct {
	Cluster
	runs map[*Server]bool
}

func (f *fakeAgents) IsRunning(s *Server) bool { return f.runs[s] }
func (f *fakeAgents) DataDir(s *Server) string { return s.Name }
func (f *fakeAgents) Start(s *Server) error    { f.runs[s] = true; return nil }
func (f *fakeAgents) Kill(servers ...*Server) error {
	for _, s := range servers {
		delete(f.runs, s)
	}
	return nil
}

// newGroup returns a cluster of n servers whose agents run.
func newGroup(t *testing.T, n int) *serverGroup {
	t.Helper()
	g := &serverGroup{Cluster: &fakeAgents{runs: map[*Server]bool{}}, clock: func() time.Duration { return 0 }}
	for i := range n {
		if err := g.Start(g.addToSlot(i, Server{Addr: serverAddr(i)})); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func TestFaultRestartsOnlyItsOwnKills(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		setup func(*supervisor, *Server) error
		want  bool
	}{
		{"killed by a fault", func(v *supervisor, s *Server) error { return v.cluster.Kill(s) }, true},
		{"killed by an operation", func(v *supervisor, s *Server) error { return v.killAgents(s) }, false},
		{"killed and started by an operation, then killed by a fault", func(v *supervisor, s *Server) error {
			if err := v.killAgents(s); err != nil {
				return err
			}
			if err := v.startAgent(s); err != nil {
				return err
			}
			return v.cluster.Kill(s)
		}, true},
		{"removed from the cluster", func(v *supervisor, s *Server) error {
			defer v.cluster.remove(s)
			return v.cluster.Kill(s)
		}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			v := newSupervisor(newGroup(t, 1), newRecorder(1, t.TempDir()))
			s := v.cluster.serverInSlot(0)
			if err := tt.setup(v, s); err != nil {
				t.Fatal(err)
			}
			if err := v.restartKilled(s); err != nil {
				t.Fatal(err)
			}
			if got := v.cluster.IsRunning(s); got != tt.want {
				t.Errorf("after restartKilled the agent runs: %t, want %t", got, tt.want)
			}
		})
	}
}

func TestClaimWaitsForAFreeServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v := newSupervisor(newGroup(t, 2), newRecorder(1, t.TempDir()))
		first, second := v.claimServer(0), v.claimServer(0)
		if first == second {
			t.Fatal("two steps claimed the same server")
		}
		began := time.Now()
		time.AfterFunc(time.Minute, func() { v.releaseServer(second) })
		if got := v.claimServer(0); got != second || time.Since(began) < time.Minute {
			t.Errorf("third claim = %v after %v, want the server that was released after 1m", got, time.Since(began))
		}
	})
}
