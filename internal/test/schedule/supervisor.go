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
	cluster *serverGroup
	record  *recorder
	// lock (size 1) is held while agents are started, killed or changed. It is a channel so that waiting works in fake
	// time.
	lock chan struct{}
	// down holds the servers that an operation killed and will restart itself. lock guards it.
	down map[*Server]bool

	mu      sync.Mutex
	claimed map[*Server]bool
}

func newSupervisor(cluster *serverGroup, record *recorder) *supervisor {
	return &supervisor{
		cluster: cluster,
		record:  record,
		lock:    make(chan struct{}, 1),
		down:    map[*Server]bool{},
		claimed: map[*Server]bool{},
	}
}

// withLock calls fn while no other step starts, kills or changes agents.
func (v *supervisor) withLock(fn func() error) error {
	v.lock <- struct{}{}
	defer func() { <-v.lock }()
	return fn()
}

// startAgent starts a server's agent unless it is running. Call it within withLock.
func (v *supervisor) startAgent(s *Server) error {
	delete(v.down, s)
	if v.cluster.IsRunning(s) {
		return nil
	}
	v.record.logf("start %s at %v with %s", s.Name, s.Addr, filepath.Base(v.cluster.DataDir(s)))
	if err := v.cluster.Start(s); err != nil {
		v.record.addViolationf(workload.InvariantRecover, "%s does not start: %v", s.Name, err)
		return err
	}
	return nil
}

// killAgents kills the servers' agents, which stay down until startAgent. Call it within withLock.
func (v *supervisor) killAgents(list ...*Server) error {
	for _, s := range list {
		v.down[s] = true
		v.record.logf("kill %s", s.Name)
	}
	return v.cluster.Kill(list...)
}

// restartKilled starts a server that a fault killed, unless an operation keeps it down
// or has removed it.
func (v *supervisor) restartKilled(s *Server) error {
	return v.withLock(func() error {
		if v.cluster.serverInSlot(s.Slot) != s || v.down[s] {
			return nil
		}
		return v.startAgent(s)
	})
}

func (v *supervisor) startAfter(delay time.Duration, s *Server) error {
	time.Sleep(delay)
	return v.withLock(func() error { return v.startAgent(s) })
}

// claimServer waits for a server that no other step works on, and reserves it for the caller until releaseServer. n
// chooses among several.
func (v *supervisor) claimServer(n int) *Server { return v.claimAmong(v.cluster.allServers, n) }

// claimAmong is like claimServer, for the servers that candidates returns.
func (v *supervisor) claimAmong(candidates func() []*Server, n int) *Server {
	for ; ; time.Sleep(pollInterval) {
		v.mu.Lock()
		list := slices.DeleteFunc(candidates(), func(s *Server) bool { return v.claimed[s] })
		if len(list) > 0 {
			s := list[n%len(list)]
			v.claimed[s] = true
			v.mu.Unlock()
			return s
		}
		v.mu.Unlock()
	}
}

func (v *supervisor) releaseServer(s *Server) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.claimed, s)
}
