package schedule

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// threeVoters is a cluster of three servers with the Raft ids 0, 1 and 2, all of which
// have every write. The first one leads.
type threeVoters struct {
	Cluster
	ids    [3]string // the Raft ids that the servers return
	stored map[string]string
}

func (c *threeVoters) IsRunning(*Server) bool { return true }
func (c *threeVoters) StartCount(int) int     { return 1 }

func (c *threeVoters) Request(_ context.Context, i int, method, path, body string) (workload.Response, error) {
	a := workload.Response{Status: http.StatusOK, Header: http.Header{"X-Consul-Index": {"1"}}}
	path, _, _ = strings.Cut(path, "?")
	key, isKey := strings.CutPrefix(path, "/v1/kv/")
	text := ""
	switch {
	case isKey && method == http.MethodPut:
		c.stored[key], text = body, "true"
	case isKey:
		text = fmt.Sprintf(`[{"Key": %q, "Value": %q}]`, key, base64.StdEncoding.EncodeToString([]byte(c.stored[key])))
	case path == "/v1/status/leader":
		text = `"10.0.0.1:8300"`
	case path == "/v1/agent/self":
		text = fmt.Sprintf(`{"Member": {"Tags": {"id": "node", "raft_id": %q}}}`, c.ids[i])
	default:
		text = `{"Servers": [{"ID": "0", "Address": "10.0.0.1:8300", "Voter": true},
			{"ID": "1", "Address": "10.0.0.2:8300", "Voter": true}, {"ID": "2", "Address": "10.0.0.3:8300", "Voter": true}]}`
	}
	a.Body = []byte(text)
	return a, nil
}

func TestMajorityKeepsItsData(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		lost    string // id of a server that lost its data
		now     string // Raft id of the server that has its address now
		allowed bool
	}{
		{"nothing is lost", "", "1", true},
		{"one lost its data and has everything again", "1", "1", true},
		{"one was replaced, and the vote is still that of its old id", "1", "new", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := &threeVoters{ids: [3]string{"0", tt.now, "2"}, stored: map[string]string{}}
				began := time.Now()
				cluster := &serverGroup{Cluster: c}
				probe := &prober{ctx: t.Context(), cluster: cluster, clock: func() time.Duration { return time.Since(began) }}
				q := &quorumGuard{probe: probe, lost: map[string]bool{}}
				for i := range 3 {
					cluster.addToSlot(i, Server{Addr: serverAddr(i)})
				}
				if tt.lost != "" {
					q.lost[tt.lost] = true
				}
				if id, _, err := q.checkSafeToLose(cluster.serverInSlot(2)); (err == nil) != tt.allowed || tt.allowed && id != "2" {
					t.Errorf("mayLose = %q, %v, want it allowed: %t", id, err, tt.allowed)
				}
			})
		})
	}
}
