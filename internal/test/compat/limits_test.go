package compat

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestBodyOverTheLimit(t *testing.T) {
	const size = 524288 + 1
	body := strings.Repeat("x", size)
	tests := []httpCase{
		{name: "by its length", header: "", body: body, wantBody: "Request body(524289 bytes) too large, max size: 524288 bytes. See limits.kv_max_value_size in the agent configuration."},
		{name: "by its length, closing", header: "Connection: close\r\n", body: body, wantBody: "Request body(524289 bytes) too large, max size: 524288 bytes. See limits.kv_max_value_size in the agent configuration."},
		{name: "nothing was sent yet", header: "Content-Length: 99999999999\r\n", wantBody: "Request body(99999999999 bytes) too large, max size: 524288 bytes. See limits.kv_max_value_size in the agent configuration."},
		{name: "chunked", header: fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n", size, body), wantBody: "Request body too large, max size: 524288 bytes. See limits.kv_max_value_size in the agent configuration."},
	}
	forEachRole(t, func(t *testing.T, v *testAgent) {
		for _, e := range tests {
			t.Run(e.name, func(t *testing.T) {
				key := keyPrefix(t) + "k"
				e.request, e.wantStatus, e.wantHeaders = "PUT /v1/kv/"+key, 413, map[string]string{"Content-Type": contentTypeText}
				e.check(t, v)
				expectKeyAbsent(t, v, key)
			})
		}
	})
}

func expectKeyAbsent(t *testing.T, v *testAgent, key string) {
	t.Helper()
	if p, _, err := v.api.KV().Get(key, nil); err != nil || p != nil {
		t.Errorf("%s: %+v, %v; nothing should have been written", key, p, err)
	}
}

// TestTruncatedBody sends a partial value, which must not be stored, however the client closes the connection.
func TestTruncatedBody(t *testing.T) {
	closers := map[string]func(*net.TCPConn) error{
		"half closed": (*net.TCPConn).CloseWrite,
		"closed":      (*net.TCPConn).Close,
		"reset":       func(c *net.TCPConn) error { _ = c.SetLinger(0); return c.Close() },
	}
	forEachRole(t, func(t *testing.T, v *testAgent) {
		for name, closeConn := range closers {
			for _, kind := range []string{"Content-Length: 100\r\n\r\npart of it", "Transfer-Encoding: chunked\r\n\r\na\r\npart of it\r\n"} {
				key := keyPrefix(t) + name + kind[:7]
				key = strings.ReplaceAll(key, " ", "-")
				c := dialHTTP(t, v)
				_, err := io.WriteString(c, "PUT /v1/kv/"+key+" HTTP/1.1\r\nHost: agent\r\n"+kind)
				must(t, err)
				must(t, closeConn(c.(*net.TCPConn)))
				if name == "half closed" {
					if resp, body := readResponse(t, c, "PUT"); resp.StatusCode != 400 || !strings.Contains(body, "incomplete, received 10") {
						t.Errorf("%d %q", resp.StatusCode, body)
					}
				}
				expectKeyAbsent(t, v, key)
			}
		}
	})
}

func TestConnectionLimit(t *testing.T) {
	const limit = 5
	v := shared.startDevAgent(t, map[string]any{"limits": map[string]any{"http_max_conns_per_client": limit}})
	var held []net.Conn
	eventually(t, "the connections of the start are gone", func() error {
		for _, c := range held {
			c.Close()
		}
		held = nil
		for range limit {
			c := dialHTTP(t, v)
			held = append(held, c)
			if status, err := getVersionStatus(c); err != nil || status != 200 {
				return fmt.Errorf("status %d, %w", status, err)
			}
		}
		return nil
	})
	over := dialHTTP(t, v)
	_, err := io.WriteString(over, "GET /v1/agent/version HTTP/1.1\r\nHost: agent\r\n\r\n")
	must(t, err)
	resp, body := readResponse(t, over, "GET")
	if resp.StatusCode != 429 || !resp.Close || !strings.Contains(strings.ToLower(body), "too many concurrent connections") || !strings.Contains(body, "5") {
		t.Errorf("over the limit: %d %q", resp.StatusCode, body)
	}
	for i, c := range held {
		if status, err := getVersionStatus(c); err != nil || status != 200 {
			t.Errorf("connection %d within the limit: %d, %v", i, status, err)
		}
	}
	held[0].Close()
	eventually(t, "a place became free", func() error {
		c := dialHTTP(t, v)
		defer c.Close()
		status, err := getVersionStatus(c)
		if err == nil && status != 200 {
			err = fmt.Errorf("status %d", status)
		}
		return err
	})
}

// getVersionStatus requests the agent's version on a keep-alive connection and returns the status code.
func getVersionStatus(c net.Conn) (int, error) {
	if _, err := io.WriteString(c, "GET /v1/agent/version HTTP/1.1\r\nHost: agent\r\n\r\n"); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, err
}

// TestSlowAndLargeHeaders sends a header that is never completed, and one that is too large.
func TestSlowAndLargeHeaders(t *testing.T) {
	v := agentsByRole(t)[2]
	slow, start := dialHTTP(t, v), time.Now()
	_, err := io.WriteString(slow, "GET /v1/agent/self HTTP/1.1\r\nHost: ag")
	must(t, err)
	large := dialHTTP(t, v)
	// The agent need not read all of it.
	_, _ = io.WriteString(large, "GET /v1/agent/self HTTP/1.1\r\nHost: agent\r\nX-Large: "+strings.Repeat("x", 3<<20)+"\r\n\r\n")
	if resp, err := http.ReadResponse(bufio.NewReader(large), nil); err == nil && resp.StatusCode != 431 {
		t.Errorf("a header of 3 MiB: %d", resp.StatusCode)
	}
	resp, _ := io.ReadAll(slow) // a reset counts as EOF
	if took := time.Since(start); took > 15*time.Second {
		t.Errorf("a slow header held its connection for %v (%q)", took, resp)
	}
	if strings.Contains(string(resp), "200 OK") {
		t.Errorf("half a header was answered: %q", resp)
	}
}
