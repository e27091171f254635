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

// wanLink is the connection from a secondary datacenter to the primary.
type wanLink struct {
	primary     *testServer
	unreachable atomic.Bool
	// clockSkew is added to the times in responses.
	clockSkew time.Duration
	// sent contains the bodies of all requests.
	sent syncBuffer
}

func (b *wanLink) Do(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
	const text = failure.TextNoRemoteServer
	if b.unreachable.Load() || !strings.Contains(r.RawQuery, "dc="+b.primary.setup.Datacenter) {
		return &httpapi.WireResponse{Status: 500, Body: []byte(text), Kind: uint8(failure.NoServer)}
	}
	_, _ = b.sent.Write(r.Body) // never fails
	r.Hops = 1
	resp := b.primary.mux.ServeWire(ctx, r)
	now := time.Now()
	resp.Body = bytes.ReplaceAll(resp.Body, []byte(now.Format(time.RFC3339Nano)), []byte(now.Add(b.clockSkew).Format(time.RFC3339Nano)))
	return resp
}

// asSecondary makes dc2 a secondary datacenter of b.primary.
func asSecondary(b *wanLink, token string) func(*setup) {
	return func(s *setup) {
		s.Datacenter, s.Primary = "dc2", "dc1"
		s.API, s.Token = client.New(inprocess.Transport(b.Do)), func() string { return token }
	}
}

// startLeaderTask runs the leader task until stop is called. It must be called in a synctest bubble.
func (s *testServer) startLeaderTask() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	go func() { done <- s.endpoint.Tasks[0].Run(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		if err := <-done; err != nil {
			s.t.Error(err)
		}
	}
}

// lastIndex returns the index of the last log entry.
func (s *testServer) lastIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.index
}

// webServiceID returns the identity of the service web in the server's datacenter.
func (s *testServer) webServiceID() spiffe.ID {
	id := s.serviceID("web")
	id.Datacenter = s.setup.Datacenter
	return id
}

// intermediateTTL is the validity of intermediate certificates in tests.
const intermediateTTL = 10 * time.Hour

// startFederation starts a primary and a secondary datacenter.
func startFederation(t *testing.T) (one, two *testServer, b *wanLink, stop func()) {
	one = newTestServer(t, func(s *setup) {
		s.Initial.Settings.LeafTTL, s.Initial.Settings.IntermediateTTL = time.Hour, intermediateTTL
	})
	b = &wanLink{primary: one}
	two = newTestServer(t, asSecondary(b, ""))
	first, second := one.startLeaderTask(), two.startLeaderTask()
	return one, two, b, func() { second(); first() }
}

func TestSecondarySignsUnderPrimaryRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := startFederation(t)
		defer stop()
		there, here := one.listRoots(), two.listRoots()
		if here.ActiveRootID != there.ActiveRootID || here.TrustDomain != there.TrustDomain || len(here.Roots) != 1 || len(here.Roots[0].IntermediateCerts) != 1 {
			t.Fatalf("roots %+v, want those of the primary datacenter %+v with an intermediate", here, there)
		}
		if err := verifyLeaf(t, two.mustSign(two.webServiceID()), there.Roots[0].RootCert); err != nil {
			t.Errorf("a program of the primary datacenter does not accept a leaf of the secondary one: %v", err)
		}
		if root, signing, ok := caapi.TimeUntilExpiry(two.db, time.Now()); !ok || signing != intermediateTTL || root != 87600*time.Hour {
			t.Errorf("root valid for %v, intermediate for %v, %v", root, signing, ok)
		}
		before := two.lastIndex()
		time.Sleep(intermediateTTL / 3)
		synctest.Wait()
		if two.lastIndex() != before {
			t.Errorf("%d log entries without any difference", two.lastIndex()-before)
		}
		time.Sleep(intermediateTTL / 4)
		synctest.Wait()
		if renewed := two.listRoots(); renewed.ActiveRootID != here.ActiveRootID || renewed.Roots[0].IntermediateCerts[0] == here.Roots[0].IntermediateCerts[0] {
			t.Error("the intermediate was not renewed after half of its validity")
		}
	})
}

