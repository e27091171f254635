package history

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

var start = time.Date(2026, 1, 31, 8, 0, 0, 0, time.UTC)

// checkChange returns a change of a check, some seconds after start.
func checkChange(name string, second int, after string) Change {
	return Change{Time: start.Add(time.Duration(second) * time.Second), Kind: Health, Node: "n1", Check: name, After: after}
}

func formatStates(h *history) (list []string) {
	_, changes := h.changesBetween(time.Time{}, time.Time{}, func(*Change) bool { return true })
	for _, c := range changes {
		list = append(list, fmt.Sprintf("%d %s %s", int(c.Time.Sub(start).Seconds()), c.Check, c.After))
	}
	return list
}

// TestFlappingChecksReplaceNothingElse records a single change of one check and of a member, and then
// far more changes of flapping checks than there is room for.
func TestFlappingChecksReplaceNothingElse(t *testing.T) {
	h := newHistory(start)
	h.add(checkChange("calm", 0, "critical"), Change{Time: start, Kind: Member, Node: "n2", After: "failed"})
	const flapping = 5000
	for second := 1; second <= 10; second++ {
		for i := range flapping {
			h.add(checkChange(fmt.Sprint("flapping", i), second, []string{"passing", "critical"}[second%2]))
		}
	}
	_, changes := h.changesBetween(time.Time{}, time.Time{}, func(*Change) bool { return true })
	if len(changes) != MaxHealth+1 {
		t.Errorf("%d changes are kept, want %d and that of the member", len(changes), MaxHealth)
	}
	left := map[string]int{}
	for _, c := range changes {
		left[c.Kind+" "+c.Check]++
	}
	if left["health calm"] != 1 || left["member "] != 1 {
		t.Errorf("the changes of the calm check and the member are kept %d and %d times, want once", left["health calm"], left["member "])
	}
	for i := range flapping {
		if n := left[fmt.Sprint("health flapping", i)]; n < MaxHealth/flapping {
			t.Fatalf("%d changes of flapping check %d are kept, want at least %d", n, i, MaxHealth/flapping)
		}
	}
	if last := changes[len(changes)-1]; last.Time != start.Add(10*time.Second) {
		t.Errorf("the newest change is of %v, want the last one", last.Time)
	}
}

// TestChangesOfTwoServersAreMerged adds the same changes as two servers recorded them, with clocks that
// differ by a second: the other server's before or after its own.
func TestChangesOfTwoServersAreMerged(t *testing.T) {
	own := []Change{checkChange("a", 10, "critical"), checkChange("a", 20, "passing")}
	other := []Change{checkChange("a", 1, "critical"), checkChange("a", 5, "passing"), checkChange("a", 11, "critical"), checkChange("a", 21, "passing")}
	want := []string{"1 a critical", "5 a passing", "10 a critical", "20 a passing"}
	for _, ownFirst := range []bool{true, false} {
		h := newHistory(start)
		if ownFirst {
			h.add(own...)
		}
		h.merge(slices.Clone(other))
		if !ownFirst {
			h.add(own...)
		}
		if got := formatStates(h); !slices.Equal(got, want) {
			t.Errorf("own changes first: %t: got %q, want %q", ownFirst, got, want)
		}
	}
}

func TestExpire(t *testing.T) {
	h := newHistory(start)
	h.add(checkChange("old", 1, "critical"), checkChange("both", 1, "critical"), checkChange("both", 3, "passing"))
	h.deleteBefore(start.Add(2 * time.Second))
	if got, want := formatStates(h), []string{"3 both passing"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if want := start.Add(2 * time.Second); h.begin != want {
		t.Errorf("the history begins at %v, want %v", h.begin, want)
	}
	if l := h.kinds[Health]; l.total != 1 || len(l.objects) != 1 || len(l.byCount) != 1 {
		t.Errorf("%d changes of %d objects, %d in the heap, want one each", l.total, len(l.objects), len(l.byCount))
	}
}
