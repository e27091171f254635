package acl

import "testing"

func TestTokenFileStaysInItsDirectory(t *testing.T) {
	t.Parallel()
	for cluster, want := range map[string]string{
		"4b7c9a1e-2d3f-4a5b": "management-4b7c9a1e.token",
		"/../../x":           "management-%2F..%2F..%2Fx.token",
		`\..\x`:              "management-%5C..%5Cx.token",
	} {
		if got := managementTokenFileName(cluster); got != want {
			t.Errorf("tokenFileName(%q) = %q, want %q", cluster, got, want)
		}
	}
}
