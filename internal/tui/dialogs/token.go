package dialogs

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Token asks for the secret of a token, with which the dashboard then connects to the same datacenter. why is the
// reason, or "".
func Token(env *page.Env, datacenter, why string) page.Effect {
	ask := &ui.InputDialog{Question: "Token for " + env.Cluster, Hint: strings.TrimSpace(why + " The token is used until the dashboard ends, and is not stored."),
		Validate: func(text string) string {
			if strings.TrimSpace(text) == "" {
				return "Enter the secret of a token, or press esc to continue without one."
			}
			return ""
		}}
	ask.Input.Hidden = true
	key := env.Keys.Key(ui.Token)
	return page.Effect{Ask: ask, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, key+" asks for a token again.")
		}
		return page.Effect{Switch: &page.Switch{Datacenter: datacenter, Token: strings.TrimSpace(a.Text)}}
	}}
}

// NeedsToken returns the reason to ask for a token: the agent has refused a request without one, or does not know the
// entered one. It returns "" if there is none.
func NeedsToken(c *source.Connection) string {
	switch p := c.Unauthorized; {
	case p == nil:
		return ""
	case p.Token == "":
		return "The agent requires a token."
	case p.Token == page.EnteredToken && p.Rule == "":
		return "The agent refuses this token: " + p.Text + "."
	}
	return ""
}
