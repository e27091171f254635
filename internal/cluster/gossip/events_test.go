package gossip

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestClientChangesAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Pool{
			events:    make(chan serf.Event),
			members:   &membership{},
			admission: &admission{byName: map[string]memberEntry{}},
		}
		go p.consumeSerfEvents(t.Context().Done())
		join := func(name, role string) {
			p.events <- serf.MemberEvent{Type: serf.EventMemberJoin, Members: []serf.Member{{Name: name, Tags: map[string]string{tagRole: role}}}}
			synctest.Wait()
		}
		expect := func(after string, want uint64) {
			t.Helper()
			synctest.Wait()
			if got := p.Changes().Get(); got != want {
				t.Fatalf("signals after %s = %d, want %d", after, got, want)
			}
		}

		join("first", "node")
		expect("the first client", 1)
		for i := range 4998 {
			join(fmt.Sprint("client-", i), "node")
		}
		expect("many clients at once", 1)
		join("server", api.RoleServer)
		expect("a server", 2)
		time.Sleep(time.Minute)
		expect("a minute without changes", 2)

		join("alone", "node")
		expect("a client after a minute", 3)
		join("last", "node")
		time.Sleep(time.Second)
		expect("a second client and a part of the pause", 3)
		time.Sleep(time.Millisecond)
		expect("the pause", 4)
	})
}
