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
	rounds  = flag.Int("rounds", 0, "number of random rounds after the fixed ones")
	seed    = flag.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the random rounds")
	program = flag.String("program", "", "path of the ctl program to test; empty builds it")
)

const (
	servers  = 3
	client   = servers     // index of the client agent
	newcomer = servers + 1 // index of a server that is added last
	agents   = servers + 2

	patience = time.Minute
	services = 3 // instances of the service "db", on nodes without agents
)

// site has three servers, a client agent, and a server that is added last.
type site struct {
	t     *testing.T
	http  *http.Client
	specs []agentproc.Spec
	procs []*agentproc.Process

	answers, failures atomic.Int64
	mu                sync.Mutex
	wrong             []string
}

func newSite(t *testing.T) *site {
	t.Helper()
	binary := *program
	if binary == "" {
		var err error
		if binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	s := &site{t: t, http: &http.Client{Timeout: 20 * time.Second}, procs: make([]*agentproc.Process, agents)}
	at := new(agentproc.Allocator).Loopback(agents)
	if err := agentproc.CanListen(at[0]); err != nil {
		t.Fatalf("this test needs the whole loopback block 127.0.0.0/8: %v", err)
	}
	for i, address := range at {
		spec := agentproc.Spec{
			Binary: binary, Name: fmt.Sprint("s", i+1), Bind: address, Server: true, Expect: servers, Join: at[:servers],
			Extra: map[string]any{"retry_interval": "1s", "autopilot": map[string]any{"cleanup_dead_servers": false}},
		}
		switch i {
		case client:
			spec.Name, spec.Server, spec.Expect = "client", false, 0
			spec.Extra["services"] = []any{map[string]any{"name": "web", "port": 80}}
		case newcomer:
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
	for i := range newcomer {
		s.start(i)
	}
	return s
}

func (s *site) start(i int) {
	s.t.Helper()
	p, err := agentproc.Start(s.specs[i])
	if err != nil {
		s.t.Fatal(err)
	}
	s.procs[i] = p
}

func (s *site) kill(i int) {
	if s.procs[i] != nil {
		s.procs[i].Kill()
		s.procs[i] = nil
	}
}

// question is a read of data that always exists.
type question struct {
	path string // of the HTTP API, or a name for DNS
	want int    // number of rows
}

// questions returns reads that agents answer from their own copy of the state or from a cache.
func questions(index string) []question {
	return []question{
		{"/v1/catalog/service/db?stale", services},
		{"/v1/health/service/db?stale&passing", services},
		{"/v1/health/service/web?stale&passing", 1},
		{"/v1/kv/a?stale", 1},
		{"/v1/kv/?keys&stale", 2},
		{"/v1/catalog/service/db?cached", services},
		{"/v1/health/service/db?cached&passing", services},
		{"/v1/catalog/service/db?stale&wait=100ms&index=" + index, services},
		{"/v1/health/service/db?wait=100ms&index=" + index, services},
		{"/v1/catalog/service/db", services},
		{stream + "service:db", services},
		{"db.service.consul.", services},
		{"web.service.consul.", 1},
		{"node0.node.consul.", 1},
	}
}

// stream is the path of the change stream. Its answer is complete after the frame "ready".
const stream = "/v1/ctl/stream?topic="

// errAnswer is returned for every failure that clients recognize. They then keep their last answer.
var errAnswer = errors.New("no answer")

// ask returns the number of rows in the answer of agent i, or errAnswer.
func (s *site) ask(ctx context.Context, i int, q question) (int, string, error) {
	if !strings.HasPrefix(q.path, "/") {
		m, _, err := new(dns.Client).ExchangeContext(ctx, new(dns.Msg).SetQuestion(q.path, dns.TypeA), s.specs[i].Bind+":8600")
		if err != nil || m.Rcode == dns.RcodeServerFailure {
			return 0, "", errAnswer
		}
		return len(m.Answer), dns.RcodeToString[m.Rcode], nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.specs[i].HTTPAddr()+q.path, http.NoBody)
	if err != nil {
		return 0, "", err
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return 0, "", errAnswer
	}
	defer resp.Body.Close()
	if strings.HasPrefix(q.path, stream) {
		return rows(resp.Body)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= http.StatusInternalServerError {
		return 0, "", errAnswer
	}
	var list []json.RawMessage
	_ = json.Unmarshal(body, &list) // no rows if the answer has none
	return len(list), fmt.Sprintf("%d %.60s", resp.StatusCode, body), nil
}

// rows counts the rows of a change stream up to its frame "ready".
func rows(r io.Reader) (n int, text string, err error) {
	for lines := json.NewDecoder(r); ; {
		var frame struct{ Type string }
		if err := lines.Decode(&frame); err != nil {
			return 0, "", errAnswer
		}
		switch frame.Type {
		case "put":
			n++
		case "ready":
			return n, "the topic is whole", nil
		}
	}
}

// watch repeats a question to agent i until ctx ends, and records wrong answers.
func (s *site) watch(ctx context.Context, i int, q question) {
	for ctx.Err() == nil {
		got, text, err := s.ask(ctx, i, q)
		switch {
		case err != nil:
			s.failures.Add(1)
			backoff.Sleep(ctx, 5*time.Millisecond) // a closed port answers at once
		case got == q.want:
			s.answers.Add(1)
			backoff.Sleep(ctx, 5*time.Millisecond) // leaves processor time to the agents
		default:
			s.mu.Lock()
			s.wrong = append(s.wrong, fmt.Sprintf("%s %s %s: got %d (%s), want %d or an error",
				time.Now().UTC().Format("15:04:05.000"), s.specs[i].Name, q.path, got, text, q.want))
			s.mu.Unlock()
		}
	}
}

// settle waits until every agent answers all questions.
func (s *site) settle(list []question) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for i, p := range s.procs {
		if p == nil {
			continue // the server was not added yet
		}
		for _, q := range list {
			err := p.Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
				got, _, err := s.ask(ctx, i, q)
				return err == nil && got == q.want
			})
			if err != nil {
				s.t.Fatalf("%s does not answer %s: %v", s.specs[i].Name, q.path, err)
			}
		}
	}
}

// fill writes the data of the questions and returns the index of the service.
func (s *site) fill() string {
	s.t.Helper()
	put := func(path, body string) {
		ctx, cancel := context.WithTimeout(s.t.Context(), patience)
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
	for n := range services {
		put("/v1/catalog/register", fmt.Sprintf(`{"Node":"node%d","Address":"10.0.0.%d","Service":{"Service":"db"}}`, n, n+1))
	}
	resp, err := s.http.Get("http://" + s.specs[0].HTTPAddr() + "/v1/catalog/service/db")
	if err != nil {
		s.t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.Header.Get("X-Consul-Index")
}

// round kills agents, restarts some of them, and starts the others after a pause.
type round struct {
	kill  []int
	term  bool          // with SIGTERM instead of SIGKILL
	lose  bool          // delete their logs
	first []int         // agents to start at once
	alone time.Duration // pause before the start of the others
}

func (r round) String() string {
	return fmt.Sprintf("kill %v (by SIGTERM: %t, and lose their logs: %t), start %v, the others after %v", r.kill, r.term, r.lose, r.first, r.alone)
}

func (s *site) play(r round) {
	s.t.Log(time.Now().UTC().Format("15:04:05.000"), r)
	var ending sync.WaitGroup
	for _, i := range r.kill {
		ending.Go(func() {
			if r.term {
				_ = s.procs[i].Stop(10 * time.Second) // Stop kills an agent that does not end
			} else {
				s.kill(i)
			}
			if r.lose {
				if err := os.RemoveAll(filepath.Join(s.specs[i].Dir, "data", "raft")); err != nil {
					s.t.Error(err)
				}
			}
		})
	}
	ending.Wait()
	for _, i := range r.first {
		s.start(i)
	}
	backoff.Sleep(s.t.Context(), r.alone)
	for _, i := range r.kill {
		if !slices.Contains(r.first, i) {
			s.start(i)
		}
	}
}

func randomRound(r *rand.Rand) round {
	order := r.Perm(servers)
	kill := order[:1+r.IntN(servers)]
	p := round{
		kill: kill, term: r.IntN(3) == 0, first: kill[:r.IntN(len(kill)+1)],
		alone: time.Duration(r.IntN(3000)) * time.Millisecond,
	}
	if !p.term && r.IntN(3) == 0 { // after SIGTERM, or a long failure, the agent's service is correctly removed
		p.kill, p.first = append(slices.Clone(p.kill), client), append(slices.Clone(p.first), client)
	}
	return p
}

func TestExistingDataIsNeverReportedMissing(t *testing.T) {
	s := newSite(t)
	list := questions(s.fill())
	s.settle(list)
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	for i := range s.specs {
		for _, q := range list {
			watching.Go(func() { s.watch(ctx, i, q) })
		}
	}
	plan := []round{
		{kill: []int{0, 1, 2}, first: []int{0}, alone: 1200 * time.Millisecond},
		{kill: []int{1}},
	}
	r := rand.New(rand.NewPCG(*seed, 0)) //nolint:gosec // a schedule
	for range *rounds {
		plan = append(plan, randomRound(r))
	}
	plan = append(plan, round{kill: []int{2}, lose: true}, round{first: []int{newcomer}})
	for _, p := range plan {
		s.play(p)
		s.settle(list)
	}
	cancel()
	watching.Wait()
	t.Logf("seed %d: %d full answers, %d errors", *seed, s.answers.Load(), s.failures.Load())
	for _, w := range s.wrong[:min(len(s.wrong), 40)] {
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
