package compat

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// otherAgent returns an agent whose role differs from v's.
func otherAgent(t *testing.T, v *testAgent) *testAgent {
	t.Helper()
	all := agentsByRole(t)
	for i, w := range all {
		if w.role == v.role {
			return all[(i+1)%len(all)]
		}
	}
	t.Fatalf("no agent is the %s", v.role)
	return nil
}

// createSession creates a session through an agent. It has no TTL or checks, which could invalidate it on a busy host.
func createSession(t *testing.T, v *testAgent) string {
	t.Helper()
	id, _, err := v.api.Session().CreateNoChecks(nil, nil)
	must(t, err)
	return id
}

// lockResult is the result of the client's Lock or Acquire.
type lockResult struct {
	lost <-chan struct{}
	err  error
}

// acquireAsync acquires a lock in the background.
func acquireAsync(acquire func(<-chan struct{}) (<-chan struct{}, error)) <-chan lockResult {
	out := make(chan lockResult, 1)
	go func() { // exits when the lock is acquired or the cluster stops
		lost, err := acquire(nil)
		out <- lockResult{lost, err}
	}()
	return out
}

// awaitReceive returns the next value of c, or the zero value if it is closed.
func awaitReceive[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	select {
	case x := <-c:
		return x
	case <-limit.C:
		t.Fatalf("%s: not within %v", what, waitTimeout)
		panic("unreachable")
	}
}

func TestSessions(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		sessions, name := v.api.Session(), uniqueName(t)
		id, _, err := sessions.Create(&api.SessionEntry{Name: name, TTL: "10m", LockDelay: time.Second, Behavior: api.SessionBehaviorDelete}, nil)
		must(t, err)
		for _, w := range agentsByRole(t) {
			s, meta, err := w.api.Session().Info(id, nil)
			must(t, err)
			if s == nil || s.Name != name || s.TTL != "10m" || s.LockDelay != time.Second || s.Behavior != api.SessionBehaviorDelete ||
				s.Node != v.proc.Spec.Name || len(s.NodeChecks) != 1 || meta.LastIndex < s.CreateIndex {
				t.Fatalf("session at the %s: %+v, index %d", w.role, s, meta.LastIndex)
			}
		}
		if all, _, err := sessions.Node(v.proc.Spec.Name, nil); err != nil || len(all) == 0 {
			t.Errorf("sessions of the node: %v, %v", all, err)
		}
		if s, _, err := sessions.Renew(id, nil); err != nil || s == nil || s.ID != id {
			t.Errorf("renewed: %+v, %v", s, err)
		}
		_, err = otherAgent(t, v).api.Session().Destroy(id, nil)
		must(t, err)
		if s, _, err := sessions.Info(id, nil); err != nil || s != nil {
			t.Errorf("destroyed session: %+v, %v", s, err)
		}
		if s, _, err := sessions.Renew(id, nil); err != nil || s != nil {
			t.Errorf("renewal of a destroyed session: %+v, %v", s, err)
		}
	})
}

// TestLocks hands a lock from one agent to another, and then revokes it.
func TestLocks(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		key, w := keyPrefix(t)+"lock", otherAgent(t, v)
		first, err := v.api.LockOpts(&api.LockOptions{Key: key, Value: []byte("first"), Session: createSession(t, v)})
		must(t, err)
		lost, err := first.Lock(nil)
		must(t, err)
		before, _, err := w.api.KV().Get(key, nil)
		must(t, err)
		if before.Session == "" || before.Flags != api.LockFlagValue || string(before.Value) != "first" {
			t.Errorf("locked key: %+v", before)
		}
		tryOnce, err := w.api.LockOpts(&api.LockOptions{Key: key, Session: createSession(t, w), LockTryOnce: true, LockWaitTime: 20 * time.Millisecond})
		must(t, err)
		if lost, err := tryOnce.Lock(nil); err != nil || lost != nil {
			t.Errorf("one attempt on a held lock: held %t, %v", lost != nil, err)
		}
		second, err := w.api.LockOpts(&api.LockOptions{Key: key, Session: createSession(t, w)})
		must(t, err)
		next := acquireAsync(second.Lock)
		must(t, first.Unlock())
		awaitReceive(t, "the end of the first lock", lost)
		got := awaitReceive(t, "the second lock", next)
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
		awaitReceive(t, "the loss of the second lock", got.lost)
		_ = second.Unlock() // stops its goroutine
		must(t, first.Destroy())
	})
}

// TestSemaphores has three contenders for two slots, each on a different agent.
func TestSemaphores(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		prefix, w := keyPrefix(t)+"pool", otherAgent(t, v)
		newSemaphore := func(v *testAgent, o api.SemaphoreOptions) *api.Semaphore {
			o.Prefix, o.Limit, o.Session = prefix, 2, createSession(t, v)
			s, err := v.api.SemaphoreOpts(&o)
			must(t, err)
			return s
		}
		first, second, third := newSemaphore(v, api.SemaphoreOptions{}), newSemaphore(w, api.SemaphoreOptions{}), newSemaphore(otherAgent(t, w), api.SemaphoreOptions{})
		for _, s := range []*api.Semaphore{first, second} {
			lost, err := s.Acquire(nil)
			if err != nil || lost == nil {
				t.Fatalf("a free slot: %v", err)
			}
		}
		tryOnce := newSemaphore(v, api.SemaphoreOptions{SemaphoreTryOnce: true, SemaphoreWaitTime: 20 * time.Millisecond})
		if lost, err := tryOnce.Acquire(nil); err != nil || lost != nil {
			t.Errorf("one attempt on a full semaphore: held %t, %v", lost != nil, err)
		}
		next := acquireAsync(third.Acquire)
		must(t, first.Release())
		must(t, awaitReceive(t, "the slot that became free", next).err)
		if err := first.Destroy(); !errors.Is(err, api.ErrSemaphoreInUse) {
			t.Errorf("a used semaphore was destroyed: %v", err)
		}
		must(t, second.Release())
		must(t, third.Release())
		must(t, first.Destroy())
	})
}
