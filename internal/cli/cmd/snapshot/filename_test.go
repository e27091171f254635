package snapshot

import (
	"encoding/json"
	"testing"
)

func TestAppendedValuesCannotChangeTheDirectory(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"x/../../escaped", `x\..\..\escaped`} {
		var self agentSelf
		self.Config.NodeName = node
		if got, err := appendFilenameParts("backup.snap", []string{"node"}, &self); err == nil {
			t.Errorf("node name %q: got the file %q, want an error", node, got)
		}
	}
}

func TestAppendFilenameParts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ self, want string }{
		{`{"Config":{"Server":true},"Stats":{"consul":{"leader":"true"}}}`, "b-leader.snap"},
		{`{"Config":{"Server":true},"Stats":{"consul":{"leader":"false"}}}`, "b-follower.snap"},
		{`{"Config":{"Version":"1.2.3","Datacenter":"dc1","NodeName":"n1"}}`, "b-1.2.3-dc1.snap"},
	} {
		var self agentSelf
		if err := json.Unmarshal([]byte(c.self), &self); err != nil {
			t.Fatal(err)
		}
		if got, err := appendFilenameParts("b.snap", []string{"status", "dc", "other", "version"}, &self); got != c.want {
			t.Errorf("agent %s: got %q, %v, want %q", c.self, got, err, c.want)
		}
	}
}
