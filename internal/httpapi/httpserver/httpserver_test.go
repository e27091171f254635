package httpserver

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// A wrong length would corrupt the next response on the connection.
func TestResponsesAreFramedForAnySequenceOfWrites(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 200 {
		request := &http.Request{ProtoMajor: 1, ProtoMinor: random.IntN(2), Close: random.IntN(2) == 0}
		body, status := strings.Repeat("x\r\n", random.IntN(4)*300), []int{200, 404, 500}[random.IntN(3)]
		var wire bytes.Buffer
		w := NewResponseWriter(&wire, request)
		w.Header().Set("X-Name", "a\r\nX-Injected: b")
		if random.IntN(2) == 0 {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		}
		if status != http.StatusOK {
			w.WriteHeader(status)
		}
		for rest := body; rest != ""; {
			size := random.IntN(len(rest) + 1)
			if n, err := w.Write([]byte(rest[:size])); n != size || err != nil {
				t.Fatalf("step %d: Write of %d bytes = %d, %v", step, size, n, err)
			}
			rest = rest[size:]
		}
		finished := w.Finish()
		wire.WriteString("next")

		reader := bufio.NewReader(&wire)
		resp, err := http.ReadResponse(reader, request)
		if err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		read, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		rest, _ := io.ReadAll(reader)
		got := []any{finished, resp.StatusCode, resp.ProtoMinor, resp.Close, resp.Header.Get("X-Injected")}
		want := []any{true, status, request.ProtoMinor, request.Close, ""}
		if diff := cmp.Diff(append(want, body, "next"), append(got, string(read), string(rest))); diff != "" {
			t.Fatalf("step %d: finished, status, version, close, injected, body, rest (-want +got):\n%s", step, diff)
		}
	}
}

// flakyWriter fails one write, counted from 1.
type flakyWriter struct{ failAt int }

func (f *flakyWriter) Write(b []byte) (int, error) {
	if f.failAt--; f.failAt == 0 {
		return 0, io.ErrClosedPipe
	}
	return len(b), nil
}

func TestFinishReportsAnyLostWrite(t *testing.T) {
	t.Parallel()
	for failAt := 1; failAt <= 3; failAt++ {
		w := NewResponseWriter(&flakyWriter{failAt}, &http.Request{})
		w.Header().Set("Content-Length", "3")
		for range 3 {
			if n, _ := w.Write([]byte("x")); n < 0 {
				t.Errorf("write %d fails: Write = %d, want at least 0", failAt, n)
			}
		}
		if w.Finish() {
			t.Errorf("write %d fails: Finish = true, want false", failAt)
		}
	}
}

func TestRejectedClientsThatNeverReadHoldBoundedResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rejecter, began := &New(Config{}).rejecter, time.Now()
		var clients []net.Conn
		for range 1000 {
			client, server := net.Pipe()
			clients = append(clients, client)
			rejecter.rejectWith429(server, "too many")
		}
		countOpen := func() (n int) {
			for _, c := range clients {
				if c.SetDeadline(time.Time{}) == nil { // fails once either end of a pipe is closed
					n++
				}
			}
			return n
		}
		if got := countOpen(); got != 64 || time.Since(began) != 0 {
			t.Errorf("%d connections are open after %v, want 64 without blocking", got, time.Since(began))
		}
		rejecter.wait()
		if got := countOpen(); got != 0 || time.Since(began) != LingerTimeout {
			t.Errorf("%d connections are open after %v, want 0 after %v", got, time.Since(began), LingerTimeout)
		}
	})
}

func TestOnlyFailedHandshakesAreReported(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"http: TLS handshake error from [::1]:80: tls: bad certificate": "[::1]:80|tls: bad certificate",
		"http: TLS handshake error from 10.0.0.1:80: EOF":               "",
		"http: TLS handshake error from 10.0.0.1:80":                    "",
		"http: panic serving 10.0.0.1:80: boom":                         "",
	} {
		got := ""
		New(Config{OnTLSError: func(peer string, err error) { got = peer + "|" + err.Error() }}).newNetHTTPErrorLog().Print(line)
		if got != want {
			t.Errorf("log line %q: reported %q, want %q", line, got, want)
		}
	}
}
