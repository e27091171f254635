package txn_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func modules() []store.Module {
	return []store.Module{catalog.Module(), kv.Module(), session.Module(), txn.Module()}
}

// TestAllOrNothing moves money between accounts with transactions, many of which fail after their first
// write. The sum must not change.
func TestAllOrNothing(t *testing.T) {
	const accounts = 5
	r := rand.New(rand.NewPCG(5, 6))
	db := storetest.Open(t, modules()...)
	balance := [accounts]byte{100, 100, 0, 0, 0}
	var entries []store.Entry
	propose := func(ops ...*txn.Op) error {
		body, err := codec.Encode(&txn.Txn{Ops: ops})
		if err != nil {
			t.Fatal(err)
		}
		e := store.Entry{Index: uint64(len(entries) + 1), Type: txn.TypeApply, Body: body}
		entries = append(entries, e)
		return db.Apply([]store.Entry{e})[0].Err
	}
	key := func(i int) string { return fmt.Sprint("account/", i) }
	set := func(verb txn.Verb, i int, index uint64, value byte) *txn.Op {
		return &txn.Op{On: txn.Key, Verb: verb, Key: key(i), Index: index, Value: []byte{value}}
	}
	for i, b := range balance {
		if err := propose(set(txn.Set, i, 0, b)); err != nil {
			t.Fatal(err)
		}
	}
	failed := 0
	for range 1000 {
		from, to, amount := r.IntN(accounts), r.IntN(accounts), byte(r.IntN(20))
		if from == to || balance[from] < amount {
			continue
		}
		tx, _ := db.Read()
		a, _, _ := kv.Get(nil, tx, key(from))
		b, _, _ := kv.Get(nil, tx, key(to))
		index := b.ModifyIndex - uint64(r.IntN(2)) // outdated in half of all cases
		err := propose(set(txn.CAS, from, a.ModifyIndex, balance[from]-amount), set(txn.CAS, to, index, balance[to]+amount))
		if err == nil {
			balance[from] -= amount
			balance[to] += amount
			continue
		}
		failed++
		var errs txn.Errors
		if !errors.As(err, &errs) || len(errs) != 1 || errs[0].OpIndex != 1 || !failure.Is(err, failure.Conflict) {
			t.Fatalf("error %v", err)
		}
	}
	tx, _ := db.Read()
	for i, want := range balance {
		if e, _, err := kv.Get(nil, tx, key(i)); err != nil || e.Value[0] != want {
			t.Errorf("account %d has %v, want %d", i, e, want)
		}
	}
	if failed < 100 {
		t.Fatalf("only %d transactions failed", failed)
	}
	storetest.CheckDeterminism(t, entries, modules()...)
}
