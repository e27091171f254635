package acl

import (
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestExpiryIsHighlightedInTime(t *testing.T) {
	t.Parallel()
	p := &aclPage{}
	p.Now = tuitest.Now()
	for left, want := range map[time.Duration]ui.Cell{
		-time.Hour:       {Text: "expired", Level: ui.Critical},
		0:                {Text: "expired", Level: ui.Critical},
		time.Second:      {Text: "in 1 s", Level: ui.Warning},
		24*time.Hour - 1: {Text: "in 23 h 59 min", Level: ui.Warning},
		24 * time.Hour:   {Text: "in 24 h 00 min"},
	} {
		got := p.expiryCell(&source.ACLObject{Kind: source.Token, Expires: p.Now.Add(left)})
		if got.Text != want.Text || got.Level != want.Level {
			t.Errorf("token that expires in %v: got %+v, want %+v", left, got, want)
		}
	}
}

// The rules are read after the selection has moved, so the state may still contain those of another object.
func TestRulesAreShownOnlyForTheirObject(t *testing.T) {
	t.Parallel()
	env := pagetest.NewEnv(tuitest.ACLEnabledState())
	for _, o := range env.State.ACL.Rows {
		p := New(o.ID)
		p.Update(env)
		shown := strings.Contains(strings.Join(p.View(env, 200, 40), "\n"), "key_prefix")
		opened := p.Do(env, ui.Open).Open != nil
		if want := o.Path() == env.State.ACL.Rules.Of; shown != want || opened != want {
			t.Errorf("%s: rules shown, opened = %t, %t; want %t", o.Path(), shown, opened, want)
		}
	}
}

func TestUnreadableRulesDoNotLookLikeNoRules(t *testing.T) {
	t.Parallel()
	got := ruleLines(&source.ACLRules{Problem: &source.Problem{Rule: "acl:read"}})
	if len(got) != 1 || got[0].Level != ui.Warning || !strings.Contains(got[0].Text, "acl:read") {
		t.Errorf("denied rules: got %+v, want a warning that names acl:read", got)
	}
}
