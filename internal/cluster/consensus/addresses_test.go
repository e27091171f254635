package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestAddressOfAServerThatMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gossip := map[string]string{"s2": "10.0.0.9:8300"}
		a := newAddressResolver(func(id string) string { return gossip[id] }, func() []raft.Server {
			return []raft.Server{{ID: "s2", Address: "10.0.0.2:8300"}, {ID: "s3", Address: "10.0.0.3:8300"}}
		})
		if got := a.idQualifiedAddress("s2", "10.0.0.2:8300"); got != "s2@10.0.0.9:8300" {
			t.Errorf("dial(s2) = %s, want the address from gossip", got)
		}
		if got := a.idQualifiedAddress("s3", "10.0.0.3:8300"); got != "s3@10.0.0.3:8300" {
			t.Errorf("dial(s3) = %s, want the configured address: gossip does not know it", got)
		}
		if got := a.expectedSenderAddress("s2") + " " + a.expectedSenderAddress("s3"); got != "10.0.0.9:8300 10.0.0.3:8300" {
			t.Errorf("known addresses after the start: %s", got)
		}
		time.Sleep(gossipWarmup + time.Second)
		if got := a.expectedSenderAddress("s3"); got != "" {
			t.Errorf("known(s3) = %s %s after the start, want none: gossip has not seen it", got, gossipWarmup)
		}
	})
}
