package compat

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

func TestTransactions(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		prefix, node, w := keyPrefix(t), uniqueName(t), otherAgent(t, v)
		kv := func(verb api.KVOp, key string, index uint64) *api.TxnOp {
			return &api.TxnOp{KV: &api.KVTxnOp{Verb: verb, Key: prefix + key, Value: []byte(key), Index: index}}
		}
		ok, resp, _, err := v.api.Txn().Txn(api.TxnOps{
			kv(api.KVSet, "a", 0), kv(api.KVCAS, "b", 0), kv(api.KVGet, "a", 0),
			{Node: &api.NodeTxnOp{Verb: api.NodeSet, Node: api.Node{Node: node, Address: "192.0.2.1"}}},
			{Service: &api.ServiceTxnOp{Verb: api.ServiceSet, Node: node, Service: api.AgentService{Service: node, Port: 80}}},
			{Check: &api.CheckTxnOp{Verb: api.CheckSet, Check: api.HealthCheck{Node: node, CheckID: "up", ServiceID: node, Status: api.HealthPassing}}},
		}, nil)
		if err != nil || !ok || len(resp.Results) != 6 || len(resp.Errors) != 0 {
			t.Fatalf("%t, %+v, %v", ok, resp, err)
		}
		if got := resp.Results[2].KV; string(got.Value) != "a" || got.ModifyIndex != resp.Results[5].Check.ModifyIndex {
			t.Errorf("results: %+v, %+v", got, resp.Results[5].Check)
		}
		if rows, _, err := w.api.Health().Service(node, "", true, nil); err != nil || len(rows) != 1 || rows[0].Service.Port != 80 {
			t.Errorf("the service at the %s: %+v, %v", w.role, rows, err)
		}

		// Failed operations are reported together and abort the transaction.
		ok, resp, _, err = w.api.Txn().Txn(api.TxnOps{kv(api.KVSet, "new", 0), kv(api.KVCAS, "a", 1), kv(api.KVGet, "none", 0)}, nil)
		if err != nil || ok || len(resp.Results) != 0 || len(resp.Errors) != 2 || resp.Errors[0].OpIndex != 1 || resp.Errors[1].OpIndex != 2 {
			t.Errorf("a failing transaction: %t, %+v, %v", ok, resp, err)
		}
		// A read-only transaction does not need the leader.
		ok, resp, meta, err := v.api.Txn().Txn(api.TxnOps{kv(api.KVGetTree, "", 0)}, &api.QueryOptions{RequireConsistent: true})
		if err != nil || !ok || len(resp.Results) != 2 || !meta.KnownLeader {
			t.Errorf("read: %t, %+v, %+v, %v", ok, resp, meta, err)
		}
		ok, resp, _, err = v.api.Txn().Txn(api.TxnOps{kv(api.KVDeleteTree, "", 0), {Node: &api.NodeTxnOp{Verb: api.NodeDelete, Node: api.Node{Node: node}}}}, nil)
		if err != nil || !ok {
			t.Errorf("delete: %+v, %v", resp, err)
		}
	})
}

// TestEvents waits for an event on all agents.
func TestEvents(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		name := uniqueName(t)
		id, _, err := v.api.Event().Fire(&api.UserEvent{Name: name, Payload: []byte("v42")}, nil)
		must(t, err)
		for _, w := range agentsByRole(t) {
			events := w.api.Event()
			eventually(t, "the event at the "+w.role, func() error {
				list, meta, err := events.List(name, nil)
				if err == nil && len(list) == 0 {
					return errors.New("no event")
				}
				if err == nil && (len(list) != 1 || list[0].ID != id || string(list[0].Payload) != "v42" || meta.LastIndex != events.IDToIndex(id)) {
					t.Errorf("events at the %s: %+v, index %d", w.role, list[0], meta.LastIndex)
				}
				return err
			})
		}
	})
}

func TestPreparedQueries(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		name, w := uniqueName(t), otherAgent(t, v)
		_, err := v.api.Catalog().Register(&api.CatalogRegistration{Node: name, Address: "192.0.2.2", Service: &api.AgentService{Service: name, Port: 80, Tags: []string{"main"}}}, nil)
		must(t, err)
		queries, def := v.api.PreparedQuery(), &api.PreparedQueryDefinition{Name: name, Service: api.ServiceQuery{Service: name, Tags: []string{"main"}}}
		def.ID, _, err = queries.Create(def, nil)
		must(t, err)
		for _, w := range agentsByRole(t) {
			for _, by := range []string{name, def.ID} {
				got, _, err := w.api.PreparedQuery().Execute(by, nil)
				if err != nil || len(got.Nodes) != 1 || got.Nodes[0].Service.Port != 80 || got.Datacenter != "dc1" || got.Failovers != 0 {
					t.Errorf("%s at the %s: %+v, %v", by, w.role, got, err)
				}
			}
		}
		def.Service.Tags = []string{"!main"}
		_, err = w.api.PreparedQuery().Update(def, nil)
		must(t, err)
		if got, _, err := queries.Execute(name, nil); err != nil || len(got.Nodes) != 0 {
			t.Errorf("after the update: %+v, %v", got, err)
		}
		if got, _, err := queries.Get(def.ID, nil); err != nil || len(got) != 1 || got[0].Service.Tags[0] != "!main" {
			t.Errorf("definition: %+v, %v", got, err)
		}
		_, err = w.api.PreparedQuery().Delete(def.ID, nil)
		must(t, err)
		_, _, err = queries.Execute(name, nil)
		mustContain(t, err, "404 (Query not found)")
		_, err = v.api.Catalog().Deregister(&api.CatalogDeregistration{Node: name}, nil)
		must(t, err)
	})
}

