package rules

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

var (
	modelSets = flag.Int("sets", 10_000, "number of random sets of rules")
	modelSeed = flag.Uint64("seed", 1, "seed of the random sets")
)

// alphabet has few letters, so that random names often match.
const alphabet = "abA"

func randomName(r *rand.Rand, maxLen int) string {
	b := make([]byte, r.IntN(maxLen+1))
	for i := range b {
		b[i] = alphabet[r.IntN(len(alphabet))]
	}
	return string(b)
}

// randomService returns a random name, or the wildcard, which rules can name too.
func randomService(r *rand.Rand, maxLen int) string {
	if r.IntN(8) == 0 {
		return authz.AllServices
	}
	return randomName(r, maxLen)
}

func randomPolicies(r *rand.Rand) (policies []Policy) {
	resources := []authz.Resource{authz.Key, authz.Service, authz.Node, authz.ACL, authz.Operator, authz.Mesh, authz.Keyring}
	for range r.IntN(4) {
		var p Policy
		for range r.IntN(6) {
			rule := Rule{Resource: resources[r.IntN(len(resources))], Level: []Level{Read, Write, Deny}[r.IntN(3)]}
			if namedResources[rule.Resource] {
				rule.Name, rule.Prefix = randomName(r, 3), r.IntN(2) == 0
			}
			if rule.Resource == authz.Service && r.IntN(3) == 0 {
				rule.Name, rule.Intentions = randomService(r, 3), []Level{Read, Write, Deny}[r.IntN(3)]
			}
			if rule.Resource == authz.Key && r.IntN(4) == 0 {
				rule.Level = List
			}
			p.Rules = append(p.Rules, rule)
		}
		policies = append(policies, p)
	}
	return policies
}

// modelAllow is the reference model: it tries all rules, as the documentation describes. For the wildcard intention it
// checks each service: a write needs permission on all, a read on any.
func modelAllow(policies []Policy, allow bool, r authz.Resource, name string, a authz.Access) bool {
	if r == authz.Key || r == authz.Event {
		return modelAllowName(policies, allow, r, name, a)
	}
	if a == authz.Write && (r == authz.Service || r == authz.Intention) && !modelAllowCaseSensitive(policies, allow, r, name, a) {
		return false
	}
	var lower Policy
	for _, p := range policies {
		for _, rule := range p.Rules {
			rule.Name = strings.ToLower(rule.Name)
			lower.Rules = append(lower.Rules, rule)
		}
	}
	return modelAllowCaseSensitive([]Policy{lower}, allow, r, strings.ToLower(name), a)
}

// modelAllowCaseSensitive is model with case-sensitive names.
func modelAllowCaseSensitive(policies []Policy, allow bool, r authz.Resource, name string, a authz.Access) bool {
	if r != authz.Intention || name != authz.AllServices {
		return modelAllowName(policies, allow, r, name, a)
	}
	for _, service := range append(allNames(4), "*", "*z") {
		if allowed := modelAllowName(policies, allow, r, service, a); allowed == (a == authz.Read) {
			return allowed
		}
	}
	return a != authz.Read
}

func modelAllowName(policies []Policy, allow bool, r authz.Resource, name string, a authz.Access) bool {
	requested := r
	if r == authz.Intention {
		r = authz.Service
	}
	// The exact name, then shorter and shorter prefixes.
	for length := len(name) + 1; length >= 0; length-- {
		var level, intentions Level
		for _, p := range policies {
			for _, rule := range p.Rules {
				exact := !rule.Prefix && rule.Name == name && length == len(name)+1
				prefix := rule.Prefix && len(rule.Name) == length && strings.HasPrefix(name, rule.Name)
				if rule.Resource == r && (exact || prefix) {
					level, intentions = max(level, rule.Level), max(intentions, rule.Intentions)
				}
			}
		}
		if level == 0 {
			continue
		}
		if requested == authz.Intention {
			if intentions == 0 && level != Deny {
				intentions = Read
			}
			level = intentions
		}
		switch a {
		case authz.Read:
			return level == Read || level == List || level == Write
		case authz.List:
			return level == List || level == Write
		default:
			return level == Write
		}
	}
	switch requested {
	case authz.ACL:
		return false
	case authz.Mesh, authz.Peering:
		return modelAllowName(policies, allow, authz.Operator, "", a)
	default:
		return allow
	}
}

// allNames returns all names up to a length, also with a letter that no rule has.
func allNames(maxLen int) []string {
	names := []string{""}
	for i := 0; i < len(names); i++ {
		if len(names[i]) < maxLen {
			for _, c := range alphabet + "z" {
				names = append(names, names[i]+string(c))
			}
		}
	}
	return names
}

