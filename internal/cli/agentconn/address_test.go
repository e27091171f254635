package agentconn

import "testing"

func TestIsLocalAddress(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1:8500": true, "https://localhost:8501/prefix": true, "http://[::1]:8500": true, "unix:///run/a": true,
		"10.0.0.1:8500": false, "https://localhost.example.com": false, "ftp://127.0.0.1": false, "": false,
	} {
		if got := IsLocalAddress(address); got != want {
			t.Errorf("IsLocalAddress(%q) = %v, want %v", address, got, want)
		}
	}
}