// TestSnapshots restores a snapshot through one agent and reads the state from the others.
func TestSnapshots(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		key, kv := keyPrefix(t)+"k", v.api.KV()
		put := func(value string) {
			t.Helper()
			_, err := kv.Put(&api.KVPair{Key: key, Value: []byte(value)}, nil)
			must(t, err)
		}
		put("saved")
		archive, meta, err := v.api.Snapshot().Save(nil)
		must(t, err)
		saved, err := io.ReadAll(archive)
		must(t, err)
		must(t, archive.Close())
		if !meta.KnownLeader || meta.LastIndex == 0 {
			t.Errorf("metadata of the snapshot: %+v", meta)
		}
		put("later")
		err = v.api.Snapshot().Restore(nil, bytes.NewReader(saved[:len(saved)/2]))
		mustContain(t, err, "500 (failed to read snapshot file: ")
		if got, _, err := kv.Get(key, nil); err != nil || string(got.Value) != "later" {
			t.Errorf("after half an archive: %+v, %v", got, err)
		}
		must(t, v.api.Snapshot().Restore(nil, bytes.NewReader(saved)))
		for _, w := range agentsByRole(t) {
			got, _, err := w.api.KV().Get(key, &api.QueryOptions{WaitTime: time.Second})
			if err != nil || got == nil || string(got.Value) != "saved" {
				t.Errorf("restored at the %s: %+v, %v", w.role, got, err)
			}
		}
	})
}

// TestInvalidRequestsAreRejected sends invalid requests for sessions, transactions, events, queries and snapshots.
func TestInvalidRequestsAreRejected(t *testing.T) {
	const unknown = "11111111-1111-1111-1111-111111111111"
	tests := []httpCase{
		{name: "short TTL", request: "PUT /v1/session/create", body: `{"TTL":"5s"}`, wantStatus: 500, wantBody: "Invalid Session TTL '5000000000', must be between [10s=24h0m0s]"},
		{name: "check that does not exist", request: "PUT /v1/session/create", body: `{"NodeChecks":["no"]}`, wantStatus: 500, wantBody: "apply failed: Missing check 'no' registration"},
		{name: "check that fails", request: "PUT /v1/session/create", body: `{"Node":"refusing","NodeChecks":["down"]}`, wantStatus: 500, wantBody: "apply failed: Check 'down' is in critical state"},
		{name: "renewal of an unknown session", request: "PUT /v1/session/renew/" + unknown, wantStatus: 404, wantBody: "Session id '" + unknown + "' not found"},
		{name: "unknown verb", request: "PUT /v1/txn", body: `[{"KV":{"Verb":"set","Key":"refused"}},{"KV":{"Verb":"put","Key":"refused"}}]`, wantStatus: 409,
			wantBody: `{"Results":null,"Errors":[{"OpIndex":1,"What":"unknown KV verb \"put\""}]}`},
		{name: "half a transaction", request: "PUT /v1/txn", body: `[{"KV":{"Verb":"set","Key":"refused"}},{"KV":`, wantStatus: 400, wantBody: "Failed to parse body: unexpected EOF"},
		{name: "too many operations", request: "PUT /v1/txn", body: "[" + strings.Repeat(`{"KV":{"Verb":"set","Key":"refused"}},`, 128) + "{}]", wantStatus: 413,
			wantBody: "Transaction contains too many operations (129 > 128)"},
		{name: "event without a name", request: "PUT /v1/event/fire/", wantStatus: 400, wantBody: "Missing name"},
		{name: "query without a service", request: "POST /v1/query", body: `{"Name":"refused"}`, wantStatus: 500, wantBody: "Invalid prepared query: Must provide a Service name to query"},
		{name: "query for an unknown session", request: "POST /v1/query", body: `{"Session":"` + unknown + `","Service":{"Service":"web"}}`, wantStatus: 500,
			wantBody: `raft apply failed: invalid session "` + unknown + `"`},
		{name: "no archive", request: "PUT /v1/snapshot", wantStatus: 500, wantBody: "failed to decompress snapshot: EOF"},
		{name: "snapshot of an unknown datacenter", request: "GET /v1/snapshot?dc=nowhere", wantStatus: 500, wantBody: "No path to datacenter"},
		{name: "none of them wrote a key", request: "GET /v1/kv/refused", wantStatus: 404},
	}
	_, err := agentsByRole(t)[0].api.Catalog().Register(&api.CatalogRegistration{Node: "refusing", Address: "192.0.2.3",
		Check: &api.AgentCheck{Node: "refusing", CheckID: "down", Name: "down", Status: api.HealthCritical}}, nil)
	must(t, err)
	forEachRole(t, func(t *testing.T, v *testAgent) {
		for _, e := range tests {
			t.Run(e.name, func(t *testing.T) { e.check(t, v) })
		}
	})
}
