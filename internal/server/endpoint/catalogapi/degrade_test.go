package catalogapi_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// noDegradeApplier simulates a cluster in which some servers do not support TypeDegradeCheck.
type noDegradeApplier struct{ endpoint.Applier }

func (b noDegradeApplier) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if typ == catalog.TypeDegradeCheck {
		return nil, failure.New(failure.Unsupported, "upgrade the servers")
	}
	return b.Applier.Apply(ctx, typ, body)
}

func TestNodeWriteOnlyDegradesChecks(t *testing.T) {
	t.Parallel()
	const (
		nodeWrite = `node "n1" { policy = "write" }`
		check     = `"Node":"n1","CheckID":"c","ServiceID":"x","ServiceName":"secret"`
	)
	for _, tt := range []struct {
		name, rules, query, fields string
		code                       int
		want                       string
	}{
		{"worse", nodeWrite, "", check + `,"Status":"critical"`, 200, "critical new"},
		{"the same status", nodeWrite, "", check + `,"Status":"warning"`, 200, "warning old"},
		{"better", nodeWrite, "", check + `,"Status":"passing"`, 400, "warning old"},
		{"an unknown status", nodeWrite, "", check + `,"Status":"fine"`, 400, "warning old"},
		{"another service name", nodeWrite, "", check + `,"ServiceName":"web","Status":"critical"`, 200, "warning old"},
		{"another instance", nodeWrite, "", check + `,"ServiceID":"web","Status":"critical"`, 200, "warning old"},
		{"a missing check", nodeWrite, "", check + `,"CheckID":"none","Status":"critical"`, 200, "warning old"},
		{"a zero byte", nodeWrite, "", check + `,"CheckID":"c\u0000","Status":"critical"`, 200, "warning old"},
		{"no node", nodeWrite, "", `"CheckID":"c","Status":"critical"`, 400, "warning old"},
		{"node:read", `node "n1" { policy = "read" }`, "", check + `,"Status":"critical"`, 403, "warning old"},
		{"another node's token", tenantRules, "", check + `,"Status":"critical"`, 403, "warning old"},
		{"another agent with the name", nodeWrite, "?node-id=" + victimID, check + `,"Status":"critical"`, 409, "warning old"},
	} {
		for _, oldServers := range []bool{false, true} {
			a, db := newWritableSetup(t)
			mustRegister(t, newMux(t, a), `{"Node":"n1","ID":"`+otherID+`","Address":"a","Service":{"ID":"x","Service":"secret"},
				"Check":{"CheckID":"c","ServiceID":"x","Status":"warning","Output":"old","Notes":"kept"}}`)
			a.Authz = &rulestest.Policy{Rules: tt.rules}
			if oldServers {
				a.Applier = noDegradeApplier{a.Applier}
			}
			w := doRequest(newMux(t, a), http.MethodPut, "/v1/ctl/catalog/degrade"+tt.query, `{"Output":"new",`+tt.fields+`}`)
			tx, _ := db.Read()
			c, _ := catalog.CheckByID(tx, "n1", "c")
			created, _ := catalog.CheckByID(tx, "n1", "none")
			if got := c.Status + " " + c.Output; w.Code != tt.code || got != tt.want || c.Notes != "kept" || created != nil {
				t.Errorf("%s, old servers %t: got %d %s and %+v, want %d and %s", tt.name, oldServers, w.Code, w.Body, c, tt.code, tt.want)
			}
		}
	}
}

func TestDegradeStartsMaintenanceOfAnExistingService(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		check, id, name string
		want            bool
	}{
		{"_service_maintenance:x", "x", "web", true},
		{"_service_maintenance:x", "x", "other", false},
		{"_service_maintenance:y", "x", "web", false},
		{"_service_maintenance:y", "y", "web", false},
		{"_service_maintenance:", "", "", false},
	} {
		a, db := newWritableSetup(t)
		mustRegister(t, newMux(t, a), `{"Node":"n1","Address":"a","Service":{"ID":"x","Service":"web"}}`)
		a.Authz = &rulestest.Policy{Rules: `node "n1" { policy = "write" }`}
		body := `{"Node":"n1","Status":"critical","CheckID":"` + tt.check + `","ServiceID":"` + tt.id + `","ServiceName":"` + tt.name + `"}`
		w := doRequest(newMux(t, a), http.MethodPut, "/v1/ctl/catalog/degrade", body)
		tx, _ := db.Read()
		c, _ := catalog.CheckByID(tx, "n1", tt.check)
		if got := c != nil && c.Status == api.Critical; w.Code != http.StatusOK || got != tt.want {
			t.Errorf("%s: got %d %s and %+v, want 200 and a critical check: %t", body, w.Code, w.Body, c, tt.want)
		}
	}
}

// The check may change between the leader's comparison and Apply.
func TestApplyOfDegradeNeverImprovesACheck(t *testing.T) {
	t.Parallel()
	a, db := newWritableSetup(t)
	mustRegister(t, newMux(t, a), `{"Node":"n1","Address":"a","Check":{"CheckID":"c","Status":"critical"}}`)
	storetest.Apply(t, db, 20, catalog.TypeDegradeCheck, &catalog.Check{Node: "n1", CheckID: "c", Status: api.Warning})
	tx, _ := db.Read()
	if c, _ := catalog.CheckByID(tx, "n1", "c"); c.Status != api.Critical {
		t.Errorf("got %s, want critical", c.Status)
	}
}
