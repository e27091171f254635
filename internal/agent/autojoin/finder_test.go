package autojoin

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
)

// newTestFinder returns a Finder for an entry. Its provider is replaced if s is not nil.
func newTestFinder(t *testing.T, entry string, s provider) *Finder {
	t.Helper()
	e, err := joinspec.Parse(entry)
	if err != nil {
		t.Fatalf("entry %q: %v", entry, err)
	}
	f := New(e)
	if s != nil {
		f.provider = s
	}
	return f
}

// expectAddresses queries the entry's addresses. text is the addresses separated by spaces, or "error: " and
// a part of the error.
func expectAddresses(t *testing.T, f *Finder, text string) {
	t.Helper()
	found, err := f.Addresses(t.Context())
	slices.Sort(found)
	if reason, ok := strings.CutPrefix(text, "error: "); ok {
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: found %q and %v, want an error with %q", f.entry, found, err, reason)
		}
		return
	}
	if got := strings.Join(found, " "); err != nil || got != text {
		t.Errorf("%s: found %q (%v), want %q", f.entry, got, err, text)
	}
}

// isolateHome removes the current user's cloud settings from the test's environment.
func isolateHome(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if slices.ContainsFunc([]string{"AWS_", "GOOGLE_", "GCE_", "ARM_", "AZURE_", "KUBE"}, func(p string) bool { return strings.HasPrefix(name, p) }) {
			t.Setenv(name, "") // restores the value after the test
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Setenv("HOME", dir)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	return dir
}

// writeFile writes a file under dir and returns its path.
func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

func writeResponse(w http.ResponseWriter, status int, text string) {
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text)) // the client reports missing data
}

// fakeProvider is an in-memory provider.
type fakeProvider struct {
	calls int
	query func(ctx context.Context, n int) ([]string, error)
}

func (f *fakeProvider) listAddresses(ctx context.Context, _ joinspec.Entry) ([]string, error) {
	f.calls++
	return f.query(ctx, f.calls)
}

const someEntry = "provider=aws tag_key=a tag_value=b access_key_id=AKIA secret_access_key=s3cret"

func TestResultIsCached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{query: func(_ context.Context, n int) ([]string, error) {
			if n == 1 {
				return nil, errors.New("throttled: s3cret")
			}
			return []string{"10.0.0.1", "[2001:db8::1]:8301", "a.example"}, nil
		}}
		f := newTestFinder(t, someEntry, p)
		expectAddresses(t, f, "error: throttled: hidden")
		time.Sleep(cacheTTL - 1)
		expectAddresses(t, f, "error: throttled: hidden")
		time.Sleep(time.Nanosecond)
		expectAddresses(t, f, "10.0.0.1 [2001:db8::1]:8301 a.example")
		expectAddresses(t, f, "10.0.0.1 [2001:db8::1]:8301 a.example")
		if p.calls != 2 {
			t.Errorf("the provider was asked %d times, want 2", p.calls)
		}
	})
}

func TestUnresponsiveProviderTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &fakeProvider{query: func(ctx context.Context, _ int) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		f := newTestFinder(t, someEntry, p)
		start := time.Now()
		expectAddresses(t, f, "error: no response within 10s")
		if took := time.Since(start); took != queryTimeout {
			t.Errorf("it took %v, want %v", took, queryTimeout)
		}
		time.Sleep(cacheTTL)
		// A canceled query does not affect the next one.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go func() { _, _ = f.Addresses(ctx) }()
		synctest.Wait()
		short, cancelShort := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancelShort()
		if _, err := f.Addresses(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("waiting for a turn ended with %v, want the end of its context", err)
		}
		p.query = func(context.Context, int) ([]string, error) { return []string{"10.0.0.1"}, nil }
		expectAddresses(t, f, "10.0.0.1")
	})
}

func TestInvalidAddressesAreRejected(t *testing.T) {
	t.Parallel()
	for text, found := range map[string][]string{
		"no matching running instances found":                       nil,
		`invalid address "http://hidden" in the response: expected`: {"10.0.0.1", "http://s3cret"},
	} {
		p := &fakeProvider{query: func(context.Context, int) ([]string, error) { return found, nil }}
		expectAddresses(t, newTestFinder(t, someEntry, p), "error: "+text)
	}
}

func TestExec(t *testing.T) {
	t.Parallel()
	tests := []struct{ name, command, want string }{
		{"addresses on lines and in words", `printf '10.0.0.1 10.0.0.2:8301\n\n[2001:db8::1]:8301\n'`, "10.0.0.1 10.0.0.2:8301 [2001:db8::1]:8301"},
		{"no shell reads the words", "echo $HOME", `error: invalid address "hidden" in the response: expected an IP address or a hostname containing a dot`},
		{"names of hosts", "echo a.example:8301 b-1.dc1.example.", "a.example:8301 b-1.dc1.example."},
		{"a sentence, of which nothing is looked up", `sh -c 'echo found no servers'`, `error: invalid address "found" in the response: expected`},
		{"a number that is no address", "echo 10.0.0.256", "error: invalid address"},
		{"a failure that repeats a secret without a name", `sh -c 'echo bad login $0 >&2; exit 3' correct-horse`, "error: run sh: exit status 3: bad login hidden"},
		{"a secret that the limit on reasons cuts", `sh -c 'printf %s%0498d $0 0 >&2; exit 3' correct-horse`, "error: run sh: exit status 3: … en0"},
		{"nothing", "true", "error: run true: the command printed no addresses"},
		{"a failure with its reason", `sh -c 'echo 10.0.0.1; echo no such tag, token=s3cret >&2; exit 3' token=s3cret`, "error: run sh: exit status 3: no such tag, token=hidden"},
		{"a failure without one", "false", "error: run false: exit status 1"},
		{"no such program", "/nowhere/discover", "error: fork/exec /nowhere/discover: no such file"},
		{"output without an end", "yes 10.0.0.1", "error: run yes: output exceeds 1 MiB"},
		{"something else", `sh -c 'echo \<html\>'`, `error: invalid address "<hidden>" in the response: expected`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			expectAddresses(t, newTestFinder(t, `provider=exec command="`+strings.ReplaceAll(tt.command, `\`, `\\`)+`"`, nil), tt.want)
		})
	}
}
