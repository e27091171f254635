package ca_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func newSettings(change func(*ca.Settings)) ca.Settings {
	s := ca.DefaultSettings()
	if change != nil {
		change(&s)
	}
	return s
}

func newInstallRoot(id, replaces string, at int64) *ca.InstallRoot {
	return &ca.InstallRoot{
		Root: ca.Root{ID: id, Cert: "cert " + id, KeyType: "ec", SigningKeyID: "key " + id}, Key: "secret " + id,
		Settings: newSettings(nil), ClusterID: "cluster", Replaces: replaces, At: at,
	}
}

// newAdoptRoots returns a command that adopts another datacenter's active root, and its old root if given.
func newAdoptRoots(active, old, replaces string) *ca.AdoptRoots {
	c := &ca.AdoptRoots{
		ClusterID: "primary", Settings: newSettings(nil), Key: "secret intermediate", Replaces: replaces, At: 300,
		Roots: []ca.Root{{ID: active, Cert: "cert " + active, Signing: "intermediate of " + active, Active: true}},
	}
	if old != "" {
		c.Roots = append(c.Roots, ca.Root{ID: old, Cert: "cert " + old})
	}
	return c
}

func listRoots(t *testing.T, db *store.DB) (list []*ca.Root, index uint64) {
	t.Helper()
	tx, _ := db.Read()
	list, res, err := ca.Roots(nil, tx)
	if err != nil {
		t.Fatal(err)
	}
	return list, res.Index
}

func TestRotation(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	tx, _ := db.Read()
	if a, res, err := ca.GetConfig(nil, tx); a != nil || res.Found || err != nil {
		t.Errorf("an authority before its time: %+v, %v", a, err)
	}
	storetest.Apply(t, db, 5, ca.TypeInstallRoot, newInstallRoot("a", "", 100))
	storetest.Apply(t, db, 6, ca.TypeInstallRoot, newInstallRoot("b", "a", 200))
	list, index := listRoots(t, db)
	if len(list) != 2 || index != 6 || list[0].ID != "b" || !list[0].Active || list[0].RotatedOut != 0 || list[0].CreateIndex != 6 ||
		list[1].Active || list[1].RotatedOut != 200 || list[1].CreateIndex != 5 || list[1].ModifyIndex != 6 {
		t.Errorf("roots %+v %+v at %d", list[0], list[1], index)
	}
	tx, _ = db.Read()
	if k, err := ca.SigningKey(tx); err != nil || k.RootID != "b" || k.PEM != "secret b" {
		t.Errorf("the signing key is that of %+v, %v", k, err)
	}
	if strings.Contains(string(storetest.Dump(t, db)), "secret a") {
		t.Error("the key of the root that was replaced is kept")
	}
	if a, _, err := ca.GetConfig(nil, tx); err != nil || a.ClusterID != "cluster" || a.CreateIndex != 5 || a.ModifyIndex != 6 {
		t.Errorf("authority %+v, %v", a, err)
	}
}

func TestStaleCommandsAreRejected(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	storetest.Apply(t, db, 5, ca.TypeInstallRoot, newInstallRoot("a", "", 0))
	storetest.Apply(t, db, 6, ca.TypeInstallRoot, newInstallRoot("b", "a", 0))
	before := string(storetest.Dump(t, db))
	for _, c := range []struct {
		name string
		typ  uint8
		body codec.Message
		kind failure.Kind
	}{
		{"a second first root", ca.TypeInstallRoot, newInstallRoot("c", "", 0), failure.Conflict},
		{"a rotation from a root that is not active", ca.TypeInstallRoot, newInstallRoot("c", "a", 0), failure.Conflict},
		{"a rotation to the same root", ca.TypeInstallRoot, newInstallRoot("b", "b", 0), failure.Invalid},
		{"settings for a root that is not active", ca.TypeChange, &ca.Change{Settings: newSettings(nil), Root: "a"}, failure.Conflict},
		{"a serial number for a root that is not active", ca.TypeAllocateSerial, &ca.AllocateSerial{Root: "a"}, failure.Conflict},
		{"roots of another datacenter, decided before a rotation", ca.TypeAdoptRoots, newAdoptRoots("p", "", "a"), failure.Conflict},
		{"roots of another datacenter without an active one", ca.TypeAdoptRoots, &ca.AdoptRoots{ClusterID: "x", Replaces: "b"}, failure.Invalid},
		{"an intermediate without its key", ca.TypeAdoptRoots, func() *ca.AdoptRoots { c := newAdoptRoots("p", "", "b"); c.Key = ""; return c }(), failure.Invalid},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, err := storetest.TryApply(t, db, 9, c.typ, c.body); !failure.Is(err, c.kind) {
				t.Errorf("error %v, want kind %v", err, c.kind)
			}
			if string(storetest.Dump(t, db)) != before {
				t.Error("something changed")
			}
		})
	}
}

