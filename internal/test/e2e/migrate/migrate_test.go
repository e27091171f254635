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
	binaryFlag     = flag.String("program", "", "path of the ctl program to test; empty builds it")
	consulBinary   = flag.String("consul", "", "path of the program of Consul for the old cluster; empty uses the recording")
	writeRecording = flag.Bool("write", false, "write the recording, with -consul")
)

const howToPage = "../../../../docs/how-to/migrate-from-consul.md"

// howToCommands returns the command lines in the how-to page.
func howToCommands(t *testing.T) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(howToPage)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if command, ok := strings.CutPrefix(strings.TrimSpace(line), "$ ctl migrate "); ok {
			lines = append(lines, "migrate "+command)
		}
	}
	if want := []string{"-dry-run", "-watch", "old.token", "-finish", "-overwrite"}; len(lines) != len(want) {
		t.Fatalf("%s has the commands %q, want those that end in %q", howToPage, lines, want)
	} else {
		for i, end := range want {
			if !strings.HasSuffix(lines[i], end) {
				t.Fatalf("command %d of %s is %q, want one that ends in %s", i, howToPage, lines[i], end)
			}
		}
	}
	return lines
}

// operator runs commands against the new cluster.
type operator struct {
	t        *testing.T
	binary   string
	dir      string // contains old.token
	from, to string
}

// syncBuffer collects the output of a running command.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *syncBuffer) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *syncBuffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func (o *operator) command(line string) (*exec.Cmd, *syncBuffer) {
	line = strings.NewReplacer("http://consul.example.com:8500", o.from, "http://ctl.example.com:8500", o.to).Replace(line)
	cmd := exec.Command(o.binary, strings.Fields(line)...)
	out := &syncBuffer{}
	cmd.Dir, cmd.Stdout, cmd.Stderr = o.dir, out, out
	cmd.Env = []string{"CTL_HTTP_ADDR=" + o.to, "CTL_HTTP_TOKEN=" + managementToken}
	return cmd, out
}

// run runs a command to completion and returns its output. The exit code must be 1 if objects were skipped.
func (o *operator) run(line string) string {
	o.t.Helper()
	cmd, out := o.command(line)
	err, want := cmd.Run(), 0
	if strings.Contains(out.String(), "Skipped ") && !strings.Contains(line, "-dry-run") {
		want = 1
	}
	if cmd.ProcessState.ExitCode() != want {
		o.t.Fatalf("ctl %s: %v, want exit code %d\n%s", line, err, want, out)
	}
	return out.String()
}

