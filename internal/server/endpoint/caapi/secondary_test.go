package caapi_test

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// border is the connection from a secondary datacenter to the primary one.
type border struct {
	primary *single
	away    atomic.Bool
	// difference is added to the times in responses.
	difference time.Duration
	// sent contains the bodies of all requests.
	sent locked
}

func (b *border) Do(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
	const text = failure.TextNoRemoteServer
	if b.away.Load() || !strings.Contains(r.RawQuery, "dc="+b.primary.setup.Datacenter) {
		return &httpapi.WireResponse{Status: 500, Body: []byte(text), Kind: uint8(failure.NoServer)}
	}
	_, _ = b.sent.Write(r.Body) // never fails
	r.Hops = 1
	resp := b.primary.mux.ServeWire(ctx, r)
	now := time.Now()
	resp.Body = bytes.ReplaceAll(resp.Body, []byte(now.Format(time.RFC3339Nano)), []byte(now.Add(b.difference).Format(time.RFC3339Nano)))
	return resp
}

// joined makes the datacenter dc2 a secondary one of b.primary.
func joined(b *border, token string) func(*setup) {
	return func(s *setup) {
		s.Datacenter, s.Primary = "dc2", "dc1"
		s.API, s.Token = client.New(inprocess.Transport(b.Do)), func() string { return token }
	}
}

// lead performs the duties of s until the returned function is called. It must be called in a bubble of
// synctest.
func (s *single) lead() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	go func() { done <- s.edge.Tasks[0].Run(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		if err := <-done; err != nil {
			s.t.Error(err)
		}
	}
}

// written returns the index of the last log entry.
func (s *single) written() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.index
}

// web is the identity of a service in the datacenter of s.
func (s *single) web() spiffe.ID {
	id := s.service("web")
	id.Datacenter = s.setup.Datacenter
	return id
}

// intermediateTTL is the validity of intermediate certificates in tests.
const intermediateTTL = 10 * time.Hour

// pair starts a primary and a secondary datacenter.
func pair(t *testing.T) (one, two *single, b *border, stop func()) {
	one = prepare(t, func(s *setup) {
		s.Initial.Settings.LeafTTL, s.Initial.Settings.IntermediateTTL = time.Hour, intermediateTTL
	})
	b = &border{primary: one}
	two = prepare(t, joined(b, ""))
	first, second := one.lead(), two.lead()
	return one, two, b, func() { second(); first() }
}

func TestSecondaryDatacenterSignsBelowTheRootOfThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := pair(t)
		defer stop()
		there, here := one.roots(), two.roots()
		if here.ActiveRootID != there.ActiveRootID || here.TrustDomain != there.TrustDomain || len(here.Roots) != 1 || len(here.Roots[0].IntermediateCerts) != 1 {
			t.Fatalf("roots %+v, want those of the primary datacenter %+v with an intermediate", here, there)
		}
		if err := verify(t, two.sign(two.web()), there.Roots[0].RootCert); err != nil {
			t.Errorf("a program of the primary datacenter does not accept a leaf of the secondary one: %v", err)
		}
		if root, signing, ok := caapi.Expiry(two.db, time.Now()); !ok || signing != intermediateTTL || root != 87600*time.Hour {
			t.Errorf("root valid for %v, intermediate for %v, %v", root, signing, ok)
		}
		before := two.written()
		time.Sleep(intermediateTTL / 3)
		synctest.Wait()
		if two.written() != before {
			t.Errorf("%d log entries without any difference", two.written()-before)
		}
		time.Sleep(intermediateTTL / 4)
		synctest.Wait()
		if renewed := two.roots(); renewed.ActiveRootID != here.ActiveRootID || renewed.Roots[0].IntermediateCerts[0] == here.Roots[0].IntermediateCerts[0] {
			t.Error("the intermediate was not renewed after half of its validity")
		}
	})
}