func TestAdoptPrimaryRoots(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	storetest.Apply(t, db, 5, ca.TypeInstallRoot, newInstallRoot("a", "", 0))
	storetest.Apply(t, db, 6, ca.TypeAdoptRoots, newAdoptRoots("p2", "p1", "a"))
	list, index := listRoots(t, db)
	if len(list) != 3 || index != 6 || list[0].ID != "p2" || !list[0].Active || list[0].ClusterID != "" || list[0].Chain()[0] != "intermediate of p2" {
		t.Fatalf("roots %+v at %d", list, index)
	}
	if p1, a := list[1], list[2]; p1.ID != "p1" || p1.Active || p1.RotatedOut != 300 || a.Active || a.RotatedOut != 300 || a.ClusterID != "cluster" {
		t.Errorf("inactive roots %+v, %+v", p1, a)
	}
	tx, _ := db.Read()
	if k, err := ca.SigningKey(tx); err != nil || k.RootID != "p2" || k.PEM != "secret intermediate" {
		t.Errorf("signing key %+v, %v", k, err)
	}
	if a, _, err := ca.GetConfig(nil, tx); err != nil || a.ClusterID != "primary" || a.CreateIndex != 5 {
		t.Errorf("authority %+v, %v", a, err)
	}
	// Another change keeps the key, and the times at which roots were replaced.
	again := newAdoptRoots("p2", "p1", "p2")
	again.Key, again.At, again.Roots[0].Intermediates = "", 400, []string{"cross"}
	storetest.Apply(t, db, 7, ca.TypeAdoptRoots, again)
	list, _ = listRoots(t, db)
	if list[0].CreateIndex != 6 || len(list[0].Chain()) != 2 || list[1].RotatedOut != 300 || list[1].ModifyIndex != 6 {
		t.Errorf("roots %+v, %+v", list[0], list[1])
	}
}

