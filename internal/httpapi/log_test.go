package httpapi

import "testing"

// TestSecretsInPathsAreNotLogged expects IDs in token paths to be redacted.
func TestSecretsInPathsAreNotLogged(t *testing.T) {
	for path, want := range map[string]string{
		"/v1/acl/info/secret":        "/v1/acl/info/…",
		"/v1/acl/token/secret/clone": "/v1/acl/token/…",
		"/v1/acl/tokens":             "/v1/acl/tokens",
		"/v1/kv/acl/a/b":             "/v1/kv/acl/a/b",
	} {
		if got := redactACLPath(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
