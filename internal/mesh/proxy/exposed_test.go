package proxy

import (
	"context"
	"net"
	"net/http"
	"testing"
)

// TestExposedChecksAreForTheAgent lists which clients are allowed to request a check's path.
func TestExposedChecksAreForTheAgent(t *testing.T) {
	t.Parallel()
	for client, want := range map[string]bool{
		"127.0.0.1:1": true, "[::1]:1": true, "10.0.0.1:1": true, "10.0.0.2:1": true, "[::ffff:10.0.0.2]:1": true, "10.0.0.3:1": false, "": false,
	} {
		r, err := http.NewRequestWithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 21500}),
			http.MethodGet, "http://x/health", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.RemoteAddr = client
		if got := (pathTarget{agentOnly: true, agentAddress: "10.0.0.2"}).allowsClient(r); got != want {
			t.Errorf("a client at %q: accepted %t, want %t", client, got, want)
		}
		if !(pathTarget{}).allowsClient(r) {
			t.Errorf("a client at %q cannot request a path for all", client)
		}
	}
}
