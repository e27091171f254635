package intention_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/state/intention"
)

func TestReasonIncludesTheID(t *testing.T) {
	i := &intention.Intention{
		ID: "1", SourceNS: "default", SourceName: "a", DestinationNS: "default", DestinationName: "b", Action: "allow", Precedence: 9,
	}
	const want = "Matched L4 intention: default/a => default/b (ID: 1, Precedence: 9, Action: ALLOW)"
	if got := new(intention.Rules).Reason(intention.Decision{Intention: i}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