func TestRotationReachesSecondaryDatacenters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := startFederation(t)
		defer stop()
		old := two.mustSign(two.webServiceID())
		first := one.listRoots().Roots[0]
		one.putConfiguration(`{"Provider":"consul","Rotate":true}`)
		time.Sleep(time.Second)
		synctest.Wait()
		list := two.listRoots()
		if list.ActiveRootID != one.listRoots().ActiveRootID || len(list.Roots) != 2 || list.Roots[1].ID != first.ID {
			t.Fatalf("roots %+v", list)
		}
		fresh := two.mustSign(two.webServiceID())
		for _, r := range list.Roots {
			if err := verifyLeaf(t, fresh, r.RootCert); err != nil {
				t.Errorf("a program that trusts only %s: %v", r.ID, err)
			}
		}
		if err := verifyLeaf(t, old, first.RootCert); err != nil {
			t.Errorf("a leaf from before the rotation: %v", err)
		}
		time.Sleep(146 * time.Hour) // the first root's leaves have expired: the secondary datacenter signs for 72 hours
		synctest.Wait()
		if list := two.listRoots(); len(list.Roots) != 1 || len(list.Roots[0].IntermediateCerts) != 1 {
			t.Errorf("roots after the first is no longer needed: %+v", list)
		}
	})
}

func TestSecondaryDatacenterWithoutThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, b, stop := startFederation(t)
		defer stop()
		b.unreachable.Store(true)
		time.Sleep(time.Hour) // the blocking query times out
		synctest.Wait()
		if err := verifyLeaf(t, two.mustSign(two.webServiceID()), one.listRoots().Roots[0].RootCert); err != nil {
			t.Error(err)
		}
		if log := two.log.String(); !strings.Contains(log, "failed to replicate root certificates") || !strings.Contains(log, "signing_until=") || strings.Count(log, "level=WARN") > 2 {
			t.Errorf("log:\n%s", log)
		}
		w := two.doRequest("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Rotate":true}`, "")
		if w.Code != 500 || !strings.Contains(w.Body.String(), "cannot get a new intermediate certificate from datacenter dc1") {
			t.Errorf("another intermediate without the primary datacenter: %d %s", w.Code, w.Body)
		}
		time.Sleep(intermediateTTL)
		synctest.Wait()
		if _, err := two.requestCertificate("", &caapi.SignRequest{CSR: newCSR(t, two.webServiceID())}); !failure.Is(err, failure.Unavailable) || !strings.Contains(err.Error(), "the intermediate certificate expired at") {
			t.Errorf("signing with an expired intermediate: %v", err)
		}
		if !strings.Contains(two.log.String(), "failed to renew the expired intermediate certificate") {
			t.Error("the log does not contain that the intermediate has expired")
		}
		b.unreachable.Store(false)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if err := verifyLeaf(t, two.mustSign(two.webServiceID()), one.listRoots().Roots[0].RootCert); err != nil {
			t.Error(err)
		}
	})
}

func TestDatacenterWithOwnRootJoinsFederation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := newTestServer(t, nil)
		defer one.startLeaderTask()()
		two := newTestServer(t, func(s *setup) { s.Datacenter = "dc2" })
		stop := two.startLeaderTask()
		own, domain := two.listRoots().Roots[0], two.listRoots().TrustDomain
		old := two.mustSign(two.webServiceID())
		stop()
		b := &wanLink{primary: one}
		asSecondary(b, "")(&two.setup)
		two.restart()
		defer two.startLeaderTask()()
		list := two.listRoots()
		if len(list.Roots) != 2 || list.ActiveRootID != one.listRoots().ActiveRootID || list.TrustDomain != one.listRoots().TrustDomain || list.Roots[1].ID != own.ID {
			t.Fatalf("roots %+v", list)
		}
		if got := list.Roots[1].ExternalTrustDomain; got+".consul" != domain {
			t.Errorf("trust domain of the old root: %s, want %s", got, domain)
		}
		fresh := two.mustSign(two.webServiceID())
		for _, r := range list.Roots {
			if err := verifyLeaf(t, fresh, r.RootCert); err != nil {
				t.Errorf("a program that trusts only %s: %v", r.ID, err)
			}
		}
		if err := verifyLeaf(t, old, own.RootCert); err != nil {
			t.Error(err)
		}
		before := two.lastIndex()
		time.Sleep(time.Hour)
		synctest.Wait()
		if two.lastIndex() != before {
			t.Errorf("%d log entries without any difference", two.lastIndex()-before)
		}
		time.Sleep(146 * time.Hour)
		synctest.Wait()
		if list := two.listRoots(); len(list.Roots) != 1 || len(list.Roots[0].IntermediateCerts) != 1 {
			t.Errorf("roots after the old one is no longer needed: %+v", list)
		}
	})
}

// TestSecondaryDatacenterBecomesThePrimary also brings the former primary back as a secondary.
func TestSecondaryDatacenterBecomesThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := startFederation(t)
		old := two.mustSign(two.webServiceID())
		stop()
		first := one.listRoots().Roots[0]
		two.setup.Primary = "dc2"
		two.restart()
		defer two.startLeaderTask()()
		list := two.listRoots()
		if len(list.Roots) != 2 || list.ActiveRootID == first.ID || list.TrustDomain != one.listRoots().TrustDomain {
			t.Fatalf("roots %+v", list)
		}
		if err := verifyLeaf(t, old, first.RootCert); err != nil {
			t.Error(err)
		}
		b := &wanLink{primary: two}
		asSecondary(b, "")(&one.setup)
		one.setup.Datacenter, one.setup.Primary = "dc1", "dc2"
		one.restart()
		defer one.startLeaderTask()()
		for _, s := range []*testServer{two, one} {
			if got := s.listRoots().ActiveRootID; got != list.ActiveRootID {
				t.Fatalf("%s: active root %s, want %s", s.setup.Datacenter, got, list.ActiveRootID)
			}
			fresh := s.mustSign(s.webServiceID())
			for _, r := range list.Roots {
				if err := verifyLeaf(t, fresh, r.RootCert); err != nil {
					t.Errorf("%s: a program that trusts only %s: %v", s.setup.Datacenter, r.ID, err)
				}
			}
		}
	})
}

func TestSecondaryConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _, stop := startFederation(t)
		defer stop()
		before := two.listRoots().Roots[0]
		two.putConfiguration(`{"Provider":"consul","Config":{"LeafCertTTL":"2h"}}`)
		if two.listRoots().Roots[0].IntermediateCerts[0] != before.IntermediateCerts[0] {
			t.Error("other validity periods have renewed the intermediate")
		}
		two.putConfiguration(`{"Provider":"consul","Config":{"LeafCertTTL":"2h","PrivateKeyBits":384}}`)
		if list := two.listRoots(); list.ActiveRootID != before.ID || list.Roots[0].IntermediateCerts[0] == before.IntermediateCerts[0] {
			t.Errorf("roots after another type of key: %+v", list)
		}
		if signed := two.mustSign(two.webServiceID()); time.Until(signed.ValidBefore) > 2*time.Hour || verifyLeaf(t, signed, one.listRoots().Roots[0].RootCert) != nil {
			t.Errorf("leaf %+v", signed)
		}
		w := two.doRequest("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Config":{"RootCert":"x","PrivateKey":"y"}}`, "")
		if w.Code != 500 || w.Body.String() != "RootCert and PrivateKey can only be set in the primary datacenter dc1" {
			t.Errorf("a root for a secondary datacenter: %d %s", w.Code, w.Body)
		}
	})
}

