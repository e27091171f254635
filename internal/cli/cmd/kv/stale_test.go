package kv_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/kv"
)

func TestNoLeaderSuggestsStaleOnlyForReads(t *testing.T) {
	noLeader := clitest.Response{Status: 500, Body: "No cluster leader"}
	agent := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/a": noLeader, "PUT /v1/kv/a": noLeader})
	for args, want := range map[string]bool{"kv get a": true, "kv put a b": false} {
		got := clitest.Do(t, kv.NewCommand, clitest.Run{Args: strings.Fields(args), Agent: agent}).Err
		if !strings.Contains(got, "no leader") || strings.Contains(got, "add -stale") != want {
			t.Errorf("%s: got %q; want the suggestion of -stale: %t", args, got, want)
		}
	}
}
