package agent

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
)

func TestAnonymousRegistrationDoesNotGetAgentToken(t *testing.T) {
	for _, c := range []struct {
		name                string
		enabled             bool
		agent, defaultToken string
		want                string // the token for later work, after the agent has got the token "later"
	}{
		{name: "ACLs are enabled", enabled: true, agent: "agent", want: "anonymous"},
		{name: "the agent gets its token later", enabled: true, want: "anonymous"},
		{name: "only the servers have ACLs", agent: "agent", want: "anonymous"},
		{name: "the default token applies", enabled: true, agent: "agent", defaultToken: "default", want: "default"},
		{name: "the agent adopts what was registered before ACLs", want: "later"},
	} {
		rt := &config.Runtime{Config: &config.Config{}}
		rt.ACL.Enabled, rt.ACL.Tokens.Agent, rt.ACL.Tokens.Default = c.enabled, c.agent, c.defaultToken
		own, err := auth.OpenStore(configuredTokens(rt), "", func() {})
		if err != nil {
			t.Fatal(err)
		}
		a := &Agent{metrics: metrics.New(metrics.Config{}), tokens: own}
		if err := a.initACLs(rt); err != nil {
			t.Fatal(err)
		}
		tokens := registrationTokens{a.acls}
		stored := tokens.tokenForAnonymousRegistration()
		if err := own.Set("agent", "later"); err != nil {
			t.Fatal(err)
		}
		if got := tokens.effectiveToken(stored); got != c.want {
			t.Errorf("%s: got token %q, want %q", c.name, got, c.want)
		}
	}
}
