package doctor

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// TestAllSendsTheTokenToNoMember has members that claim to be servers, and that the servers cannot issue credentials
// for.
func TestAllSendsTheTokenToNoMember(t *testing.T) {
	const token = "secret-of-the-operator"
	given := clitest.NewAgent(t, healthyResponses(responses{selfURL: selfResponse("s1", `"ACLsEnabled":true`, "true")}))
	members := clitest.NewAgent(t, responses{selfURL: {Status: http.StatusForbidden, Body: "Permission denied"}})
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if strings.HasPrefix(address, "10.") {
			address = strings.TrimPrefix(members.URL, "http://")
		}
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"doctor", "-all", "-token", token}, Agent: given, Dial: dial})
	if _, unknown, _ := strings.Cut(got.Out, "UNKNOWN"); got.Code != 3 || strings.Count(unknown, "the servers cannot issue credentials") != 2 {
		t.Errorf("got\n%s%s\nwant both members as unknown, with the reason", got.Out, got.Err)
	}
	for _, r := range members.Requests() {
		if sent := r.Header.Get("X-Consul-Token"); sent != "" {
			t.Errorf("%s to a member has the token %q, want none", r.Line, sent)
		}
	}
}
