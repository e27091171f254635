package supervisor

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeProcessTree ignores every signal but SIGKILL. The child can also exit by itself.
type fakeProcessTree struct {
	start        time.Time
	exit, killed chan struct{}
	kill         sync.Once
	got          []string
}

func (s *fakeProcessTree) record(what string) {
	s.got = append(s.got, fmt.Sprint(what, " ", time.Since(s.start)))
}

func (s *fakeProcessTree) forwardSignal(syscall.Signal) { s.record("forward") }

func (s *fakeProcessTree) signalAll(sig syscall.Signal) {
	if sig != syscall.SIGKILL {
		s.record("term")
		return
	}
	s.kill.Do(func() { // SIGKILL is repeated
		s.record("kill")
		close(s.killed)
	})
}

func (s *fakeProcessTree) waitAll(exited chan<- error) {
	select {
	case <-s.exit:
	case <-s.killed:
	}
	exited <- nil
	<-s.killed
}

func TestEnforce(t *testing.T) {
	type step func(p *fakeProcessTree, instructions chan instruction)
	at := func(p *fakeProcessTree, term, kill time.Duration) Deadline {
		return Deadline{p.start.Add(term * time.Second), p.start.Add(kill * time.Second)}
	}
	deadline := func(term, kill time.Duration) step {
		return func(p *fakeProcessTree, instructions chan instruction) {
			instructions <- instruction{deadline: at(p, term, kill)}
		}
	}
	exit := func(p *fakeProcessTree, _ chan instruction) { close(p.exit) }
	die := func(_ *fakeProcessTree, instructions chan instruction) { close(instructions) }
	hup := func(_ *fakeProcessTree, instructions chan instruction) {
		instructions <- instruction{signal: syscall.SIGHUP}
	}
	for _, c := range []struct {
		name    string
		second  time.Duration // of the step; the first deadline is 10 and 14
		step    step
		want    []string
		expired bool
	}{
		{"a signal changes no deadline", 1, hup, []string{"forward 1s", "term 10s", "kill 14s"}, true},
		{"a deadline is extended", 9, deadline(19, 23), []string{"term 19s", "kill 23s"}, true},
		{"no extension after SIGTERM", 11, deadline(21, 25), []string{"term 10s", "kill 14s"}, true},
		{"a shorter grace after SIGTERM", 11, deadline(11, 11), []string{"term 10s", "kill 11s"}, true},
		{"the caller dies", 3, die, []string{"kill 3s"}, true},
		{"the program leaves descendants", 2, exit, []string{"term 2s", "kill 7s"}, false},
		{"their grace fits in the deadline", 13, exit, []string{"term 10s", "kill 14s"}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &fakeProcessTree{start: time.Now(), exit: make(chan struct{}), killed: make(chan struct{})}
				instructions := make(chan instruction)
				time.AfterFunc(c.second*time.Second, func() { c.step(p, instructions) })
				result := enforceDeadline(p, at(p, 10, 14), false, instructions)
				if !slices.Equal(p.got, c.want) || result.Expired != c.expired {
					t.Errorf("got %q, expired %t; want %q, %t", p.got, result.Expired, c.want, c.expired)
				}
			})
		})
	}
}
