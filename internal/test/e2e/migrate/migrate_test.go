package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var (
	program = flag.String("program", "", "path of the ctl program to test; empty builds it")
	consul  = flag.String("consul", "", "path of the program of Consul for the old cluster; empty uses the recording")
	write   = flag.Bool("write", false, "write the recording, with -consul")
)

const page = "../../../../docs/how-to/move-from-consul.md"

// guide returns the command lines of the how-to page.
func guide(t *testing.T) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if command, ok := strings.CutPrefix(strings.TrimSpace(line), "$ ctl migrate "); ok {
			lines = append(lines, "migrate "+command)
		}
	}
	if want := []string{"-dry-run", "-follow", "old.token", "-finish", "-overwrite"}; len(lines) != len(want) {
		t.Fatalf("%s has the commands %q, want those that end in %q", page, lines, want)
	} else {
		for i, end := range want {
			if !strings.HasSuffix(lines[i], end) {
				t.Fatalf("command %d of %s is %q, want one that ends in %s", i, page, lines[i], end)
			}
		}
	}
	return lines
}

// operator runs commands against the new cluster.
type operator struct {
	t        *testing.T
	binary   string
	dir      string // with the file old.token
	from, to string
}

// output collects the output of a running command.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func (o *operator) command(line string) (*exec.Cmd, *output) {
	line = strings.NewReplacer("http://consul.example.com:8500", o.from, "http://ctl.example.com:8500", o.to).Replace(line)
	cmd := exec.Command(o.binary, strings.Fields(line)...)
	out := &output{}
	cmd.Dir, cmd.Stdout, cmd.Stderr = o.dir, out, out
	cmd.Env = []string{"CTL_HTTP_ADDR=" + o.to, "CTL_HTTP_TOKEN=" + management}
	return cmd, out
}

// run runs a command to its end and returns its output.
func (o *operator) run(line string) string {
	o.t.Helper()
	cmd, out := o.command(line)
	if err := cmd.Run(); err != nil {
		o.t.Fatalf("ctl %s: %v\n%s", line, err, out)
	}
	return out.String()
}

