package restart

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var (
	rounds     = flag.Int("rounds", 0, "number of random rounds after the fixed ones")
	seed       = flag.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the random rounds")
	binaryFlag = flag.String("program", "", "path of the ctl program to test; empty builds it")
)

const (
	numServers     = 3
	clientIndex    = numServers     // index of the client agent
	newServerIndex = numServers + 1 // index of a server that is added last
	numAgents      = numServers + 2

	waitTimeout  = time.Minute
	numInstances = 3 // instances of the service "db", on nodes without agents
)

// testCluster has three servers, a client agent, and a server that is added last.
type testCluster struct {
	t     *testing.T
	http  *http.Client
	specs []agentproc.Spec
	procs []*agentproc.Process

	responses, failures atomic.Int64
	mu                  sync.Mutex
	wrongResponses      []string
}

func startCluster(t *testing.T) *testCluster {
	t.Helper()
	binary := *binaryFlag
	if binary == "" {
		var err error
		if binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	s := &testCluster{t: t, http: &http.Client{Timeout: 20 * time.Second}, procs: make([]*agentproc.Process, numAgents)}
	at := new(agentproc.Allocator).Loopback(numAgents)
	if err := agentproc.CanListen(at[0]); err != nil {
		t.Fatalf("this test needs the whole loopback block 127.0.0.0/8: %v", err)
	}
	for i, address := range at {
		spec := agentproc.Spec{
			Binary: binary, Name: fmt.Sprint("s", i+1), Bind: address, Server: true, Expect: numServers, Join: at[:numServers],
			Extra: map[string]any{"retry_interval": "1s", "autopilot": map[string]any{"cleanup_dead_servers": false}},
		}
		switch i {
		case clientIndex:
			spec.Name, spec.Server, spec.Expect = "client", false, 0
			spec.Extra["services"] = []any{map[string]any{"name": "web", "port": 80}}
		case newServerIndex:
			spec.Expect = 0
		}
		spec.Dir = filepath.Join(t.TempDir(), spec.Name)
		s.specs = append(s.specs, spec)
	}
	t.Cleanup(func() {
		for i := range s.procs {
			s.kill(i)
		}
		s.http.CloseIdleConnections()
	})
	for i := range newServerIndex {
		s.start(i)
	}
	return s
}

func (s *testCluster) start(i int) {
	s.t.Helper()
	p, err := agentproc.Start(s.specs[i])
	if err != nil {
		s.t.Fatal(err)
	}
	s.procs[i] = p
}

func (s *testCluster) kill(i int) {
	if s.procs[i] != nil {
		s.procs[i].Kill()
		s.procs[i] = nil
	}
}

// query is a read of data that always exists.
type query struct {
	path string // an HTTP API path or a DNS name
	want int    // number of rows
}

// buildQueries returns reads that agents serve from their local state or from a cache.
func buildQueries(index string) []query {
	return []query{
		{"/v1/catalog/service/db?stale", numInstances},
		{"/v1/health/service/db?stale&passing", numInstances},
		{"/v1/health/service/web?stale&passing", 1},
		{"/v1/kv/a?stale", 1},
		{"/v1/kv/?keys&stale", 2},
		{"/v1/catalog/service/db?cached", numInstances},
		{"/v1/health/service/db?cached&passing", numInstances},
		{"/v1/catalog/service/db?stale&wait=100ms&index=" + index, numInstances},
		{"/v1/health/service/db?wait=100ms&index=" + index, numInstances},
		{"/v1/catalog/service/db", numInstances},
		{streamPath + "service:db", numInstances},
		{"db.service.consul.", numInstances},
		{"web.service.consul.", 1},
		{"node0.node.consul.", 1},
	}
}

// streamPath is the path of the change stream. Its response is complete after the "ready" frame.
const streamPath = "/v1/ctl/stream?topic="

// errNoResponse is returned for every failure that clients recognize. They then keep their last response.
var errNoResponse = errors.New("no answer")

// runQuery returns the number of rows in agent i's response, or errNoResponse.
func (s *testCluster) runQuery(ctx context.Context, i int, q query) (int, string, error) {
	if !strings.HasPrefix(q.path, "/") {
		m, _, err := new(dns.Client).ExchangeContext(ctx, new(dns.Msg).SetQuestion(q.path, dns.TypeA), s.specs[i].Bind+":8600")
		if err != nil || m.Rcode == dns.RcodeServerFailure {
			return 0, "", errNoResponse
		}
		return len(m.Answer), dns.RcodeToString[m.Rcode], nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.specs[i].HTTPAddr()+q.path, http.NoBody)
	if err != nil {
		return 0, "", err
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return 0, "", errNoResponse
	}
	defer resp.Body.Close()
	if strings.HasPrefix(q.path, streamPath) {
		return countStreamRows(resp.Body)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusInternalServerError {
		return 0, "", errNoResponse
	}
	var list []json.RawMessage
	_ = json.Unmarshal(body, &list) // no rows if the response has none
	return len(list), fmt.Sprintf("%d %.60s", resp.StatusCode, body), nil
}

// countStreamRows counts a change stream's rows up to its "ready" frame.
func countStreamRows(r io.Reader) (n int, text string, err error) {
	for lines := json.NewDecoder(r); ; {
		var frame struct{ Type string }
		if err := lines.Decode(&frame); err != nil {
			return 0, "", errNoResponse
		}
		switch frame.Type {
		case "put":
			n++
		case "ready":
			return n, "the topic is whole", nil
		}
	}
}

// pollQuery repeats a query on agent i until ctx is canceled, and records wrong responses.
func (s *testCluster) pollQuery(ctx context.Context, i int, q query) {
	for ctx.Err() == nil {
		got, text, err := s.runQuery(ctx, i, q)
		switch {
		case err != nil:
			s.failures.Add(1)
			backoff.Sleep(ctx, 5*time.Millisecond) // a closed port fails immediately
		case got == q.want:
			s.responses.Add(1)
			backoff.Sleep(ctx, 5*time.Millisecond) // leaves CPU time for the agents
		default:
			s.mu.Lock()
			s.wrongResponses = append(s.wrongResponses, fmt.Sprintf("%s %s %s: got %d (%s), want %d or an error",
				time.Now().UTC().Format("15:04:05.000"), s.specs[i].Name, q.path, got, text, q.want))
			s.mu.Unlock()
		}
	}
}

// awaitAllQueries waits until every agent responds correctly to all queries.
func (s *testCluster) awaitAllQueries(list []query) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	for i, p := range s.procs {
		if p == nil {
			continue // the server was not added yet
		}
		for _, q := range list {
			err := p.Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
				got, _, err := s.runQuery(ctx, i, q)
				return err == nil && got == q.want
			})
			if err != nil {
				s.t.Fatalf("%s does not answer %s: %v", s.specs[i].Name, q.path, err)
			}
		}
	}
}