// TestDecisionsAgreeWithModel compares random sets with the model. The long form is
// go test ./internal/state/acl/rules -run Model -sets 10000000.
func TestDecisionsAgreeWithModel(t *testing.T) {
	t.Logf("seed %d", *modelSeed)
	r := rand.New(rand.NewPCG(*modelSeed, 0))
	resources := []authz.Resource{authz.Key, authz.Service, authz.Intention, authz.ACL, authz.Operator, authz.Mesh, authz.Keyring, authz.Peering, authz.Node}
	all := allNames(4)
	for range *modelSets {
		policies, allow := randomPolicies(r), r.IntN(2) == 0
		s := NewSet(policies, allow)
		res := resources[r.IntN(len(resources))]
		name := ""
		if namedResources[res] || res == authz.Intention {
			name = randomService(r, 4)
		}
		a := []authz.Access{authz.Read, authz.Write, authz.List}[r.IntN(3)]
		if got, want := s.Allow(res, name, a), modelAllow(policies, allow, res, name, a); got != want {
			t.Fatalf("%v, default allow %t: %s %s %q: %t, want %t", policies, allow, a, res, name, got, want)
		}
		prefix := randomName(r, 2)
		want, below := true, false
		for _, name := range all {
			if strings.HasPrefix(name, prefix) {
				allowed := modelAllow(policies, allow, authz.Key, name, authz.Write)
				want, below = want && allowed, below || allowed
			}
		}
		if got := s.AllowBelow(authz.Key, prefix, authz.Write); got != below {
			t.Fatalf("%v, default allow %t: write any key below %q: %t, want %t", policies, allow, prefix, got, below)
		}
		if got := s.AllowPrefix(authz.Key, prefix, authz.Write); got != want {
			t.Fatalf("%v, default allow %t: write all keys below %q: %t, want %t", policies, allow, prefix, got, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(`key "a" { policy = "read" } service_prefix "" { policy = "write" intentions = "deny" }`)
	f.Add(`{"key":[{"a":[{"policy":"read"}]}], "acl": "write"}`)
	f.Fuzz(func(t *testing.T, text string) {
		rules, err := Parse(text)
		if err != nil {
			return
		}
		// Parsed rules survive a round trip.
		var lines []string
		for _, r := range rules {
			if strings.ContainsAny(r.Name, "\"\\$\n\r") || !isPrintable(r.Name) {
				return
			}
			lines = append(lines, r.String())
		}
		again, err := Parse(strings.Join(lines, "\n"))
		if err != nil || len(again) != len(rules) {
			t.Fatalf("%q: %v: %v", text, err, again)
		}
		for i := range rules {
			again[i].Line = rules[i].Line
			if again[i] != rules[i] {
				t.Fatalf("%q: %v, want %v", text, again[i], rules[i])
			}
		}
	})
}

// FuzzMerge combines two policies. Their order has no effect on decisions, and a policy without rules has none.
func FuzzMerge(f *testing.F) {
	f.Add(`key "a" { policy = "read" }`, `key "a" { policy = "deny" } key_prefix "" { policy = "write" }`)
	f.Add(`acl = "read"`, `acl = "write" service "a" { policy = "read" intentions = "write" }`)
	f.Fuzz(func(t *testing.T, first, second string) {
		a, errA := Parse(first)
		b, errB := Parse(second)
		if errA != nil || errB != nil {
			return
		}
		one, other := NewSet([]Policy{{Rules: a}, {}, {Rules: b}}, false), NewSet([]Policy{{Rules: b}, {Rules: a}}, false)
		for _, r := range append(a, b...) {
			for _, access := range []authz.Access{authz.Read, authz.List, authz.Write} {
				for _, name := range []string{r.Name, r.Name + "x"} {
					if !namedResources[r.Resource] {
						name = ""
					}
					got, want := one.Allow(r.Resource, name, access), other.Allow(r.Resource, name, access)
					if got != want || got != modelAllow([]Policy{{Rules: a}, {Rules: b}}, false, r.Resource, name, access) {
						t.Fatalf("%q and %q: %s %s %q: %t, in the other order %t", first, second, access, r.Resource, name, got, want)
					}
				}
			}
		}
	})
}

func isPrintable(s string) bool {
	for _, r := range s {
		if r < ' ' || r > '~' {
			return false
		}
	}
	return true
}

func BenchmarkAllow(b *testing.B) {
	rules, err := Parse(`key_prefix "" { policy = "read" } key_prefix "config/" { policy = "write" } key_prefix "config/secret/" { policy = "deny" }`)
	if err != nil {
		b.Fatal(err)
	}
	s := NewSet([]Policy{{Rules: rules}}, false)
	b.ReportAllocs()
	for b.Loop() {
		if !s.Allow(authz.Key, "config/web/banner", authz.Write) {
			b.Fatal("not allowed")
		}
	}
}