// begin starts a command, which ends with the test or when the returned function is called.
func (o *operator) begin(line string) (out *output, kill func()) {
	o.t.Helper()
	cmd, out := o.command(line)
	if err := cmd.Start(); err != nil {
		o.t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // fails only if it has ended
		_ = cmd.Wait()         // killed
	})
	o.t.Cleanup(kill)
	return out, kill
}

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		if *program == "" {
			dir, err := os.MkdirTemp("", "migrate")
			if err == nil {
				defer os.RemoveAll(dir)
				*program, err = agentproc.Build(context.Background(), dir, "")
			}
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// TestGuide follows the how-to page.
func TestGuide(t *testing.T) {
	t.Parallel()
	binary := *program
	addresses := new(agentproc.Allocator).Loopback(2 + machines)
	var (
		from     string
		recorded *recording
		server   *agentproc.Process
		agents   []*agentproc.Process
	)
	if *consul == "" {
		recorded, from = replay(t)
	} else {
		server, agents = startConsul(t, *consul, addresses[1:])
		from = "http://" + server.Spec.HTTPAddr()
		if *write {
			from = record(t, from)
		}
	}
	here := start(t, agentproc.Spec{Binary: binary, Dir: filepath.Join(t.TempDir(), "new"), Name: "new-server", Bind: addresses[0],
		Server: true, Expect: 1, Extra: map[string]any{"acl": access(), "encrypt": newKey}})
	o := &operator{t, binary, t.TempDir(), from, "http://" + here.Spec.HTTPAddr()}
	if err := os.WriteFile(filepath.Join(o.dir, "old.token"), []byte(management+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	old, now := client{t, from, management}, client{t, o.to, management}
	now.put("/v1/agent/service/register", `{"Name":"only-new","Port":80}`)
	commands := guide(t)

	if got := o.run(commands[0]); !strings.Contains(got, "Would copy 1") || !strings.Contains(got, "key 1003") || !strings.Contains(got, "Left prepared-query") {
		t.Errorf("the dry run shows\n%s", got)
	}
	if n := len(now.values()); n != 0 {
		t.Errorf("the dry run has written %d keys", n)
	}

	// The command is killed half-way, and continues.
	slow := *o
	slow.to = halfWay(t, o.to)
	_, kill := slow.begin(commands[1])
	now.await("some keys are copied", func() bool { return len(now.values()) > 0 })
	kill()
	if n := len(now.values()); n > keys/2 {
		t.Errorf("%d keys were copied before the command was killed, want some", n)
	}
	follow, kill := o.begin(commands[1])
	now.await("the state is copied", func() bool { return strings.Contains(follow.String(), "Following") })
	if strings.Contains(follow.String(), "Refused") {
		t.Errorf("the new cluster has refused objects:\n%s", follow)
	}
	if got, want := now.values(), old.values(); !maps.Equal(got, want) {
		t.Errorf("%d keys were copied, want %d with the same values and flags", len(got), len(want))
	}
	tokensWork(t, old, now)
	queriesWork(now)

	// Clients find the services of both clusters in both.
	for i := range services {
		now.await("the new cluster has "+serviceName(i), func() bool { return now.instances(serviceName(i)) == machines })
	}
	if now.instances("orders-db") != 1 {
		t.Error("the external service, which a program checks, is not healthy in the new cluster")
	}
	if recorded != nil {
		now.await("the old cluster has the service of the new one", func() bool { return recorded.registered("new-server-new") })
	} else {
		now.await("the old cluster has the service of the new one", func() bool { return old.instances("only-new") == 1 })
	}
	if server != nil && !*write {
		move(t, binary, old, now, server, here, agents)
	}

	kill()
	if got := o.run(commands[2]); *consul == "" && !strings.Contains(got, "Nothing to copy") {
		t.Errorf("the last copy shows\n%s", got)
	}
	if *consul == "" || *write { // the agents have not moved, so the command asks
		commands[3] += " --yes"
	}
	o.run(commands[3])
	var nodes []struct{ Node string }
	now.get("/v1/catalog/nodes", &nodes)
	for _, n := range nodes {
		if strings.HasSuffix(n.Node, "-old") {
			t.Errorf("node %s is left after the end", n.Node)
		}
	}
	var journal []any
	if now.get("/v1/kv/ctl/?recurse", &journal); len(journal) > 0 {
		t.Errorf("%d keys of the journal are left after the end", len(journal))
	}
}

// tokensWork checks that the tokens of the old cluster have the same rights in the new one.
func tokensWork(t *testing.T, old, now client) {
	t.Helper()
	type token struct {
		AccessorID, SecretID, Description string
		Policies, Roles                   []struct{ Name string }
		ServiceIdentities, NodeIdentities []any
		Local                             bool
		ExpirationTime                    string
	}
	read := func(c client) map[string]string {
		var list []token
		c.get("/v1/acl/tokens", &list)
		all := map[string]string{}
		for _, one := range list {
			text, err := json.Marshal(one)
			if err != nil {
				t.Fatal(err)
			}
			all[one.AccessorID] = string(text)
		}
		return all
	}
	here := read(now)
	compared := 0
	for accessor, want := range read(old) {
		if strings.Contains(want, management) {
			continue // each cluster has its own
		}
		if compared++; here[accessor] != want {
			t.Errorf("token %s: got %s, want %s", accessor, here[accessor], want)
		}
	}
	if compared != tokens+1 {
		t.Errorf("%d tokens were compared, want %d and the anonymous one", compared, tokens)
	}
	user := client{t, now.url, secret(0)}
	if text, status, err := user.try("PUT", "/v1/kv/k/001", "v1"); err != nil || status != 200 {
		t.Errorf("a write with a copied token: status %d, error %v: %s", status, err, text)
	}
	if _, status, err := user.try("PUT", "/v1/kv/k/100", "v"); err != nil || status != 403 {
		t.Errorf("a write that the token does not permit: status %d, error %v, want 403", status, err)
	}
}

// queriesWork runs the prepared queries in the new cluster.
func queriesWork(now client) {
	now.Helper()
	for _, name := range []string{"near", "geo-" + serviceName(3)} {
		now.await("the query "+name+" returns instances", func() bool {
			var result struct{ Nodes []any }
			text, status, err := now.try("GET", fmt.Sprintf("/v1/query/%s/execute", name), "")
			return err == nil && status == 200 && json.Unmarshal([]byte(text), &result) == nil && len(result.Nodes) == machines
		})
	}
}

// halfWay returns the address of a proxy that forwards requests to an agent, but only the first few that write many keys. It does
// not respond to the others.
func halfWay(t *testing.T, to string) string {
	t.Helper()
	target, err := url.Parse(to)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(target) },
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) {}, // the command was killed
	}
	var written atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/txn" && r.ContentLength > 2000 && written.Add(1) > 5 {
			_, _ = io.Copy(io.Discard, r.Body) // until then, the end of the connection is not noticed
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}
