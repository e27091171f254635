package kv

import (
	"path"
	"strings"
)

// CleanKey returns the key to which Consul redirects a request for key: without empty and dot segments. It returns key
// if ".." leads out of the KV store.
func CleanKey(key string) string {
	if !strings.HasPrefix(key, "/") && !strings.HasPrefix(key, ".") && !strings.Contains(key, "//") && !strings.Contains(key, "/.") {
		return key
	}
	const root = "/v1/kv/"
	clean, ok := strings.CutPrefix(path.Clean(root+key)+"/", root)
	switch {
	case !ok:
		return key
	case strings.HasSuffix(key, "/"):
		return clean
	}
	return strings.TrimSuffix(clean, "/")
}
