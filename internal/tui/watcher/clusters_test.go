package watcher_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

const peering = `{"Name":"east","State":"ACTIVE","StreamStatus":{"ImportedServices":["web","db"],"ExportedServices":["api"]}}`

// TestPeerings reads the peerings and an imported service. The agent changes both, denies access, and then responds
// again.
func TestPeerings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := func(status string) string {
			return `[{"Node":{"Node":"n7"},"Service":{"ID":"web-1","Service":"web"},"Checks":[{"CheckID":"all","Status":"` + status + `"}]}]`
		}
		a := &fakeAgent{responses: map[string]string{"/v1/peerings": "[" + peering + `,{"Name":"able","State":"PENDING"}]`, "/v1/health/service/web": web("passing")}}
		s, stop := startWatcher(t, a)
		defer stop()
		open := func(service string) {
			s.SetInterest(source.Interest{Sections: source.SectionPeerings, Imported: service})
			time.Sleep(3 * time.Second)
		}
		open("east/web")
		p := s.Current().Peerings
		if p.Phase != source.Ready || len(p.Rows) != 2 || p.Rows[0].Name != "able" || strings.Join(p.Rows[1].Imported, " ") != "db web" || strings.Join(p.Rows[1].Exported, " ") != "api" {
			t.Errorf("phase %v, rows %+v", p.Phase, p.Rows)
		}
		health := func(want string) {
			t.Helper()
			if p := s.Current().Peerings.Service; p.Of != "east/web" || p.Phase != source.Ready || len(p.Rows) != 1 || p.Rows[0].Health != want {
				t.Errorf("service %+v, want one instance that is %s", p, want)
			}
		}
		health(api.Passing)

		open("")
		version := s.Current().Peerings.Version
		time.Sleep(time.Minute)
		if now := s.Current().Peerings; len(now.Service.Rows) != 0 || now.Version != version {
			t.Errorf("after the service was closed: version %d, was %d, service %+v", now.Version, version, now.Service)
		}

		a.set(func(a *fakeAgent) {
			a.responses["/v1/peerings"] = "[" + strings.Replace(peering, "ACTIVE", "FAILING", 1) + "]"
			a.responses["/v1/health/service/web"] = web("critical")
		})
		open("east/web")
		time.Sleep(10 * time.Second)
		if p := s.Current().Peerings; len(p.Rows) != 1 || p.Rows[0].State != "FAILING" {
			t.Errorf("rows %+v after a change", p.Rows)
		}
		health(api.Critical)

		a.set(func(a *fakeAgent) { a.deny = true; delete(a.responses, "/v1/peerings") })
		time.Sleep(20 * time.Second)
		if p := s.Current().Peerings; p.Phase != source.Failed || p.Problem == nil || p.Problem.Kind != source.Denied || len(p.Rows) != 1 {
			t.Errorf("phase %v, problem %+v without the right", p.Phase, p.Problem)
		}
		a.set(func(a *fakeAgent) { a.responses["/v1/peerings"] = "[" + peering + "]" })
		time.Sleep(20 * time.Second)
		if p := s.Current().Peerings; p.Phase != source.Ready || p.Rows[0].State != "ACTIVE" {
			t.Errorf("phase %v, rows %+v with the right", p.Phase, p.Rows)
		}
	})
}

// TestDatacenters reads the datacenters of an agent that does not know their states at first.
func TestDatacenters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{responses: map[string]string{"/v1/catalog/datacenters": `["dc1","dc2"]`}}
		s, stop := startWatcher(t, a)
		defer stop()
		s.SetInterest(source.Interest{Sections: source.SectionDatacenters})
		time.Sleep(3 * time.Second)
		if d := s.Current().Datacenters; d.Phase != source.Ready || !d.Complete || len(d.Names) != 2 || len(d.States) != 0 {
			t.Errorf("datacenters %+v", d)
		}
		a.set(func(a *fakeAgent) { a.responses["/v1/ctl/datacenters"] = `[{"Name":"dc2","Leader":"s1"}]` })
		time.Sleep(10 * time.Second)
		if d := s.Current().Datacenters; d.States["dc2"] == nil || d.States["dc2"].Leader != "s1" {
			t.Errorf("datacenters %+v", d)
		}

		// The page is closed while the states are read again: the known ones remain.
		a.set(func(a *fakeAgent) { a.hangingPath = "/v1/ctl/datacenters" })
		time.Sleep(8 * time.Second) // the next read has begun
		s.SetInterest(source.Interest{})
		time.Sleep(time.Second)
		s.SetInterest(source.Interest{Sections: source.SectionDatacenters})
		time.Sleep(time.Second)
		if d := s.Current().Datacenters; d.States["dc2"] == nil {
			t.Errorf("datacenters %+v after the page was closed during a request", d)
		}

		s.SetInterest(source.Interest{})
		time.Sleep(time.Second)
		a.set(func(a *fakeAgent) { delete(a.responses, "/v1/catalog/datacenters") })
		s.SetInterest(source.Interest{Sections: source.SectionDatacenters})
		time.Sleep(time.Second)
		if d := s.Current().Datacenters; d.Phase != source.Unsupported {
			t.Errorf("phase %v of an agent without datacenters", d.Phase)
		}
	})
}
