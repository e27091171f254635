package compat

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// httpCase is a raw request with its expected response. No client library is used, because it could hide errors.
type httpCase struct {
	name        string
	request     string // "METHOD target"
	header      string // additional lines, each with a newline
	body        string
	wantStatus  int
	wantHeaders map[string]string // "" means absent
	wantBody    string            // the whole body; "*" means any
}

// dialHTTP connects to an agent's HTTP port.
func dialHTTP(t *testing.T, v *testAgent) net.Conn {
	t.Helper()
	c, err := net.DialTimeout("tcp", v.proc.Spec.HTTPAddr(), waitTimeout)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	must(t, c.SetDeadline(time.Now().Add(waitTimeout)))
	return c
}

// readResponse reads one response with its body.
func readResponse(t *testing.T, c net.Conn, method string) (*http.Response, string) {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: method})
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp, string(body)
}

func (e httpCase) send(t *testing.T, v *testAgent) (*http.Response, string) {
	t.Helper()
	c := dialHTTP(t, v)
	header := e.header
	if e.body != "" {
		header += "Content-Length: " + itoa(len(e.body)) + "\r\n"
	}
	_, err := io.WriteString(c, e.request+" HTTP/1.1\r\nHost: agent\r\n"+header+"\r\n"+e.body)
	must(t, err)
	method, _, _ := strings.Cut(e.request, " ")
	return readResponse(t, c, method)
}

func (e httpCase) check(t *testing.T, v *testAgent) {
	t.Helper()
	resp, body := e.send(t, v)
	if resp.StatusCode != e.wantStatus || e.wantBody != "*" && body != e.wantBody {
		t.Errorf("%s: %d %q, want %d %q", e.request, resp.StatusCode, body, e.wantStatus, e.wantBody)
	}
	for name, want := range e.wantHeaders {
		if got := resp.Header.Get(name); got != want {
			t.Errorf("%s: %s is %q, want %q", e.request, name, got, want)
		}
	}
	if strings.HasPrefix(e.request, "GET /v1/") || strings.HasPrefix(e.request, "PUT /v1/") {
		if resp.Header.Get("X-Consul-Default-Acl-Policy") != "allow" || resp.Header.Get("Vary") != "Accept-Encoding" {
			t.Errorf("%s: headers %v", e.request, resp.Header)
		}
	}
}

const (
	contentTypeText = "text/plain; charset=utf-8"
	contentTypeJSON = "application/json"
	sampleKey       = "ground/rules"
)