func TestRotationReachesSecondaryDatacenters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := pair(t)
		defer stop()
		old := two.sign(two.web())
		first := one.roots().Roots[0]
		one.put(`{"Provider":"consul","Rotate":true}`)
		time.Sleep(time.Second)
		synctest.Wait()
		list := two.roots()
		if list.ActiveRootID != one.roots().ActiveRootID || len(list.Roots) != 2 || list.Roots[1].ID != first.ID {
			t.Fatalf("roots %+v", list)
		}
		fresh := two.sign(two.web())
		for _, r := range list.Roots {
			if err := verify(t, fresh, r.RootCert); err != nil {
				t.Errorf("a program that trusts only %s: %v", r.ID, err)
			}
		}
		if err := verify(t, old, first.RootCert); err != nil {
			t.Errorf("a leaf from before the rotation: %v", err)
		}
		time.Sleep(146 * time.Hour) // leaves of the first root have expired: the secondary datacenter signs for 72 hours
		synctest.Wait()
		if list := two.roots(); len(list.Roots) != 1 || len(list.Roots[0].IntermediateCerts) != 1 {
			t.Errorf("roots after the first is no longer needed: %+v", list)
		}
	})
}

func TestSecondaryDatacenterWithoutThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, b, stop := pair(t)
		defer stop()
		b.away.Store(true)
		time.Sleep(time.Hour) // the blocking query ends
		synctest.Wait()
		if err := verify(t, two.sign(two.web()), one.roots().Roots[0].RootCert); err != nil {
			t.Error(err)
		}
		if log := two.log.String(); !strings.Contains(log, "cannot follow the root certificates") || !strings.Contains(log, "signing_until=") || strings.Count(log, "level=WARN") > 2 {
			t.Errorf("log:\n%s", log)
		}
		w := two.do("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Rotate":true}`, "")
		if w.Code != 500 || !strings.Contains(w.Body.String(), "the datacenter dc1 must sign another intermediate certificate") {
			t.Errorf("another intermediate without the primary datacenter: %d %s", w.Code, w.Body)
		}
		time.Sleep(intermediateTTL)
		synctest.Wait()
		if _, err := two.ask("", &caapi.SignRequest{CSR: request(t, two.web())}); !failure.Is(err, failure.Unavailable) || !strings.Contains(err.Error(), "the intermediate certificate expired at") {
			t.Errorf("signing with an expired intermediate: %v", err)
		}
		if !strings.Contains(two.log.String(), "the intermediate certificate has expired") {
			t.Error("the log does not contain that the intermediate has expired")
		}
		b.away.Store(false)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if err := verify(t, two.sign(two.web()), one.roots().Roots[0].RootCert); err != nil {
			t.Error(err)
		}
	})
}

func TestDatacenterWithARootOfItsOwnJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := prepare(t, nil)
		defer one.lead()()
		two := prepare(t, func(s *setup) { s.Datacenter = "dc2" })
		stop := two.lead()
		own, domain := two.roots().Roots[0], two.roots().TrustDomain
		old := two.sign(two.web())
		stop()
		b := &border{primary: one}
		joined(b, "")(&two.setup)
		two.restart()
		defer two.lead()()
		list := two.roots()
		if len(list.Roots) != 2 || list.ActiveRootID != one.roots().ActiveRootID || list.TrustDomain != one.roots().TrustDomain || list.Roots[1].ID != own.ID {
			t.Fatalf("roots %+v", list)
		}
		if got := list.Roots[1].ExternalTrustDomain; got+".consul" != domain {
			t.Errorf("trust domain of the old root: %s, want %s", got, domain)
		}
		fresh := two.sign(two.web())
		for _, r := range list.Roots {
			if err := verify(t, fresh, r.RootCert); err != nil {
				t.Errorf("a program that trusts only %s: %v", r.ID, err)
			}
		}
		if err := verify(t, old, own.RootCert); err != nil {
			t.Error(err)
		}
		before := two.written()
		time.Sleep(time.Hour)
		synctest.Wait()
		if two.written() != before {
			t.Errorf("%d log entries without any difference", two.written()-before)
		}
		time.Sleep(146 * time.Hour)
		synctest.Wait()
		if list := two.roots(); len(list.Roots) != 1 || len(list.Roots[0].IntermediateCerts) != 1 {
			t.Errorf("roots after the old one is no longer needed: %+v", list)
		}
	})
}

// TestSecondaryDatacenterBecomesThePrimary also lets the former primary datacenter return as a secondary one.
func TestSecondaryDatacenterBecomesThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := pair(t)
		old := two.sign(two.web())
		stop()
		first := one.roots().Roots[0]
		two.setup.Primary = "dc2"
		two.restart()
		defer two.lead()()
		list := two.roots()
		if len(list.Roots) != 2 || list.ActiveRootID == first.ID || list.TrustDomain != one.roots().TrustDomain {
			t.Fatalf("roots %+v", list)
		}
		if err := verify(t, old, first.RootCert); err != nil {
			t.Error(err)
		}
		b := &border{primary: two}
		joined(b, "")(&one.setup)
		one.setup.Datacenter, one.setup.Primary = "dc1", "dc2"
		one.restart()
		defer one.lead()()
		for _, s := range []*single{two, one} {
			if got := s.roots().ActiveRootID; got != list.ActiveRootID {
				t.Fatalf("%s: active root %s, want %s", s.setup.Datacenter, got, list.ActiveRootID)
			}
			fresh := s.sign(s.web())
			for _, r := range list.Roots {
				if err := verify(t, fresh, r.RootCert); err != nil {
					t.Errorf("%s: a program that trusts only %s: %v", s.setup.Datacenter, r.ID, err)
				}
			}
		}
	})
}

func TestSettingsOfASecondaryDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := pair(t)
		defer stop()
		before := two.roots().Roots[0]
		two.put(`{"Provider":"consul","Config":{"LeafCertTTL":"2h"}}`)
		if two.roots().Roots[0].IntermediateCerts[0] != before.IntermediateCerts[0] {
			t.Error("other validity periods have renewed the intermediate")
		}
		two.put(`{"Provider":"consul","Config":{"LeafCertTTL":"2h","PrivateKeyBits":384}}`)
		if list := two.roots(); list.ActiveRootID != before.ID || list.Roots[0].IntermediateCerts[0] == before.IntermediateCerts[0] {
			t.Errorf("roots after another type of key: %+v", list)
		}
		if signed := two.sign(two.web()); time.Until(signed.ValidBefore) > 2*time.Hour || verify(t, signed, one.roots().Roots[0].RootCert) != nil {
			t.Errorf("leaf %+v", signed)
		}
		w := two.do("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Config":{"RootCert":"x","PrivateKey":"y"}}`, "")
		if w.Code != 500 || w.Body.String() != "RootCert can only be set in the primary datacenter dc1" {
			t.Errorf("a root for a secondary datacenter: %d %s", w.Code, w.Body)
		}
	})
}

