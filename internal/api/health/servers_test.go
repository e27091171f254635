package health

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// makeVoters returns voters s1, s2... with these last indexes.
func makeVoters(last ...uint64) []*Server {
	var all []*Server
	for i, n := range last {
		id := strconv.Itoa(i + 1)
		all = append(all, &Server{ID: "id" + id, Node: "s" + id, Voter: true, LastIndex: n})
	}
	return all
}

// makeMembers returns servers s1, s2... with the given gossip liveness and bootstrap_expect value.
func makeMembers(expect int, alive ...bool) []Member {
	var list []Member
	for i, is := range alive {
		id := strconv.Itoa(i + 1)
		list = append(list, Member{Name: "s" + id, Alive: is, Tags: map[string]string{"role": "consul", "id": "id" + id, "expect": strconv.Itoa(expect)}})
	}
	return list
}

// withPeakVoters records the peak number of voters in the first member's tags.
func withPeakVoters(members []Member, voters string) []Member {
	members[0].Tags["voters"] = voters
	return members
}

// lastAsReplica makes the last member a read replica.
func lastAsReplica(members []Member) []Member {
	members[len(members)-1].Tags["read_replica"] = "1"
	return members
}

func TestEvaluateServers(t *testing.T) {
	const alive, left, failed = true, false, false
	for _, c := range []struct {
		name      string
		raft      []*Server
		members   []Member
		minQuorum int
		level     Level
		text      string
		missing   string // voters that are down, and servers that were removed
	}{
		{"all run", makeVoters(9, 9, 9), makeMembers(3, alive, alive, alive), 0, OK, "3 of 3 servers, failure tolerance 1", ""},
		{"one ended, and gossip does not know yet", makeVoters(9, 0, 9), makeMembers(3, alive, alive, alive), 0, Warning, "2 of 3 servers, failure tolerance 0", "s2"},
		{"two ended, and gossip does not know yet", makeVoters(0, 0, 9), makeMembers(3, alive, alive, alive), 0, Critical, "no quorum: 1 of 3 servers, 2 needed", "s1 s2"},
		{"no server reports its index: gossip decides", makeVoters(0, 0, 0), makeMembers(3, alive, alive, failed), 0, Warning, "2 of 3 servers, failure tolerance 0", "s3"},
		{"a failed server was removed", makeVoters(9, 9), makeMembers(3, alive, alive, left), 0, Warning, "2 of 3 servers, failure tolerance 0", "s3"},
		{"and then one more ended", makeVoters(9, 0), makeMembers(3, alive, alive, left), 0, Critical, "no quorum: 1 of 3 servers, 2 needed", "s2 s3"},
		{"the operator has set two", makeVoters(9, 9), makeMembers(3, alive, alive, left), 2, OK, "2 of 2 servers, failure tolerance 0", ""},
		{"a cluster that grew beyond its first size", makeVoters(9, 9, 9, 9), makeMembers(3, alive, alive, alive, alive, left), 5, Warning, "4 of 5 servers, failure tolerance 1", "s5"},
		{"it is larger than it must be", makeVoters(9, 9, 9), makeMembers(1, alive, alive, alive), 1, OK, "3 of 3 servers, failure tolerance 1", ""},
		{"it has grown from one to five, and two were lost", makeVoters(9, 9, 9), withPeakVoters(makeMembers(1, alive, alive, alive, left, left), "5"), 0, Warning, "3 of 5 servers, failure tolerance 1", "s4 s5"},
		{"and the operator has set three", makeVoters(9, 9, 9), withPeakVoters(makeMembers(1, alive, alive, alive, left, left), "5"), 3, OK, "3 of 3 servers, failure tolerance 1", ""},
		{"a read replica has failed", append(makeVoters(9, 9, 9), &Server{ID: "id4", Node: "s4"}), lastAsReplica(makeMembers(3, alive, alive, alive, failed)), 0, OK, "3 of 3 servers, failure tolerance 1", ""},
		{"a voter and a read replica were removed", makeVoters(9, 9), lastAsReplica(makeMembers(3, alive, alive, left, left)), 0, Warning, "2 of 3 servers, failure tolerance 0", "s3"},
		{"one server", makeVoters(9), makeMembers(1, alive), 0, OK, "1 of 1 servers, failure tolerance 0", ""},
		{"not started yet", makeVoters(), makeMembers(3, alive), 0, Critical, "no voting servers yet", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := EvaluateServers(c.raft, c.members, c.minQuorum, false)
			missing := slices.Clone(s.Removed)
			for _, p := range s.Missing {
				missing = append(missing, p.Node)
			}
			slices.Sort(missing)
			if got := strings.Join(missing, " "); s.Level() != c.level || s.String() != c.text || got != c.missing {
				t.Errorf("level %d, %q, missing %q; want %d, %q, %q", s.Level(), s, got, c.level, c.text, c.missing)
			}
		})
	}
}

func TestFormatNames(t *testing.T) {
	if got, want := FormatNames(strings.Fields("a b c d e f g")), "a, b, c, d, e and 2 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