func TestSerialNumbersAreConsecutive(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	for i, root := range []string{"", "a", "a", ""} {
		if i == 1 {
			storetest.Apply(t, db, 10, ca.TypeInstallRoot, newInstallRoot("a", "", 0))
		}
		got := storetest.Apply(t, db, uint64(20+i), ca.TypeAllocateSerial, &ca.AllocateSerial{Root: root})
		if want := (ca.AllocatedSerial{Serial: uint64(i + 1), Index: uint64(20 + i)}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if _, index := listRoots(t, db); index != 10 {
		t.Errorf("taking numbers moved the index of the roots to %d", index)
	}
}

func TestRootsArePrunedAfterLeavesExpire(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	storetest.Apply(t, db, 5, ca.TypeInstallRoot, newInstallRoot("a", "", 0))
	longer := newSettings(func(s *ca.Settings) { s.LeafTTL = 100 * time.Hour })
	storetest.Apply(t, db, 6, ca.TypeChange, &ca.Change{Settings: longer, Root: "a"})
	storetest.Apply(t, db, 7, ca.TypeChange, &ca.Change{Settings: newSettings(nil), Root: "a"})
	storetest.Apply(t, db, 8, ca.TypeInstallRoot, newInstallRoot("b", "a", 1000))
	list, _ := listRoots(t, db)
	end := int64(1000 + 200*3600) // twice the maximum validity
	if got := ca.PrunableRootIDs(list, end); len(got) > 0 {
		t.Errorf("%v go too early", got)
	}
	if got := ca.PrunableRootIDs(list, end+1); len(got) != 1 || got[0] != "a" {
		t.Errorf("%v go, want a", got)
	}
	if got := storetest.Apply(t, db, 9, ca.TypePrune, &ca.Prune{IDs: []string{"b", "x"}}); got != 0 {
		t.Errorf("%v roots went", got)
	}
	if got := storetest.Apply(t, db, 10, ca.TypePrune, &ca.Prune{IDs: []string{"a"}}); got != 1 {
		t.Errorf("%v roots went, want 1", got)
	}
	if list, index := listRoots(t, db); len(list) != 1 || list[0].ID != "b" || index != 10 {
		t.Errorf("roots %+v at %d", list, index)
	}
}

func TestUnchangedSettingsAreNoOp(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	storetest.Apply(t, db, 5, ca.TypeInstallRoot, newInstallRoot("a", "", 0))
	before := string(storetest.Dump(t, db))
	storetest.Apply(t, db, 6, ca.TypeChange, &ca.Change{Settings: newSettings(nil), Root: "a"})
	if string(storetest.Dump(t, db)) != before {
		t.Error("something changed")
	}
}

func encodeEntry(t *testing.T, index uint64, typ uint8, body codec.Message) store.Entry {
	t.Helper()
	b, err := codec.Encode(body)
	if err != nil {
		t.Fatal(err)
	}
	return store.Entry{Index: index, Type: typ, Body: b}
}

func TestModule(t *testing.T) {
	storetest.CheckDeterminism(t, []store.Entry{
		encodeEntry(t, 1, ca.TypeAllocateSerial, &ca.AllocateSerial{}),
		encodeEntry(t, 2, ca.TypeInstallRoot, newInstallRoot("a", "", 1)),
		encodeEntry(t, 3, ca.TypeAllocateSerial, &ca.AllocateSerial{Root: "a"}),
		encodeEntry(t, 4, ca.TypeAllocateSerial, &ca.AllocateSerial{Root: "z"}),
		encodeEntry(t, 5, ca.TypeChange, &ca.Change{Root: "a", Settings: newSettings(func(s *ca.Settings) { s.LeafTTL = 99 * time.Hour })}),
		encodeEntry(t, 6, ca.TypeInstallRoot, newInstallRoot("b", "a", 2)),
		encodeEntry(t, 7, ca.TypeInstallRoot, newInstallRoot("c", "a", 3)),
		encodeEntry(t, 8, ca.TypeInstallRoot, newInstallRoot("c", "b", 4)),
		encodeEntry(t, 9, ca.TypePrune, &ca.Prune{IDs: []string{"a", "c"}}),
		{Index: 10, Type: ca.TypePrune, Body: []byte{0xc1}},
	}, ca.Module())
}

func TestParseConfig(t *testing.T) {
	for _, c := range []struct {
		name   string
		fields map[string]any
		want   func(*ca.Settings)
		err    string
	}{
		{name: "nothing", want: func(*ca.Settings) {}},
		{name: "both spellings", fields: map[string]any{"LeafCertTTL": "2h", "csr_max_per_second": 7.5}, want: func(s *ca.Settings) {
			s.LeafTTL, s.RequestsPerSecond, s.Chosen = 2*time.Hour, 7.5, ca.ChosenRequestsPerSecond
		}},
		{name: "nanoseconds, and numbers as texts", fields: map[string]any{"LeafCertTTL": float64(2 * time.Hour), "CSRMaxConcurrent": "3"}, want: func(s *ca.Settings) { s.LeafTTL, s.RequestsAtOnce, s.Chosen = 2*time.Hour, 3, ca.ChosenRequestsAtOnce }},
		{name: "RSA takes its own size", fields: map[string]any{"PrivateKeyType": "rsa"}, want: func(s *ca.Settings) { s.KeyType, s.KeyBits, s.Chosen = "rsa", 2048, ca.ChosenKeyType }},
		{name: "a long leaf takes intermediates along", fields: map[string]any{"LeafCertTTL": "8000h"}, want: func(s *ca.Settings) { s.LeafTTL, s.IntermediateTTL = 8000*time.Hour, 24000*time.Hour }},
		{name: "the rotation period of old", fields: map[string]any{"RotationPeriod": "2160h"}, want: func(*ca.Settings) {}},
		{name: "a leaf too short", fields: map[string]any{"LeafCertTTL": "59m"}, err: "leaf cert TTL must be greater or equal than 1h"},
		{name: "a leaf too long", fields: map[string]any{"LeafCertTTL": "8761h"}, err: "leaf cert TTL must be less"},
		{name: "an intermediate too short", fields: map[string]any{"LeafCertTTL": "72h", "IntermediateCertTTL": "215h"}, err: "(>=216h)"},
		{name: "a root too short", fields: map[string]any{"RootCertTTL": "8759h"}, err: "Root Cert TTL"},
		{name: "no duration", fields: map[string]any{"LeafCertTTL": "3 days"}, err: `LeafCertTTL: invalid duration "3 days"`},
		{name: "a duration of no type", fields: map[string]any{"LeafCertTTL": true}, err: "LeafCertTTL: must be a duration"},
		{name: "no key type", fields: map[string]any{"PrivateKeyType": "dsa"}, err: "'ec' or 'rsa'"},
		{name: "no key size", fields: map[string]any{"PrivateKeyBits": 255}, err: "EC private key bits"},
		{name: "a huge key size", fields: map[string]any{"PrivateKeyBits": 1e30}, err: "PrivateKeyBits: is out of range"},
		{name: "a negative rate is no limit", fields: map[string]any{"CSRMaxPerSecond": -1}, want: func(s *ca.Settings) { s.RequestsPerSecond, s.Chosen = 0, ca.ChosenRequestsPerSecond }},
		{name: "a rate that is not a number", fields: map[string]any{"CSRMaxPerSecond": "NaN"}, err: "CSRMaxPerSecond must be"},
		{name: "an unknown field", fields: map[string]any{"LeafTTL": "2h"}, want: func(*ca.Settings) {}},
		{name: "null", fields: map[string]any{"LeafCertTTL": nil, "PrivateKey": nil}, want: func(*ca.Settings) {}},
		{name: "a key that is no text", fields: map[string]any{"PrivateKey": []any{"s3cret"}}, err: "PrivateKey: must be a string, not a list"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := ca.ParseConfig(c.fields)
			switch {
			case c.err == "" && err != nil:
				t.Fatal(err)
			case c.err != "" && (!failure.Is(err, failure.Invalid) || !strings.Contains(err.Error(), c.err) || strings.Contains(err.Error(), "s3cret")):
				t.Fatalf("error %v, want %q", err, c.err)
			case c.err != "":
				return
			}
			want := newSettings(c.want)
			if want.Written = got.Settings.Written; got.Settings != want {
				t.Errorf("got %+v, want %+v", got.Settings, want)
			}
			back, err := ca.ParseConfig(got.Settings.Config())
			if err != nil || back.Settings != got.Settings {
				t.Errorf("what is shown reads as %+v, %v", back.Settings, err)
			}
		})
	}
}

func TestConfigReturnsWhatWasWritten(t *testing.T) {
	for _, c := range []struct {
		written, want string // want is "" if it equals written
		format        uint64
	}{
		{written: `{}`, format: 7},
		{written: `{"IntermediateCertTTL":"8760h","LeafCertTTL":"24h"}`, format: 7},
		{written: `{"CSRMaxConcurrent":"3","leaf_cert_ttl":"1440m","unknown":[1]}`, format: 7},
		{written: `{"LeafCertTTL":7200000000000,"PrivateKey":""}`, format: 7},
		{written: `{"LeafCertTTL":"2h","private_key":"secret"}`, want: `{"LeafCertTTL":"2h"}`, format: 7},
		{written: `{"PrivatKey":{"a":"-----BEGIN EC PRIVATE KEY-----"}}`, want: `{}`, format: 7},
		// What an older server returns can be written back during a rolling upgrade.
		{written: `{"IntermediateCertTTL":"8760h","LeafCertTTL":"72h","PrivateKeyBits":384,"RootCertTTL":"87600h"}`},
	} {
		var fields map[string]any
		if err := json.Unmarshal([]byte(c.written), &fields); err != nil {
			t.Fatal(err)
		}
		parsed, err := ca.ParseConfig(fields)
		if err != nil {
			t.Fatalf("%s: %v", c.written, err)
		}
		if c.want == "" {
			c.want = c.written
		}
		if got, _ := json.Marshal(parsed.Settings.Config()); string(got) != c.want {
			t.Errorf("%s: got %s, want %s", c.written, got, c.want)
		}
		if got := (&ca.Change{Settings: parsed.Settings}).RequiredFormat(); got != c.format {
			t.Errorf("%s: requires log format %d, want %d", c.written, got, c.format)
		}
	}
}

// TestSettingsOfAnEarlierVersion sends back settings that were stored without the information which
// of them an operator had set: none may change.
func TestSettingsOfAnEarlierVersion(t *testing.T) {
	stored := ca.DefaultSettings()
	stored.KeyType, stored.KeyBits, stored.RequestsPerSecond, stored.RequestsAtOnce = ca.KeyRSA, 4096, 0, 3
	back, err := ca.ParseConfig(stored.Config())
	if back.Settings.Chosen = 0; err != nil || back.Settings != stored {
		t.Errorf("got %+v, %v, want %+v", back.Settings, err, stored)
	}
}

func TestProviders(t *testing.T) {
	for name, want := range map[string]string{
		"consul": "", "": "", "x": `could not initialize provider: unknown CA provider "x"`, "vault": "is not supported",
	} {
		err := ca.CheckProvider(name)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q", name, err, want)
		}
	}
}