// TestKeyOfTheIntermediateStaysInItsDatacenter searches everything that leaves the datacenter, its responses and its log.
func TestKeyOfTheIntermediateStaysInItsDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, b, stop := pair(t)
		defer stop()
		two.put(`{"Provider":"consul","Rotate":true}`)
		b.away.Store(true)
		two.do("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Rotate":true}`, "")
		time.Sleep(time.Hour)
		synctest.Wait()
		tx, _ := two.db.Read()
		key, err := ca.SigningKey(tx)
		if err != nil {
			t.Fatal(err)
		}
		secret := strings.Split(key.PEM, "\n")[1]
		seen := two.log.String() + one.log.String() + b.sent.String()
		for _, path := range []string{"roots", "configuration"} {
			seen += two.do("GET", "/v1/connect/ca/"+path, "", "").Body.String()
		}
		if len(secret) < 60 || !strings.Contains(seen, "BEGIN CERTIFICATE REQUEST") || strings.Contains(seen, secret) || strings.Contains(seen, "PRIVATE KEY-") {
			t.Errorf("the key %q is in:\n%s", secret, seen)
		}
	})
}

func TestWhoGetsAnIntermediate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := prepare(t, func(s *setup) { s.Authz = only{} })
		defer one.lead()()
		b := &border{primary: one}
		two := prepare(t, joined(b, "operator"))
		two.setup.Authz = one.setup.Authz
		two.restart()
		defer two.lead()()
		for _, c := range []struct {
			name   string
			change func(*setup)
			log    string // "" if the datacenter gets one
		}{
			{"without a replication token", joined(b, ""), "give the servers a replication token with operator"},
			{"with a replication token", joined(b, "operator"), ""},
			{"from a datacenter that is none", func(s *setup) {
				joined(&border{primary: two}, "operator")(s)
				s.Datacenter, s.Primary = "dc3", "dc2"
			}, "dc2 is not the primary datacenter: its primary_datacenter is dc1"},
		} {
			s := prepare(t, c.change)
			stop := s.lead()
			time.Sleep(time.Minute)
			synctest.Wait()
			stop()
			if got := s.roots().ActiveRootID == one.roots().ActiveRootID; got != (c.log == "") || !strings.Contains(s.log.String(), c.log) {
				t.Errorf("%s: an intermediate: %v, log:\n%s", c.name, got, s.log.String())
			}
		}
	})
}

func TestClockBehindThatOfThePrimaryDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "11111111-2222-3333-4444-555555555555"
		key, text, err := signer.NewKey(ca.KeyEC, 256)
		if err != nil {
			t.Fatal(err)
		}
		root, err := signer.NewRoot(id, key, 1, time.Now().Add(time.Hour), 90000*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		one := prepare(t, nil)
		first := &ca.Install{Root: *root, Key: text, Settings: ca.DefaultSettings(), ClusterID: id}
		first.Settings.RootCert = root.Cert // or the primary datacenter would replace it
		if _, err := one.Apply(t.Context(), ca.TypeInstall, first); err != nil {
			t.Fatal(err)
		}
		defer one.lead()()
		two := prepare(t, joined(&border{primary: one}, ""))
		defer two.lead()()
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(two.roots().Roots) != 0 || !strings.Contains(two.log.String(), "it is not valid before") || !strings.Contains(two.log.String(), "compare the clocks") {
			t.Errorf("roots %+v, log:\n%s", two.roots(), two.log.String())
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if err := verify(t, two.sign(two.web()), root.Cert); err != nil {
			t.Error(err)
		}
	})
}

// TestDifferentClocksAreReported changes the time in the responses of the primary datacenter.
func TestDifferentClocksAreReported(t *testing.T) {
	for difference, want := range map[time.Duration]string{time.Hour: "ahead=-1h0m0s", -time.Hour: "ahead=1h0m0s", 30 * time.Second: ""} {
		synctest.Test(t, func(t *testing.T) {
			one := prepare(t, nil)
			defer one.lead()()
			two := prepare(t, joined(&border{primary: one, difference: difference}, ""))
			defer two.lead()()
			if log := two.log.String(); !strings.Contains(log, want) || strings.Contains(log, "differs from that of the primary") != (want != "") {
				t.Errorf("difference %v: log:\n%s", difference, log)
			}
			if err := verify(t, two.sign(two.web()), one.roots().Roots[0].RootCert); err != nil {
				t.Error(err)
			}
		})
	}
}

// ahead is how far the clocks ran ahead once.
const ahead = 400 * 24 * time.Hour

// TestCertificatesFromTheFutureAreReplaced carries the state from one bubble to a second, whose clock begins earlier.
func TestCertificatesFromTheFutureAreReplaced(t *testing.T) {
	for name, rootAge := range map[string]time.Duration{"the intermediate": ahead, "the root as well": 0} {
		t.Run(name, func(t *testing.T) {
			var states [2][]byte
			var root string
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(ahead - rootAge)
				one := prepare(t, nil)
				one.lead()()
				time.Sleep(rootAge)
				two := prepare(t, joined(&border{primary: one}, ""))
				two.lead()()
				states, root = [2][]byte{storetest.Dump(t, one.db), storetest.Dump(t, two.db)}, one.roots().ActiveRootID
			})
			synctest.Test(t, func(t *testing.T) {
				one := prepare(t, nil)
				two := prepare(t, joined(&border{primary: one}, ""))
				for i, s := range []*single{one, two} {
					if err := s.db.Load(bytes.NewReader(states[i])); err != nil {
						t.Fatal(err)
					}
					s.index = 100
				}
				if _, err := two.ask("", &caapi.SignRequest{CSR: request(t, two.web())}); !failure.Is(err, failure.Unavailable) {
					t.Errorf("signing with an intermediate that is not valid yet: %v, want Unavailable", err)
				}
				defer one.lead()()
				defer two.lead()()
				there := one.roots()
				if rotated := there.ActiveRootID != root; rotated != (rootAge == 0) {
					t.Errorf("the root was rotated: %v", rotated)
				}
				for _, s := range []*single{one, two} {
					if err := verify(t, s.sign(s.web()), there.Roots[0].RootCert); err != nil {
						t.Errorf("%s: %v", s.setup.Datacenter, err)
					}
				}
				if left, _, _ := caapi.Expiry(one.db, time.Now()); rootAge == 0 && left < ahead+ca.DefaultSettings().RootTTL {
					t.Errorf("the new root is valid for %v, which is not as long as the old one", left)
				}
			})
		})
	}
}
