package bench

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestTransactionsAreWellFormed(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"set", "get"} {
		var ops []struct {
			KV struct {
				Verb, Key string
				Value     []byte
			}
		}
		if err := json.Unmarshal(buildTxnBody(verb, 3, 5), &ops); err != nil || len(ops) != txnOps {
			t.Fatalf("%s: %d operations, %v", verb, len(ops), err)
		}
		keys := map[string]bool{}
		for _, o := range ops {
			keys[o.KV.Key] = true
			if o.KV.Verb != verb || verb == "set" && len(o.KV.Value) != valueBytes {
				t.Errorf("%s: %+v", verb, o.KV)
			}
		}
		if len(keys) != txnOps {
			t.Errorf("%s: %d different keys, want %d", verb, len(keys), txnOps)
		}
	}
}

// TestLockerCountsFailedAcquires locks keys on a server that rejects every second lock.
func TestLockerCountsFailedAcquires(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var requests []string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		requests = append(requests, r.Method+" "+r.URL.RequestURI())
		switch {
		case r.URL.Path == "/v1/session/create":
			_, _ = io.WriteString(w, `{"ID":"s1"}`)
		case len(requests) == 4:
			_, _ = io.WriteString(w, "false")
		default:
			_, _ = io.WriteString(w, "true")
		}
	}))
	defer srv.Close()
	l, err := dialLocker(strings.TrimPrefix(srv.URL, "http://"), time.Now().Add(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if problem, end := l.Try([]byte("a")); problem != "" || end {
		t.Errorf("first lock: %q, %t", problem, end)
	}
	if problem, end := l.Try([]byte("b")); !strings.Contains(problem, "acquire") || end {
		t.Errorf("refused lock: %q, %t", problem, end)
	}
	want := "PUT /v1/session/create, PUT /v1/kv/a?acquire=s1, PUT /v1/kv/a?release=s1, PUT /v1/kv/b?acquire=s1"
	if got := strings.Join(requests, ", "); got != want {
		t.Errorf("requests %s, want %s", got, want)
	}
}