func TestHTTPConventions(t *testing.T) {
	write := agentsByRole(t)[0].api.KV()
	_, err := write.Put(&api.KVPair{Key: sampleKey, Value: []byte("value"), Flags: 5}, nil)
	must(t, err)
	entry, _, err := write.Get(sampleKey, nil)
	must(t, err)
	index := itoa(int(entry.ModifyIndex))
	compact := `[{"LockIndex":0,"Key":"ground/rules","Flags":5,"Value":"dmFsdWU=","CreateIndex":` + itoa(int(entry.CreateIndex)) + `,"ModifyIndex":` + index + `}]`
	indented := "[\n    {\n        \"LockIndex\": 0,\n        \"Key\": \"ground/rules\",\n        \"Flags\": 5,\n        \"Value\": \"dmFsdWU=\",\n" +
		"        \"CreateIndex\": " + itoa(int(entry.CreateIndex)) + ",\n        \"ModifyIndex\": " + index + "\n    }\n]\n"
	kvMethods := map[string]string{"Allow": "OPTIONS,GET,PUT,DELETE"}
	get := "GET /v1/kv/" + sampleKey
	tests := []httpCase{
		// methods and paths
		{name: "wrong method", request: "PATCH /v1/kv/a", wantStatus: 405, wantHeaders: kvMethods, wantBody: "method PATCH not allowed"},
		{name: "HEAD", request: "HEAD /v1/kv/a", wantStatus: 405, wantHeaders: kvMethods},
		{name: "wrong method of an exact path", request: "POST /v1/agent/self", wantStatus: 405, wantHeaders: map[string]string{"Allow": "OPTIONS,GET"}, wantBody: "method POST not allowed"},
		{name: "OPTIONS", request: "OPTIONS /v1/kv/a", wantStatus: 200, wantHeaders: kvMethods},
		{name: "unknown API path", request: "GET /v1/no/such", wantStatus: 404, wantHeaders: map[string]string{"Content-Type": contentTypeText}, wantBody: "Invalid URL path: not a recognized HTTP API endpoint\n"},
		{name: "unknown path", request: "GET /nowhere", wantStatus: 404, wantHeaders: map[string]string{"Content-Type": contentTypeText}, wantBody: "*"},
		{name: "root", request: "GET /", wantStatus: 200, wantBody: "*"},
		{name: "no slash after kv", request: "GET /v1/kv?recurse", wantStatus: 301, wantHeaders: map[string]string{"Location": "/v1/kv/?recurse"}, wantBody: "*"},
		{name: "slashes before a key", request: "PUT /v1/kv//a?cas=0", wantStatus: 307, wantHeaders: map[string]string{"Location": "/v1/kv/a?cas=0"}, wantBody: "*"},
		{name: "slashes elsewhere", request: "GET /v1//agent/self", wantStatus: 301, wantHeaders: map[string]string{"Location": "/v1/agent/self"}, wantBody: "*"},
		{name: "dots elsewhere", request: "GET /v1/kv/../agent/version", wantStatus: 404, wantBody: "*"}, // a key, not a path
		{name: "unprintable", request: "GET /v1/kv/a%00b", wantStatus: 400, wantBody: "*"},
		{name: "unprintable escape", request: "GET /v1/kv/a%1b", wantStatus: 400, wantBody: "*"},
		{name: "query that does not parse", request: get + "?a=%zz", wantStatus: 500, wantBody: "*"},

		// bodies
		{name: "entry", request: get, wantStatus: 200, wantHeaders: map[string]string{
			"Content-Type": contentTypeJSON, "X-Consul-Index": index, "X-Consul-Knownleader": "true", "X-Consul-Effective-Consistency": "", "X-Consul-Query-Backend": "blocking-query",
		}, wantBody: compact},
		{name: "pretty", request: get + "?pretty", wantStatus: 200, wantBody: indented},
		{name: "pretty with any value", request: get + "?pretty=false", wantStatus: 200, wantBody: indented},
		{name: "raw", request: get + "?raw", wantStatus: 200, wantHeaders: map[string]string{
			"Content-Type": "text/plain", "X-Content-Type-Options": "nosniff", "Content-Security-Policy": "sandbox", "Content-Length": "5", "X-Consul-Index": index,
		}, wantBody: "value"},
		{name: "raw with recurse", request: get + "?raw&recurse", wantStatus: 200, wantBody: compact},
		{name: "keys", request: "GET /v1/kv/ground?keys", wantStatus: 200, wantBody: `["ground/rules"]`},
		{name: "keys by the misspelt separator", request: "GET /v1/kv/ground?keys&seperator=/", wantStatus: 200, wantBody: `["ground/"]`},
		{name: "missing key", request: "GET /v1/kv/ground/nothing", wantStatus: 404, wantHeaders: map[string]string{"X-Consul-Knownleader": "true", "Content-Length": "0"}},
		{name: "missing prefix", request: "GET /v1/kv/ground/nothing?keys", wantStatus: 404},
		{name: "unknown node is null", request: "GET /v1/catalog/node/nobody", wantStatus: 200, wantHeaders: map[string]string{"X-Consul-Effective-Consistency": "leader"}, wantBody: "null"},
		{name: "unknown service is empty", request: "GET /v1/catalog/service/nothing?stale", wantStatus: 200, wantHeaders: map[string]string{"X-Consul-Effective-Consistency": "stale"}, wantBody: "[]"},
		{name: "empty response", request: "PUT /v1/agent/reload", wantStatus: 200, wantHeaders: map[string]string{"Content-Type": "", "Content-Length": "0"}},
		{name: "too small for gzip", request: get, header: "Accept-Encoding: gzip\r\n", wantStatus: 200, wantHeaders: map[string]string{"Content-Encoding": ""}, wantBody: compact},

		// parameters
		{name: "bad wait", request: get + "?wait=soon&index=1", wantStatus: 400, wantHeaders: map[string]string{"Content-Type": contentTypeText}, wantBody: "Invalid wait time"},
		{name: "bad index", request: get + "?index=-1", wantStatus: 400, wantBody: "Invalid index"},
		{name: "bad max_stale", request: get + "?max_stale=x", wantStatus: 400, wantBody: `Invalid max_stale value "x"`},
		{name: "stale and consistent", request: get + "?stale&consistent", wantStatus: 400, wantBody: "Cannot specify ?stale with ?consistent, conflicting semantics."},
		{name: "cached and consistent", request: get + "?cached&consistent", wantStatus: 400, wantBody: "Cannot specify ?cached with ?consistent, conflicting semantics."},
		{name: "bad Cache-Control", request: get, header: "Cache-Control: max-age=x\r\n", wantStatus: 400, wantBody: "Invalid Cache-Control header."},
		{name: "datacenter has precedence over dc", request: get + "?dc=nowhere&datacenter=dc1", wantStatus: 200, wantBody: compact},
		{name: "unknown datacenter", request: get + "?dc=nowhere", wantStatus: 500, wantHeaders: map[string]string{"Content-Type": contentTypeText}, wantBody: "No path to datacenter"},
		{name: "namespace", request: get + "?ns=team", wantStatus: 400, wantBody: `Invalid query parameter: "ns" - Namespaces are a Consul Enterprise feature`},
		{name: "partition header", request: get, header: "X-Consul-Partition: x\r\n", wantStatus: 400, wantBody: `Invalid header: "X-Consul-Partition" - Partitions are a Consul Enterprise feature`},
		{name: "tokens are accepted without ACLs", request: get + "?token=x", header: "X-Consul-Token: y\r\nAuthorization: Bearer z\r\n", wantStatus: 200, wantBody: compact},
		{name: "bad filter", request: "GET /v1/catalog/nodes?filter=Nope+%3D%3D+1", wantStatus: 500, wantBody: "*"},

		// rejected writes
		{name: "no key", request: "PUT /v1/kv/", body: "x", wantStatus: 400, wantBody: "Missing key name"},
		{name: "delete of no key", request: "DELETE /v1/kv/", wantStatus: 400, wantBody: "Missing key name"},
		{name: "read of no key", request: "GET /v1/kv/", wantStatus: 400, wantBody: "Missing key name"},
		{name: "bad cas", request: "PUT /v1/kv/refused?cas=abc", body: "x", wantStatus: 500, wantBody: `strconv.ParseUint: parsing "abc": invalid syntax`},
		{name: "empty cas", request: "PUT /v1/kv/refused?cas=", body: "x", wantStatus: 500, wantBody: `strconv.ParseUint: parsing "": invalid syntax`},
		{name: "bad flags", request: "PUT /v1/kv/refused?flags=-1", body: "x", wantStatus: 500, wantBody: `strconv.ParseUint: parsing "-1": invalid syntax`},
		{name: "conflicting flags", request: "PUT /v1/kv/refused?cas=1&acquire=x", body: "x", wantStatus: 400, wantBody: "Conflicting flags: acquire=x&cas=1\n"},
		{name: "conflicting delete", request: "DELETE /v1/kv/refused?recurse&cas=1", wantStatus: 400, wantBody: "Conflicting flags: cas=1&recurse=\n"},
		{name: "acquire without a session", request: "PUT /v1/kv/refused?acquire=", body: "x", wantStatus: 500, wantBody: "raft apply failed: missing session"},
		{name: "acquire with an unknown session", request: "PUT /v1/kv/refused?acquire=x", body: "x", wantStatus: 500, wantBody: `raft apply failed: invalid session "x"`},
		{name: "none of them wrote a value", request: "GET /v1/kv/refused", wantStatus: 404},
		{name: "cas that does not match", request: "PUT /v1/kv/" + sampleKey + "?cas=1", body: "x", wantStatus: 200, wantBody: "false"},
		{name: "operator: neither id nor address", request: "DELETE /v1/operator/raft/peer", wantStatus: 400, wantBody: "*"},
		{name: "operator: bad cas", request: "PUT /v1/operator/autopilot/configuration?cas=x", body: "{}", wantStatus: 400, wantBody: "*"},
		{name: "operator: unknown member", request: "PUT /v1/operator/autopilot/configuration", body: `{"Nope":1}`, wantStatus: 400, wantBody: `Error parsing autopilot config: json: unknown field "Nope"`},
		{name: "operator: empty body", request: "PUT /v1/operator/autopilot/configuration", wantStatus: 400, wantBody: "Error parsing autopilot config: EOF"},
	}
	forEachRole(t, func(t *testing.T, v *testAgent) {
		for _, e := range tests {
			t.Run(e.name, func(t *testing.T) { e.check(t, v) })
		}
	})
}

