package model

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// modelFeed provides a model's states like a Feed.
type modelFeed struct{ model *Model }

// newModelWithClock returns a model with a settable time.
func newModelWithClock() (s modelFeed, at *time.Time) {
	now := time.Unix(1_700_000_000, 0)
	return modelFeed{New(func() time.Time { return now })}, &now
}

func (s modelFeed) update(change func(m *Model))  { change(s.model) }
func (s modelFeed) Interest(in source.Interest)   { s.model.SetInterest(in) }
func (s modelFeed) Current() *source.State        { return s.model.Current() }
func (s modelFeed) recording() *undolog.Recording { return s.model.Recording(s.model.now()) }
func (s modelFeed) At(at time.Time) *source.State { return s.recording().StateAt(at) }
func (s modelFeed) Step(from time.Time, back bool) (to time.Time, ok bool) {
	return s.recording().Step(from, back)
}

// stateRows is the data that a historical state must contain.
type stateRows struct {
	Services                []*source.Service
	Nodes                   []*source.Node
	Problems                []*source.Check
	LAN                     []*source.Member
	Alive, Failed           int
	Passing, Critical, Warn int
	Service                 string
	Instances               []*source.Instance
	Leader                  string
	Events                  int
}

func extractRows(s *source.State) stateRows {
	return stateRows{nilIfEmpty(s.Services.Rows), nilIfEmpty(s.Nodes.Rows), nilIfEmpty(s.Problems.Rows), nilIfEmpty(s.Members.LAN), s.Members.Alive, s.Members.Failed,
		s.Services.Passing, s.Services.Critical, s.Services.Warning, s.Service.Name, nilIfEmpty(s.Service.Rows), s.Cluster.Leader, len(s.Recent.Events)}
}

func nilIfEmpty[R any](rows []*R) []*R {
	if len(rows) == 0 {
		return nil
	}
	return rows
}

// TestHistoricalStatesMatchRecordedStates applies random changes and compares the state at each point in
// time with the one that was current then.
func TestHistoricalStatesMatchRecordedStates(t *testing.T) {
	for seed := range uint64(8) {
		s, now := newModelWithClock()
		r := rand.New(rand.NewPCG(seed, 7))
		health := func() string { return []string{api.Passing, api.Warning, api.Critical}[r.IntN(3)] }
		name := func() string { return fmt.Sprintf("x%02d", r.IntN(12)) }
		service := func() *source.Service {
			x := &source.Service{Name: name(), Instances: 3, Counted: true, Passing: r.IntN(3), Critical: r.IntN(2)}
			return x
		}
		node := func() *source.Node { return &source.Node{Name: name(), Counted: true, Critical: r.IntN(3)} }
		check := func() *source.Check {
			return &source.Check{Node: name(), ID: "c", Status: health(), Index: r.Uint64N(50)}
		}
		member := func() *source.Member {
			return &source.Member{Name: name(), State: []string{"alive", "failed"}[r.IntN(2)]}
		}
		instance := func() *source.Instance { return &source.Instance{Node: name(), ID: "i", Health: health()} }
		many := func(n int, add func()) {
			for range r.IntN(n) {
				add()
			}
		}
		all := source.SectionServices | source.SectionNodes | source.SectionProblems
		s.Interest(source.Interest{Sections: all, Service: "web"})
		s.update(func(m *Model) {
			m.services.set(nil, false)
			m.nodes.set(nil, false)
			m.problems.set(nil, false)
			m.members.set(nil, false)
			m.Raft.set(source.Cluster{Leader: "s1"}, false)
			m.instances.set("web", nil, false)
		})
		type moment struct {
			at   time.Time
			rows stateRows
		}
		var seen []moment
		for range 200 {
			*now = now.Add(time.Duration(1+r.IntN(2000)) * time.Millisecond)
			s.update(func(m *Model) {
				switch r.IntN(14) {
				case 0:
					var x []*source.Service
					many(15, func() { x = append(x, service()) })
					m.services.set(x, false)
				case 1:
					var x []*source.Check
					many(15, func() { x = append(x, check()) })
					m.problems.set(x, false)
				case 2:
					var x []*source.Node
					many(15, func() { x = append(x, node()) })
					m.nodes.set(x, false)
				case 3:
					m.nodes.put(node())
				case 4:
					m.nodes.remove(name())
				case 5:
					m.problems.put(check())
				case 6:
					m.problems.remove(checkKey(check()))
				case 7:
					m.members.put(member(), false)
				case 8:
					m.members.remove(name(), false)
				case 9:
					m.services.remove(name())
				case 10:
					m.instances.put(m.instances.service, instance())
				case 11:
					m.Raft.set(source.Cluster{Leader: name()}, false)
				default:
					m.services.put(service())
				}
			})
			if r.IntN(40) == 0 {
				s.Interest(source.Interest{Sections: all, Service: name()})
				s.update(func(m *Model) { m.instances.set(m.instances.service, []*source.Instance{instance()}, false) })
			}
			seen = append(seen, moment{*now, extractRows(s.Current())})
		}
		for i, m := range seen {
			old := s.At(m.at)
			if !old.AsOf.Equal(m.at) {
				t.Fatalf("seed %d: At(%v).AsOf = %v", seed, m.at, old.AsOf)
			}
			// Data that had not been read yet must be missing from the historical state.
			if got := extractRows(old); !reflect.DeepEqual(got, m.rows) {
				t.Fatalf("seed %d: state %d differs from the recorded one (-want +got):\n%s", seed, i, cmp.Diff(m.rows, got))
			}
		}
		// Steps back must pass points in time in order, and steps forward must return to the
		// current state.
		var visited []time.Time
		for at := (time.Time{}); ; {
			to, ok := s.Step(at, true)
			if !ok {
				break
			}
			if !at.IsZero() && !to.Before(at) {
				t.Fatalf("seed %d: a step back from %v goes to %v", seed, at, to)
			}
			visited, at = append(visited, to), to
		}
		if len(visited) < 100 {
			t.Fatalf("seed %d: %d steps back", seed, len(visited))
		}
		for i := len(visited) - 1; i > 0; i-- {
			if to, ok := s.Step(visited[i], false); !ok || !to.Equal(visited[i-1]) {
				t.Fatalf("seed %d: a step forward from %v goes to %v, %v; back came from %v", seed, visited[i], to, ok, visited[i-1])
			}
		}
		if to, ok := s.Step(visited[0], false); ok {
			t.Fatalf("seed %d: after the last step there is %v, want now", seed, to)
		}
	}
}

