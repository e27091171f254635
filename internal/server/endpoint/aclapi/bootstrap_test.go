package aclapi_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// TestInitialTokens checks that a new cluster has the tokens of acl.tokens.initial_agents and initial_prometheus, and
// that the next leader does not recreate a deleted one.
func TestInitialTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &testServer{t: t, db: storetest.Open(t, acl.Module())}
		e := aclapi.New(endpoint.Deps{Datacenter: "dc1", DB: s.db, Applier: s, Logger: slog.New(slog.DiscardHandler)}, aclapi.Config{
			Enabled: true, InitialManagement: managementSecret, InitialPrometheus: "secret 5",
			InitialAgents: map[string]string{"n1": "secret 1", "n2": "secret 2", "n3": "secret 3", "Not valid": "secret 4"},
		})
		lead := func() {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- e.Tasks[0].Run(ctx) }()
			synctest.Wait()
			cancel()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		secrets := func() (all []string) {
			tx, _ := s.db.Read()
			tokens, _, err := acl.Tokens(nil, tx)
			if err != nil {
				t.Fatal(err)
			}
			for _, token := range tokens {
				all = append(all, token.SecretID)
			}
			slices.Sort(all)
			return all
		}
		// A previous leader was interrupted after the first token.
		first := acl.Token{AccessorID: "1", SecretID: "secret 1", Description: "Agent n1"}
		if _, err := s.Apply(t.Context(), acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: first}); err != nil {
			t.Fatal(err)
		}
		lead()
		if d := cmp.Diff(secrets(), []string{managementSecret, acl.AnonymousSecret, "secret 1", "secret 2", "secret 3", "secret 5"}); d != "" {
			t.Errorf("tokens of a new cluster (- got, + want):\n%s", d)
		}
		tx, _ := s.db.Read()
		token, _, err := acl.TokenBySecret(nil, tx, "secret 2")
		if err != nil || token == nil || token.Description != "Agent n2" || !cmp.Equal(token.Grants, acl.Grants{
			NodeIdentities:    []acl.NodeIdentity{{NodeName: "n2", Datacenter: "dc1"}},
			TemplatedPolicies: []acl.TemplatedPolicy{{TemplateName: "builtin/dns"}},
		}) {
			t.Errorf("token of n2 = %+v, %v", token, err)
		}
		policy, _, err := acl.PolicyByName(nil, tx, api.PrometheusPolicyName)
		if err != nil || policy == nil || policy.Rules != api.PrometheusPolicyRules {
			t.Fatalf("policy for Prometheus = %+v, %v", policy, err)
		}
		scraper, _, err := acl.TokenBySecret(nil, tx, "secret 5")
		if err != nil || !cmp.Equal(scraper.Grants, acl.Grants{Policies: []acl.Link{{ID: policy.ID}}}) {
			t.Errorf("token for Prometheus = %+v, %v, want only the policy %s", scraper, err, policy.ID)
		}
		deletion := &acl.TokenDeletion{Accessors: []string{token.AccessorID, scraper.AccessorID}}
		if _, err := s.Apply(t.Context(), acl.TypeDeleteTokens, deletion); err != nil {
			t.Fatal(err)
		}
		lead()
		if slices.Contains(secrets(), "secret 2") || slices.Contains(secrets(), "secret 5") {
			t.Error("the next leader has created a token again that was deleted")
		}
	})
}
