package watcher_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

// historyAgent is an agent with a change stream and a history, whose clock runs ahead.
type historyAgent struct {
	mu      sync.Mutex
	down    bool
	lines   string   // the change stream's content
	changes []string // each with %s for its time
	at      []time.Time
	queries []string
}

const serverClockSkew = time.Hour

func (h *historyAgent) addChange(ago time.Duration, change string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changes, h.at = append(h.changes, change), append(h.at, time.Now().Add(serverClockSkew-ago))
}

// RoundTrip implements http.RoundTripper.
func (h *historyAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.down {
		return nil, errors.New("connection refused")
	}
	if r.URL.Path != api.ChangesPath {
		return (&streamingAgent{[]byte(h.lines)}).RoundTrip(r)
	}
	h.queries = append(h.queries, r.URL.RawQuery)
	var all []string
	for i, c := range h.changes {
		all = append(all, fmt.Sprintf(`{"Time":%q,`+c+`}`, h.at[i].Format(time.RFC3339Nano)))
	}
	body := fmt.Sprintf(`{"Begin":%q,"Now":%q,"Changes":[%s]}`, time.Now().Add(serverClockSkew-6*time.Hour).Format(time.RFC3339Nano), time.Now().Add(serverClockSkew).Format(time.RFC3339Nano), strings.Join(all, ","))
	return (&fakeAgent{responses: map[string]string{api.ChangesPath: body}}).RoundTrip(r)
}

func formatFrames(lines ...string) string {
	text := ""
	for _, l := range lines {
		text += `{"type":` + l + "}\n"
	}
	return text
}

// TestHistoryBeforeStartup opens the dashboard hours after a failure, and loses the agent for some minutes.
func TestHistoryBeforeStartup(t *testing.T) {
	const (
		resets = `"reset","topic":"checks:failing"`
		db     = `"put","topic":"checks:failing","key":"n1/db","row":{"Node":"n1","CheckID":"db","ServiceID":"db","ServiceName":"db","Status":"critical","Output":"500 in full"}`
		old    = `"put","topic":"checks:failing","key":"n1/old","row":{"Node":"n1","CheckID":"old","Status":"warning"}`
		web    = `"put","topic":"checks:failing","key":"n1/web","row":{"Node":"n1","CheckID":"web","Status":"critical"}`
		end    = `"ready","topic":"checks:failing"`
		leader = `"put","topic":"raft","key":"raft","row":{"Leader":"id-1","LeaderAddr":"10.0.0.1:8300","Term":2,"Servers":[{"ID":"id-1","Node":"s1","Address":"10.0.0.1:8300","Leader":true,"Voter":true}]}`
	)
	synctest.Test(t, func(t *testing.T) {
		h := &historyAgent{lines: formatFrames(`"reset","topic":"raft"`, leader, `"ready","topic":"raft"`, resets, db, old, end, `"at","position":"a.1"`, web)}
		h.addChange(5*time.Hour, `"Kind":"leader","Node":"s1","After":"leader"`)
		h.addChange(4*time.Hour, `"Kind":"health","Node":"n1","Check":"db","ServiceID":"db","Service":"db","Before":"passing","After":"critical","Reason":"500"`)
		h.addChange(0, `"Kind":"health","Node":"n1","Check":"web","Before":"passing","After":"critical"`)
		s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: h}}}})
		if err != nil {
			t.Fatal(err)
		}
		defer runInBackground(s)()
		began := time.Now()
		since := func(id string) string {
			for _, c := range s.Current().Problems.Rows {
				if c.ID == id {
					at, exact := c.StatusSince()
					return fmt.Sprint(began.Sub(at).Round(time.Second), " ", exact, " ", c.Output)
				}
			}
			return "not failing"
		}
		events := func() (all []string) {
			for _, e := range s.Current().Recent.Events {
				all = append(all, fmt.Sprint(began.Sub(e.At).Round(time.Second), " ", e.Object, " ", e.Text))
			}
			return all
		}
		time.Sleep(time.Second)
		for id, want := range map[string]string{"db": "4h0m0s true 500 in full", "old": "6h0m0s false ", "web": "0s true "} {
			if got := since(id); got != want {
				t.Errorf("%s fails since %q, want %q", id, got, want)
			}
		}
		if c := s.Current().Cluster; !c.Elected || began.Sub(c.LeaderSince).Round(time.Second) != 5*time.Hour {
			t.Errorf("the leader was elected at %v, %v", c.LeaderSince, c.Elected)
		}
		want := "5h0m0s leader elected: s1\n4h0m0s db on n1 is critical: 500 (check \"db\")\n0s n1 is critical (check \"web\")"
		if got := strings.Join(events(), "\n"); got != want {
			t.Errorf("events:\n%s\nwant\n%s", got, want)
		}
		if st := s.StateAt(began.Add(-270 * time.Minute)); len(st.Problems.Rows) != 1 || st.Problems.Rows[0].ID != "old" || st.Cluster.LeaderName != "s1" || len(st.Recent.Events) != 1 {
			t.Errorf("4 h 30 min before: %d problems, leader %q, %d events", len(st.Problems.Rows), st.Cluster.LeaderName, len(st.Recent.Events))
		}
		if to, ok := s.StepHistory(began.Add(-time.Hour), true); !ok || began.Sub(to).Round(time.Second) != 5*time.Hour {
			t.Errorf("a step back leads to %v before, %v", began.Sub(to), ok)
		}
		if to, ok := s.StepHistory(began.Add(-5*time.Hour), false); !ok || began.Sub(to).Round(time.Second) != 4*time.Hour {
			t.Errorf("a step forward leads to %v before, %v", began.Sub(to), ok)
		}

		h.mu.Lock()
		h.down = true
		h.mu.Unlock()
		time.Sleep(5 * time.Minute)
		h.addChange(2*time.Minute, `"Kind":"health","Node":"n1","Check":"web","Before":"critical","After":"passing"`)
		h.addChange(time.Minute, `"Kind":"health","Node":"n1","Check":"web","Before":"passing","After":"critical"`)
		h.mu.Lock()
		h.down = false
		h.lines = formatFrames(`"reset","topic":"raft"`, leader, `"ready","topic":"raft"`, resets, db, old, web, end, `"at","position":"a.2"`)
		h.mu.Unlock()
		time.Sleep(time.Minute)
		if got, want := since("web"), "-4m1s true "; got != want {
			t.Errorf("after the absence web fails since %q, want %q", got, want)
		}
		all := strings.Join(events(), "\n")
		if strings.Count(all, `"web"`) != 3 || !strings.Contains(all, `-3m1s n1 recovered after 3m1s (check "web")`) || strings.Count(all, `"db"`) != 1 {
			t.Errorf("events after the absence:\n%s", all)
		}
		if q := h.queries; len(q) != 2 || q[0] != "" || !strings.HasPrefix(q[1], "since=") {
			t.Errorf("queries %q", q)
		}
	})
}
