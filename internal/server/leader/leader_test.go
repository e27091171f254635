package leader_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func startRunner(ctx context.Context, s *watchable.Value[leader.State], tasks ...leader.Task) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		neverRestored := func() <-chan struct{} { return nil }
		leader.Run(ctx, s.Watch, neverRestored, slog.New(slog.DiscardHandler), tasks...)
	}()
	return done
}

func TestTaskRunsWhileLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s watchable.Value[leader.State]
		var started, running atomic.Int32
		slow := leader.Task{Name: "slow to stop", Run: func(ctx context.Context) error {
			started.Add(1)
			if running.Add(1) > 1 {
				t.Error("the duty runs beside its own past")
			}
			defer running.Add(-1)
			<-ctx.Done()
			time.Sleep(time.Minute)
			return nil
		}}
		ctx, cancel := context.WithCancel(t.Context())
		done := startRunner(ctx, &s, slow)
		for _, step := range []struct {
			name           string
			state          leader.State
			after          time.Duration
			began, running int32
		}{
			{"a follower", leader.State{Term: 1}, 0, 0, 0},
			{"leads", leader.State{IsLeader: true, Term: 2}, 0, 1, 1},
			{"leads on", leader.State{IsLeader: true, Term: 2}, 0, 1, 1},
			{"lost it, the duty still ends", leader.State{Term: 3}, 0, 1, 1},
			{"leads again before it has ended", leader.State{IsLeader: true, Term: 4}, 0, 1, 1},
			{"begins once it has ended", leader.State{IsLeader: true, Term: 4}, 2 * time.Minute, 2, 1},
			{"another term without a gap", leader.State{IsLeader: true, Term: 5}, 2 * time.Minute, 3, 1},
		} {
			s.Set(step.state)
			time.Sleep(step.after)
			synctest.Wait()
			if started.Load() != step.began || running.Load() != step.running {
				t.Fatalf("%s: began %d, running %d, want %d and %d", step.name, started.Load(), running.Load(), step.began, step.running)
			}
		}
		cancel()
		<-done
		if running.Load() != 0 {
			t.Error("Run returned before its duty ended")
		}
	})
}

func TestFailedTaskIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s watchable.Value[leader.State]
		s.Set(leader.State{IsLeader: true, Term: 1})
		var at []time.Duration
		start := time.Now()
		done := startRunner(t.Context(), &s,
			leader.Task{Name: "fails, panics, ends", Run: func(context.Context) error {
				at = append(at, time.Since(start))
				switch len(at) {
				case 1:
					return errors.New("no")
				case 2:
					panic("worse")
				}
				return nil
			}})
		time.Sleep(time.Hour)
		synctest.Wait()
		want := []time.Duration{0, time.Second, 3 * time.Second}
		if len(at) != len(want) {
			t.Fatalf("ran at %v, want %v", at, want)
		}
		for i := range want {
			if at[i] != want[i] {
				t.Errorf("ran at %v, want %v", at, want)
			}
		}
		select {
		case <-done:
			t.Error("Run returned while its context lives")
		default:
		}
	})
}

func TestRestoreRestartsTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state watchable.Value[leader.State]
		state.Set(leader.State{IsLeader: true, Term: 1})
		var restores watchable.Value[int]
		restored := func() <-chan struct{} {
			_, changed := restores.Watch()
			return changed
		}
		var waiting, finishing atomic.Int32
		go leader.Run(t.Context(), state.Watch, restored, slog.New(slog.DiscardHandler),
			leader.Task{Name: "runs for the whole term", Run: func(ctx context.Context) error {
				waiting.Add(1)
				<-ctx.Done()
				return nil
			}},
			leader.Task{Name: "runs once", Run: func(context.Context) error {
				finishing.Add(1)
				return nil
			}})
		for want := int32(1); want <= 3; want++ {
			synctest.Wait()
			if waiting.Load() != want || finishing.Load() != want {
				t.Fatalf("after %d restores the duties ran %d and %d times, want %d", want-1, waiting.Load(), finishing.Load(), want)
			}
			restores.Set(int(want))
		}
	})
}
