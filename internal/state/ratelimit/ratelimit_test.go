package ratelimit_test

import (
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func listTargets(t *testing.T, db *store.DB, now int64) (string, uint64) {
	t.Helper()
	tx, _ := db.Read()
	rows, res, err := ratelimit.List(nil, tx, now)
	if err != nil {
		t.Fatal(err)
	}
	var targets []api.LimitTarget
	for _, l := range rows {
		targets = append(targets, l.Target())
	}
	return fmt.Sprint(targets), res.Index
}

func TestChanges(t *testing.T) {
	type limit = ratelimit.Limit
	db, managers := storetest.Open(t, acl.Module(), ratelimit.Module()), []string{"a", "b"}
	for i, c := range []struct {
		change  ratelimit.Change
		failure string
		want    string // including expired rows
	}{
		{ratelimit.Change{Limit: limit{Node: "n", Expires: 10}}, "", "[node n]"},
		{ratelimit.Change{Limit: limit{Node: "N", Expires: 20}}, "", "[node N]"},
		{ratelimit.Change{Limit: limit{Token: "n"}, Lift: true}, "not-found", "[node N]"},
		{ratelimit.Change{Limit: limit{Token: "a", Expires: 30}, Managers: managers[:1]}, "conflict", "[node N]"},
		{ratelimit.Change{Limit: limit{Token: "a", Expires: 30}, Managers: managers}, "", "[node N token a]"},
		{ratelimit.Change{Limit: limit{Token: "a", Expires: 30}, Managers: managers}, "", "[node N token a]"},
		{ratelimit.Change{Limit: limit{Token: "b", Expires: 40}, Managers: managers}, "conflict", "[node N token a]"},
		{ratelimit.Change{Limit: limit{Node: "n"}, Lift: true, Now: 20}, "not-found", "[node N token a]"},
		{ratelimit.Change{Limit: limit{Token: "b", Expires: 40}, Managers: managers, Now: 30}, "", "[token b]"},
		{ratelimit.Change{Limit: limit{Token: "B"}, Lift: true, Now: 30}, "", "[]"},
	} {
		kind := ""
		if _, err := storetest.TryApply(t, db, uint64(i+1), ratelimit.TypeChange, &c.change); err != nil {
			kind = failure.KindOf(err).String()
		}
		if got, _ := listTargets(t, db, 0); got != c.want || kind != c.failure {
			t.Fatalf("change %d, %+v: limits %s, failure %q; want %s, %q", i, c.change, got, kind, c.want, c.failure)
		}
	}
}

func TestNumberOfLimitsIsBounded(t *testing.T) {
	db, index := storetest.Open(t, acl.Module(), ratelimit.Module()), uint64(0)
	set := func(node int, now int64) error {
		index++
		c := &ratelimit.Change{Limit: ratelimit.Limit{Node: fmt.Sprint(node), Expires: now + 1}, Now: now}
		_, err := storetest.TryApply(t, db, index, ratelimit.TypeChange, c)
		return err
	}
	for node := range api.MaxLimits + 1 {
		if err := set(node, 0); (err != nil) != (node == api.MaxLimits) {
			t.Fatalf("limit %d: error %v, want one only above %d limits", node+1, err, api.MaxLimits)
		}
	}
	if replace, afterExpiry := set(0, 0), set(-1, 1); replace != nil || afterExpiry != nil {
		t.Errorf("replacing a limit: %v; adding one after the others expired: %v; want no errors", replace, afterExpiry)
	}
}

func TestRestoreKeepsLimits(t *testing.T) {
	db := storetest.Open(t, acl.Module(), ratelimit.Module())
	empty := storetest.Dump(t, db)
	storetest.Apply(t, db, 1, ratelimit.TypeChange, &ratelimit.Change{Limit: ratelimit.Limit{Node: "old", Expires: 1}})
	old := storetest.Dump(t, db)
	storetest.Apply(t, db, 2, ratelimit.TypeChange, &ratelimit.Change{Limit: ratelimit.Limit{Node: "new", Expires: 2}, Now: 1})
	for i, backup := range [][]byte{empty, old} {
		if err := storetest.Restore(t, db, uint64(3+i), backup, store.Replace{Jump: 1000}); err != nil {
			t.Fatal(err)
		}
		if got, index := listTargets(t, db, 0); got != "[node new]" || index <= 2 {
			t.Errorf("backup %d: limits %s at index %d, want [node new] at a higher index than 2", i, got, index)
		}
	}
}
