package syncstate

import (
	"os"
	"slices"
	"strings"
	"testing"
)

var web = Key{Service, "web"}

// statesByName are the names of the states in DESIGN.md.
var statesByName = map[string]State{"Unknown": Unknown, "New": New, "Changed": Changed, "InSync": InSync, "Unverified": Unverified, "Deleted": Deleted}

// trackerInState returns a Tracker that has web in a state.
func trackerInState(s State) *Tracker {
	t := NewTracker()
	switch s {
	case Unknown:
	case New:
		t.Register(web)
	case Changed:
		t.Register(web)
		t.Restore(web)
	case InSync, Unverified:
		t.Register(web)
		t.Acknowledge(t.unsynced[web])
		if s == Unverified {
			t.Reregister(web)
		}
	case Deleted:
		t.Deregister(web, "secret")
	}
	return t
}

// calls are the columns of the table in DESIGN.md.
var calls = map[string]func(t *Tracker){
	"Register":         func(t *Tracker) { t.Register(web) },
	"Reregister":       func(t *Tracker) { t.Reregister(web) },
	"Change":           func(t *Tracker) { t.Change(web) },
	"Deregister":       func(t *Tracker) { t.Deregister(web, "") },
	"Acknowledge":      func(t *Tracker) { t.Acknowledge(t.unsynced[web]) },
	"Verify: there":    func(t *Tracker) { t.Verify(t.unsynced[web], false) },
	"Verify: removed":  func(t *Tracker) { t.Verify(t.unsynced[web], true) },
	"Compare: same":    func(t *Tracker) { t.Compare(map[Key]bool{{Kind: Node}: true, web: true}) },
	"Compare: differs": func(t *Tracker) { t.Compare(map[Key]bool{{Kind: Node}: true, web: false}) },
	"Compare: missing": func(t *Tracker) { t.Compare(map[Key]bool{{Kind: Node}: true}) },
}

// TestTransitions makes every call in every state, and compares with the table in DESIGN.md.
func TestTransitions(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "| state |")
	table, _, _ = strings.Cut(table, "\n\n")
	lines := strings.Split(table, "\n")
	columns := splitTableRow(lines[0])
	if len(columns) != len(calls) || len(lines) != 2+len(statesByName) {
		t.Fatalf("the table has %d calls and %d states, want %d and %d", len(columns), len(lines)-2, len(calls), len(statesByName))
	}
	for _, line := range lines[2:] {
		row := splitTableRow(strings.TrimPrefix(line, "|"))
		from, ok := statesByName[row[0]]
		if !ok {
			t.Fatalf("unknown state %q", row[0])
		}
		for i, cell := range row[1:] {
			if cell == "–" {
				continue
			}
			tracker := trackerInState(from)
			if got := tracker.State(web); got != from {
				t.Fatalf("the test begins in state %d, want %s", got, row[0])
			}
			before := tracker.Version().Get()
			calls[columns[i]](tracker)
			want, ok := statesByName[cell]
			if got := tracker.State(web); !ok || got != want {
				t.Errorf("%s, %s: state %d, want %s", row[0], columns[i], got, cell)
			}
			pending := slices.ContainsFunc(tracker.Pending(), func(e Entry) bool { return e.Key == web && e.State == want })
			if pending != want.Pending() {
				t.Errorf("%s, %s: listed as pending: %v", row[0], columns[i], pending)
			}
			if rose := tracker.Version().Get() > before; rose != (want.Pending() && columns[i] != "Reregister") {
				t.Errorf("%s, %s: the version rose: %v", row[0], columns[i], rose)
			}
		}
	}
}

func splitTableRow(line string) []string {
	list := strings.Split(strings.TrimSuffix(strings.TrimSpace(line), "|"), "|")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return list
}

// TestLateAcknowledgment completes a sync after the registration has changed again.
func TestLateAcknowledgment(t *testing.T) {
	t.Parallel()
	for _, from := range []State{New, Changed, Deleted} {
		for name, next := range map[string]func(*Tracker){"Change": calls["Change"], "Register": calls["Register"], "Deregister": calls["Deregister"]} {
			tracker := trackerInState(from)
			sent := tracker.Pending()[0]
			next(tracker)
			want := tracker.State(web)
			tracker.Acknowledge(sent)
			if got := tracker.State(web); got != want || len(tracker.Pending()) != 1 {
				t.Errorf("from state %d: %s during a sync: state %d afterwards, want %d", from, name, got, want)
			}
		}
	}
	tracker := trackerInState(Unverified)
	read := tracker.Unverified()[0]
	tracker.Reregister(web)
	if tracker.Verify(read, false) || tracker.State(web) != Unverified {
		t.Errorf("registered again while the catalog was read: state %d, want Unverified", tracker.State(web))
	}
}

// TestPendingOrder checks the order of the changes for the catalog.
func TestPendingOrder(t *testing.T) {
	t.Parallel()
	tracker := NewTracker()
	for _, k := range []Key{{Check, "b"}, {Service, "z"}, {Check, "a"}, {Node, ""}, {Service, "y"}} {
		tracker.Register(k)
	}
	tracker.Deregister(Key{Check, "old"}, "")
	tracker.Deregister(Key{Service, "old"}, "secret")
	var got []Key
	for _, e := range tracker.Pending() {
		got = append(got, e.Key)
		if secret := e.Key == (Key{Service, "old"}); secret != (e.Token == "secret") {
			t.Errorf("%v has the token %q", e.Key, e.Token)
		}
	}
	want := []Key{{Service, "old"}, {Check, "old"}, {Node, ""}, {Service, "y"}, {Service, "z"}, {Check, "a"}, {Check, "b"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestMissing checks that only registrations that the catalog has acknowledged count as removed by
// others.
func TestMissing(t *testing.T) {
	t.Parallel()
	for name, state := range statesByName {
		tracker := trackerInState(state)
		got := tracker.Missing(func(Key) bool { return false })
		if want := state == InSync || state == Changed; want != slices.Equal(got, []Key{web}) {
			t.Errorf("%s: missing %v", name, got)
		}
		if got := tracker.Missing(func(Key) bool { return true }); got != nil {
			t.Errorf("%s: missing %v though the catalog has it", name, got)
		}
	}
}

// TestDeregistrationKeepsItsToken runs a full sync in which the catalog still has a deregistered
// service.
func TestDeregistrationKeepsItsToken(t *testing.T) {
	t.Parallel()
	tracker := trackerInState(Deleted)
	tracker.Compare(map[Key]bool{{Kind: Node}: true, web: false})
	if got := tracker.Pending(); len(got) != 1 || got[0].Token != "secret" {
		t.Errorf("pending %+v, want the deregistration with its token", got)
	}
}
