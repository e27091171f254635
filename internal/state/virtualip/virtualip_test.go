package virtualip_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

func TestAddressesAreUniqueAndPermanent(t *testing.T) {
	t.Parallel()
	db, random := storetest.Open(t, virtualip.Module()), rand.New(rand.NewPCG(1, 2))
	pickService := func() string { return fmt.Sprint([]string{"web", "WEB"}[random.IntN(2)], random.IntN(30)) }
	automatic, manualOwner := map[string]string{}, map[string]string{}
	var log []store.Entry
	for step := range uint64(500) {
		var command codec.Message = &virtualip.Assignment{Services: []string{pickService(), pickService()}}
		typ := virtualip.TypeAssign
		if random.IntN(3) > 0 {
			r := &virtualip.Replacement{Service: pickService()}
			for ip, owner := range manualOwner {
				if strings.EqualFold(owner, r.Service) {
					delete(manualOwner, ip)
				}
			}
			for _, n := range random.Perm(8)[:random.IntN(4)] {
				ip := fmt.Sprint("10.0.0.", n)
				r.Manual, manualOwner[ip] = append(r.Manual, ip), r.Service
			}
			command, typ = r, virtualip.TypeReplace
		}
		body, err := codec.Encode(command)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, store.Entry{Index: step + 1, Type: typ, Body: body})
		if err := db.Apply(log[step:])[0].Err; err != nil {
			t.Fatalf("step %d, %+v: %v", step, command, err)
		}
		tx, _ := db.Read()
		rows, _, err := virtualip.List(nil, tx)
		if err != nil {
			t.Fatal(err)
		}
		owners := map[string]string{}
		for _, row := range rows {
			service := strings.ToLower(row.Service)
			if old := automatic[service]; old != "" && old != row.AutomaticIP() {
				t.Fatalf("step %d, %+v: %s has %s, want it to keep %s", step, command, service, row.AutomaticIP(), old)
			}
			automatic[service] = row.AutomaticIP()
			for _, ip := range slices.Concat(row.Manual, []string{row.AutomaticIP()}) {
				if owners[ip] != "" {
					t.Fatalf("step %d, %+v: %s belongs to %s and %s", step, command, ip, owners[ip], service)
				}
				owners[ip] = service
			}
		}
		for n := range 8 {
			if ip := fmt.Sprint("10.0.0.", n); !strings.EqualFold(owners[ip], manualOwner[ip]) {
				t.Fatalf("step %d, %+v: %s belongs to %q, want %q", step, command, ip, owners[ip], manualOwner[ip])
			}
		}
	}
	storetest.CheckDeterminism(t, log, virtualip.Module())
}

func assignAddress(t *testing.T, db *store.DB, index uint64, service string) (string, error) {
	t.Helper()
	assignment := &virtualip.Assignment{Services: []string{service}}
	if _, err := storetest.TryApply(t, db, index, virtualip.TypeAssign, assignment); err != nil {
		return "", err
	}
	tx, _ := db.Read()
	row, _, err := virtualip.Get(nil, tx, service)
	if err != nil || row == nil {
		t.Fatalf("Get(%.20q) = %v, %v after its assignment", service, row, err)
	}
	return row.AutomaticIP(), nil
}

func TestRangeEndsBeforeTheBroadcastAddress(t *testing.T) {
	t.Parallel()
	const typeSkip = 250
	module := virtualip.Module()
	module.Commands = append(module.Commands, store.NewCommand(typeSkip, "skip",
		func(tx *store.WriteTxn, r *virtualip.Row) (any, error) {
			return tx.AddToCounter("virtualip.assigned", int64(r.Number)), nil
		}))
	db := storetest.Open(t, module)
	if got, err := assignAddress(t, db, 1, "first"); got != "240.0.0.1" {
		t.Errorf("first address = %q, %v; want 240.0.0.1", got, err)
	}
	storetest.Apply(t, db, 2, typeSkip, &virtualip.Row{Number: 1<<28 - 4})
	if got, err := assignAddress(t, db, 3, "last"); got != "255.255.255.254" {
		t.Errorf("last address = %q, %v; want 255.255.255.254", got, err)
	}
	if got, err := assignAddress(t, db, 4, "excess"); err == nil {
		t.Errorf("address after the last one = %q, want an error", got)
	}
}

func TestCanAssignPredictsTheTable(t *testing.T) {
	t.Parallel()
	longest := strings.Repeat("a", store.MaxKeyBytes)
	// Ⱥ has two bytes, and three in lowercase.
	for _, name := range []string{"", "a", longest, longest + "a", longest[2:] + "Ⱥ"} {
		_, err := assignAddress(t, storetest.Open(t, virtualip.Module()), 1, name)
		if got := virtualip.CanAssign(name); got != (err == nil) {
			t.Errorf("name of %d bytes: CanAssign = %t, but the assignment returns %.80v", len(name), got, err)
		}
	}
}
