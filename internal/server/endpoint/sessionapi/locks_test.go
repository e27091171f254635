package sessionapi_test

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestSessionLocks checks the times and keys in the response to ?locks, and that it waits for locks.
func TestSessionLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestCluster(t)
		a, b := s.createSession(`{"Name":"a"}`), s.createSession(`{"Name":"b"}`)
		time.Sleep(time.Minute)
		s.expect("PUT", "kv/x?acquire="+a, 200, "true")
		time.Sleep(time.Minute)
		s.expect("PUT", "kv/y?acquire="+a, 200, "true")
		s.expect("PUT", "kv/x?flags=1", 200, "true") // does not change the time of the lock
		const created = `"Created":"2000-01-01T00:00:00Z",`
		read := func(path string, wants ...string) (index string) {
			t.Helper()
			w := httptest.NewRecorder()
			s.mux.ServeHTTP(w, httptest.NewRequest("GET", "/v1/session/"+path, nil))
			for _, want := range wants {
				if !strings.Contains(w.Body.String(), want) {
					t.Errorf("%s: %s, want %s", path, w.Body, want)
				}
			}
			return w.Header().Get("X-Consul-Index")
		}
		held := created + `"Locks":[{"Key":"x","Since":"2000-01-01T00:01:00Z"},{"Key":"y","Since":"2000-01-01T00:02:00Z"}]`
		read("info/"+a+"?locks", held)
		read("info/"+b+"?locks", created+`"Locks":[]`)
		index := read("list?locks", held, `"Locks":[]`)
		if _, plain := s.do("GET", "session/list", ""); strings.Contains(plain, "Created") || strings.Contains(plain, "Locks") {
			t.Errorf("without ?locks: %s", plain)
		}

		done := make(chan struct{})
		go func() {
			defer close(done)
			read("list?locks&wait=10m&index="+index, created+`"Locks":[{"Key":"y","Since":"2000-01-01T00:02:00Z"}]`)
		}()
		s.expect("PUT", "kv/other", 200, "true")
		synctest.Wait()
		select {
		case <-done:
			t.Error("a key without a lock has ended the wait")
		default:
		}
		s.expect("PUT", "kv/x?release="+a, 200, "true")
		<-done
	})
}
