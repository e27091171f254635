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
			"x: no installed keys could decrypt the message (the remote agent uses a different gossip encryption key; compare `encrypt` and the keyring files on both agents)"},
		{"no key here", errors.New("remote state is encrypted and encryption is not configured"), api.RejectedNoLocalKey,
			"remote state is encrypted and encryption is not configured (the remote agent uses gossip encryption; set `encrypt` on this agent)"},
		{"no listener", errors.New("connect: connection refused"), "", "connect: connection refused (no agent is listening at that address)"},
		{"the HTTP port", errors.New("received invalid msgType (72), expected pushPullMsg (6) from=10.0.0.1:8500"), "",
			"received invalid msgType (72), expected pushPullMsg (6) from=10.0.0.1:8500 (another service is using this port; the default gossip ports are 8301 (LAN) and 8302 (WAN))"},
		{"the server port", errors.New("read: connection reset by peer\n\n"), "", //nolint:revive // as the library returns it
			"read: connection reset by peer (check the port; the default gossip ports are 8301 (LAN) and 8302 (WAN))"},
		{"no response", timeout, "", "no response (check that the host is up and that its firewall allows the port)"},
		{"an error that explains itself", other, "", "member refused"},
	} {
		reason, err := ExplainJoinError(c.err)
		if reason != c.reason || err.Error() != c.want {
			t.Errorf("%s: Explain(%v) = %q, %v, want %q, %s", c.name, c.err, reason, err, c.reason, c.want)
		}
	}
}
