package rules

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

func TestRulesFoldCaseLikeTheStore(t *testing.T) {
	t.Parallel()
	rules, err := Parse(`
		service_prefix "" { policy = "write" intentions = "write" }
		service "db" { policy = "read" }
		service "Shop" { policy = "write" }
		service_prefix "pay-" { policy = "deny" }
		service_prefix "Pay-Test" { policy = "write" }
		service "cache" { policy = "read" }
		service "Cache" { policy = "write" }
		node_prefix "" { policy = "write" }
		node "kiosk" { policy = "deny" }
		node_prefix "Vault" { policy = "read" }
		session_prefix "" { policy = "write" }
		session "kiosk" { policy = "deny" }
		agent_prefix "" { policy = "write" }
		agent "Kiosk" { policy = "deny" }
		query_prefix "" { policy = "write" }
		query "geo" { policy = "deny" }
		event_prefix "" { policy = "write" }
		event "deploy" { policy = "deny" }
		key_prefix "" { policy = "write" }
		key "db" { policy = "read" }`)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSet([]Policy{{Name: "p", Rules: rules}}, false)
	tests := []struct {
		name      string
		resource  authz.Resource
		requested string
		access    authz.Access
		want      bool
	}{
		{"a protected service in capitals", authz.Service, "DB", authz.Write, false},
		{"its intentions", authz.Intention, "Db", authz.Write, false},
		{"a rule with capitals protects intentions", authz.Intention, "shop", authz.Write, false},
		{"a rule that permits the write", authz.Service, "SHOP", authz.Write, true},
		{"a protected prefix", authz.Service, "PAY-cards", authz.Write, false},
		{"a longer prefix in the same letter case", authz.Service, "Pay-Test-1", authz.Write, true},
		{"an exact rule in the same letter case", authz.Service, "Cache", authz.Write, true},
		{"another service", authz.Service, "DB2", authz.Write, true},
		{"a read of a protected prefix", authz.Service, "PAY-cards", authz.Read, false},
		{"a read of its intentions", authz.Intention, "PAY-cards", authz.Read, false},
		{"a write to a protected node", authz.Node, "KIOSK", authz.Write, false},
		{"a read of a protected node", authz.Node, "Kiosk", authz.Read, false},
		{"letters outside ASCII that the store folds", authz.Node, "\u212a\u0130osk", authz.Write, false},
		{"a node prefix with capitals", authz.Node, "vault1", authz.Write, false},
		{"another node", authz.Node, "KIOSK2", authz.Write, true},
		{"the sessions of a protected node", authz.Session, "KIOSK", authz.Write, false},
		{"the agent of a protected node", authz.Agent, "kiosk", authz.Read, false},
		{"a protected query", authz.Query, "GEO", authz.Write, false},
		{"events are case-sensitive", authz.Event, "DEPLOY", authz.Write, true},
		{"keys distinguish the letter case", authz.Key, "DB", authz.Write, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := s.Allow(tt.resource, tt.requested, tt.access); got != tt.want {
				t.Errorf("Allow(%s, %q, %s) = %t, want %t", tt.resource, tt.requested, tt.access, got, tt.want)
			}
		})
	}
	if s.AllowPrefix(authz.Query, "GE", authz.Write) {
		t.Error(`AllowPrefix(query, "GE", write) = true, want false because "geo" is denied`)
	}
}

func TestServiceWriteNeedsTheExactCase(t *testing.T) {
	t.Parallel()
	rules, err := Parse(`service_prefix "web" { policy = "write" intentions = "write" } node "web1" { policy = "write" }`)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSet([]Policy{{Rules: rules}}, false)
	if s.Allow(authz.Service, "WEB", authz.Write) || s.Allow(authz.Intention, "WEB", authz.Write) ||
		s.AllowPrefix(authz.Service, "WEB", authz.Write) {
		t.Error(`a rule for "web" allows a write to "WEB", which is another identity in certificates`)
	}
	if !s.Allow(authz.Service, "WEB", authz.Read) || !s.Allow(authz.Node, "WEB1", authz.Write) {
		t.Error("a rule does not allow access to the same object in another case")
	}
}
