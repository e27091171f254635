package auditlog

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl"
)

const testSecret = "6d0f3a5e-53b0-4f5c-9d53-0c0a4f2b8e11"

func requestLogLine(n int, method, path string) string {
	return fmt.Sprintf("2026-12-23T18:53:28.335Z [DEBUG] agent.http: request finished: method=%s path=%s from=127.0.0.1:%d status=200 latency=1ms\n", method, path, n)
}

func auditLogLine(n int, method string) string {
	return fmt.Sprintf(`{"time":"t","node":"n","from":"127.0.0.1:%d","method":%q,"route":"r","status":200}`+"\n", n, method)
}

func TestCheck(t *testing.T) {
	log := requestLogLine(1, "PUT", "/v1/kv/a") + requestLogLine(1, "GET", "/v1/kv/a") + requestLogLine(1, "PUT", "/v1/kv/a") +
		strings.ReplaceAll(requestLogLine(7, "PUT", "/v1/kv/a"), "request finished", "forwarded request finished")
	twice := auditLogLine(1, "PUT") + auditLogLine(1, "PUT")
	cases := []struct {
		name, log, audit, problem string
		killed                    bool
	}{
		{name: "all", log: log, audit: twice},
		{name: "missing", log: log, audit: auditLogLine(1, "PUT"), problem: "1 requests are not in the audit log"},
		{name: "missing at the end of a killed agent", log: log, audit: auditLogLine(1, "PUT"), killed: true},
		{name: "missing before the end of a killed agent", log: log + strings.Repeat(requestLogLine(2, "PUT", "/v1/kv/a"), maxUnflushed), audit: strings.Repeat(auditLogLine(2, "PUT"), maxUnflushed), killed: true, problem: "2 requests are not"},
		{name: "twice", log: log, audit: twice + auditLogLine(1, "PUT"), problem: "1 lines of the audit log have no request"},
		{name: "secret in the log", log: log + "x=" + testSecret + "\n", audit: twice, problem: "a secret is in: x="},
		{name: "secret in the audit log", log: log, audit: twice + testSecret, problem: "a secret is in: "},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			got := checkLogs([]byte(c.log), []byte(c.audit), []string{testSecret}, c.killed)
			if c.problem == "" && got.problem != "" || !strings.Contains(got.problem, c.problem) {
				t.Errorf("problem %q, want %q", got.problem, c.problem)
			}
		})
	}
}

// TestFindTokenSecrets encodes a token as in the Raft log.
func TestFindTokenSecrets(t *testing.T) {
	change := acl.TokenChange{Op: acl.Create, Token: acl.Token{AccessorID: strings.Repeat("a", 36), SecretID: testSecret}}
	text, err := change.MarshalMsg(make([]byte, 3<<20))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "log"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := findTokenSecrets(dir); !slices.Contains(got, testSecret) {
		t.Errorf("found %q", got)
	}
}
