package main

import (
	"fmt"
	"log"
	"mime"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
)

// serveUI serves the UI under /ui/ and proxies /v1/ to the agent.
func serveUI(address, agent, dc string) error {
	target, err := url.Parse(agent)
	if err != nil {
		return fmt.Errorf("-agent: %w", err)
	}
	proxy := &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Header.Del("Origin")
	}}
	var built atomic.Pointer[map[string][]byte]
	http.Handle("/v1/", proxy)
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		below, ok := strings.CutPrefix(r.URL.EscapedPath(), "/ui/")
		if !ok {
			http.Redirect(w, r, "/ui/", http.StatusFound)
			return
		}
		if files := built.Load(); files != nil && strings.HasPrefix(below, "assets/") {
			if content, ok := (*files)[below]; ok {
				w.Header().Set("Content-Type", mime.TypeByExtension(path.Ext(below)))
				_, _ = w.Write(content)
				return
			}
			http.NotFound(w, r)
			return
		}
		files, err := buildUI(sourceDir)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		built.Store(&files)
		base := "./" + strings.Repeat("../", strings.Count(below, "/"))
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = strings.NewReplacer("{{BASE}}", base, "{{API}}", "../v1/", "{{DC}}", dc, "{{DASHBOARDS}}", "{}").WriteString(w, string(files["page.html"]))
	})
	log.Printf("serving the UI at http://%s/ui/", address)
	return http.ListenAndServe(address, nil)
}
