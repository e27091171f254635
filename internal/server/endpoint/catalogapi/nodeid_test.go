package catalogapi_test

import (
	"encoding/json"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
)

func nodeNameIn(t *testing.T, mux http.Handler, target string) string {
	t.Helper()
	var body struct{ Node struct{ Node string } }
	w := doRequest(mux, http.MethodGet, target, "")
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || w.Code != http.StatusOK {
		t.Errorf("%s: got %d %s", target, w.Code, w.Body)
	}
	return body.Node.Node
}

func TestNodeByID(t *testing.T) {
	a, _ := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"n1","Address":"a","ID":"aaaaaaaa-2222-3333-4444-555555555555"}`,
		`{"Node":"n2","Address":"a","ID":"AAAABBBB-2222-3333-4444-555555555555"}`,
		`{"Node":"secret","Address":"a","ID":"cccccccc-2222-3333-4444-555555555555"}`,
		`{"Node":"aaaabb","Address":"a"}`)
	a.Authz = &rulestest.Policy{Rules: `node_prefix "" { policy = "read" } node "secret" { policy = "deny" }`}
	for name, want := range map[string]string{
		"aaaaaaaa-2222-3333-4444-555555555555":   "n1",
		"AAAAAAAA222233334444555555555555":       "n1",
		"aaaaaa":                                 "n1",
		"aaaabbb":                                "n2",
		"aaaabb":                                 "aaaabb",
		"aaaa":                                   "",
		"a":                                      "",
		"aaaaaaaa-2":                             "",
		"aaaaaaaa-2222-3333-4444-55555555555566": "",
		"cccc":                                   "",
	} {
		for _, route := range []string{"/v1/catalog/node/", "/v1/catalog/node-services/"} {
			if got := nodeNameIn(t, newMux(t, a), route+name); got != want {
				t.Errorf("%s%s: got node %q, want %q", route, name, got, want)
			}
		}
	}
}

func TestBlockingQueryByIDWakesForNewNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := newWritableSetup(t)
		mux, found := newMux(t, a), make(chan string, 1)
		mustRegister(t, mux, `{"Node":"other","Address":"a"}`)
		go func() { found <- nodeNameIn(t, mux, "/v1/catalog/node/"+otherID+"?index=11") }()
		synctest.Wait()
		mustRegister(t, mux, `{"Node":"n1","Address":"a","ID":"`+otherID+`"}`)
		synctest.Wait()
		if len(found) == 0 || <-found != "n1" {
			t.Error("the query did not return n1 when it was registered")
		}
	})
}
