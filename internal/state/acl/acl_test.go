package acl_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// TestLog applies every command, including rejected ones.
func TestLog(t *testing.T) {
	id := func(n int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", n) }
	var log []store.Entry
	add := func(typ uint8, body codec.Message) {
		b, err := codec.Encode(body)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, store.Entry{Index: uint64(len(log) + 1), Type: typ, Body: b})
	}
	token := func(n int, g acl.Grants) acl.Token {
		return acl.Token{AccessorID: id(n), SecretID: id(n + 100), Created: 1, Grants: g}
	}
	add(acl.TypeStart, &acl.Start{Time: 1, Management: token(1, acl.Grants{Policies: []acl.Link{{ID: acl.ManagementPolicy}}})})
	add(acl.TypeStart, &acl.Start{Time: 2, Management: token(2, acl.Grants{})})
	add(acl.TypeBootstrap, &acl.Bootstrap{Token: token(3, acl.Grants{})}) // rejected: there is a management token
	add(acl.TypePolicy, &acl.PolicyChange{Op: acl.Create, Policy: acl.Policy{ID: id(4), Name: "p", Rules: `key "a" { policy = "read" }`}})
	add(acl.TypePolicy, &acl.PolicyChange{Op: acl.Create, Policy: acl.Policy{ID: id(5), Name: "P"}}) // rejected: same name
	add(acl.TypeRole, &acl.RoleChange{Op: acl.Create, Role: acl.Role{ID: id(6), Name: "r", Grants: acl.Grants{Policies: []acl.Link{{Name: "p"}}}}})
	add(acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: token(7, acl.Grants{Roles: []acl.Link{{Name: "r"}}, Policies: []acl.Link{{ID: id(4)}, {Name: "p"}}})})
	add(acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: token(8, acl.Grants{Roles: []acl.Link{{Name: "nope"}}})}) // rejected
	add(acl.TypeAuthMethod, &acl.AuthMethodChange{Op: acl.Update, Method: acl.AuthMethod{Name: "m", Type: "jwt", Config: []byte("{}"), MaxTokenTTL: time.Hour}})
	add(acl.TypeBindingRule, &acl.BindingRuleChange{Op: acl.Create, Rule: acl.BindingRule{ID: id(9), AuthMethod: "m", BindType: "role", BindName: "r"}})
	login := token(10, acl.Grants{})
	login.AuthMethod = "m"
	add(acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: login})
	add(acl.TypePolicy, &acl.PolicyChange{Op: acl.Delete, Policy: acl.Policy{ID: id(4)}})
	add(acl.TypeAuthMethod, &acl.AuthMethodChange{Op: acl.Delete, Method: acl.AuthMethod{Name: "m"}})
	add(acl.TypeDeleteTokens, &acl.TokenDeletion{Accessors: []string{id(1), id(99)}})
	localLog := log
	add(acl.TypeLegacyReplicate, &acl.ReplicationBatch{
		Removed:  []acl.RemovedRow{{Table: acl.TablePolicies, Key: acl.ManagementPolicy}, {Table: acl.TableRoles, Key: id(99)}},
		Policies: []acl.Policy{{ID: id(11), Name: "c"}}, Roles: []acl.Role{{ID: id(12), Name: "R"}}, // takes the name of another one
		Methods: []acl.MethodWithRules{{Method: acl.AuthMethod{Name: "n", TokenLocality: "global"}, Rules: []acl.BindingRule{{ID: id(13), AuthMethod: "n"}}}},
		Tokens:  []acl.Token{{AccessorID: id(14), SecretID: id(107)}}, Bootstrapped: true, // has the secret of another one
	})
	storetest.CheckDeterminism(t, log, acl.Module())

	db := storetest.Open(t, acl.Module())
	rejected := ""
	for i, r := range db.Apply(localLog) {
		if r.Err != nil {
			rejected += fmt.Sprint(i+1, " ")
		}
	}
	if rejected != "3 5 8 " {
		t.Errorf("refused entries: %s", rejected)
	}
	tx, _ := db.Read()
	tokens, _, err := acl.Tokens(nil, tx)
	if err != nil || len(tokens) != 3 { // the anonymous one, a management token, and the one with a role
		t.Fatalf("%d tokens, %v", len(tokens), err)
	}
	if g := tokens[2].Grants; len(g.Policies) != 0 || len(g.Roles) != 1 {
		t.Errorf("grants after the policy was deleted: %+v", g)
	}
	if rules, _, _ := acl.BindingRules(nil, tx); len(rules) != 0 {
		t.Errorf("%d binding rules of a deleted method", len(rules))
	}
}
