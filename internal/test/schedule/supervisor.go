package schedule

import (
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// supervisor starts and kills agents for steps that run at the same time: one step
// at a time changes agents, and one step at a time works on a server.
type supervisor struct {
	cluster *group
	record  *recorder
	// turn (size 1) is held while agents are started, killed or changed. It is a
	// channel so that waiting works in fake time.
	turn chan struct{}
	// down has the servers that an operation killed and starts again itself. turn guards it.
	down map[*Server]bool

	mu      sync.Mutex
	claimed map[*Server]bool
}

func newSupervisor(cluster *group, record *recorder) *supervisor {
	return &supervisor{
		cluster: cluster,
		record:  record,
		turn:    make(chan struct{}, 1),
		down:    map[*Server]bool{},
		claimed: map[*Server]bool{},
	}
}

// exclusively calls act while no other step starts, kills or changes agents.
func (v *supervisor) exclusively(act func() error) error {
	v.turn <- struct{}{}
	defer func() { <-v.turn }()
	return act()
}

// start starts the agent of a server unless it runs. Call it within exclusively.
func (v *supervisor) start(s *Server) error {
	delete(v.down, s)
	if v.cluster.Runs(s) {
		return nil
	}
	v.record.logf("start %s at %v with %s", s.Name, s.Addr, filepath.Base(v.cluster.Disk(s)))
	if err := v.cluster.Start(s); err != nil {
		v.record.violatef(workload.InvariantRecover, "%s does not start: %v", s.Name, err)
		return err
	}
	return nil
}

// kill kills the agents of servers, which stay down until start. Call it within exclusively.
func (v *supervisor) kill(list ...*Server) error {
	for _, s := range list {
		v.down[s] = true
		v.record.logf("kill %s", s.Name)
	}
	return v.cluster.Kill(list...)
}

// restartKilled starts a server that a fault killed, unless an operation keeps it down
// or has removed it.
func (v *supervisor) restartKilled(s *Server) error {
	return v.exclusively(func() error {
		if v.cluster.server(s.Slot) != s || v.down[s] {
			return nil
		}
		return v.start(s)
	})
}

// startAfter starts a server after a pause.
func (v *supervisor) startAfter(pause time.Duration, s *Server) error {
	time.Sleep(pause)
	return v.exclusively(func() error { return v.start(s) })
}

// claim waits for a server that no other step works on, and reserves it for the
// caller until release. n chooses among several.
func (v *supervisor) claim(n int) *Server {
	for ; ; time.Sleep(poll) {
		v.mu.Lock()
		list := slices.DeleteFunc(v.cluster.servers(), func(s *Server) bool { return v.claimed[s] })
		if len(list) > 0 {
			s := list[n%len(list)]
			v.claimed[s] = true
			v.mu.Unlock()
			return s
		}
		v.mu.Unlock()
	}
}

func (v *supervisor) release(s *Server) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.claimed, s)
}
