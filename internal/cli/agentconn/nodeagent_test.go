package agentconn

import (
	"net/http"
	"slices"
	"testing"
)

// TestAgentAtFailsOver checks that the agent used last may have stopped since, and that no other error is hidden.
func TestAgentAtFailsOver(t *testing.T) {
	down := startRecordingServer(t, nil, http.NotFound)
	up := startRecordingServer(t, nil, respondWith(http.StatusOK, `{"Config": {"NodeName": "up"}}`))
	denying := startRecordingServer(t, nil, respondWith(http.StatusForbidden, "Permission denied"))
	down.Close()
	for _, c := range []struct {
		addresses []string
		usedLast  int
		ok        bool
	}{
		{[]string{down.URL, up.URL}, 0, true},
		{[]string{up.URL, denying.URL, down.URL}, 2, true},
		{[]string{denying.URL, up.URL}, 0, false},
		{[]string{down.URL, down.URL}, 1, false},
	} {
		conn := openTestConn(t, nil)
		conn.agents, _ = conn.newAgentPool(c.addresses)
		conn.agents.currentIndex = c.usedLast
		agent, err := conn.AgentAt(t.Context(), "")
		if (err == nil) != c.ok || c.ok && !slices.Equal([]string{agent.Address, conn.Address()}, []string{up.URL, up.URL}) {
			t.Errorf("%+v: AgentAt = %+v, %v; agent used last = %s", c, agent, err, conn.Address())
		}
	}
}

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