// TestIntermediateKeyStaysInDatacenter searches everything that leaves the datacenter, its responses and its log.
func TestIntermediateKeyStaysInDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, b, stop := startFederation(t)
		defer stop()
		two.putConfiguration(`{"Provider":"consul","Rotate":true}`)
		b.unreachable.Store(true)
		two.doRequest("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Rotate":true}`, "")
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
			seen += two.doRequest("GET", "/v1/connect/ca/"+path, "", "").Body.String()
		}
		if len(secret) < 60 || !strings.Contains(seen, "BEGIN CERTIFICATE REQUEST") || strings.Contains(seen, secret) || strings.Contains(seen, "PRIVATE KEY-") {
			t.Errorf("the key %q is in:\n%s", secret, seen)
		}
	})
}

func TestIntermediateSigningAuthorization(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := newTestServer(t, func(s *setup) { s.Authz = singlePermission{} })
		defer one.startLeaderTask()()
		b := &wanLink{primary: one}
		two := newTestServer(t, asSecondary(b, "operator"))
		two.setup.Authz = one.setup.Authz
		two.restart()
		defer two.startLeaderTask()()
		for _, c := range []struct {
			name   string
			change func(*setup)
			log    string // "" if the datacenter gets one
		}{
			{"without a replication token", asSecondary(b, ""), "set acl.tokens.replication on the servers to a token with operator"},
			{"with a replication token", asSecondary(b, "operator"), ""},
			{"from a datacenter that is none", func(s *setup) {
				asSecondary(&wanLink{primary: two}, "operator")(s)
				s.Datacenter, s.Primary = "dc3", "dc2"
			}, "dc2 is not the primary datacenter (its primary_datacenter is dc1)"},
		} {
			s := newTestServer(t, c.change)
			stop := s.startLeaderTask()
			time.Sleep(time.Minute)
			synctest.Wait()
			stop()
			if got := s.listRoots().ActiveRootID == one.listRoots().ActiveRootID; got != (c.log == "") || !strings.Contains(s.log.String(), c.log) {
				t.Errorf("%s: an intermediate: %v, log:\n%s", c.name, got, s.log.String())
			}
		}
	})
}

func TestClockBehindPrimary(t *testing.T) {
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
		one := newTestServer(t, nil)
		first := &ca.InstallRoot{Root: *root, Key: text, Settings: ca.DefaultSettings(), ClusterID: id}
		first.Settings.RootCert = root.Cert // or the primary datacenter would replace it
		if _, err := one.Apply(t.Context(), ca.TypeInstallRoot, first); err != nil {
			t.Fatal(err)
		}
		defer one.startLeaderTask()()
		two := newTestServer(t, asSecondary(&wanLink{primary: one}, ""))
		defer two.startLeaderTask()()
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(two.listRoots().Roots) != 0 || !strings.Contains(two.log.String(), "certificate is not valid before") || !strings.Contains(two.log.String(), "check for clock skew") {
			t.Errorf("roots %+v, log:\n%s", two.listRoots(), two.log.String())
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if err := verifyLeaf(t, two.mustSign(two.webServiceID()), root.Cert); err != nil {
			t.Error(err)
		}
	})
}

// TestClockSkewIsLogged shifts the time in the primary datacenter's responses.
func TestClockSkewIsLogged(t *testing.T) {
	for skew, want := range map[time.Duration]string{time.Hour: "ahead=-1h0m0s", -time.Hour: "ahead=1h0m0s", 30 * time.Second: ""} {
		synctest.Test(t, func(t *testing.T) {
			one := newTestServer(t, nil)
			defer one.startLeaderTask()()
			two := newTestServer(t, asSecondary(&wanLink{primary: one, clockSkew: skew}, ""))
			defer two.startLeaderTask()()
			if log := two.log.String(); !strings.Contains(log, want) || strings.Contains(log, "clock skew detected") != (want != "") {
				t.Errorf("difference %v: log:\n%s", skew, log)
			}
			if err := verifyLeaf(t, two.mustSign(two.webServiceID()), one.listRoots().Roots[0].RootCert); err != nil {
				t.Error(err)
			}
		})
	}
}

// pastClockSkew is how far the clocks once ran ahead.
const pastClockSkew = 400 * 24 * time.Hour

// TestCertificatesFromTheFutureAreReplaced carries the state from one synctest bubble to a second, whose clock is
// behind.
func TestCertificatesFromTheFutureAreReplaced(t *testing.T) {
	for name, rootAge := range map[string]time.Duration{"the intermediate": pastClockSkew, "the root as well": 0} {
		t.Run(name, func(t *testing.T) {
			var states [2][]byte
			var root string
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(pastClockSkew - rootAge)
				one := newTestServer(t, nil)
				one.startLeaderTask()()
				time.Sleep(rootAge)
				two := newTestServer(t, asSecondary(&wanLink{primary: one}, ""))
				two.startLeaderTask()()
				states, root = [2][]byte{storetest.Dump(t, one.db), storetest.Dump(t, two.db)}, one.listRoots().ActiveRootID
			})
			synctest.Test(t, func(t *testing.T) {
				one := newTestServer(t, nil)
				two := newTestServer(t, asSecondary(&wanLink{primary: one}, ""))
				for i, s := range []*testServer{one, two} {
					if err := s.db.Load(bytes.NewReader(states[i])); err != nil {
						t.Fatal(err)
					}
					s.index = 100
				}
				if _, err := two.requestCertificate("", &caapi.SignRequest{CSR: newCSR(t, two.webServiceID())}); !failure.Is(err, failure.Unavailable) {
					t.Errorf("signing with an intermediate that is not valid yet: %v, want Unavailable", err)
				}
				defer one.startLeaderTask()()
				defer two.startLeaderTask()()
				there := one.listRoots()
				if rotated := there.ActiveRootID != root; rotated != (rootAge == 0) {
					t.Errorf("the root was rotated: %v", rotated)
				}
				for _, s := range []*testServer{one, two} {
					if err := verifyLeaf(t, s.mustSign(s.webServiceID()), there.Roots[0].RootCert); err != nil {
						t.Errorf("%s: %v", s.setup.Datacenter, err)
					}
				}
				if left, _, _ := caapi.TimeUntilExpiry(one.db, time.Now()); rootAge == 0 && left < pastClockSkew+ca.DefaultSettings().RootTTL {
					t.Errorf("the new root is valid for %v, which is not as long as the old one", left)
				}
			})
		})
	}
}
