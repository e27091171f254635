package audit_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// tokenAccessors maps token secrets to accessors.
type tokenAccessors map[string]string

func (ts tokenAccessors) Resolve(ctx context.Context, secret string) (authz.Authorizer, error) {
	accessor, ok := ts[secret]
	if !ok {
		return nil, errors.New("ACL not found")
	}
	all, err := authz.Open{}.Resolve(ctx, secret)
	return fakeSubject{all, accessor}, err
}

type fakeSubject struct {
	authz.Authorizer
	accessor string
}

func (s fakeSubject) Subject() string     { return s.accessor }
func (s fakeSubject) Description() string { return "token of " + s.accessor }

func openLog(t *testing.T, path string, res authz.Resolver, lost *atomic.Int64) *audit.Log {
	t.Helper()
	l, err := audit.Open(audit.Config{
		Path: path, Mode: 0o600, Node: "n1", Authz: res, Logger: slog.New(slog.DiscardHandler), Lost: func(n int) { lost.Add(int64(n)) },
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestLines(t *testing.T) {
	const secret = "s3cr3t"
	body := func(s string) string { return strings.ReplaceAll(s, "SECRET", secret) }
	cases := []struct {
		exchange httpapi.AuditEvent
		object   string
		options  string
	}{
		{exchange: httpapi.AuditEvent{Pattern: "/v1/kv/{key...}", Value: "a/b", Body: []byte(secret), Query: url.Values{"cas": {"7"}, "token": {secret}, "flags": {"1"}}},
			object: "a/b", options: "cas=7"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/kv/{key...}", Value: "a/", Query: url.Values{"recurse": {""}}}, object: "a/", options: "recurse"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/txn", Body: []byte(body(`[{"KV":{"Verb":"set","Key":"k","Value":"SECRET"}},{"Node":{"Verb":"delete","Node":{"Node":"n"}}},
			{"Service":{"Verb":"set","Node":"n","Service":{"Service":"db"}}},{"Check":{"Verb":"delete","Check":{"Node":"n","CheckID":"c"}}}]`))},
			object: "unconfirmed: KV.set=k Node.delete=n Service.set=n/db Check.delete=n/c"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/agent/service/register", Body: []byte(body(`{"id":"w1","Name":"web","Token":"SECRET","Check":{"TTL":"1s"}}`))}, object: "unconfirmed: ID=w1 Name=web"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/catalog/register", Body: []byte(`{"Node":"n","Service":{"Service":"db"},"Check":{"Name":"up"}}`)}, object: "unconfirmed: Node=n Service.Service=db Check.Name=up"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/ctl/catalog", Body: []byte(`[{"Register":{"Node":"n"}},{"Deregister":{"Node":"m","ServiceID":"s"}}]`)}, object: "unconfirmed: register Node=n deregister Node=m ServiceID=s"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/config", Body: []byte(body(`{"kind":"inline-certificate","name":"c","private_key":"SECRET"}`))}, object: "unconfirmed: Kind=inline-certificate Name=c"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/acl/login", Body: []byte(body(`{"AuthMethod":"ci","BearerToken":"SECRET"}`)), Response: []byte(body(`{"AccessorID":"new","SecretID":"SECRET"}`))},
			object: "unconfirmed: AuthMethod=ci AccessorID=new"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/acl/token", Body: []byte(body(`{"ID":"SECRET","SecretID":"SECRET"}`)), Response: []byte(body(`{"AccessorID":"new","ID":"SECRET"}`))}, object: "AccessorID=new"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/acl/token/{id}", Value: secret}, object: "redacted SecretID"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/acl/token/{id}", Value: "a1"}, object: "a1"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/acl/token/self"}},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/config", Body: []byte(`{"Name":"decoy"}`), Object: "Name=real"}, object: "Name=real"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/catalog/register", Body: []byte(`{"Node":"n"} x`)}, object: "unconfirmed: Node=n"},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/catalog/deregister", Body: []byte(`{"Node":"n CheckID=c"}`)}, object: `unconfirmed: Node="n CheckID=c"`},
		{exchange: httpapi.AuditEvent{Pattern: "/v1/operator/keyring", Body: []byte(body(`{"Key":"SECRET"}`))}},
	}
	path := filepath.Join(t.TempDir(), "audit", "audit.json")
	var lost atomic.Int64
	l := openLog(t, path, tokenAccessors{secret: "a1", "": "anonymous"}, &lost)
	for _, c := range cases {
		c.exchange.Method, c.exchange.Status, c.exchange.RemoteAddr, c.exchange.Time = http.MethodPut, http.StatusOK, "10.0.0.1:5", time.Unix(1, 0)
		l.Begin(t.Context(), secret)(&c.exchange)
	}
	l.Begin(t.Context(), "wrong")(&httpapi.AuditEvent{Method: http.MethodPut, Status: http.StatusForbidden})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), secret) {
		t.Errorf("a secret is in the audit log:\n%s", text)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(lines) != len(cases)+1 {
		t.Fatalf("%d lines for %d requests:\n%s", len(lines), len(cases)+1, text)
	}
	type line struct {
		Time, Node, Accessor, Name, From, Method, Route, Object, Options string
		Status                                                           int
	}
	for i, c := range cases {
		var got line
		if err := json.Unmarshal([]byte(lines[i]), &got); err != nil {
			t.Fatal(err)
		}
		want := line{"1970-01-01T00:00:01.000000Z", "n1", "a1", "token of a1", "10.0.0.1:5", "PUT", c.exchange.Pattern, c.object, c.options, 200}
		if got != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	}
	if last := lines[len(cases)]; !strings.Contains(last, `"accessor":"unknown"`) || !strings.Contains(last, `"status":403`) {
		t.Errorf("an unknown token: %s", last)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
}

// TestLinesAndMemoryAreBounded records requests of 1 MB whose handler has reported nothing.
func TestLinesAndMemoryAreBounded(t *testing.T) {
	const size = 1 << 20
	repeat := func(text string) string { return strings.Repeat(text, size/len(text)) }
	long := repeat("\x01")
	for _, c := range []struct {
		name     string
		exchange httpapi.AuditEvent
		want     string
	}{
		{"method, path and query", httpapi.AuditEvent{Method: long, Value: long, Query: url.Values{"dc": {long}, "id": {"last"}}}, "id=last"},
		{"empty operations", httpapi.AuditEvent{Pattern: "/v1/txn", Body: []byte("[" + repeat(`{},`) + "{}]")}, ""},
		{"empty changes", httpapi.AuditEvent{Pattern: "/v1/ctl/catalog", Body: []byte("[" + repeat(`{"Register":{}},`) + "{}]")}, "register"},
		{"many names before another change", httpapi.AuditEvent{Pattern: "/v1/ctl/catalog", Body: []byte("[" +
			strings.Repeat(`{"Register":{"Node":"n"}},`, 200) + `{"Deregister":{"Node":"last"}}]`)}, "deregister=last"},
		{"wrong types", httpapi.AuditEvent{Pattern: "/v1/config", Body: []byte("{" + repeat(`"ID":1,`) + `"Name":"last"}`)}, "Name=last"},
		{"invalid UTF-8", httpapi.AuditEvent{Pattern: "/v1/config", Body: []byte(`{"Kind":"` + repeat("\xff") + `","Name":"last"}`)}, "Name=last"},
		{"long keys", httpapi.AuditEvent{Pattern: "/v1/txn", Body: []byte("[" +
			strings.Repeat(`{"KV":{"Verb":"set","Key":"`+strings.Repeat(`\u0001`, 1300)+`"}},`, 127) + `{"KV":{"Verb":"set","Key":"last"}}]`)}, "KV.set=last"},
	} {
		path := filepath.Join(t.TempDir(), "audit.json")
		l := openLog(t, path, tokenAccessors{"": ""}, new(atomic.Int64))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		l.Begin(t.Context(), "")(&c.exchange)
		runtime.ReadMemStats(&after)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(path)
		if err != nil || len(text) > 16<<10 || !strings.Contains(string(text), c.want) {
			t.Errorf("%s: got a line of %d bytes (%.200s, %v), want at most 16 KiB with %q", c.name, len(text), text, err, c.want)
		}
		if got := after.TotalAlloc - before.TotalAlloc; got > 16*size {
			t.Errorf("%s: allocated %d bytes, want at most %d", c.name, got, 16*size)
		}
	}
}
