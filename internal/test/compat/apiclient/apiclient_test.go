package apiclient

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/openapitest"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationGeneratedClient generates a client for the whole API and builds scripts/tools/apiclient with it, which
// registers a service and reads it back.
func TestIntegrationGeneratedClient(t *testing.T) {
	testenv.Require(t, nil) // builds oapi-codegen
	t.Parallel()
	root, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	client, overlay, binary := filepath.Join(dir, "client.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "apiclient")
	files, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(root, "scripts/tools/apiclient/client.go"): client}})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(overlay, files, 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(name string, args ...string) string {
		t.Helper()
		command := exec.CommandContext(t.Context(), name, args...)
		command.Dir = filepath.Join(root, "scripts/tools")
		out, err := command.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", filepath.Base(name), err, out)
		}
		return string(out)
	}
	run("go", "tool", "oapi-codegen", "-generate", "types,client", "-package", "main", "-o", client, "../../internal/httpapi/openapi/openapi.json")
	run("go", "build", "-tags", "generated", "-overlay", overlay, "-o", binary, "./apiclient")

	if got, want := run(binary, "http://"+startDevAgent(t, dir)), "web 8080\n"; got != want {
		t.Errorf("the client prints %q, want %q", got, want)
	}
}

// TestDocumentedFieldsAreAccepted sends requests with every field in the OpenAPI document. An agent rejects most bodies
// that have an unknown field.
func TestDocumentedFieldsAreAccepted(t *testing.T) {
	t.Parallel()
	d, err := openapitest.Load("../../../httpapi/openapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	samples, err := d.SampleRequests()
	if err != nil {
		t.Fatal(err)
	}
	address, known := startDevAgent(t, t.TempDir()), 0
	for _, s := range samples {
		text := string(s.Body)
		switch _, got := sendRequest(t.Context(), t, s.Method, address, s.Path, text); {
		case strings.Contains(got, "unknown field"), strings.Contains(got, "invalid config key"):
			t.Errorf("%s %s %s: %s", s.Method, s.Path, text, got)
		default:
			known++
		}
	}
	if known < 50 {
		t.Errorf("only %d bodies were accepted", known)
	}
}

// startDevAgent starts a single-node cluster and returns its HTTP address.
func startDevAgent(t *testing.T, dir string) string {
	t.Helper()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	var hosts agentproc.Allocator
	p, err := agentproc.Start(agentproc.Spec{Name: "n1", Binary: binary, Dir: filepath.Join(dir, "n1"), Bind: hosts.Loopback(1)[0], Dev: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = p.Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool {
		status, leader := sendRequest(ctx, t, http.MethodGet, p.Spec.HTTPAddr(), "/v1/status/leader", "")
		return status == http.StatusOK && leader != `""`
	})
	if err != nil {
		t.Fatal(err)
	}
	return p.Spec.HTTPAddr()
}

// sendRequest returns the response's status and body. The status is 0 if there is no response.
func sendRequest(ctx context.Context, t *testing.T, method, address, path, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}
