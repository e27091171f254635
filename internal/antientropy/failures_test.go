package antientropy_test

import (
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/checks"
	"github.com/ctl-sh/ctl/internal/local"
)

// TestAgentTokenOnlyDeregistersAndReportsFailures deletes the token of a registration.
func TestAgentTokenOnlyDeregistersAndReportsFailures(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		report := func(status string) {
			t.Helper()
			if err := w.state.UpdateTTL("service:web", status, "it is "+status); err != nil {
				t.Fatal(err)
			}
		}
		w.register(t, `{"name":"web","token":"job","check":{"ttl":"10h","status":"passing"}}`)
		w.expect(t, "register node", "register web service:web")
		w.catalog.set(func() { w.catalog.deleted = "job" })

		w.register(t, `{"name":"web","port":1,"token":"job","check":{"ttl":"10h","notes":"new"}}`)
		w.register(t, `{"name":"other","token":"job","check":{"ttl":"10h"}}`)
		w.expect(t)

		report(checks.Critical)
		w.expect(t, "register service:web")
		if c := w.catalog.checks["service:web"]; c.Status != checks.Critical || c.Output != "it is critical" || c.Notes != "" {
			t.Errorf("the catalog has %+v, want only a new status and output", c)
		}
		report(checks.Warning)
		w.expect(t)
		report(checks.Passing)
		time.Sleep(5 * time.Minute)
		w.expect(t)

		if err := w.state.DeregisterService("web", nil); err != nil {
			t.Fatal(err)
		}
		w.expect(t, "deregister web")
	})
}

func TestAgentTokenReportsNoFailureOfAnotherService(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		w.catalog.set(func() {
			w.catalog.deleted = "job"
			w.catalog.checks["c"] = &local.Check{CheckID: "c", ServiceID: "1", ServiceName: "db", Status: checks.Passing}
		})
		w.register(t, `{"id":"1","name":"web","token":"job","check":{"checkid":"c","ttl":"10h"}}`)
		w.expect(t)
	})
}
