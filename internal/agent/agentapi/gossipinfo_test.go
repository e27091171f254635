package agentapi_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// getDiagnostics requests /v1/ctl/diagnose and returns status and body.
func (f *fixture) getDiagnostics(t *testing.T, query string) (int, string) {
	t.Helper()
	w := httptest.NewRecorder()
	f.newMux(t).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/ctl/diagnose"+query, nil))
	return w.Code, w.Body.String()
}

func TestDiagnoseReportsGossip(t *testing.T) {
	f := newFixture(t)
	n2, n3 := f.agent.lan[1], gossip.Member{Name: "n3", Addr: "fd00::3", Port: 8301, Status: gossip.StatusAlive}
	f.agent.probes = []gossip.ProbeResult{
		{Member: n2, PingError: errors.New("no answer"), StreamError: errors.New("refused")},
		{Member: n3, RTT: 3 * time.Millisecond, LastPacket: time.Now().Add(time.Hour)}, // a clock that went back
	}
	f.agent.rejections = []gossip.Rejection{{Host: "10.0.0.9", Reason: api.RejectedOtherKey, Count: 3, Last: time.Now().Add(-time.Minute)}}
	f.agent.conflicts = []gossip.NameConflict{{Name: "n1", Holder: "10.0.0.1:8301", Rejected: "10.0.0.7:8301", SameID: true, First: time.Now(), Last: time.Now()}}
	f.api.Joins = func() []gossip.JoinProgress {
		return []gossip.JoinProgress{{State: gossip.JoinTrying, Attempts: 2, Failures: []gossip.AddressError{{Addr: "10.0.0.8", Err: errors.New("no key"), Reason: api.RejectedNoLocalKey}}}}
	}
	code, body := f.getDiagnostics(t, "?member=n2&member=n3")
	var got struct{ Gossip json.RawMessage }
	if err := json.Unmarshal([]byte(body), &got); err != nil || code != http.StatusOK {
		t.Fatalf("status %d, %v: %s", code, err, body)
	}
	var ages struct {
		Gossip struct {
			Refused       []struct{ SecondsAgo float64 }
			NameConflicts []struct{ FirstSecondsAgo, SecondsAgo float64 }
		}
	}
	if err := json.Unmarshal([]byte(body), &ages); err != nil {
		t.Fatal(err)
	}
	ago := ages.Gossip.Refused[0].SecondsAgo
	if ago < 60 || ago > 120 {
		t.Errorf("refused %v s ago", ago)
	}
	want := `{"Encrypted":true,"Probes":[` +
		`{"Member":"n2","Address":"10.0.0.2:8301","Status":4,"PingSeconds":null,"PingError":"no answer","StreamError":"refused","HeardSecondsAgo":null},` +
		`{"Member":"n3","Address":"[fd00::3]:8301","Status":1,"PingSeconds":0.003,"PingError":"","StreamError":"","HeardSecondsAgo":0}],` +
		`"Refused":[{"Host":"10.0.0.9","Reason":"other-key","Count":3,"SecondsAgo":` + string(mustJSON(t, ago)) + `}],` +
		`"NameConflicts":[{"Name":"n1","Holder":"10.0.0.1:8301","Refused":"10.0.0.7:8301","SameNodeID":true,"FirstSecondsAgo":` +
		string(mustJSON(t, ages.Gossip.NameConflicts[0].FirstSecondsAgo)) + `,"SecondsAgo":` + string(mustJSON(t, ages.Gossip.NameConflicts[0].SecondsAgo)) + `}],` +
		`"Joins":[{"Pool":"lan","State":"trying","Attempts":2,"Failures":[{"Address":"10.0.0.8","Error":"no key","Reason":"no-key-here"}]}]}`
	if string(got.Gossip) != want {
		t.Errorf("got  %s\nwant %s", got.Gossip, want)
	}
	if calls := strings.Join(f.agent.calls, "; "); calls != `probe ["n2" "n3"]` {
		t.Errorf("asked for %s", calls)
	}
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestDiagnoseWithoutGossip(t *testing.T) {
	f := newFixture(t)
	f.agent.err = failure.New(failure.Unavailable, "not yet")
	if code, body := f.getDiagnostics(t, ""); code != http.StatusOK || !strings.Contains(body, `"Gossip":null`) {
		t.Errorf("status %d: %s", code, body)
	}
}

func TestDiagnoseOfTooManyMembers(t *testing.T) {
	f := newFixture(t)
	var query []string
	for i := range gossip.MaxProbes + 1 {
		query = append(query, fmt.Sprintf("member=n%d", i))
	}
	if code, body := f.getDiagnostics(t, "?"+strings.Join(query, "&")); code != http.StatusBadRequest || !strings.Contains(body, "got 17, the limit is 16") {
		t.Errorf("status %d: %s", code, body)
	}
	if len(f.agent.calls) > 0 {
		t.Errorf("asked for %s", f.agent.calls)
	}
}