func TestStepThroughHistory(t *testing.T) {
	s, now := newModelWithClock()
	start := *now
	s.Interest(source.Interest{Sections: source.SectionServices})
	after := func(d time.Duration) time.Time { return start.Add(d) }
	put := func(d time.Duration, name string) {
		*now = after(d)
		s.update(func(m *Model) { m.services.put(&source.Service{Name: name, Counted: true}) })
	}
	if _, ok := s.Step(time.Time{}, true); ok {
		t.Error("step back before the first change")
	}
	*now = after(time.Second)
	s.update(func(m *Model) { m.services.set([]*source.Service{{Name: "a", Counted: true}}, false) })
	put(10*time.Second, "b")
	put(20*time.Second, "c")
	put(20*time.Second+30*time.Millisecond, "d")
	put(20*time.Second+60*time.Millisecond, "e")
	put(30*time.Second, "f")
	*now = after(time.Minute)
	for _, c := range []struct {
		name  string
		from  time.Time
		back  bool
		to    time.Time
		ok    bool
		count int // number of services
	}{
		{"back from now", time.Time{}, true, after(20*time.Second + 60*time.Millisecond), true, 5},
		{"simultaneous changes are one step", after(25 * time.Second), true, after(10 * time.Second), true, 2},
		{"before the first change, as it was read", after(10 * time.Second), true, after(time.Second), true, 1},
		{"before the first read", after(time.Second), true, start, true, 0},
		{"before the earliest state", start, true, start, false, 0},
		{"forward over simultaneous changes", after(10 * time.Second), false, after(20*time.Second + 60*time.Millisecond), true, 5},
		{"forward to the current state", after(20*time.Second + 60*time.Millisecond), false, time.Time{}, false, 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			to, ok := s.Step(c.from, c.back)
			if !to.Equal(c.to) || ok != c.ok {
				t.Errorf("goes to %v, %v, want %v, %v", to.Sub(start), ok, c.to.Sub(start), c.ok)
			}
			if to.IsZero() {
				to = *now
			}
			if got := len(s.At(to).Services.Rows); got != c.count {
				t.Errorf("%d services then, want %d", got, c.count)
			}
		})
	}
}

