package health

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// peers returns voters s1, s2... with these last indexes.
func peers(last ...uint64) []*Server {
	var all []*Server
	for i, n := range last {
		id := strconv.Itoa(i + 1)
		all = append(all, &Server{ID: "id" + id, Node: "s" + id, Voter: true, LastIndex: n})
	}
	return all
}

// members returns servers s1, s2... which gossip reports alive or not, and which expect as many at
// their first start.
func members(expect int, alive ...bool) []Member {
	var list []Member
	for i, is := range alive {
		id := strconv.Itoa(i + 1)
		list = append(list, Member{Name: "s" + id, Alive: is, Tags: map[string]string{"role": "consul", "id": "id" + id, "expect": strconv.Itoa(expect)}})
	}
	return list
}

// grown returns the members, of which the first has recorded the largest number of voters.
func grown(members []Member, voters string) []Member {
	members[0].Tags["voters"] = voters
	return members
}

func TestJudge(t *testing.T) {
	const alive, left, failed = true, false, false
	for _, c := range []struct {
		name      string
		raft      []*Server
		members   []Member
		minQuorum int
		level     Level
		text      string
		missing   string // voters that do not run, and servers that were removed
	}{
		{"all run", peers(9, 9, 9), members(3, alive, alive, alive), 0, OK, "3 of 3 servers, 1 may fail", ""},
		{"one ended, and gossip does not know yet", peers(9, 0, 9), members(3, alive, alive, alive), 0, Warning, "2 of 3 servers, none may fail", "s2"},
		{"two ended, and gossip does not know yet", peers(0, 0, 9), members(3, alive, alive, alive), 0, Critical, "no quorum: 1 of 3 servers, 2 needed", "s1 s2"},
		{"no server reports its index: gossip decides", peers(0, 0, 0), members(3, alive, alive, failed), 0, Warning, "2 of 3 servers, none may fail", "s3"},
		{"a failed server was removed", peers(9, 9), members(3, alive, alive, left), 0, Warning, "2 of 3 servers, none may fail", "s3"},
		{"and then one more ended", peers(9, 0), members(3, alive, alive, left), 0, Critical, "no quorum: 1 of 3 servers, 2 needed", "s2 s3"},
		{"the operator has set two", peers(9, 9), members(3, alive, alive, left), 2, OK, "2 of 2 servers, none may fail", ""},
		{"a cluster that grew beyond its first size", peers(9, 9, 9, 9), members(3, alive, alive, alive, alive, left), 5, Warning, "4 of 5 servers, 1 may fail", "s5"},
		{"it is larger than it must be", peers(9, 9, 9), members(1, alive, alive, alive), 1, OK, "3 of 3 servers, 1 may fail", ""},
		{"it has grown from one to five, and two were lost", peers(9, 9, 9), grown(members(1, alive, alive, alive, left, left), "5"), 0, Warning, "3 of 5 servers, 1 may fail", "s4 s5"},
		{"and the operator has set three", peers(9, 9, 9), grown(members(1, alive, alive, alive, left, left), "5"), 3, OK, "3 of 3 servers, 1 may fail", ""},
		{"one server", peers(9), members(1, alive), 0, OK, "1 of 1 servers, none may fail", ""},
		{"not started yet", peers(), members(3, alive), 0, Critical, "no server has a vote yet", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := Judge(c.raft, c.members, c.minQuorum, false)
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

func TestNames(t *testing.T) {
	if got, want := Names(strings.Fields("a b c d e f g")), "a, b, c, d, e and 2 more"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
