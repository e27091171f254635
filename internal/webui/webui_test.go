package webui

import (
	"compress/gzip"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// getUI requests a path from a UI with these settings.
func getUI(t *testing.T, s Settings, target string, headers ...string) *http.Response {
	t.Helper()
	mounts, _ := Mounts(s)
	r := httptest.NewRequest(http.MethodGet, target, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	for prefix, h := range mounts {
		if strings.HasPrefix(r.URL.Path, prefix) {
			h.ServeHTTP(w, r)
			return w.Result()
		}
	}
	t.Fatalf("no handler for %s", target)
	return nil
}

func readBody(t *testing.T, r *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func findAttribute(t *testing.T, page, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(page)
	if m == nil {
		t.Fatalf("no %s in %s", pattern, page)
	}
	return html.UnescapeString(m[1])
}

// TestURLsAreRelative resolves the page's URLs like a browser that sees the agent behind an unknown path prefix.
func TestURLsAreRelative(t *testing.T) {
	for _, path := range []string{"/ui/", "/a/b/ui", "/"} {
		for _, screen := range []string{"", "dc1/services", "dc1/services/", "dc1/kv/a%2F%2Fb/edit", "dc1/kv/a//b"} {
			root := "/" + strings.Trim(path, "/") + "/"
			if root == "//" {
				root = "/"
			}
			r := getUI(t, Settings{Path: path}, "http://agent"+root+screen)
			page := readBody(t, r)
			if r.StatusCode != http.StatusOK {
				t.Fatalf("%s%s: status %d: %s", root, screen, r.StatusCode, page)
			}
			seen, err := url.Parse("http://127.0.0.1/some/prefix" + root + screen)
			if err != nil {
				t.Fatal(err)
			}
			base, err := seen.Parse(findAttribute(t, page, `<base href="([^"]*)"`))
			if err != nil {
				t.Fatal(err)
			}
			if want := "http://127.0.0.1/some/prefix" + root; base.String() != want {
				t.Errorf("%s%s: base %s, want %s", root, screen, base, want)
			}
			api, err := base.Parse(findAttribute(t, page, `name="ctl-api" content="([^"]*)"`))
			if want := "http://127.0.0.1/some/prefix/v1/"; err != nil || api.String() != want {
				t.Errorf("%s%s: API at %s, want %s", root, screen, api, want)
			}
		}
	}
}

func TestAssets(t *testing.T) {
	page := readBody(t, getUI(t, Settings{}, "/ui/"))
	names := regexp.MustCompile(`assets/[\w.-]+`).FindAllString(page, -1)
	if len(names) < 3 {
		t.Fatalf("the page names %q", names)
	}
	for _, name := range names {
		compressed := getUI(t, Settings{}, "/ui/"+name, "Accept-Encoding", "br, gzip")
		z, err := gzip.NewReader(compressed.Body)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		content, err := io.ReadAll(z)
		if err != nil {
			t.Fatal(err)
		}
		plain := getUI(t, Settings{}, "/ui/"+name)
		if got := readBody(t, plain); got != string(content) || plain.Header.Get("Content-Encoding") != "" {
			t.Errorf("%s differs without compression", name)
		}
		if got := compressed.Header.Get("Cache-Control"); !strings.Contains(got, "immutable") || compressed.Header.Get("Content-Type") == "" {
			t.Errorf("%s: headers %v", name, compressed.Header)
		}
	}
	if r := getUI(t, Settings{}, "/ui/"+names[0], "Accept-Encoding", "br, gzip;q=0"); r.Header.Get("Content-Encoding") != "" {
		t.Error("a client that refuses gzip gets it")
	}
	for _, name := range []string{"main-OLD.js", "..%2Fpage.html", ""} {
		if r := getUI(t, Settings{}, "/ui/assets/"+name); r.StatusCode != http.StatusNotFound || r.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("unknown file %q: %d %v", name, r.StatusCode, r.Header)
		}
	}
}

func TestHeaders(t *testing.T) {
	r := getUI(t, Settings{Datacenter: `"><script>`, Dashboards: map[string]string{"service": "https://a/?s={{Service.Name}}"}}, "/ui/dc1/services")
	page := readBody(t, r)
	if got := findAttribute(t, page, `name="ctl-dc" content="([^"]*)"`); got != `"><script>` {
		t.Errorf("datacenter %q", got)
	}
	if got := findAttribute(t, page, `name="ctl-dashboards" content="([^"]*)"`); got != `{"service":"https://a/?s={{Service.Name}}"}` {
		t.Errorf("dashboards %q", got)
	}
	for name, want := range map[string]string{
		"Content-Security-Policy": "require-trusted-types-for 'script'", "X-Frame-Options": "DENY", "X-Content-Type-Options": "nosniff",
		"Referrer-Policy": "no-referrer", "Cache-Control": "no-cache", "Content-Type": "text/html",
	} {
		if got := r.Header.Get(name); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if again := getUI(t, Settings{Datacenter: `"><script>`, Dashboards: map[string]string{"service": "https://a/?s={{Service.Name}}"}}, "/ui/dc1/services", "If-None-Match", "W/"+r.Header.Get("ETag")); again.StatusCode != http.StatusNotModified {
		t.Errorf("unchanged page: status %d", again.StatusCode)
	}
}

func TestConfiguredHeaders(t *testing.T) {
	mounts, _ := Mounts(Settings{})
	w := httptest.NewRecorder()
	w.Header().Set("X-Frame-Options", "SAMEORIGIN")
	mounts["/ui"].ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/ui/", nil))
	if got := w.Header().Get("X-Frame-Options"); got != "SAMEORIGIN" || strings.Contains(w.Header().Get("Content-Security-Policy"), "frame-ancestors") {
		t.Errorf("the operator's X-Frame-Options has no effect: %v", w.Header())
	}
	if r := getUI(t, Settings{}, "/ui/"); !strings.Contains(r.Header.Get("Content-Security-Policy"), "frame-ancestors 'none'") {
		t.Errorf("other pages may show the UI in a frame: %v", r.Header)
	}
}

func TestMountsRedirects(t *testing.T) {
	for path, want := range map[string]string{"": "ui/", "/a/ui": "a/ui/", "/": ""} {
		if _, home := Mounts(Settings{Path: path}); home != want {
			t.Errorf("content path %q: / leads to %q, want %q", path, home, want)
		}
	}
	if r := getUI(t, Settings{}, "/ui"); r.StatusCode != http.StatusMovedPermanently || r.Header.Get("Location") != "ui/" {
		t.Errorf("/ui: %d %q", r.StatusCode, r.Header.Get("Location"))
	}
	if r := getUI(t, Settings{}, "/uix"); r.StatusCode != http.StatusNotFound {
		t.Errorf("/uix: status %d", r.StatusCode)
	}
}

func TestCustomDirectory(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"index.html": "start", "app.js": "code"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for target, want := range map[string]string{"/ui/": "start", "/ui/dc1/services": "start", "/ui/app.js": "code"} {
		if got := readBody(t, getUI(t, Settings{Dir: dir}, target)); got != want {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
	if r := getUI(t, Settings{Dir: dir}, "/ui/other.js"); r.StatusCode != http.StatusNotFound {
		t.Errorf("missing file: status %d", r.StatusCode)
	}
}