// TestHTTPMalformed sends malformed requests, which net/http itself rejects.
func TestHTTPMalformed(t *testing.T) {
	v := agentsByRole(t)[0]
	for name, request := range map[string]string{
		"not an escape":    "GET /v1/kv/a%zz HTTP/1.1\r\nHost: agent\r\n\r\n",
		"no host":          "GET /v1/agent/version HTTP/1.1\r\n\r\n",
		"not HTTP":         "HELO agent\r\n\r\n",
		"two lengths":      "PUT /v1/kv/a HTTP/1.1\r\nHost: agent\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nxx",
		"length no number": "PUT /v1/kv/malformed HTTP/1.1\r\nHost: agent\r\nContent-Length: x\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			c := dialHTTP(t, v)
			_, err := io.WriteString(c, request)
			must(t, err)
			if resp, body := readResponse(t, c, "GET"); resp.StatusCode != 400 {
				t.Errorf("%d %q", resp.StatusCode, body)
			}
		})
	}
}

// TestHTTPEmptyStore sends requests to an agent without keys. A dev agent also indents JSON.
func TestHTTPEmptyStore(t *testing.T) {
	v := shared.startDevAgent(t, nil)
	for _, e := range []httpCase{
		{name: "all keys", request: "GET /v1/kv/?keys", wantStatus: 200, wantBody: "[]"},
		{name: "all entries", request: "GET /v1/kv/?recurse", wantStatus: 404},
		{name: "write", request: "PUT /v1/kv/a", wantStatus: 200, wantBody: "true"},
		{name: "indented without ?pretty", request: "GET /v1/kv/?keys", wantStatus: 200, wantBody: "[\n    \"a\"\n]"},
		{name: "with a newline after ?pretty", request: "GET /v1/kv/?keys&pretty", wantStatus: 200, wantBody: "[\n    \"a\"\n]\n"},
	} {
		t.Run(e.name, func(t *testing.T) { e.check(t, v) })
	}
}

