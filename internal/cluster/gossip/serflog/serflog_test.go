package serflog

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestExplainJoinError(t *testing.T) {
	timeout := fmt.Errorf("dial tcp 10.0.0.1:8301: %w", context.DeadlineExceeded)
	other := errors.New("member refused")
	for _, c := range []struct {
		name         string
		err          error
		reason, want string
	}{
		{"another key", errors.New("x: no installed keys could decrypt the message"), api.RejectedOtherKey,
			"x: no installed keys could decrypt the message (it has another gossip key: compare `encrypt` and the keyring files of both agents)"},
		{"no key here", errors.New("remote state is encrypted and encryption is not configured"), api.RejectedNoLocalKey,
			"remote state is encrypted and encryption is not configured (it has a gossip key and this agent has none: set `encrypt` here)"},
		{"no listener", errors.New("connect: connection refused"), "", "connect: connection refused (no agent is listening there)"},
		{"the HTTP port", errors.New("received invalid msgType (72), expected pushPullMsg (6) from=10.0.0.1:8500"), "",
			"received invalid msgType (72), expected pushPullMsg (6) from=10.0.0.1:8500 (another service uses this port: gossip has port 8301, and 8302 between datacenters, unless configured otherwise)"},
		{"the server port", errors.New("read: connection reset by peer\n\n"), "", //nolint:revive // as the library returns it
			"read: connection reset by peer (is it the right port? gossip has port 8301, and 8302 between datacenters, unless configured otherwise)"},
		{"no response", timeout, "", "no response (is the machine up, and is the port open in its firewall?)"},
		{"an error that explains itself", other, "", "member refused"},
	} {
		reason, err := ExplainJoinError(c.err)
		if reason != c.reason || err.Error() != c.want {
			t.Errorf("%s: Explain(%v) = %q, %v, want %q, %s", c.name, c.err, reason, err, c.reason, c.want)
		}
	}
}
