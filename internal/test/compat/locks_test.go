package compat

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// other returns an agent with another role than v.
func other(t *testing.T, v *via) *via {
	t.Helper()
	all := ways(t)
	for i, w := range all {
		if w.role == v.role {
			return all[(i+1)%len(all)]
		}
	}
	t.Fatalf("no agent is the %s", v.role)
	return nil
}

// session creates a session through an agent. It has neither a TTL nor checks, which could end it on a busy machine.
func session(t *testing.T, v *via) string {
	t.Helper()
	id, _, err := v.api.Session().CreateNoChecks(nil, nil)
	must(t, err)
	return id
}

// held is the result of a Lock or Acquire of the client.
type held struct {
	lost <-chan struct{}
	err  error
}

// take acquires a lock in the background.
func take(acquire func(<-chan struct{}) (<-chan struct{}, error)) <-chan held {
	out := make(chan held, 1)
	go func() { // ends when the lock is acquired, at the latest with the cluster
		lost, err := acquire(nil)
		out <- held{lost, err}
	}()
	return out
}

// await returns the next value of c, or the zero value if it is closed.
func await[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	select {
	case x := <-c:
		return x
	case <-limit.C:
		t.Fatalf("%s: not within %v", what, patience)
		panic("unreachable")
	}
}

func TestSessions(t *testing.T) {
	through(t, func(t *testing.T, v *via) {
		sessions, name := v.api.Session(), unique(t)
		id, _, err := sessions.Create(&api.SessionEntry{Name: name, TTL: "10m", LockDelay: time.Second, Behavior: api.SessionBehaviorDelete}, nil)
		must(t, err)
		for _, w := range ways(t) {
			s, meta, err := w.api.Session().Info(id, nil)
			must(t, err)
			if s == nil || s.Name != name || s.TTL != "10m" || s.LockDelay != time.Second || s.Behavior != api.SessionBehaviorDelete ||
				s.Node != v.p.Spec.Name || len(s.NodeChecks) != 1 || meta.LastIndex < s.CreateIndex {
				t.Fatalf("session at the %s: %+v, index %d", w.role, s, meta.LastIndex)
			}
		}
		if all, _, err := sessions.Node(v.p.Spec.Name, nil); err != nil || len(all) == 0 {
			t.Errorf("sessions of the node: %v, %v", all, err)
		}
		if s, _, err := sessions.Renew(id, nil); err != nil || s == nil || s.ID != id {
			t.Errorf("renewed: %+v, %v", s, err)
		}
		_, err = other(t, v).api.Session().Destroy(id, nil)
		must(t, err)
		if s, _, err := sessions.Info(id, nil); err != nil || s != nil {
			t.Errorf("destroyed session: %+v, %v", s, err)
		}
		if s, _, err := sessions.Renew(id, nil); err != nil || s != nil {
			t.Errorf("renewal of a destroyed session: %+v, %v", s, err)
		}
	})
}

// TestLocks passes a lock from one agent to another, and takes it away from the second one.
func TestLocks(t *testing.T) {
	through(t, func(t *testing.T, v *via) {
		key, w := space(t)+"lock", other(t, v)
		first, err := v.api.LockOpts(&api.LockOptions{Key: key, Value: []byte("first"), Session: session(t, v)})
		must(t, err)
		lost, err := first.Lock(nil)
		must(t, err)
		before, _, err := w.api.KV().Get(key, nil)
		must(t, err)
		if before.Session == "" || before.Flags != api.LockFlagValue || string(before.Value) != "first" {
			t.Errorf("locked key: %+v", before)
		}
		hasty, err := w.api.LockOpts(&api.LockOptions{Key: key, Session: session(t, w), LockTryOnce: true, LockWaitTime: 20 * time.Millisecond})
		must(t, err)
		if lost, err := hasty.Lock(nil); err != nil || lost != nil {
			t.Errorf("one attempt on a held lock: held %t, %v", lost != nil, err)
		}
		second, err := w.api.LockOpts(&api.LockOptions{Key: key, Session: session(t, w)})
		must(t, err)
		next := take(second.Lock)
		must(t, first.Unlock())
		await(t, "the end of the first lock", lost)
		got := await(t, "the second lock", next)
		must(t, got.err)
		after, _, err := v.api.KV().Get(key, nil)
		must(t, err)
		if after.LockIndex <= before.LockIndex || after.Session == before.Session {
			t.Errorf("the second holder has %+v after %+v", after, before)
		}
		if err := first.Destroy(); !errors.Is(err, api.ErrLockInUse) {
			t.Errorf("the lock of another one was destroyed: %v", err)
		}
		_, err = v.api.Session().Destroy(after.Session, nil)
		must(t, err)
		await(t, "the loss of the second lock", got.lost)
		_ = second.Unlock() // ends its goroutine
		must(t, first.Destroy())
	})
}

// TestSemaphores has three contenders for two slots, each at another agent.
func TestSemaphores(t *testing.T) {
	through(t, func(t *testing.T, v *via) {
		prefix, w := space(t)+"pool", other(t, v)
		at := func(v *via, o api.SemaphoreOptions) *api.Semaphore {
			o.Prefix, o.Limit, o.Session = prefix, 2, session(t, v)
			s, err := v.api.SemaphoreOpts(&o)
			must(t, err)
			return s
		}
		first, second, third := at(v, api.SemaphoreOptions{}), at(w, api.SemaphoreOptions{}), at(other(t, w), api.SemaphoreOptions{})
		for _, s := range []*api.Semaphore{first, second} {
			lost, err := s.Acquire(nil)
			if err != nil || lost == nil {
				t.Fatalf("a free slot: %v", err)
			}
		}
		hasty := at(v, api.SemaphoreOptions{SemaphoreTryOnce: true, SemaphoreWaitTime: 20 * time.Millisecond})
		if lost, err := hasty.Acquire(nil); err != nil || lost != nil {
			t.Errorf("one attempt on a full semaphore: held %t, %v", lost != nil, err)
		}
		next := take(third.Acquire)
		must(t, first.Release())
		must(t, await(t, "the slot that became free", next).err)
		if err := first.Destroy(); !errors.Is(err, api.ErrSemaphoreInUse) {
			t.Errorf("a used semaphore was destroyed: %v", err)
		}
		must(t, second.Release())
		must(t, third.Release())
		must(t, first.Destroy())
	})
}