// startInBackground starts a command that runs until kill is called or the test finishes.
func (o *operator) startInBackground(line string) (out *syncBuffer, kill func()) {
	o.t.Helper()
	cmd, out := o.command(line)
	if err := cmd.Start(); err != nil {
		o.t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // fails only if it has exited
		_ = cmd.Wait()         // killed
	})
	o.t.Cleanup(kill)
	return out, kill
}

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		if *binaryFlag == "" {
			dir, err := os.MkdirTemp("", "migrate")
			if err == nil {
				defer os.RemoveAll(dir)
				*binaryFlag, err = agentproc.Build(context.Background(), dir, "")
			}
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// TestGuide runs the steps of the how-to page.
func TestGuide(t *testing.T) {
	t.Parallel()
	binary := *binaryFlag
	addresses := new(agentproc.Allocator).Loopback(2 + numHosts)
	var (
		from     string
		recorded *recording
		server   *agentproc.Process
		agents   []*agentproc.Process
	)
	if *consulBinary == "" {
		recorded, from = startReplayServer(t)
	} else {
		server, agents = startConsul(t, *consulBinary, addresses[1:])
		from = "http://" + server.Spec.HTTPAddr()
		if *writeRecording {
			from = startRecordingProxy(t, from)
		}
	}
	newServer := startAgent(t, agentproc.Spec{Binary: binary, Dir: filepath.Join(t.TempDir(), "new"), Name: "new-server", Bind: addresses[0],
		Server: true, Expect: 1, Extra: map[string]any{"acl": aclSettings(), "encrypt": newKey}})
	o := &operator{t, binary, t.TempDir(), from, "http://" + newServer.Spec.HTTPAddr()}
	if err := os.WriteFile(filepath.Join(o.dir, "old.token"), []byte(managementToken+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	src, dst := client{t, from, managementToken}, client{t, o.to, managementToken}
	dst.put("/v1/agent/service/register", `{"Name":"only-new","Port":80}`)
	commands := howToCommands(t)

	if got := o.run(commands[0]); !strings.Contains(got, "Would copy 1") || !strings.Contains(got, "key 1003") || !strings.Contains(got, "Skipped prepared-query") {
		t.Errorf("the dry run shows\n%s", got)
	}
	if n := len(dst.kvContents()); n != 0 {
		t.Errorf("the dry run has written %d keys", n)
	}

	// Kill the command halfway through, then resume it.
	slow := *o
	slow.to = startStallingProxy(t, o.to)
	_, kill := slow.startInBackground(commands[1])
	dst.await("some keys are copied", func() bool { return len(dst.kvContents()) > 0 })
	kill()
	if n := len(dst.kvContents()); n > numKeys/2 {
		t.Errorf("%d keys were copied before the command was killed, want some", n)
	}
	followOutput, kill := o.startInBackground(commands[1])
	dst.await("the state is copied", func() bool { return strings.Contains(followOutput.String(), "Replicating changes") })
	if strings.Contains(followOutput.String(), "Rejected") {
		t.Errorf("the new cluster has refused objects:\n%s", followOutput)
	}
	if got, want := dst.kvContents(), src.kvContents(); !maps.Equal(got, want) {
		t.Errorf("%d keys were copied, want %d with the same values and flags", len(got), len(want))
	}
	checkTokens(t, src, dst)
	checkPreparedQueries(dst)

	// Both clusters' services are discoverable in both.
	for i := range numServices {
		dst.await("the new cluster has "+serviceName(i), func() bool { return dst.countHealthyInstances(serviceName(i)) == numHosts })
	}
	if dst.countHealthyInstances("orders-db") != 1 {
		t.Error("the external service, which a program checks, is not healthy in the new cluster")
	}
	if recorded != nil {
		dst.await("the old cluster has the service of the new one", func() bool { return recorded.hasRegisteredNode("new-server-new") })
	} else {
		dst.await("the old cluster has the service of the new one", func() bool { return src.countHealthyInstances("only-new") == 1 })
	}
	if server != nil && !*writeRecording {
		moveAgents(t, binary, src, dst, server, newServer, agents)
	}

	kill()
	if got := o.run(commands[2]); *consulBinary == "" && !strings.Contains(got, "Nothing to copy") {
		t.Errorf("the last copy shows\n%s", got)
	}
	if *consulBinary == "" || *writeRecording { // the agents have not moved, so the command prompts
		commands[3] += " --yes"
	}
	o.run(commands[3])
	var nodes []struct{ Node string }
	dst.get("/v1/catalog/nodes", &nodes)
	for _, n := range nodes {
		if strings.HasSuffix(n.Node, "-old") {
			t.Errorf("node %s is left after the end", n.Node)
		}
	}
	var journal []any
	if dst.get("/v1/kv/ctl/?recurse", &journal); len(journal) > 0 {
		t.Errorf("%d keys of the journal are left after the end", len(journal))
	}
}

// checkTokens checks that the old cluster's tokens have the same permissions in the new one.
func checkTokens(t *testing.T, src, dst client) {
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
	copied := read(dst)
	compared := 0
	for accessor, want := range read(src) {
		if strings.Contains(want, managementToken) {
			continue // each cluster has its own
		}
		if compared++; copied[accessor] != want {
			t.Errorf("token %s: got %s, want %s", accessor, copied[accessor], want)
		}
	}
	if compared != numTokens+1 {
		t.Errorf("%d tokens were compared, want %d and the anonymous one", compared, numTokens)
	}
	user := client{t, dst.url, tokenSecret(0)}
	if text, status, err := user.try("PUT", "/v1/kv/k/001", "v1"); err != nil || status != 200 {
		t.Errorf("a write with a copied token: status %d, error %v: %s", status, err, text)
	}
	if _, status, err := user.try("PUT", "/v1/kv/k/100", "v"); err != nil || status != 403 {
		t.Errorf("a write that the token does not permit: status %d, error %v, want 403", status, err)
	}
}

// checkPreparedQueries runs the prepared queries in the new cluster.
func checkPreparedQueries(dst client) {
	dst.Helper()
	for _, name := range []string{"near", "geo-" + serviceName(3)} {
		dst.await("the query "+name+" returns instances", func() bool {
			var result struct{ Nodes []any }
			text, status, err := dst.try("GET", fmt.Sprintf("/v1/query/%s/execute", name), "")
			return err == nil && status == 200 && json.Unmarshal([]byte(text), &result) == nil && len(result.Nodes) == numHosts
		})
	}
}

// startStallingProxy returns the URL of a proxy that forwards requests to an agent, but only the first few bulk KV
// writes. It never responds to the later ones.
func startStallingProxy(t *testing.T, to string) string {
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
			_, _ = io.Copy(io.Discard, r.Body) // a closed connection is noticed only after the body is read
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}
