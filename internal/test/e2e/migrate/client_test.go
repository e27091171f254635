package migrate

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// client sends requests to an agent.
type client struct {
	*testing.T
	url, token string
}

// try sends a request and returns the body and status of the response.
func (c client) try(method, path, body string) (string, int, error) {
	req, err := http.NewRequestWithContext(c.Context(), method, c.url+path, strings.NewReader(body))
	if err != nil {
		return "", 0, err
	}
	req.Header.Set("X-Consul-Token", c.token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return string(text), resp.StatusCode, err
}

func (c client) do(method, path, body string) string {
	c.Helper()
	text, status, err := c.try(method, path, body)
	if err != nil || status != http.StatusOK {
		c.Fatalf("%s %s with %s: status %d, error %v: %s", method, path, body, status, err, text)
	}
	return text
}

func (c client) put(path, body string) string {
	c.Helper()
	return c.do(http.MethodPut, path, body)
}

func (c client) decode(text string, into any) {
	c.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		c.Fatalf("%v: %s", err, text)
	}
}

// get reads an object. It leaves into unchanged if there is none.
func (c client) get(path string, into any) {
	c.Helper()
	text, status, err := c.try(http.MethodGet, path, "")
	switch {
	case err == nil && status == http.StatusNotFound:
	case err != nil || status != http.StatusOK:
		c.Fatalf("GET %s: status %d, error %v: %s", path, status, err, text)
	default:
		c.decode(text, into)
	}
}

// countHealthyInstances returns the number of healthy instances of a service.
func (c client) countHealthyInstances(name string) int {
	var list []any
	text, status, err := c.try(http.MethodGet, "/v1/health/service/"+name+"?passing", "")
	if err != nil || status != http.StatusOK || json.Unmarshal([]byte(text), &list) != nil {
		return -1
	}
	return len(list)
}

// kvContents returns all keys with their values and flags, except the migration journal.
func (c client) kvContents() map[string]string {
	c.Helper()
	var list []struct {
		Key   string
		Value json.RawMessage
		Flags json.Number
	}
	c.get("/v1/kv/?recurse", &list)
	all := map[string]string{}
	for _, k := range list {
		if !strings.HasPrefix(k.Key, "ctl/") {
			all[k.Key] = string(k.Value) + " " + k.Flags.String()
		}
	}
	return all
}

// await waits until a condition is true.
func (c client) await(what string, done func() bool) {
	c.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	timeout := time.After(2 * time.Minute)
	for !done() {
		select {
		case <-tick.C:
		case <-timeout:
			c.Fatalf("%s: not within two minutes", what)
		}
	}
}

// startAgent starts an agent. Test cleanup kills it.
func startAgent(t *testing.T, spec agentproc.Spec) *agentproc.Process {
	t.Helper()
	p, err := agentproc.Start(spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := client{t, "http://" + spec.HTTPAddr(), managementToken}
	if err := p.Await(ctx, 20*time.Millisecond, func(context.Context) bool {
		_, status, err := c.try(http.MethodGet, "/v1/acl/token/self", "")
		return err == nil && status == http.StatusOK
	}); err != nil {
		t.Fatal(err)
	}
	return p
}
