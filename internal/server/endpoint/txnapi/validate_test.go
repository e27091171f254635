package txnapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/txn"
)

// TestIncompleteOperationsFail sends operations that Consul 1.16 rejects with status 409, alone and after a write.
func TestIncompleteOperationsFail(t *testing.T) {
	t.Parallel()
	const (
		writes  = "set cas delete delete-cas"
		noValue = "index error: object is missing a value for this index"
	)
	s := newTestCluster(t, authz.Open{})
	s.addOtherTenant()
	before := storetest.Dump(t, s.db)
	for _, tt := range []struct {
		name, kind, verbs, fields string
		want                      string // prefix of the error
	}{
		{"node with only an ID", "Node", writes, `"Node":{"ID":"` + nodeID + `"}`, "Must provide node"},
		{"empty node", "Node", writes, `"Node":{}`, "Must provide node"},
		{"null node", "Node", writes, `"Node":null`, "Must provide node"},
		{"malformed node ID", "Node", writes, `"Node":{"Node":"n2","ID":"zz","Address":"a"}`, "Bad node ID: "},
		{"malformed node ID", "Node", "get", `"Node":{"Node":"n2","ID":"zz"}`, "node lookup by ID failed: "},
		{"service with only an ID", "Service", "set cas", `"Node":"s1","Service":{"ID":"x"}`,
			"Must provide service name (Service.Service) when service ID is provided"},
		{"gateway without a port", "Service", "set cas", `"Node":"s1","Service":{"Service":"x","Kind":"mesh-gateway"}`,
			"1 error occurred:\n\t* Port must be non-zero for a mesh-gateway"},
		{"invalid metadata", "Service", "set cas", `"Node":"s1","Service":{"Service":"x","Meta":{"a b":""}}`,
			"Invalid Service Meta for node s1 and serviceID x"},
		{"service with only a name", "Service", "get", `"Node":"s1","Service":{"Service":"x"}`,
			`service "" on node "s1" doesn't exist`},
		{"check with only a name", "Check", "get", `"Check":{"Node":"s1","Name":"disk"}`, "failed check lookup: " + noValue},
		{"check without a node", "Check", "get cas", `"Check":{"CheckID":"disk"}`, "failed check lookup: " + noValue},
		{"check without a node", "Check", "set", `"Check":{"CheckID":"disk"}`, "failed health check lookup: " + noValue},
		{"check without a node", "Check", "delete", `"Check":{"CheckID":"disk"}`, "check lookup failed: " + noValue},
		{"check without an ID", "Check", "delete", `"Check":{"Node":"s1"}`, "check lookup failed: " + noValue},
		{"check without an ID", "Check", "delete-cas", `"Check":{"Node":"s1"}`,
			"check lookup failed: failed check lookup: " + noValue},
		{"key without a session", "KV", "lock unlock", `"Key":"k"`, "missing session"},
	} {
		for verb := range strings.FieldsSeq(tt.verbs) {
			for index, precedingOp := range []string{``, `{"KV":{"Verb":"set","Key":"done"}},`} {
				body := fmt.Sprintf(`[%s{%q:{"Verb":%q,%s}}]`, precedingOp, tt.kind, verb, tt.fields)
				status, response := s.doTxn(body)
				var got struct{ Errors txn.Errors }
				err := json.Unmarshal([]byte(response), &got)
				if status != 409 || err != nil || len(got.Errors) != 1 || got.Errors[0].OpIndex != index ||
					!strings.HasPrefix(got.Errors[0].What, tt.want) {
					t.Errorf("%s: %s\n  got  %d %s\n  want 409 %s", tt.name, body, status, response, tt.want)
				}
			}
		}
	}
	if !bytes.Equal(storetest.Dump(t, s.db), before) {
		t.Error("a rejected transaction changed the state")
	}
}

func TestInvalidReadIsReportedWithOtherErrors(t *testing.T) {
	t.Parallel()
	const body = `[{"Node":{"Verb":"get","Node":{"ID":"zz"}}},{"KV":{"Verb":"get","Key":"no"}}]`
	const want = `"Errors":[{"OpIndex":0,"What":"node lookup by ID failed: \"zz\" is not a UUID"},{"OpIndex":1,`
	if status, got := newTestCluster(t, authz.Open{}).doTxn(body); status != 409 || !strings.Contains(got, want) {
		t.Errorf("%s\n  got  %d %s\n  want 409 %s", body, status, got, want)
	}
}

// TestPortOutOfRangeFails checks a rule that cannot be removed, because old log entries must fail again when replayed.
func TestPortOutOfRangeFails(t *testing.T) {
	t.Parallel()
	const body = `[{"Node":{"Verb":"set","Node":{"Node":"n1","Address":"a"}}},
		{"Service":{"Verb":"set","Node":"n1","Service":{"Service":"web","Port":65536}}}]`
	if status, got := newTestCluster(t, authz.Open{}).doTxn(body); status != 409 || !strings.Contains(got, "Invalid service port") {
		t.Errorf("%s\n  got  %d %s\n  want 409 Invalid service port", body, status, got)
	}
}

func TestGetNodeByIDPrefix(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t, authz.Open{})
	s.doTxn(`[{"Node":{"Verb":"set","Node":{"Node":"n1","Address":"a","ID":"abcdabcd-1111-1111-1111-111111111111"}}}]`)
	for id, want := range map[string]string{"ABCD": `"Node":"n1"`, "abcdabcd11": `"Node":"n1"`, "ab00": "doesn't exist", "abc": "not a UUID"} {
		for _, precedingOp := range []string{``, `{"KV":{"Verb":"set","Key":"k"}},`} {
			body := `[` + precedingOp + `{"Node":{"Verb":"get","Node":{"ID":"` + id + `"}}}]`
			if status, got := s.doTxn(body); !strings.Contains(got, want) {
				t.Errorf("%s\n  got  %d %s\n  want %s", body, status, got, want)
			}
		}
	}
}
