package rules

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/authz"
)

func TestRulesProtectServicesInEveryLetterCase(t *testing.T) {
	t.Parallel()
	rules, err := Parse(`
		service_prefix "" { policy = "write" intentions = "write" }
		service "db" { policy = "read" }
		service "Shop" { policy = "write" }
		service_prefix "pay-" { policy = "deny" }
		service_prefix "Pay-Test" { policy = "write" }
		service "cache" { policy = "read" }
		service "Cache" { policy = "write" }
		key_prefix "" { policy = "write" }
		key "db" { policy = "read" }`)
	if err != nil {
		t.Fatal(err)
	}
	s := NewSet([]Policy{{Name: "p", Rules: rules}}, false)
	tests := []struct {
		name     string
		resource authz.Resource
		asked    string
		access   authz.Access
		want     bool
	}{
		{"a protected service in capitals", authz.Service, "DB", authz.Write, false},
		{"its intentions", authz.Intention, "Db", authz.Write, false},
		{"a rule with capitals protects intentions", authz.Intention, "shop", authz.Write, false},
		{"a rule that permits the write", authz.Service, "SHOP", authz.Write, true},
		{"a protected prefix", authz.Service, "PAY-cards", authz.Write, false},
		{"a longer prefix in the same letter case", authz.Service, "Pay-Test-1", authz.Write, true},
		{"an exact rule in the same letter case", authz.Service, "Cache", authz.Write, true},
		{"another service", authz.Service, "DB2", authz.Write, true},
		{"reads are as in Consul", authz.Service, "PAY-cards", authz.Read, true},
		{"keys distinguish the letter case", authz.Key, "DB", authz.Write, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := s.Allow(tt.resource, tt.asked, tt.access); got != tt.want {
				t.Errorf("Allow(%s, %q, %s) = %t, want %t", tt.resource, tt.asked, tt.access, got, tt.want)
			}
		})
	}
}
