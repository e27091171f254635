package model

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// TestInitialMembersCauseNoEvents reads the pools in any order: the first members must not be reported
// as changes.
func TestInitialMembersCauseNoEvents(t *testing.T) {
	lan := func() []*source.Member {
		return []*source.Member{{Name: "a", State: "alive"}, {Name: "b", State: "alive"}}
	}
	wan := func() []*source.Member { return []*source.Member{{Name: "a.dc1", State: "alive"}} }
	for _, c := range []struct {
		name string
		read func(m *Model)
	}{
		{"LAN first", func(m *Model) { m.members.set(lan(), false); m.members.set(wan(), true) }},
		{"WAN first", func(m *Model) { m.members.set(wan(), true); m.members.set(lan(), false) }},
		{"an empty WAN first", func(m *Model) { m.members.set(nil, true); m.members.set(lan(), false) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := New(func() time.Time { return time.Unix(1000, 0) })
			m.members.set(wan(), true)
			if got := m.members.status.Phase; got != source.Loading {
				t.Errorf("without the LAN the members are %v, want %v", got, source.Loading)
			}
			c.read(m)
			if n := len(m.recent.rows.View()); n != 0 {
				t.Errorf("%d changes are told, want none: %+v", n, m.recent.rows.View())
			}
			if a := m.members.lan.Get("a"); a == nil || !a.Since.IsZero() || m.members.status.Phase != source.Ready {
				t.Errorf("member %+v, %v", a, m.members.status.Phase)
			}
			m.members.set(lan()[:1], false)
			if n := len(m.recent.rows.View()); n != 1 {
				t.Errorf("a member that went: %d changes, want 1", n)
			}
		})
	}
}

// A server's version comes from gossip, even if the members are read after the servers, and follows an upgrade.
func TestServerVersionFollowsGossip(t *testing.T) {
	m := New(time.Now)
	m.Raft.set(source.Cluster{Peers: []*source.Peer{{ID: "1", Name: "s1"}}}, false)
	for _, c := range []struct{ tag, want string }{{"1.16.4:59b8b905", "1.16.4"}, {"1.21.4:ctl0.3.0", "0.3.0"}} {
		member := &tuiapi.Member{Name: "s1", Status: 1, Tags: map[string]string{"role": api.RoleServer, "build": c.tag}}
		m.members.set([]*source.Member{member.ToRow()}, false)
		if got := m.Current().Cluster.Peers[0].Version; got != c.want {
			t.Errorf("version with the tag %s = %q, want %q", c.tag, got, c.want)
		}
	}
}

// The service counts by status are updated with each row; they must match a full recount.
func TestServicesAreCountedAsTheyChange(t *testing.T) {
	m := New(time.Now)
	m.services.setVisible(true)
	r := rand.New(rand.NewPCG(1, 2))
	row := func() *source.Service {
		return &source.Service{Name: fmt.Sprintf("s%d", r.IntN(20)), Passing: r.IntN(2), Warning: r.IntN(2), Critical: r.IntN(2), Counted: r.IntN(4) > 0}
	}
	var s *source.State
	for i := range 2000 {
		switch r.IntN(10) {
		case 0:
			rows := make([]*source.Service, r.IntN(20))
			for i := range rows {
				rows[i] = row()
			}
			m.services.set(rows, false)
		case 1, 2, 3:
			m.services.remove(row().Name)
		default:
			m.services.put(row())
		}
		s = m.Current()
		want := map[string]int{}
		for _, r := range s.Services.Rows {
			want[r.Health()]++
		}
		if got := s.Services; got.Passing != want[api.Passing] || got.Warning != want[api.Warning] || got.Critical != want[api.Critical] {
			t.Fatalf("after %d changes: %d pass, %d warn, %d critical of %v", i+1, got.Passing, got.Warning, got.Critical, want)
		}
	}
}

// A check that recovers may disappear from the problems before or after its service is read: its history must end with
// its current output.
func TestOutputOfPassingCheckIsKept(t *testing.T) {
	check := func(status, output string) *source.Check {
		return &source.Check{Node: "n1", ID: "w", ServiceName: "web", Status: status, Output: output}
	}
	for _, c := range []struct {
		name  string
		first bool // the problems are read first
	}{{"the problems first", true}, {"the service first", false}} {
		t.Run(c.name, func(t *testing.T) {
			m := New(time.Now)
			m.problems.setVisible(true)
			m.instances.setVisible(true)
			m.instances.service = "web"
			now := check(api.Passing, "fine")
			m.problems.set([]*source.Check{check(api.Critical, "dead")}, false)
			if c.first {
				m.problems.set(nil, false)
			}
			m.instances.set("web", []*source.Instance{{Node: "n1", ID: "web1", Checks: []*source.Check{now}}}, false)
			if !c.first {
				m.problems.set(nil, false)
			}
			for _, h := range []*source.History{now.History, m.histories[checkKey(now)]} {
				if last := h.Entries[len(h.Entries)-1]; last.Status != api.Passing || last.Output != "fine" || h.Flaps != 1 {
					t.Errorf("history %+v", h)
				}
			}
		})
	}
}

// TestOlderRowIsIgnored processes a row that was read before a newer one.
func TestOlderRowIsIgnored(t *testing.T) {
	m := New(time.Now)
	show := func(index uint64, status string) *source.History {
		c := &source.Check{Node: "n1", ID: "c", Status: status, Index: index}
		m.appendCheckHistory(c, false)
		return c.History
	}
	show(5, api.Critical)
	show(6, api.Passing)
	if h := show(5, api.Critical); h.Flaps != 1 || len(h.Entries) != 2 || h.Entries[1].Status != api.Passing {
		t.Errorf("after an older row: %+v", h)
	}
	if h := show(7, api.Critical); h.Flaps != 2 {
		t.Errorf("after a newer row: %+v", h)
	}
}