func TestHTTPGzip(t *testing.T) {
	value := strings.Repeat("compressible ", 200)
	forEachRole(t, func(t *testing.T, v *testAgent) {
		key := keyPrefix(t) + "k"
		_, err := v.api.KV().Put(&api.KVPair{Key: key, Value: []byte(value)}, nil)
		must(t, err)
		req := httpCase{request: "GET /v1/kv/" + key + "?raw", header: "Accept-Encoding: gzip\r\n"}
		resp, body := req.send(t, v)
		if resp.Header.Get("Content-Encoding") != "gzip" || len(body) > len(value)/2 {
			t.Fatalf("%d bytes as %q", len(body), resp.Header.Get("Content-Encoding"))
		}
		r, err := gzip.NewReader(bytes.NewReader([]byte(body)))
		must(t, err)
		plain, err := io.ReadAll(r)
		if err != nil || string(plain) != value {
			t.Errorf("unpacked: %d bytes, %v", len(plain), err)
		}
		req.header = ""
		if resp, body = req.send(t, v); resp.Header.Get("Content-Encoding") != "" || body != value {
			t.Errorf("unasked: %d bytes as %q", len(body), resp.Header.Get("Content-Encoding"))
		}
	})
}

func TestPrometheus(t *testing.T) {
	forEachRole(t, func(t *testing.T, v *testAgent) {
		for _, e := range []httpCase{
			{request: "GET /v1/agent/metrics?format=prometheus"},
			{request: "GET /v1/agent/metrics", header: "Accept: text/plain;version=0.0.4\r\n"},
			{request: "GET /metrics"},
		} {
			resp, body := e.send(t, v)
			if resp.StatusCode != 200 || !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/plain; version=0.0.4") || !strings.Contains(body, "# TYPE ") {
				t.Errorf("%s: %d %s, %d bytes", e.request, resp.StatusCode, resp.Header.Get("Content-Type"), len(body))
			}
		}
	})
}