// TestHistoricalStatesTrackVisibility distinguishes sections that were not visible from empty ones.
func TestHistoricalStatesTrackVisibility(t *testing.T) {
	s, now := newModelWithClock()
	start := *now
	at := func(d time.Duration, f func()) {
		*now = start.Add(d)
		f()
	}
	looking := source.Interest{Sections: source.SectionServices, Service: "web"}
	at(10*time.Second, func() { s.Interest(looking) })
	at(11*time.Second, func() {
		s.update(func(m *Model) {
			m.services.set([]*source.Service{{Name: "web", Counted: true}}, false)
			m.instances.set("web", []*source.Instance{{Node: "n", ID: "web1"}}, false)
		})
	})
	at(20*time.Second, func() { s.Interest(source.Interest{}) })
	at(30*time.Second, func() { s.Interest(looking) })
	at(31*time.Second, func() { s.update(func(m *Model) { m.services.set(nil, false) }) })
	at(40*time.Second, func() {
		s.update(func(m *Model) { m.services.markFailed(&source.Problem{Text: "no"}) })
	})
	at(41*time.Second, func() {
		s.update(func(m *Model) {
			m.Connection.Link = source.Lost
			m.Connection.markChanged()
		})
	})
	*now = start.Add(time.Minute)
	for _, c := range []struct {
		name      string
		at        time.Duration
		phase     source.Phase
		since     time.Duration // age of the section's At; negative means never
		services  int
		service   string
		instances int
		link      source.Link
	}{
		{"before it was visible", 5 * time.Second, source.Idle, -1, 0, "", 0, source.Connecting},
		{"while loading", 10 * time.Second, source.Loading, -1, 0, "web", 0, source.Connecting},
		{"while it was visible", 15 * time.Second, source.Ready, 15 * time.Second, 1, "web", 1, source.Connecting},
		{"after it was visible", 25 * time.Second, source.Idle, 20 * time.Second, 1, "", 0, source.Connecting},
		{"visible again", 31 * time.Second, source.Ready, 31 * time.Second, 0, "web", 0, source.Connecting},
		{"failed", 40 * time.Second, source.Failed, 31 * time.Second, 0, "web", 0, source.Connecting},
		{"out of reach", 50 * time.Second, source.Failed, 31 * time.Second, 0, "web", 0, source.Lost},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := s.At(start.Add(c.at))
			since := time.Duration(-1)
			if !p.Services.At.IsZero() {
				since = p.Services.At.Sub(start)
			}
			if p.Services.Phase != c.phase || since != c.since || len(p.Services.Rows) != c.services {
				t.Errorf("services are %v since %v, %d rows", p.Services.Phase, since, len(p.Services.Rows))
			}
			if p.Service.Name != c.service || len(p.Service.Rows) != c.instances {
				t.Errorf("looked at %q with %d instances", p.Service.Name, len(p.Service.Rows))
			}
			if p.Connection.Link != c.link {
				t.Errorf("link %v, want %v", p.Connection.Link, c.link)
			}
		})
	}
	if got := s.At(start.Add(-time.Hour)).AsOf; !got.Equal(start) {
		t.Errorf("before the beginning it is as of %v", got.Sub(start))
	}
}

// TestRecordingIsImmutable changes the model while a recording is used.
func TestRecordingIsImmutable(t *testing.T) {
	s, now := newModelWithClock()
	put := func(i int) {
		*now = now.Add(time.Second / 4)
		s.update(func(m *Model) {
			m.services.put(&source.Service{Name: fmt.Sprintf("s%d", i%7), Counted: true, Critical: i % 2})
		})
	}
	s.update(func(m *Model) { m.services.set(nil, false) })
	for i := range 50 {
		put(i)
	}
	at := now.Add(-3 * time.Second)
	first := s.At(at)
	was := slices.Clone(first.Services.Rows)
	for i := range 500 {
		put(i)
		if again := s.At(at); !slices.Equal(again.Services.Rows, was) || !slices.Equal(first.Services.Rows, was) {
			t.Fatalf("after %d more changes the earlier state is different", i+1)
		}
	}
}

func BenchmarkRecording(b *testing.B) {
	s, now := newModelWithClock()
	var all []*source.Service
	for i := range 5000 {
		all = append(all, &source.Service{Name: fmt.Sprintf("service-%05d", i), Counted: true})
	}
	s.update(func(m *Model) { m.services.set(all, false) })
	put := func(i int) {
		*now = now.Add(time.Millisecond)
		s.update(func(m *Model) {
			m.services.put(&source.Service{Name: fmt.Sprintf("service-%05d", i%5000), Counted: true, Critical: i / 5000 % 2})
		})
	}
	for i := range 20_000 {
		put(i)
	}
	b.Run("change", func(b *testing.B) {
		for i := range b.N {
			put(i)
		}
	})
	b.Run("earliest state", func(b *testing.B) {
		for range b.N {
			s.At(time.Time{})
		}
	})
	b.Run("step back", func(b *testing.B) {
		for range b.N {
			s.Step(now.Add(-5*time.Second), true)
		}
	})
}

// TestHistoricalStatesOfClosedNode checks that showing an older state first does not affect a later one.
func TestHistoricalStatesOfClosedNode(t *testing.T) {
	s, now := newModelWithClock()
	start := *now
	set := func(after time.Duration, node, status string) {
		*now = start.Add(after)
		s.update(func(m *Model) {
			m.node.set(node, &tuiapi.Node{Node: node}, nil, []*tuiapi.Check{{Node: node, CheckID: "c", Status: status}}, false)
		})
	}
	s.Interest(source.Interest{Node: "n1"})
	set(1*time.Second, "n1", api.Passing)
	set(2*time.Second, "n1", api.Critical)
	*now = start.Add(3 * time.Second)
	s.Interest(source.Interest{Node: "n2"})
	set(4*time.Second, "n2", api.Passing)
	for _, c := range []struct {
		at   time.Duration
		want string
	}{{1 * time.Second, api.Passing}, {2 * time.Second, api.Critical}, {1 * time.Second, api.Passing}} {
		checks := s.At(start.Add(c.at)).Node.Checks
		if len(checks) != 1 || checks[0].Status != c.want {
			t.Errorf("after %s the checks are %+v, want one that is %s", c.at, checks, c.want)
		}
	}
}
