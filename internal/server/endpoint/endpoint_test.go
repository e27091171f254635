package endpoint_test

import (
	"context"
	"fmt"
	"net/url"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestMalformedCASNeverBecomesAnUnconditionalWrite(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"":                         "absent",
		"cas=0":                    "0",
		"cas=010":                  "10",
		"cas=18446744073709551615": "18446744073709551615",
		"cas=18446744073709551616": "rejected",
		"cas":                      "rejected",
		"cas=&cas=1":               "rejected",
		"cas=-1":                   "rejected",
		"cas=0x10":                 "rejected",
		"cas=1.0":                  "rejected",
	} {
		values, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		index, err := endpoint.CASIndex(&httpapi.Request{Query: values})
		got := "absent"
		switch {
		case failure.Is(err, failure.BadRequest):
			got = "rejected"
		case index != nil:
			got = fmt.Sprint(*index)
		}
		if got != want {
			t.Errorf("CASIndex(%q): got %s (%v), want %s", query, got, err, want)
		}
	}
}

type countingApplier struct{ writes int }

func (c *countingApplier) Apply(context.Context, uint8, codec.Message) (any, error) {
	c.writes++
	return c.writes, nil
}

func TestWriteWithoutAGrantDoesNotReachTheLog(t *testing.T) {
	t.Parallel()
	decide := func(allowed bool) *authz.Trace {
		trace := new(authz.Trace)
		trace.RecordResolve()
		trace.RecordDecision(allowed)
		return trace
	}
	for _, c := range []struct {
		caller string
		trace  *authz.Trace
		writes int
	}{
		{"a handler that checks nothing", new(authz.Trace), 0},
		{"a handler that ignores a denial", decide(false), 0},
		{"an authorized request", decide(true), 1},
		{"a leader task", nil, 1},
	} {
		log := new(countingApplier)
		_, err := endpoint.RequireGrant(log).Apply(authz.WithTrace(t.Context(), c.trace), 1, nil)
		if log.writes != c.writes || failure.Is(err, failure.PermissionDenied) != (c.writes == 0) {
			t.Errorf("%s: got %d writes, %v; want %d", c.caller, log.writes, err, c.writes)
		}
	}
}

func TestOnlyAnotherPrimaryMakesASecondary(t *testing.T) {
	t.Parallel()
	for primary, want := range map[string]bool{"": false, "dc1": false, "dc2": true} {
		deps := endpoint.Deps{Datacenter: "dc1", Primary: primary}
		if got := deps.IsSecondary(); got != want {
			t.Errorf("dc1 with the primary %q: IsSecondary = %t, want %t", primary, got, want)
		}
	}
}

func TestDatacenterFromBody(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{`{"Datacenter":"dc2"}`: "dc2", `{"Datacenter":"dc2"}x`: "dc2", `{`: "", ``: ""} {
		if got := endpoint.DatacenterFromBody(&httpapi.Request{Body: []byte(body)}); got != want {
			t.Errorf("DatacenterFromBody(%s) = %q, want %q", body, got, want)
		}
	}
}
