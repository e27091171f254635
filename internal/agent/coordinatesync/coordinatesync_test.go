package coordinatesync_test

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/agent/coordinatesync"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeServers store the coordinates that they receive.
type fakeServers struct {
	t *testing.T

	mu          sync.Mutex
	stored      *coordinate.Coordinate
	reads       int
	updates     []time.Time
	status      int   // of every response, unless 0
	err         error // of every request
	dropUpdates bool  // do not store updates
}

// Do implements client.Transport.
func (s *fakeServers) Do(_ context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || s.status != 0 {
		s.reads++
		return s.status, nil, []byte("no"), s.err
	}
	switch method + " " + path {
	case "GET /v1/coordinate/node/node%2F1":
		s.reads++
		if !query.Has("stale") {
			s.t.Error("it asks the leader where any server would do")
		}
		if s.stored == nil {
			return http.StatusNotFound, nil, nil, nil
		}
		resp, err := json.Marshal([]any{map[string]any{"Node": "node/1", "Coord": s.stored}})
		return http.StatusOK, nil, resp, err
	case "PUT /v1/coordinate/update":
		var update struct {
			Node  string
			Coord *coordinate.Coordinate
		}
		if err := json.Unmarshal(body, &update); err != nil || update.Node != "node/1" {
			s.t.Errorf("told %s", body)
		}
		s.updates = append(s.updates, time.Now())
		if !s.dropUpdates {
			s.stored = update.Coord
		}
		return http.StatusOK, nil, nil, nil
	}
	s.t.Errorf("unexpected request %s %s", method, path)
	return http.StatusNotFound, nil, nil, nil
}

// position is the current coordinate of a test's node.
type position struct{ coordinate.Coordinate }

func positionAt(ms float64) position {
	c := coordinate.Coordinate{Vec: make([]float64, coordinate.Dimensions), Error: 0.3, Height: 1e-5}
	c.Vec[0] = ms / 1000
	return position{c}
}

// startSyncer runs the Syncer of a node in a cluster of the given size; current returns its coordinate.
func startSyncer(t *testing.T, nodes int, s *fakeServers, current func() position) {
	t.Helper()
	syncer := coordinatesync.New(coordinatesync.Config{
		Node: "node/1", Current: func() coordinate.Coordinate {
			s.mu.Lock()
			defer s.mu.Unlock()
			return current().Coordinate
		},
		Nodes: func() int { return nodes }, RateTarget: 64, MinInterval: 15 * time.Second,
	}, client.New(s))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	s.mu.Lock() // released only while the test waits
	go func() { done <- syncer.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		s.mu.Unlock()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// countUpdatesAfter waits and returns the number of updates sent so far. Changes that the test makes before its
// next wait are visible to later comparisons.
func (s *fakeServers) countUpdatesAfter(d time.Duration) int {
	s.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
	s.mu.Lock()
	return len(s.updates)
}

func TestIdleClusterWritesNothing(t *testing.T) {
	for _, c := range []struct {
		name    string
		noise   float64 // ms, standard deviation of each measurement
		max     int     // maximum number of updates in the first hour
		perHour float64 // updates per hour on the following day
	}{
		{"exact measurements", 0, 1, 0},
		{"measurements as on a quiet network", 0.05, 1, 0},
		{"measurements as on a busy machine", 1, 17, 1.5},
		{"measurements as on a machine that is out of breath", 10, 20, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fakeServers{t: t}
				random := rand.New(rand.NewPCG(1, 2))
				startSyncer(t, 4, s, func() position { return positionAt(20 + random.NormFloat64()*c.noise) })
				first := s.countUpdatesAfter(time.Hour)
				if first < 1 || first > c.max {
					t.Errorf("told %d times in the first hour, at most %d would do", first, c.max)
				}
				if later := float64(s.countUpdatesAfter(24*time.Hour)-first) / 24; later > c.perHour {
					t.Errorf("told %.1f times an hour afterwards, at most %.1f would do", later, c.perHour)
				}
				if s.reads < 24*120 {
					t.Errorf("it looked only %d times", s.reads)
				}
			})
		})
	}
}

func TestMovesAreSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{t: t}
		current := positionAt(1)
		startSyncer(t, 4, s, func() position { return current })
		if n := s.countUpdatesAfter(30 * time.Second); n != 1 {
			t.Fatalf("told %d times at first", n)
		}
		current = positionAt(1.4)
		if n := s.countUpdatesAfter(time.Hour); n != 1 {
			t.Errorf("a move of 0.4 ms was told")
		}
		current = positionAt(1.6)
		if n := s.countUpdatesAfter(30 * time.Second); n != 2 {
			t.Errorf("a move of 0.6 ms was not told within two intervals")
		}
		current = positionAt(2.2)
		if n := s.countUpdatesAfter(10 * time.Minute); n != 2 {
			t.Errorf("a second small move soon after was told")
		}
		current = positionAt(30)
		if n := s.countUpdatesAfter(30 * time.Second); n != 3 {
			t.Errorf("a large move was not told")
		}
		current = positionAt(30.6)
		if n := s.countUpdatesAfter(time.Hour); n != 3 {
			t.Errorf("a small move was told within the hour")
		}
		if n := s.countUpdatesAfter(2 * time.Hour); n != 4 {
			t.Errorf("a small move was never told, though all was calm")
		}
	})
}

func TestLostUpdateIsResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{t: t, dropUpdates: true}
		startSyncer(t, 4, s, func() position { return positionAt(1) })
		if n := s.countUpdatesAfter(2 * time.Minute); n < 4 {
			t.Errorf("told %d times while nobody kept it", n)
		}
		s.dropUpdates = false
		s.countUpdatesAfter(time.Minute)
		before := len(s.updates)
		s.stored = nil // the node was deregistered
		if n := s.countUpdatesAfter(30 * time.Second); n != before+1 {
			t.Errorf("not told again after it was forgotten")
		}
	})
}

func TestUnmeasuredCoordinateReplacesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored := positionAt(7).Coordinate
		s := &fakeServers{t: t, stored: &stored}
		current := positionAt(0)
		current.Error = 1.5
		startSyncer(t, 4, s, func() position { return current })
		if n := s.countUpdatesAfter(10 * time.Minute); n != 0 {
			t.Errorf("told %d times", n)
		}
		current = positionAt(3)
		if n := s.countUpdatesAfter(30 * time.Second); n != 1 || s.stored.Vec[0] != 0.003 {
			t.Errorf("told %d times, they know %v", n, s.stored)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{t: t}
		alone := positionAt(0)
		alone.Error = 1.5
		startSyncer(t, 1, s, func() position { return alone })
		if n := s.countUpdatesAfter(10 * time.Minute); n != 1 {
			t.Errorf("an agent alone told %d times where it is", n)
		}
	})
}

func TestIncompatibleCoordinateIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored := coordinate.Coordinate{Vec: []float64{1}, Error: 0.1}
		s := &fakeServers{t: t, stored: &stored}
		startSyncer(t, 4, s, func() position { return positionAt(3) })
		if n := s.countUpdatesAfter(30 * time.Second); n != 1 || len(s.stored.Vec) != coordinate.Dimensions {
			t.Errorf("told %d times, they know %v", n, s.stored)
		}
	})
}

func TestReadsAreSpreadOutInALargeCluster(t *testing.T) {
	for _, c := range []struct {
		nodes    int
		min, max float64 // comparisons per hour
	}{
		{1, 120, 240}, {960, 120, 240}, {9600, 12, 24},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &fakeServers{t: t}
			startSyncer(t, c.nodes, s, func() position { return positionAt(1) })
			s.countUpdatesAfter(10 * time.Hour)
			if got := float64(s.reads) / 10; got < c.min || got > c.max {
				t.Errorf("with %d nodes: %v looks an hour, want %v to %v", c.nodes, got, c.min, c.max)
			}
		})
	}
}

func TestFailuresAreRetried(t *testing.T) {
	for _, c := range []struct {
		name   string
		status int
		err    error
	}{
		{"refused", 500, nil}, {"disabled at the servers", 401, nil}, {"no answer", 0, errors.New("gone")},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fakeServers{t: t, status: c.status, err: c.err}
				startSyncer(t, 4, s, func() position { return positionAt(1) })
				if s.countUpdatesAfter(10 * time.Minute); s.reads < 20 || s.reads > 41 {
					t.Errorf("%d looks in ten minutes", s.reads)
				}
				s.status, s.err = 0, nil
				if n := s.countUpdatesAfter(30 * time.Second); n != 1 {
					t.Errorf("told %d times once that was over", n)
				}
			})
		})
	}
}

func TestNaNCoordinateIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{t: t}
		nan := positionAt(0)
		nan.Vec[0] = math.NaN()
		startSyncer(t, 4, s, func() position { return nan })
		if n := s.countUpdatesAfter(time.Minute); n != 0 {
			t.Errorf("told %d times what cannot be written down", n)
		}
	})
}