// populateData writes the data that the queries read and returns the service's index.
func (s *testCluster) populateData() string {
	s.t.Helper()
	put := func(path, body string) {
		ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
		defer cancel()
		err := s.procs[0].Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
			req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+s.specs[0].HTTPAddr()+path, strings.NewReader(body))
			if err != nil {
				return false
			}
			resp, err := s.http.Do(req)
			if err != nil {
				return false
			}
			_ = resp.Body.Close()
			return resp.StatusCode == http.StatusOK
		})
		if err != nil {
			s.t.Fatal(err)
		}
	}
	for _, key := range []string{"a", "b"} {
		put("/v1/kv/"+key, "x")
	}
	for n := range numInstances {
		put("/v1/catalog/register", fmt.Sprintf(`{"Node":"node%d","Address":"10.0.0.%d","Service":{"Service":"db"}}`, n, n+1))
	}
	resp, err := s.http.Get("http://" + s.specs[0].HTTPAddr() + "/v1/catalog/service/db")
	if err != nil {
		s.t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.Header.Get("X-Consul-Index")
}

// round kills agents, restarts some of them, and restarts the others after a delay.
type round struct {
	kill         []int
	graceful     bool          // with SIGTERM instead of SIGKILL
	wipeLogs     bool          // delete their logs
	startFirst   []int         // agents to restart immediately
	restartDelay time.Duration // delay before the others restart
}

func (r round) String() string {
	return fmt.Sprintf("kill %v (by SIGTERM: %t, and lose their logs: %t), start %v, the others after %v", r.kill, r.graceful, r.wipeLogs, r.startFirst, r.restartDelay)
}

func (s *testCluster) runRound(r round) {
	s.t.Log(time.Now().UTC().Format("15:04:05.000"), r)
	var stopping sync.WaitGroup
	for _, i := range r.kill {
		stopping.Go(func() {
			if r.graceful {
				_ = s.procs[i].Stop(10 * time.Second) // Stop kills an agent that does not exit
			} else {
				s.kill(i)
			}
			if r.wipeLogs {
				if err := os.RemoveAll(filepath.Join(s.specs[i].Dir, "data", "raft")); err != nil {
					s.t.Error(err)
				}
			}
		})
	}
	stopping.Wait()
	for _, i := range r.startFirst {
		s.start(i)
	}
	backoff.Sleep(s.t.Context(), r.restartDelay)
	for _, i := range r.kill {
		if !slices.Contains(r.startFirst, i) {
			s.start(i)
		}
	}
}

func randomRound(r *rand.Rand) round {
	order := r.Perm(numServers)
	kill := order[:1+r.IntN(numServers)]
	p := round{
		kill: kill, graceful: r.IntN(3) == 0, startFirst: kill[:r.IntN(len(kill)+1)],
		restartDelay: time.Duration(r.IntN(3000)) * time.Millisecond,
	}
	if !p.graceful && r.IntN(3) == 0 { // after SIGTERM, or a long failure, the agent's service is correctly removed
		p.kill, p.startFirst = append(slices.Clone(p.kill), clientIndex), append(slices.Clone(p.startFirst), clientIndex)
	}
	return p
}

func TestExistingDataIsNeverReportedMissing(t *testing.T) {
	s := startCluster(t)
	list := buildQueries(s.populateData())
	s.awaitAllQueries(list)
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	for i := range s.specs {
		for _, q := range list {
			watching.Go(func() { s.pollQuery(ctx, i, q) })
		}
	}
	plan := []round{
		{kill: []int{0, 1, 2}, startFirst: []int{0}, restartDelay: 1200 * time.Millisecond},
		{kill: []int{1}},
	}
	r := rand.New(rand.NewPCG(*seed, 0))
	for range *rounds {
		plan = append(plan, randomRound(r))
	}
	plan = append(plan, round{kill: []int{2}, wipeLogs: true}, round{startFirst: []int{newServerIndex}})
	for _, p := range plan {
		s.runRound(p)
		s.awaitAllQueries(list)
	}
	cancel()
	watching.Wait()
	t.Logf("seed %d: %d full answers, %d errors", *seed, s.responses.Load(), s.failures.Load())
	for _, w := range s.wrongResponses[:min(len(s.wrongResponses), 40)] {
		t.Error(w)
	}
	if t.Failed() {
		if dir := os.Getenv("KEEP"); dir != "" {
			for _, spec := range s.specs {
				_ = os.CopyFS(filepath.Join(dir, spec.Name), os.DirFS(spec.Dir))
			}
		}
	}
}
