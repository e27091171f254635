package antientropy_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	servers "github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// jobTokens resolves the agent's token to its rules, and every other one to service:write web. The token "job" and
// the agent's token can be deleted.
type jobTokens struct {
	agent                 string
	deleted, agentDeleted atomic.Bool
}

func (j *jobTokens) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	policy := rulestest.Policy{Rules: `service "web" { policy = "write" }`}
	if token == "" {
		policy.Rules = j.agent
	}
	if token == "job" && j.deleted.Load() || token == "" && j.agentDeleted.Load() {
		return nil, failure.New(failure.PermissionDenied, "ACL not found")
	}
	return policy.Resolve(ctx, token)
}

// withDeletedToken registers the service web with a passing check, and deletes its token.
func (w *catalogFixture) withDeletedToken(agentRules string) {
	w.withTokens(agentRules).deleted.Store(true)
}

// withTokens enables ACLs, and registers the service web with a passing check.
func (w *catalogFixture) withTokens(agentRules string) *jobTokens {
	tokens := &jobTokens{agent: agentRules}
	w.stop()
	w.authz = tokens
	w.buildCatalogAPI(catalogapi.Config{})
	w.startAgent()
	w.registerService(`{"Name":"web","Token":"job","Check":{"TTL":"1000h","Status":"passing"}}`)
	return tokens
}

// updateCheck sets the status of the check of web, and returns the catalog's row.
func (w *catalogFixture) updateCheck(status string) *servers.Check {
	w.t.Helper()
	if err := w.state.UpdateTTL("service:web", status, "it is "+status); err != nil {
		w.t.Fatal(err)
	}
	waitForSync()
	tx, _ := w.db.Read()
	c, err := servers.CheckByID(tx, "n1", "service:web")
	if c == nil {
		w.t.Fatalf("the catalog has no check: %v", err)
	}
	return c
}

func (w *catalogFixture) listBlocked() []api.Blocked {
	return w.state.Blocked(w.t.Context(), func(api.Blocked) bool { return true })
}

const writesNode = `node "n1" { policy = "write" } `

func TestAgentTokenOnlyDeregistersAndReportsFailures(t *testing.T) {
	for name, rules := range map[string]string{
		"node:write":                   writesNode,
		"node:write and service:read":  writesNode + `service_prefix "" { policy = "read" }`,
		"node:write and service:write": writesNode + `service_prefix "" { policy = "write" }`,
	} {
		t.Run(name, func(t *testing.T) {
			runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
				w.withDeletedToken(rules)
				w.registerService(`{"Name":"web","Port":1,"Token":"job","Check":{"TTL":"1000h","Notes":"new"}}`)
				for _, step := range []struct{ report, want string }{
					{api.Warning, api.Warning},
					{api.Critical, api.Critical},
					{api.Warning, api.Critical},
					{api.Passing, api.Critical},
				} {
					c := w.updateCheck(step.report)
					if c.Status != step.want || !strings.HasPrefix(c.Output, "it is "+step.want+"\n") || c.Notes != "" {
						t.Errorf("after %s: the catalog has %+v, want only the status and output of %s", step.report, c, step.want)
					}
				}
				w.updateCheck(api.Critical)
				before := w.index
				time.Sleep(10 * time.Minute)
				if waitForSync(); w.index != before {
					t.Errorf("full syncs wrote %d log entries, want none", w.index-before)
				}
				if err := w.state.DeregisterService("web", nil); err != nil {
					t.Fatal(err)
				}
				w.expectRegistered("after the deregistration")
				if got := w.listBlocked(); len(got) > 0 {
					t.Errorf("after the deregistration: blocked %+v, want nothing", got)
				}
			})
		})
	}
}

func TestRegistrationIsBlockedUntilItHasAValidToken(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		w.withDeletedToken(writesNode + `service_prefix "" { policy = "read" }`)
		service := api.Blocked{ServiceID: "web", ServiceName: "web", Reason: "ACL not found"}
		check := service
		check.CheckID = "service:web"
		if got, want := w.listBlocked(), []api.Blocked{service, check}; !slices.Equal(got, want) {
			t.Errorf("before any change: blocked %+v, want %+v", got, want)
		}
		w.updateCheck(api.Critical)
		w.updateCheck(api.Passing)
		time.Sleep(10 * time.Minute)
		check.Reason, check.OutOfSync = "403: ACL not found", true
		if got, want := w.listBlocked(), []api.Blocked{service, check}; !slices.Equal(got, want) {
			t.Errorf("after a recovery: blocked %+v, want %+v", got, want)
		}
		w.registerService(`{"Name":"web","Token":"new","Check":{"TTL":"1000h"}}`)
		if c, got := w.updateCheck(api.Passing), w.listBlocked(); c.Status != api.Passing || len(got) > 0 {
			t.Errorf("with a new token: status %s, blocked %+v, want passing and nothing", c.Status, got)
		}
	})
}

