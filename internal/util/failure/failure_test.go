package failure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
)

func TestEveryKindHasARow(t *testing.T) {
	seen := map[string]Kind{}
	for k := range kindCount {
		r := kindTable[k]
		if r.name == "" || r.status < 400 || http.StatusText(r.status) == "" || r.exitCode == 0 {
			t.Errorf("kind %d has the row %+v", k, r)
		}
		if o, ok := seen[r.name]; ok {
			t.Errorf("kinds %d and %d are both named %q", o, k, r.name)
		}
		seen[r.name] = k
	}
}

// TestKindsFromHTTP derives kinds from the name and the status in an HTTP response.
func TestKindsFromHTTP(t *testing.T) {
	for k := range kindCount {
		if got, ok := ParseKind(k.String()); got != k || !ok {
			t.Errorf("KindNamed(%q) = %v, %v, want %v, true", k, got, ok, k)
		}
		if got := KindOfStatus(k.HTTPStatus()); got.HTTPStatus() != k.HTTPStatus() {
			t.Errorf("KindOfStatus(%d) = %v, whose status is %d", k.HTTPStatus(), got, got.HTTPStatus())
		}
	}
	for _, name := range []string{"", Kind(200).String()} {
		if got, ok := ParseKind(name); ok {
			t.Errorf("KindNamed(%q) = %v, want none", name, got)
		}
	}
	for status, want := range map[int]Kind{500: Internal, 503: Unavailable, 403: PermissionDenied, 401: Internal, 302: Internal} {
		if got := KindOfStatus(status); got != want {
			t.Errorf("KindOfStatus(%d) = %v, want %v", status, got, want)
		}
	}
}

func TestKindOf(t *testing.T) {
	cause := errors.New("disk removed")
	for _, c := range []struct {
		name string
		err  error
		want Kind
		text string
	}{
		{"plain error", cause, Internal, "disk removed"},
		{"kind with text", New(NotFound, "no such key"), NotFound, "no such key"},
		{"kind found through a wrap", fmt.Errorf("apply kv: %w", New(Invalid, "bad")), Invalid, "apply kv: bad"},
		{"outermost kind wins", Newf(Unavailable, "dial: %w", New(NoLeader, "x")), Unavailable, "dial: x"},
		{"deadline", fmt.Errorf("read: %w", context.DeadlineExceeded), Timeout, "read: context deadline exceeded"},
		{"wrap keeps the text", Wrap(Conflict, cause), Conflict, "disk removed"},
		{"kind from a newer agent", New(Kind(200), "x"), Kind(200), "x"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := KindOf(c.err); got != c.want {
				t.Errorf("KindOf = %v, want %v", got, c.want)
			}
			if got := c.err.Error(); got != c.text {
				t.Errorf("text = %q, want %q", got, c.text)
			}
		})
	}
	if !errors.Is(Newf(Internal, "write: %w", cause), cause) {
		t.Error("Newf lost its cause")
	}
	if got := Kind(200).HTTPStatus(); got != 500 {
		t.Errorf("unknown kind answers %d, want 500", got)
	}
	if Wrap(Conflict, nil) != nil {
		t.Error("Wrap of nil is not nil")
	}
}
