package local

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/agent/local/journal"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// slowFile is a journalFile for which the test controls when Sync returns, and its result.
type slowFile struct {
	syncStarted chan struct{}
	result      chan error
	appendErr   error
}

func (f *slowFile) Append(...journal.Record) (journal.Mark, error) { return 1, f.appendErr }
func (f *slowFile) Sync(journal.Mark) error {
	close(f.syncStarted)
	return <-f.result
}
func (*slowFile) Compact()     {}
func (*slowFile) Close() error { return nil }

func newStateWithFile(f journalFile) *State {
	s := New(Config{Node: Node{Name: "n"}}, stopOnlyRunner{})
	s.disk.dir, s.disk.file = "somewhere", f
	return s
}

func webDefinition(t *testing.T) *ServiceDefinition {
	t.Helper()
	d := &ServiceDefinition{ID: "web", Name: "web"}
	if err := d.Validate(); err != nil {
		t.Fatal(err)
	}
	return d
}

// TestOnAppliedRunsDuringFsync syncs a change to the catalog during the fsync. The callback starts after the fsync has
// started, and the fsync returns only after the callback.
func TestOnAppliedRunsDuringFsync(t *testing.T) {
	errDisk := errors.New("the disk is broken")
	for _, test := range []struct {
		name    string
		change  func(t *testing.T, s *State, onApplied func()) error
		applied func(s *State) bool
		syncErr error
	}{
		{
			"a registration",
			func(t *testing.T, s *State, m func()) error {
				return s.RegisterService(webDefinition(t), FromAPI, false, m)
			},
			func(s *State) bool { return s.Service("web") != nil }, nil,
		},
		{
			"a registration that cannot be flushed",
			func(t *testing.T, s *State, m func()) error {
				return s.RegisterService(webDefinition(t), FromAPI, false, m)
			},
			func(s *State) bool { return s.Service("web") != nil }, errDisk,
		},
		{
			"a removal",
			func(_ *testing.T, s *State, m func()) error { return s.DeregisterService("old", m) },
			func(s *State) bool { return s.Service("old") == nil }, nil,
		},
		{
			"maintenance of the node",
			func(_ *testing.T, s *State, m func()) error { return s.SetNodeMaintenance(true, "", m) },
			func(s *State) bool { return s.Check(api.NodeMaintenanceCheckID) != nil }, nil,
		},
		{
			"maintenance of a service",
			func(_ *testing.T, s *State, m func()) error { return s.SetServiceMaintenance("old", true, "", m) },
			func(s *State) bool { return s.Check(api.ServiceMaintenanceCheckPrefix+"old") != nil }, nil,
		},
		{
			"the removal of a check",
			func(_ *testing.T, s *State, m func()) error { return s.DeregisterCheck("c", m) },
			func(s *State) bool { return s.Check("c") == nil }, nil,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &slowFile{syncStarted: make(chan struct{}), result: make(chan error)}
				s := newStateWithFile(f)
				s.registry.services["old"] = &instance{row: &Service{ID: "old", Service: "old"}}
				s.registry.indexCheck("c", &checkState{row: &Check{Check: api.Check{CheckID: "c"}}})
				called := 0
				err := test.change(t, s, func() {
					called++
					<-f.syncStarted
					if !test.applied(s) {
						t.Error("told before it holds here")
					}
					go func() { f.result <- test.syncErr }() // received by the fake file
				})
				if called != 1 || !errors.Is(err, test.syncErr) {
					t.Errorf("told %d times, %v; want once, and %v", called, err, test.syncErr)
				}
			})
		})
	}
}

// TestOnAppliedRunsAfterSharedFsync registers a second service while the first waits for the disk.
func TestOnAppliedRunsAfterSharedFsync(t *testing.T) {
	t.Parallel()
	for _, syncErr := range []error{nil, errors.New("the disk is broken")} {
		synctest.Test(t, func(t *testing.T) {
			first := &slowFile{syncStarted: make(chan struct{}), result: make(chan error)}
			s := newStateWithFile(first)
			done := make(chan error, 2)
			go func() { done <- s.SetNodeMaintenance(true, "", nil) }() // the test waits for it below
			<-first.syncStarted
			second := &slowFile{syncStarted: make(chan struct{}), result: make(chan error)}
			s.disk.file = second
			notified := false
			go func() { done <- s.RegisterService(webDefinition(t), FromAPI, false, func() { notified = true }) }() // the test waits for it below
			<-second.syncStarted
			synctest.Wait()
			if notified || s.Service("web") == nil {
				t.Errorf("told %v while the disk is waited for, registered %v", notified, s.Service("web"))
			}
			second.result <- syncErr
			if err := <-done; !errors.Is(err, syncErr) || notified != (syncErr == nil) {
				t.Errorf("then told %v, %v", notified, err)
			}
			first.result <- nil
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

// stopOnlyRunner is a runner whose checks are only stopped.
type stopOnlyRunner struct{ Runner }

func (stopOnlyRunner) Stop(string) {}

func TestOnAppliedIsSkippedOnFailure(t *testing.T) {
	t.Parallel()
	errFull := errors.New("the disk is full")
	s := newStateWithFile(&slowFile{appendErr: errFull})
	notified := func() { t.Error("told") }
	if err := s.RegisterService(webDefinition(t), FromAPI, false, notified); !errors.Is(err, errFull) {
		t.Errorf("a registration that cannot be written: %v", err)
	}
	if err := s.DeregisterService("unknown", notified); !failure.Is(err, failure.NotFound) {
		t.Errorf("the removal of nothing: %v", err)
	}
}
