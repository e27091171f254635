package httpapi

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestUntrustedPagesAreRejected(t *testing.T) {
	const own, foreign = "http://127.0.0.1:8500", "http://evil.example"
	for _, c := range []struct {
		name    string
		method  string // default POST
		host    string // default 127.0.0.1:8500
		headers string // "Key: value" lines
		tls     bool
		allowed []string
		cors    string // Access-Control-Allow-Origin in response_headers
		want    int    // default 200
	}{
		{name: "a program"},
		{name: "a program by any name", host: "consul.prod.example.com:8500"},
		{name: "node's fetch by any name", host: "consul.prod.example.com:8500", headers: "Accept-Language: *\nSec-Fetch-Mode: cors"},

		{name: "the agent's own page", headers: "Origin: " + own + "\nSec-Fetch-Site: same-origin\nAccept-Language: de"},
		{name: "the agent's own page in an old browser", headers: "Origin: " + own + "\nAccept-Language: de"},
		{name: "an address typed in", method: "GET", headers: "Sec-Fetch-Site: none\nSec-Fetch-Mode: navigate\nAccept-Language: de"},
		{name: "a link on another page", method: "GET", headers: "Sec-Fetch-Site: cross-site\nSec-Fetch-Mode: navigate\nAccept-Language: de"},

		{name: "a form of another page", headers: "Origin: " + foreign + "\nSec-Fetch-Site: cross-site\nSec-Fetch-Mode: navigate", want: 403},
		{name: "a form of another page, without Sec-Fetch", headers: "Origin: " + foreign, want: 403},
		{name: "a form of a page that hides its origin", headers: "Origin: null", want: 403},
		{name: "a write of a page at another port", headers: "Origin: http://127.0.0.1:3000\nSec-Fetch-Site: same-site", want: 403},
		{name: "DELETE of another page", method: "DELETE", headers: "Origin: " + foreign, want: 403},
		{name: "a read of another page", method: "GET", headers: "Origin: " + foreign + "\nSec-Fetch-Site: cross-site\nSec-Fetch-Mode: cors", want: 403},
		{name: "a picture of another page", method: "GET", headers: "Sec-Fetch-Site: cross-site\nSec-Fetch-Mode: no-cors", want: 403},
		{name: "the question before a write", method: "OPTIONS", headers: "Origin: " + foreign + "\nSec-Fetch-Site: cross-site"},

		{name: "an origin that is allowed", allowed: []string{"https://dash.example"}, headers: "Origin: https://dash.example\nSec-Fetch-Site: cross-site"},
		{name: "a read of an origin that is allowed", method: "GET", allowed: []string{"https://dash.example"}, headers: "Origin: https://dash.example\nSec-Fetch-Site: cross-site\nSec-Fetch-Mode: cors"},
		{name: "its host by another scheme", allowed: []string{"https://dash.example"}, headers: "Origin: http://dash.example", want: 403},
		{name: "a host that is allowed is no origin", allowed: []string{"dash.example"}, headers: "Origin: http://dash.example", want: 403},
		{name: "an origin with CORS headers", cors: "https://dash.example", headers: "Origin: https://dash.example\nSec-Fetch-Site: cross-site"},
		{name: "another than the one with CORS headers", cors: "https://dash.example", headers: "Origin: " + foreign, want: 403},
		{name: "CORS headers for everybody", cors: "*", headers: "Origin: " + foreign + "\nSec-Fetch-Site: cross-site"},

		{name: "a proxy that keeps Host", host: "consul.lan.example", allowed: []string{"consul.lan.example"}, headers: "Origin: http://consul.lan.example\nAccept-Language: de"},
		{name: "a proxy that moves Host", headers: "Origin: http://consul.lan.example\nX-Forwarded-Host: consul.lan.example\nAccept-Language: de"},
		{name: "a proxy that speaks HTTPS", host: "consul.example.com", headers: "Origin: https://consul.example.com\nSec-Fetch-Site: same-origin\nSec-Fetch-Mode: cors\nAccept-Language: de"},
		{name: "another page through a proxy", headers: "Origin: " + foreign + "\nX-Forwarded-Host: consul.lan.example\nAccept-Language: de", want: 403},

		{name: "a rebound page", host: "evil.example", headers: "Accept-Language: de", want: 421},
		{name: "a rebound page reads", method: "GET", host: "evil.example:8500", headers: "Accept-Language: de", want: 421},
		{name: "a rebound page empties its language", host: "evil.example", headers: "Accept-Language: ", want: 421},
		{name: "a rebound page says it comes through a proxy", host: "evil.example", headers: "Accept-Language: de\nX-Forwarded-Host: localhost", want: 421},
		{name: "a name that has a certificate", host: "consul.example.com", headers: "Accept-Language: de", tls: true},
		{name: "localhost", host: "localhost:8500", headers: "Accept-Language: de"},
		{name: "an address of IPv6", host: "[::1]:8500", headers: "Accept-Language: de"},
		{name: "a name without a dot", host: "server1", headers: "Accept-Language: de"},
		{name: "a name that cannot be bought", host: "Consul.Internal.", headers: "Accept-Language: de"},
		{name: "a name that is allowed", host: "CONSUL.example.com:8500", allowed: []string{"consul.Example.com"}, headers: "Accept-Language: de"},
		{name: "a name below one that is allowed", host: "a.example.com", allowed: []string{"example.com"}, headers: "Accept-Language: de", want: 421},
		{name: "a name below a domain that is allowed", host: "a.example.com", allowed: []string{".example.com"}, headers: "Accept-Language: de"},
		{name: "a name that ends like one that is allowed", host: "evilexample.com", allowed: []string{".example.com", "example.com"}, headers: "Accept-Language: de", want: 421},
	} {
		t.Run(c.name, func(t *testing.T) {
			headers := map[string]string{}
			if c.cors != "" {
				headers["access-control-allow-origin"] = c.cors
			}
			reached := false
			m := newMux(t, Config{
				AllowedHosts: c.allowed, ResponseHeaders: headers,
				Mounts: map[string]http.Handler{"/": http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached = true })},
			})
			if c.method == "" {
				c.method = http.MethodPost
			}
			if c.host == "" {
				c.host = "127.0.0.1:8500"
			}
			if c.want == 0 {
				c.want = http.StatusOK
			}
			r := httptest.NewRequest(c.method, "/ui", strings.NewReader(""))
			r.Host = c.host
			if c.tls {
				r.TLS = &tls.ConnectionState{}
			}
			for line := range strings.Lines(c.headers) {
				key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
				r.Header.Set(key, value)
			}
			w := httptest.NewRecorder()
			m.ServeHTTP(w, r)
			if w.Code != c.want || reached != (c.want == http.StatusOK) {
				t.Errorf("status %d, handler reached: %t; want status %d\n%s", w.Code, reached, c.want, w.Body)
			}
		})
	}
}

