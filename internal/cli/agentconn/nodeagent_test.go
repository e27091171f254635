package agentconn

import "testing"

// TestAPIAddressOnHost checks that a token is never sent without TLS because an address has no port.
func TestAPIAddressOnHost(t *testing.T) {
	for address, want := range map[string]string{
		"http://127.0.0.1:8500":     "http://10.0.0.2:8500",
		"https://c.example.com:9":   "https://10.0.0.2:9",
		"https://c.example.com":     "https://10.0.0.2:443",
		"http://c.example.com":      "http://10.0.0.2:80",
		"https://c.example.com/api": "https://10.0.0.2:443",
		"unix:///run/ctl.sock":      "http://10.0.0.2:8500",
	} {
		if got := APIAddressOnHost(address, "10.0.0.2"); got != want {
			t.Errorf("%s: got %s, want %s", address, got, want)
		}
	}
}
