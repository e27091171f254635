package openapi_test

import (
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/openapitest"
)

// TestConsulResponsesMatchSpec validates Consul's responses against the document, so that clients generated from it
// also work with Consul.
func TestConsulResponsesMatchSpec(t *testing.T) {
	t.Parallel()
	d, err := openapitest.Load("openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("testdata/consul.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	compared := 0
	for i, line := range lines {
		request := strings.Fields(line)
		if len(request) != 3 || !strings.HasPrefix(request[1], "/") {
			continue
		}
		status, err := strconv.Atoi(request[2])
		if err != nil {
			t.Fatalf("testdata/consul.txt:%d: %v", i+1, err)
		}
		compared++
		if err := d.ValidateResponseBody(request[0], request[1], status, []byte(lines[i+1])); err != nil {
			t.Errorf("testdata/consul.txt:%d: %v", i+1, err)
		}
	}
	if compared < 140 {
		t.Errorf("only %d responses were compared", compared)
	}
}

// TestConfigEntriesMatchSpec compares the document with configuration entries as Consul returns them.
func TestConfigEntriesMatchSpec(t *testing.T) {
	t.Parallel()
	d, err := openapitest.Load("openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("../../api/entry/testdata/observed.txt")
	if err != nil {
		t.Fatal(err)
	}
	compared := 0
	for line := range strings.Lines(string(text)) {
		entry, ok := strings.CutPrefix(strings.TrimSpace(line), "< ")
		if !ok || !strings.HasPrefix(entry, "{") {
			continue
		}
		compared++
		if err := d.ValidateResponseBody(http.MethodGet, "/v1/config/kind/name", http.StatusOK, []byte(entry)); err != nil {
			t.Error(err)
		}
	}
	if compared < 50 {
		t.Errorf("only %d entries were compared", compared)
	}
}

func TestUndocumentedParameterIsReported(t *testing.T) {
	t.Parallel()
	d, err := openapitest.Load("openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	for target, want := range map[string]string{
		"/v1/kv/a?recurse&dc=dc2&stale": "<nil>",
		"/v1/kv/a?recurse&cas=1":        "GET /v1/kv/a?recurse&cas=1: the parameters [cas] are not described",
	} {
		if got := fmt.Sprint(d.ValidateRequest(http.MethodGet, target, nil)); got != want {
			t.Errorf("ValidateRequest(GET %s) = %s, want %s", target, got, want)
		}
	}
}
