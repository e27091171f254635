package limit_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/limit"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// During an upgrade, a new follower can list the limits while the leader does not know the route.
func TestOlderLeaderIsNotAnUnknownTarget(t *testing.T) {
	for body, want := range map[string]string{
		failure.TextInvalidPath: "do not support limits; upgrade",
		`node "n1" not found`:   `node "n1" not found`,
	} {
		agent := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/ctl/limits": {Body: "[]"},
			"PUT /v1/ctl/limits": {Status: 404, Body: body},
		})
		got := clitest.Do(t, limit.NewCommand, clitest.Run{Args: strings.Fields("limit set -node n1 -rate 1"), Agent: agent})
		if got.Code == 0 || !strings.Contains(got.Err, want) {
			t.Errorf("response %q: got %+v, want an error with %q", body, got, want)
		}
	}
}