// TestRejectionNamesTheSetting applies the setting that a rejection suggests, after which the request is accepted.
func TestRejectionNamesTheSetting(t *testing.T) {
	m := newMux(t, Config{Home: "/ui/"})
	for _, c := range []struct {
		name, host, origin, line, entry string
	}{
		{"a host", "consul.example.com:8500", "", `{"http_config": {"allowed_hosts": ["consul.example.com"]}}`, "consul.example.com"},
		{"an origin", "127.0.0.1:8500", "https://dash.example", `{"http_config": {"allowed_hosts": ["https://dash.example"]}}`, "https://dash.example"},
	} {
		t.Run(c.name, func(t *testing.T) {
			send := func() *httptest.ResponseRecorder {
				r := httptest.NewRequest(http.MethodPost, "/", nil)
				r.Host = c.host
				r.Header.Set("Accept-Language", "de")
				if c.origin != "" {
					r.Header.Set("Origin", c.origin)
				}
				w := httptest.NewRecorder()
				m.ServeHTTP(w, r)
				return w
			}
			if w := send(); !strings.Contains(w.Body.String(), c.line) {
				t.Errorf("refused with %d %q, want the line %s", w.Code, w.Body, c.line)
			}
			if err := m.SetAllowedHosts([]string{c.entry}); err != nil {
				t.Fatal(err)
			}
			if w := send(); w.Code != http.StatusMovedPermanently {
				t.Errorf("with the line: %d %q, want what a program gets", w.Code, w.Body)
			}
		})
	}
}
