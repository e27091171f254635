package health

import (
	"encoding/json"
	"os"
	"testing"
)

// The web UI has the same rules in another language: its tests read the same file.
func TestShortReason(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile("testdata/reasons.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases map[string]string
	if err := json.Unmarshal(file, &cases); err != nil {
		t.Fatal(err)
	}
	for output, want := range cases {
		if got := ShortReason(output); got != want {
			t.Errorf("Short(%q) = %q, want %q", output, got, want)
		}
	}
}

func TestCheckTarget(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		"HTTP GET http://a/h: 500 Internal Server Error Output: no: such thing": "HTTP GET http://a/h",
		`Get "http://127.0.0.1:9/h": dial tcp 127.0.0.1:9: connection refused`:  "HTTP GET http://127.0.0.1:9/h",
		"TCP connect 127.0.0.1:80: Success":                                     "TCP connect 127.0.0.1:80",
		"gRPC check 127.0.0.1:9/db: NOT_SERVING":                                "gRPC check 127.0.0.1:9/db",
		"CRITICAL: the queue is full":                                           "",
		"":                                                                      "",
	} {
		if got := CheckTarget(output); got != want {
			t.Errorf("Target(%q) = %q, want %q", output, got, want)
		}
	}
}

func TestShortCheckReason(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ id, output, notes, want string }{
		{"service:web", "WARNING: slow", "checks the front page", "slow"},
		{"service:web", "", "checks the front page", ""},
		{"_node_maintenance", "", "new disk", "new disk"},
		{"_service_maintenance:web", "", "new release", "new release"},
		{"_node_maintenance", "", "Maintenance mode is enabled for this node, but no reason was provided.", "no reason given"},
	} {
		if got := ShortCheckReason(x.id, x.output, x.notes); got != x.want {
			t.Errorf("OfCheck(%q, %q, %q) = %q, want %q", x.id, x.output, x.notes, got, x.want)
		}
	}
}
