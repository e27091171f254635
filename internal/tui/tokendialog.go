package tui

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// promptForToken returns an effect that prompts for a token's secret and reconnects to the same datacenter with it.
// reason explains the prompt, or is "".
func promptForToken(env *page.Env, datacenter, reason string) page.Effect {
	prompt := &ui.InputDialog{Question: "Token for " + env.Cluster, Hint: strings.TrimSpace(reason + " Enter the SecretID. It is used until you quit and is never saved."),
		Validate: func(text string) string {
			if strings.TrimSpace(text) == "" {
				return "Enter a SecretID, or press esc to continue without one."
			}
			return ""
		}}
	prompt.Input.Hidden = true
	key := env.Keys.Key(ui.Token)
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Press "+key+" to enter a token later.")
		}
		return page.Effect{Switch: &page.Switch{Datacenter: datacenter, Token: strings.TrimSpace(a.Text)}}
	}}
}

// tokenPromptReason returns why the operator must be prompted for a token: the agent has denied a request without one,
// or does not know the entered one. It returns "" if no prompt is needed.
func tokenPromptReason(c *source.Connection) string {
	switch p := c.Unauthorized; {
	case p == nil:
		return ""
	case p.Token == "":
		return "The agent requires a token."
	case p.Token == page.EnteredToken && p.Rule == "":
		return "The agent rejected this token: " + p.Text + "."
	}
	return ""
}
