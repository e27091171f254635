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

// stubborn are processes that only SIGKILL ends, unless the program exits by itself.
type stubborn struct {
	began        time.Time
	exit, killed chan struct{}
	kill         sync.Once
	got          []string
}

func (s *stubborn) record(what string) {
	s.got = append(s.got, fmt.Sprint(what, " ", time.Since(s.began)))
}

func (s *stubborn) forward(syscall.Signal) { s.record("forward") }

func (s *stubborn) signalAll(sig syscall.Signal) {
	if sig != syscall.SIGKILL {
		s.record("term")
		return
	}
	s.kill.Do(func() { // SIGKILL is repeated
		s.record("kill")
		close(s.killed)
	})
}

func (s *stubborn) wait(exited chan<- error) {
	select {
	case <-s.exit:
	case <-s.killed:
	}
	exited <- nil
	<-s.killed
}

func TestEnforce(t *testing.T) {
	type step func(p *stubborn, orders chan order)
	at := func(p *stubborn, term, kill time.Duration) Deadline {
		return Deadline{p.began.Add(term * time.Second), p.began.Add(kill * time.Second)}
	}
	deadline := func(term, kill time.Duration) step {
		return func(p *stubborn, orders chan order) { orders <- order{deadline: at(p, term, kill)} }
	}
	exit := func(p *stubborn, _ chan order) { close(p.exit) }
	die := func(_ *stubborn, orders chan order) { close(orders) }
	hup := func(_ *stubborn, orders chan order) { orders <- order{signal: syscall.SIGHUP} }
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
				p := &stubborn{began: time.Now(), exit: make(chan struct{}), killed: make(chan struct{})}
				orders := make(chan order)
				time.AfterFunc(c.second*time.Second, func() { c.step(p, orders) })
				result := enforce(p, at(p, 10, 14), orders)
				if !slices.Equal(p.got, c.want) || result.Expired != c.expired {
					t.Errorf("got %q, expired %t; want %q, %t", p.got, result.Expired, c.want, c.expired)
				}
			})
		})
	}
}
