package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// eventLog records events as lines of the form "step component".
type eventLog struct{ lines []string }

func (j *eventLog) record(e Event) {
	line := e.Step.String() + " " + e.Component
	if e.Err != nil {
		line += ": " + e.Err.Error()
	}
	j.lines = append(j.lines, line)
}

// steadyComponent returns a component that is ready after startup and stops after teardown.
func steadyComponent(name string, startup, teardown time.Duration) Component {
	return Component{Name: name, Run: func(ctx context.Context, ready func()) error {
		<-time.After(startup)
		ready()
		ready() // may be called more than once
		<-ctx.Done()
		<-time.After(teardown)
		return ctx.Err()
	}}
}

// failingComponent returns a component that is ready immediately and fails after a delay.
func failingComponent(name string, after time.Duration, err error) Component {
	return Component{Name: name, Run: func(ctx context.Context, ready func()) error {
		ready()
		select {
		case <-time.After(after):
			return err
		case <-ctx.Done():
			return nil
		}
	}}
}

func TestGroup(t *testing.T) {
	boom, late := errors.New("boom"), errors.New("late")
	for _, c := range []struct {
		name       string
		components []Component
		cancel     time.Duration // when ctx is canceled; 0 is never
		wantErr    string
		wantCause  error
		wantSteps  []string
		wantTook   time.Duration
	}{
		{
			name:       "start in order after ready, stop in reverse",
			components: []Component{steadyComponent("store", time.Second, time.Second), steadyComponent("rpc", time.Second, 2*time.Second)},
			cancel:     10 * time.Second,
			wantSteps: []string{"starting store", "ready store", "starting rpc", "ready rpc",
				"stopping rpc", "stopped rpc", "stopping store", "stopped store"},
			wantTook: 13 * time.Second,
		},
		{
			name:      "no parts",
			wantSteps: nil,
		},
		{
			name:       "failure while running stops the others and names the part",
			components: []Component{steadyComponent("store", 0, 0), failingComponent("rpc", time.Second, boom), steadyComponent("http", 0, 0)},
			wantSteps: []string{"starting store", "ready store", "starting rpc", "ready rpc", "starting http", "ready http",
				"stopped rpc: boom", "stopping http", "stopped http", "stopping store", "stopped store"},
			wantErr: "rpc: boom", wantCause: boom,
			wantTook: time.Second,
		},
		{
			name: "after a failure before ready, no further part starts",
			components: []Component{steadyComponent("store", 0, 0),
				{Name: "rpc", Run: func(context.Context, func()) error { return boom }},
				steadyComponent("http", 0, 0)},
			wantSteps: []string{"starting store", "ready store", "starting rpc", "stopped rpc: boom", "stopping store", "stopped store"},
			wantErr:   "rpc: boom", wantCause: boom,
		},
		{
			name:       "failure of an earlier part while a later one starts",
			components: []Component{failingComponent("store", time.Second, boom), steadyComponent("rpc", time.Hour, 0)},
			wantSteps:  []string{"starting store", "ready store", "starting rpc", "stopped store: boom", "stopping rpc", "abandoned rpc"},
			wantErr:    "store: boom\ncomponents still running after the shutdown timeout: [\"rpc\"]", wantCause: boom,
			wantTook: 11 * time.Second,
		},
		{
			name:       "cancel while a part starts is a graceful stop",
			components: []Component{steadyComponent("store", 0, 0), {Name: "join", Run: func(ctx context.Context, _ func()) error { <-ctx.Done(); return ctx.Err() }}, steadyComponent("http", 0, 0)},
			cancel:     time.Second,
			wantSteps:  []string{"starting store", "ready store", "starting join", "stopping join", "stopped join", "stopping store", "stopped store"},
			wantTook:   time.Second,
		},
		{
			name: "the first failure has precedence over a failure to stop",
			components: []Component{
				{Name: "store", Run: func(ctx context.Context, ready func()) error { ready(); <-ctx.Done(); return late }},
				failingComponent("rpc", time.Second, boom)},
			wantSteps: []string{"starting store", "ready store", "starting rpc", "ready rpc", "stopped rpc: boom", "stopping store", "stopped store: late"},
			wantErr:   "rpc: boom", wantCause: boom,
			wantTook: time.Second,
		},
		{
			name:       "failure to stop is a failure",
			components: []Component{{Name: "store", Run: func(ctx context.Context, ready func()) error { ready(); <-ctx.Done(); return late }}},
			cancel:     time.Second,
			wantSteps:  []string{"starting store", "ready store", "stopping store", "stopped store: late"},
			wantErr:    "store: late", wantCause: late,
			wantTook: time.Second,
		},
		{
			name: "a cancellation that the group did not request is a failure",
			components: []Component{{Name: "store", Run: func(_ context.Context, ready func()) error {
				ready()
				return fmt.Errorf("dial: %w", context.Canceled)
			}}},
			wantSteps: []string{"starting store", "ready store", "stopped store: dial: context canceled"},
			wantErr:   "store: dial: context canceled", wantCause: context.Canceled,
		},
		{
			name: "a part that returns nil counts as ready and complete",
			components: []Component{{Name: "migrate", Run: func(context.Context, func()) error { return nil }},
				steadyComponent("http", 0, 0)},
			cancel:    time.Second,
			wantSteps: []string{"starting migrate", "stopped migrate", "starting http", "ready http", "stopping http", "stopped http"},
			wantTook:  time.Second,
		},
		{
			name:       "the group ends when all parts have returned",
			components: []Component{failingComponent("a", time.Second, nil), failingComponent("b", 2*time.Second, nil)},
			wantSteps:  []string{"starting a", "ready a", "starting b", "ready b", "stopped a", "stopped b"},
			wantTook:   2 * time.Second,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.cancel > 0 {
					time.AfterFunc(c.cancel, cancel)
				}
				var j eventLog
				began := time.Now()
				err := New(c.components...).Observe(j.record).Run(ctx)
				if took := time.Since(began); took != c.wantTook {
					t.Errorf("took %v, want %v", took, c.wantTook)
				}
				if got := fmt.Sprint(err); err == nil && c.wantErr != "" || err != nil && got != c.wantErr {
					t.Errorf("error %q, want %q", got, c.wantErr)
				}
				if c.wantCause != nil && !errors.Is(err, c.wantCause) {
					t.Errorf("error %v does not wrap %v", err, c.wantCause)
				}
				// If a component returns immediately, "ready" and its exit happen at the same time and may be reported
				// in either order.
				if errors.Is(c.wantCause, context.Canceled) {
					j.lines = slices.DeleteFunc(j.lines, func(l string) bool { return l == "ready store" })
					c.wantSteps = slices.DeleteFunc(c.wantSteps, func(l string) bool { return l == "ready store" })
				}
				if d := cmp.Diff(c.wantSteps, j.lines); d != "" {
					t.Errorf("steps (-want +got):\n%s", d)
				}
				time.Sleep(2 * time.Hour) // let the abandoned component exit
			})
		})
	}
}

func TestStopTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		stuck := Component{Name: "rpc", StopTimeout: 3 * time.Second, Run: func(_ context.Context, ready func()) error {
			ready()
			<-release
			return nil
		}}
		stoppedStore := false
		store := Component{Name: "store", Run: func(ctx context.Context, ready func()) error {
			ready()
			<-ctx.Done()
			stoppedStore = true
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		err := New(store, stuck).Run(ctx)
		var abandoned *AbandonedError
		if !errors.As(err, &abandoned) || !slices.Equal(abandoned.Components, []string{"rpc"}) {
			t.Errorf("error = %v, want an AbandonedError that names rpc", err)
		}
		if took := time.Since(began); took != 4*time.Second {
			t.Errorf("took %v, want 4s", took)
		}
		if !stoppedStore {
			t.Error("store was not stopped after rpc was abandoned")
		}
		close(release)
	})
}

func TestComponentOutlivesLaterComponents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		var storeCtx context.Context
		store := Component{Name: "store", Run: func(ctx context.Context, ready func()) error {
			storeCtx = ctx
			ready()
			<-ctx.Done()
			return nil
		}}
		rpc := Component{Name: "rpc", Run: func(ctx context.Context, ready func()) error {
			ready()
			<-ctx.Done()
			time.Sleep(time.Second)
			if storeCtx.Err() != nil {
				t.Error("store was stopped before rpc had ended")
			}
			return nil
		}}
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "v"))
		time.AfterFunc(time.Second, cancel)
		if err := New(store, rpc).Run(ctx); err != nil {
			t.Error(err)
		}
		if storeCtx.Value(key{}) != "v" {
			t.Error("the part's context lost the values of the group's")
		}
	})
}
