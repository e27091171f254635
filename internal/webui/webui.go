// Package webui serves the web UI: the files that scripts/tools/webui builds from the sources in app.
//
// It knows neither the state of the cluster nor the API. The page uses the HTTP API like any client. All addresses in the page
// are relative, so that it also works behind a proxy that adds a path prefix.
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

// Settings are what the page must know about its agent.
type Settings struct {
	// Path is the URL path of the UI; the default is "/ui/".
	Path string
	// Datacenter is that of the agent.
	Datacenter string
	// Dashboards are templates of links to other programs, by the kind of object: "service".
	Dashboards map[string]string
	// Dir, if set, is a directory with another UI, which is served instead.
	Dir string
}

// policy allows the page to load and run only files of this agent. Names, values and outputs in the cluster may contain scripts:
// they remain text even if a screen has a fault.
const (
	policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; worker-src 'self'; " +
		"form-action 'none'; base-uri 'self'; require-trusted-types-for 'script'; trusted-types ctl"
	noFrames = "; frame-ancestors 'none'"
)

type handler struct {
	Settings
	page string
}

// Mounts returns the handlers of the UI by path prefix, and the address to which "/" redirects, which is relative.
func Mounts(s Settings) (mounts map[string]http.Handler, home string) {
	s.Path = "/" + strings.Trim(cmp.Or(s.Path, "/ui/"), "/") + "/"
	if s.Path == "//" {
		s.Path = "/"
	}
	h := &handler{Settings: s}
	page, err := dist.ReadFile("dist/page.html")
	if err != nil {
		panic(err) // the file is part of the program
	}
	dashboards, err := json.Marshal(s.Dashboards)
	if err != nil {
		panic(err) // strings have JSON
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
	// http_config.response_headers may allow other pages to show the UI in a frame. Browsers would ignore X-Frame-Options if the
	// policy had a rule for it.
	policy := policy
	if header.Get("X-Frame-Options") == "" {
		policy += noFrames
	}
	for name, value := range map[string]string{
		"X-Content-Type-Options": "nosniff", "X-Frame-Options": "DENY", "Referrer-Policy": "no-referrer",
		"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
	} {
		if header.Get(name) == "" {
			header.Set(name, value)
		}
	}
	below, ok := strings.CutPrefix(r.URL.EscapedPath(), h.Path)
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "The web UI has only pages to read. The API is below /v1/.", http.StatusMethodNotAllowed)
	case r.URL.Path+"/" == h.Path:
		header.Set("Location", path.Base(h.Path)+"/")
		w.WriteHeader(http.StatusTemporaryRedirect)
	case !ok:
		http.Error(w, "Invalid URL path: paths of the HTTP API start with /v1/, those of the web UI with "+h.Path, http.StatusNotFound)
	case h.Dir != "":
		h.serveDir(w, r, strings.TrimPrefix(r.URL.Path, h.Path))
	case strings.HasPrefix(below, "assets/"):
		header.Set("Content-Security-Policy", policy)
		serveAsset(w, r, below)
	default:
		header.Set("Content-Security-Policy", policy)
		h.servePage(w, r, below)
	}
}

// servePage serves the page, which is the same for all screens except for its base.
func (h *handler) servePage(w http.ResponseWriter, r *http.Request, below string) {
	base := cmp.Or(strings.Repeat("../", strings.Count(below, "/")), "./")
	content := strings.ReplaceAll(h.page, "{{BASE}}", base)
	sum := sha256.Sum256([]byte(content))
	tag := `"` + hex.EncodeToString(sum[:12]) + `"`
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", tag)
	if strings.Contains(r.Header.Get("If-None-Match"), tag) { // a proxy that compresses the page makes it a weak one, W/"…"
		w.WriteHeader(http.StatusNotModified)
		return
	}
	send(w, r, "text/html; charset=utf-8", []byte(content))
}

// types are the content types of assets. Those of package mime depend on the machine.
var types = map[string]string{".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml"}

// serveAsset serves a file whose name contains a hash of its content. It is stored compressed.
func serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	content, err := dist.ReadFile("dist/" + name + ".gz")
	if err != nil {
		w.Header().Set("Cache-Control", "no-store") // an agent with another version may have it
		http.Error(w, "This version of ctl has no such file. Reload the page.", http.StatusNotFound)
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	w.Header().Set("Vary", "Accept-Encoding")
	if acceptsGzip(r.Header.Get("Accept-Encoding")) {
		w.Header().Set("Content-Encoding", "gzip")
	} else if content, err = unpack(content); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	send(w, r, types[path.Ext(name)], content)
}

// acceptsGzip reports whether an Accept-Encoding header permits gzip: "br, gzip", but not "gzip;q=0".
func acceptsGzip(accepted string) bool {
	for coding := range strings.SplitSeq(accepted, ",") {
		name, weight, _ := strings.Cut(coding, ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			q, err := strconv.ParseFloat(strings.TrimPrefix(strings.ReplaceAll(weight, " ", ""), "q="), 64)
			return err != nil || q > 0
		}
	}
	return false
}

func unpack(content []byte) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		return nil, fmt.Errorf("unpack a file of the web UI: %w", err)
	}
	return io.ReadAll(z)
}

func send(w http.ResponseWriter, r *http.Request, contentType string, content []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	w.WriteHeader(http.StatusOK)
	if r.Method != http.MethodHead {
		_, _ = w.Write(content) // the client has disconnected
	}
}

// serveDir serves the files of another UI. Paths without a file are its screens, which index.html shows.
func (h *handler) serveDir(w http.ResponseWriter, r *http.Request, name string) {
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
	send(w, r, "text/html; charset=utf-8", content)
}
