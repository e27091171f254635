package top

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// promptForLimit prompts for the target and rate of a limit, and sets it after confirmation.
func promptForLimit(env *page.Env, r *Row) page.Effect {
	targets := r.limitTargets()
	switch {
	case r.dns:
		return page.Message(ui.Info, "DNS queries cannot be rate limited. Block the client in a firewall.")
	case len(targets) == 0 && r.Hidden:
		return page.Message(ui.Info, "Cannot limit a caller whose name is hidden from your token.")
	case len(targets) == 0:
		return page.Message(ui.Info, "Only a valid token or a node can be limited. Group by caller to select one.")
	}
	return chooseTarget(r, "Set a rate limit on", targets, func(target api.LimitTarget) page.Effect {
		return promptForRate(env, r, target)
	})
}

// promptForRate prompts until the input is a valid rate. The default is a tenth of the row's requests.
func promptForRate(env *page.Env, r *Row, target api.LimitTarget) page.Effect {
	tenth := math.Round(r.perSecond(float64(r.Reads+r.Writes+r.Rejections)) / 10)
	defaultRate := source.FormatLimitRate(max(1, min(tenth, api.MaxLimitRate)))
	var rate float64
	dialog := &ui.InputDialog{
		Question: "Limit " + r.targetName(target),
		Hint:     "Requests per second to allow; 0 rejects all. Default: " + defaultRate,
		Validate: func(text string) (problem string) {
			var err error
			rate, err = strconv.ParseFloat(strings.TrimSuffix(cmp.Or(strings.TrimSpace(text), defaultRate), "/s"), 64)
			if err != nil || api.CheckLimitRate("rate", rate) != nil {
				return fmt.Sprintf("Enter 0, or a number from %v to %d.", api.MinLimitRate, api.MaxLimitRate)
			}
			return ""
		},
	}
	return page.Effect{Dialog: dialog, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Canceled.")
		}
		rate = math.Abs(rate) // -0 is valid
		return confirmLimit(env, r, source.SetLimit{Target: target, Rate: rate, TTL: api.DefaultLimitTTL})
	}}
}

func confirmLimit(env *page.Env, r *Row, a source.SetLimit) page.Effect {
	effects := []string{
		"each agent will reject requests above " + source.FormatLimitRate(a.Rate) + " per second",
		"the limit expires in " + format.Age(a.TTL),
	}
	if a.Target.Node != "" {
		effects = append(effects, "it affects all HTTP clients of this node's agent, but not DNS queries")
	} else {
		effects = append(effects, "it affects all clients that use this token")
	}
	return confirm(env, "Set rate limit", r, a.Target, effects, a)
}

// confirmLift lifts one of a row's limits after confirmation.
func confirmLift(env *page.Env, r *Row) page.Effect {
	if len(r.limits) == 0 {
		return page.Message(ui.Info, "No rate limit is shown for this row.")
	}
	var targets []api.LimitTarget
	for _, l := range r.limits {
		targets = append(targets, l.LimitTarget)
	}
	return chooseTarget(r, "Lift the rate limit on", targets, func(target api.LimitTarget) page.Effect {
		effects := []string{"the limit will no longer reject any requests"}
		return confirm(env, "Lift rate limit", r, target, effects, source.LiftLimit{Target: target})
	})
}

// confirm executes an action after confirmation. Errors and warnings appear in a dialog, because the footer would
// truncate them.
func confirm(
	env *page.Env, verb string, r *Row, target api.LimitTarget, effects []string, a source.Action,
) page.Effect {
	e := page.ConfirmActions(env, verb, []string{r.targetName(target)}, effects, a)
	execute := e.Then
	e.Then = func(answer ui.DialogResult) page.Effect {
		e := execute(answer)
		e.Done = func(result source.ActionResult, err error) page.Effect {
			switch {
			case err != nil:
				return showText("Could not "+a.Describe(), err.Error())
			case strings.Contains(result.Text, "\n"):
				return showText("Warning", result.Text)
			}
			return page.Message(ui.Passing, result.Text)
		}
		return e
	}
	return e
}

func showText(title, text string) page.Effect {
	return page.Effect{
		Dialog: &ui.ChoiceDialog{Prompt: ui.Sanitize(title), Text: ui.SplitLines(text), Options: []string{"Close"}},
		Then:   func(ui.DialogResult) page.Effect { return page.Effect{} },
	}
}

// targetName names the row's token or node. The AccessorID comes first, because anyone who creates a token chooses its
// description.
func (r *Row) targetName(t api.LimitTarget) string {
	name := t.String()
	if t.Token != "" && r.Description != "" {
		name += " (" + r.Description + ")"
	}
	return ui.Sanitize(name)
}

func describeLimit(env *page.Env, l api.Limit) string {
	kind := "node"
	if l.Token != "" {
		kind = "token"
	}
	return fmt.Sprintf("The %s is limited to %s requests per second for another %s.",
		kind, source.FormatLimitRate(l.Rate), format.Age(l.Expires.Sub(env.Now)))
}

// chooseTarget calls then with the only target, or with the one that the operator chooses.
func chooseTarget(r *Row, title string, targets []api.LimitTarget, then func(api.LimitTarget) page.Effect) page.Effect {
	if len(targets) == 1 {
		return then(targets[0])
	}
	dialog := &ui.ChoiceDialog{Prompt: title}
	for _, t := range targets {
		dialog.Options = append(dialog.Options, r.targetName(t))
	}
	return page.Effect{Dialog: dialog, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Canceled.")
		}
		return then(targets[a.Choice])
	}}
}
