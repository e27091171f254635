// Package webui serves the web UI: the files that scripts/tools/webui builds from the sources in app.
//
// It knows neither the cluster state nor the API. The page uses the HTTP API like any other client. All its URLs are
// relative, so it also works behind a proxy that adds a path prefix.
package webui

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"strconv"
	"strings"
)

//go:generate go run -C ../../scripts/tools ./webui

//go:embed dist
var dist embed.FS

// Settings holds what the page needs to know about its agent.
type Settings struct {
	// Path is the URL path of the UI; the default is "/ui/".
	Path string
	// Datacenter is the agent's datacenter.
	Datacenter string
	// Dashboards holds URL templates for links to external dashboards, by object kind: "service".
	Dashboards map[string]string
	// Dir, if set, is a directory with a custom UI to serve instead.
	Dir string
}

// contentSecurityPolicy allows the page to load and run only this agent's files. Names, values and check output in the
// cluster may contain scripts, which stay inert even if a screen has a bug.
const (
	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; worker-src 'self'; " +
		"form-action 'none'; base-uri 'self'; require-trusted-types-for 'script'; trusted-types ctl"
	denyFramingDirective = "; frame-ancestors 'none'"
)

type handler struct {
	Settings
	page string
}

// Mounts returns the UI's handlers by path prefix, and the relative URL to which "/" redirects.
func Mounts(s Settings) (mounts map[string]http.Handler, home string) {
	s.Path = "/" + strings.Trim(cmp.Or(s.Path, "/ui/"), "/") + "/"
	if s.Path == "//" {
		s.Path = "/"
	}
	h := &handler{Settings: s}
	page, err := dist.ReadFile("dist/page.html")
	if err != nil {
		panic(err) // the file is embedded in the binary
	}
	dashboards, err := json.Marshal(s.Dashboards)
	if err != nil {
		panic(err) // a string map always marshals
	}
	api := strings.Repeat("../", strings.Count(s.Path, "/")-1) + "v1/"
	h.page = strings.NewReplacer("{{API}}", api, "{{DC}}", html.EscapeString(s.Datacenter), "{{DASHBOARDS}}", html.EscapeString(string(dashboards))).Replace(string(page))
	if s.Path == "/" {
		return map[string]http.Handler{"/": h}, ""
	}
	return map[string]http.Handler{strings.TrimSuffix(s.Path, "/"): h}, s.Path[1:]
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	// http_config.response_headers may allow other pages to frame the UI. Browsers would ignore X-Frame-Options if the
	// policy had a frame-ancestors directive.
	policy := contentSecurityPolicy
	if header.Get("X-Frame-Options") == "" {
		policy += denyFramingDirective
	}
	for name, value := range map[string]string{
		"X-Content-Type-Options": "nosniff", "X-Frame-Options": "DENY", "Referrer-Policy": "no-referrer",
		"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
	} {
		if header.Get(name) == "" {
			header.Set(name, value)
		}
	}
	relPath, ok := strings.CutPrefix(r.URL.EscapedPath(), h.Path)
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "The web UI only accepts GET and HEAD requests. The HTTP API is available under /v1/.", http.StatusMethodNotAllowed)
	case r.URL.Path+"/" == h.Path:
		header.Set("Location", path.Base(h.Path)+"/")
		w.WriteHeader(http.StatusMovedPermanently)
	case !ok:
		http.Error(w, "Invalid URL path: HTTP API paths start with /v1/ and web UI paths start with "+h.Path, http.StatusNotFound)
	case h.Dir != "":
		h.serveCustomUI(w, r, strings.TrimPrefix(r.URL.Path, h.Path))
	case strings.HasPrefix(relPath, "assets/"):
		header.Set("Content-Security-Policy", policy)
		serveAsset(w, r, relPath)
	default:
		header.Set("Content-Security-Policy", policy)
		h.serveIndexPage(w, r, relPath)
	}
}

// serveIndexPage serves the page, which is the same for all screens except for its base URL.
func (h *handler) serveIndexPage(w http.ResponseWriter, r *http.Request, relPath string) {
	base := cmp.Or(strings.Repeat("../", strings.Count(relPath, "/")), "./")
	content := strings.ReplaceAll(h.page, "{{BASE}}", base)
	sum := sha256.Sum256([]byte(content))
	etag := `"` + hex.EncodeToString(sum[:12]) + `"`
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", etag)
	if strings.Contains(r.Header.Get("If-None-Match"), etag) { // a proxy that compresses the page makes the ETag weak, W/"…"
		w.WriteHeader(http.StatusNotModified)
		return
	}
	writeContent(w, r, "text/html; charset=utf-8", []byte(content))
}

// contentTypes maps asset extensions to content types. Package mime's mapping depends on the host.
var contentTypes = map[string]string{".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml"}

// serveAsset serves a file whose name contains a hash of its content. It is stored compressed.
func serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	content, err := dist.ReadFile("dist/" + name + ".gz")
	if err != nil {
		w.Header().Set("Cache-Control", "no-store") // an agent of another version may have it
		http.Error(w, "This file is not part of this version of ctl. Reload the page.", http.StatusNotFound)
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	w.Header().Set("Vary", "Accept-Encoding")
	if acceptsGzip(r.Header.Get("Accept-Encoding")) {
		w.Header().Set("Content-Encoding", "gzip")
	} else if content, err = gunzip(content); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	writeContent(w, r, contentTypes[path.Ext(name)], content)
}

// acceptsGzip reports whether an Accept-Encoding header permits gzip: "br, gzip", but not "gzip;q=0".
func acceptsGzip(acceptEncoding string) bool {
	for coding := range strings.SplitSeq(acceptEncoding, ",") {
		name, weight, _ := strings.Cut(coding, ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			q, err := strconv.ParseFloat(strings.TrimPrefix(strings.ReplaceAll(weight, " ", ""), "q="), 64)
			return err != nil || q > 0
		}
	}
	return false
}

func gunzip(content []byte) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		return nil, fmt.Errorf("decompress web UI asset: %w", err)
	}
	return io.ReadAll(z)
}

func writeContent(w http.ResponseWriter, r *http.Request, contentType string, content []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	w.WriteHeader(http.StatusOK)
	if r.Method != http.MethodHead {
		_, _ = w.Write(content) // fails only if the client has disconnected
	}
}

// serveCustomUI serves a custom UI. Paths that match no file are its client-side routes and get index.html.
func (h *handler) serveCustomUI(w http.ResponseWriter, r *http.Request, name string) {
	dir, err := os.OpenRoot(h.Dir)
	if err != nil {
		http.Error(w, "ui_config.dir: "+err.Error(), http.StatusInternalServerError)
		return
	}
	defer func() { _ = dir.Close() }()
	files := dir.FS()
	if name = strings.TrimSuffix(name, "/"); name != "" {
		if info, err := fs.Stat(files, name); err == nil && !info.IsDir() {
			http.ServeFileFS(w, r, files, name)
			return
		}
		if path.Ext(name) != "" {
			http.NotFound(w, r)
			return
		}
	}
	content, err := fs.ReadFile(files, "index.html")
	if err != nil {
		http.Error(w, "ui_config.dir: "+err.Error(), http.StatusNotFound)
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	writeContent(w, r, "text/html; charset=utf-8", content)
}
