package config

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestDNSProblems(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"alt_domain like a name", `{"alt_domain":"service.other"}`, "alt_domain cannot start with {service,connect,node,query,addr,dc1}"},
		{"alt_domain like the datacenter", `{"alt_domain":"dc1.other"}`, "alt_domain cannot start with"},
		{"TTL", `{"dns_config":{"service_ttl":{"a":"1s","b":"soon"}}}`, `dns_config.service_ttl: invalid TTL for "b": "soon"`},
		{"negative answer limit", `{"dns_config":{"udp_answer_limit":-1}}`, "dns_config.udp_answer_limit: must be at least 0, got -1"},
		{"mistyped recursor", `{"bind_addr":"127.0.0.2","recursors":["1.1.1.300"]}`, `invalid DNS server address "1.1.1.300"`},
		{"recursor that is everything", `{"bind_addr":"127.0.0.2","recursors":["0.0.0.0"]}`, "recursor address cannot be 0.0.0.0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := loadTexts(t, Input{}, c.text)
			if err == nil {
				_, _, err = cfg.Resolve(newTestHost())
			}
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want a problem with %q", err, c.want)
			}
		})
	}
}

func TestDNSIsResolved(t *testing.T) {
	cfg, warnings, err := loadTexts(t, Input{}, `{"bind_addr":"127.0.0.2","domain":"Example","alt_domain":"Other.","recursors":["8.8.8.8","[::1]:54","::1","{{ two }}"],"dns_config":{"service_ttl":{"*":"5s","api":"1m"}}}`)
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	rt, _, err := cfg.Resolve(newTestHost())
	if err != nil {
		t.Fatal(err)
	}
	if rt.Domain != "example." || rt.AltDomain != "other." {
		t.Errorf("domains %q and %q", rt.Domain, rt.AltDomain)
	}
	if d := cmp.Diff(rt.Recursors, []string{"8.8.8.8:53", "[::1]:54", "[::1]:53", "10.9.0.1:53", "10.9.0.2:53"}); d != "" {
		t.Errorf("recursors, got - want +:\n%s", d)
	}
	ttls, _ := rt.Config.DNS.ParseServiceTTLs()
	if d := cmp.Diff(ttls, map[string]time.Duration{"*": 5 * time.Second, "api": time.Minute}); d != "" {
		t.Errorf("TTLs, got - want +:\n%s", d)
	}
}