func TestDeniedDeregistrationIsBlockedUntilTheCatalogLosesIt(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		w.withDeletedToken(`node "n1" { policy = "read" } service_prefix "" { policy = "read" }`)
		if err := w.state.DeregisterService("web", nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		if got := w.listBlocked(); !slices.ContainsFunc(got, func(b api.Blocked) bool { return b.ServiceID == "web" && b.Deregistered }) {
			t.Errorf("blocked %+v, want the deregistration of web", got)
		}
		w.putCatalog("deregister?token=other", `{"Node":"n1","ServiceID":"web"}`)
		time.Sleep(10 * time.Minute)
		if got := w.listBlocked(); len(got) > 0 {
			t.Errorf("after the removal from the catalog: blocked %+v, want nothing", got)
		}
	})
}

// wantAgentBlocked checks whether the agent as a whole is reported as out of sync, and for which reason.
func wantAgentBlocked(t *testing.T, state *local.State, reason string) {
	t.Helper()
	got := ""
	for _, b := range state.Blocked(t.Context(), func(api.Blocked) bool { return true }) {
		if b.ServiceID == "" && b.CheckID == "" && b.OutOfSync {
			got = b.Reason
		}
	}
	if !strings.Contains(got, reason) || reason == "" && got != "" {
		t.Errorf("the agent is blocked for the reason %q, want %q", got, reason)
	}
}

const readsAll = writesNode + `service_prefix "" { policy = "read" }`

func TestServicesSyncWhileTheAgentTokenIsDenied(t *testing.T) {
	const web = `{"Name":"web","Token":"job","Check":{"TTL":"1000h","Status":"passing"}}`
	for name, then := range map[string]func(*catalogFixture){
		"after a full sync":             func(w *catalogFixture) { w.syncer.Recheck(); waitForSync() },
		"after a restart":               func(w *catalogFixture) { w.stop(); w.startAgent() },
		"after a repeated registration": func(w *catalogFixture) { w.registerService(web) },
	} {
		t.Run(name, func(t *testing.T) {
			runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
				tokens := w.withTokens(readsAll)
				tokens.agentDeleted.Store(true)
				if got := w.listBlocked(); len(got) != 1 || got[0].OutOfSync {
					t.Errorf("before the next sync: blocked %+v, want the agent's token", got)
				}
				then(w)
				for _, status := range []string{api.Critical, api.Passing} {
					if c := w.updateCheck(status); c.Status != status {
						t.Errorf("the catalog has the status %s, want %s", c.Status, status)
					}
					wantAgentBlocked(t, w.state, "agent token")
				}
				tokens.agentDeleted.Store(false)
				time.Sleep(15 * time.Second)
				wantAgentBlocked(t, w.state, "")
			})
		})
	}
}

func TestDeniedAgentTokenRestoresNoRemovedService(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		tokens := w.withTokens(readsAll)
		w.stop()
		w.putCatalog("deregister?token=other", removeWeb)
		tokens.agentDeleted.Store(true)
		w.startAgent()
		time.Sleep(10 * time.Minute)
		tokens.agentDeleted.Store(false)
		time.Sleep(15 * time.Second)
		w.expectRegistered("with a valid token")
	})
}

func TestDeniedAgentTokenKeepsTheStatusOfChecksWithoutAResult(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		tokens := w.withTokens(readsAll)
		w.registerService(`{"Name":"web","Token":"job","Check":{"CheckID":"port","TCP":"127.0.0.1:1","Interval":"100000h"}}`)
		w.stop()
		w.putCatalog("register?token=job", `{"Node":"n1","SkipNodeUpdate":true,"Check":{"CheckID":"port","ServiceID":"web","Status":"passing"}}`)
		tokens.agentDeleted.Store(true)
		w.startAgent()
		tx, _ := w.db.Read()
		if c, err := servers.CheckByID(tx, "n1", "port"); c == nil || c.Status != api.Passing {
			t.Errorf("the catalog has %+v, %v, want a passing check", c, err)
		}
	})
}

// Many agents have no token of their own, and the statuses of their services are still right.
func TestRejectedNodeDoesNotBlockTheAgent(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		w.withTokens(`node "n1" { policy = "read" }`)
		w.state.SetNodeMeta(map[string]string{"rack": "r2"})
		waitForSync()
		wantAgentBlocked(t, w.state, "")
	})
}
