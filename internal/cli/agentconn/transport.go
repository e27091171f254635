package agentconn

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
	consulapi "github.com/hashicorp/consul/api"
)

// unreachableError is the error of a request that received no response and changed nothing.
type unreachableError struct{ err error }

func (e *unreachableError) Error() string { return e.err.Error() }
func (e *unreachableError) Unwrap() error { return e.err }

// roundTripper adds the token of this run to every request and converts failures to the error types
// above.
type roundTripper struct {
	agents      *agentPool
	token       string
	auth        *consulapi.HttpBasicAuth // nil if the request has its own or none
	readOnlyErr error                    // error returned for writes; nil if they are allowed
	tracker     *responseTracker
}

// RoundTrip implements http.RoundTripper.
func (t *roundTripper) RoundTrip(req *http.Request) (*http.Response, error) {
	if isWriteRequest(req) {
		if t.readOnlyErr != nil {
			return nil, t.readOnlyErr
		}
		t.tracker.wrote.Store(true)
	}
	req = req.Clone(req.Context())
	req.Header.Del(api.TokenHeader)
	if t.token != "" {
		req.Header.Set(api.TokenHeader, t.token)
	}
	if t.auth != nil {
		req.SetBasicAuth(t.auth.Username, t.auth.Password)
	}
	resp, err := t.agents.sendWithFailover(req)
	if err != nil {
		return nil, err
	}
	if resp.Header.Get(api.IncompleteHeader) != "" {
		t.tracker.incomplete.Store(true)
	}
	if resp.StatusCode < http.StatusBadRequest {
		return resp, nil
	}
	switch kind := failure.KindOfResponse(resp.StatusCode, resp.Header.Get, ""); {
	case kind == failure.OutcomeUnknown:
		return nil, outcomeUnknownError(responseError(resp))
	case resp.Header.Get(failure.KindHeader) == "": // the status and the text determine the kind
	case kind == failure.Unavailable || kind == failure.Timeout:
		return nil, failure.Wrap(kind, responseError(resp))
	default:
		t.tracker.recordFailureKind(resp, kind)
	}
	return resp, nil
}

// isWriteRequest reports whether req may modify state. The agent's address may add a path prefix before /v1/.
func isWriteRequest(req *http.Request) bool {
	_, path, _ := strings.Cut(req.URL.Path, "/v1/")
	return !client.IsSafeRequest(req.Method, "/v1/"+path)
}

// outcomeUnknownError returns the error of a write that may or may not have been applied.
func outcomeUnknownError(err error) error {
	return failure.Newf(failure.OutcomeUnknown, "outcome unknown: %w", err)
}

// responseTracker records the failure kinds of responses whose status does not determine them, because the official
// client's errors contain only the status and the body.
type responseTracker struct {
	mu          sync.Mutex
	kindByError map[consulapi.StatusError]failure.Kind
	// incomplete is set if ACLs filtered data from a response.
	incomplete atomic.Bool
	// wrote is set if a write request was sent.
	wrote atomic.Bool
}

// recordFailureKind stores the kind of resp, whose body can still be read afterwards.
func (k *responseTracker) recordFailureKind(resp *http.Response, kind failure.Kind) {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText)) // the client will hit the same error
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(text), resp.Body), resp.Body}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.kindByError[consulapi.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}] = kind
}

// lookupFailureKind returns the kind of a response.
func (k *responseTracker) lookupFailureKind(statusErr consulapi.StatusError) failure.Kind {
	k.mu.Lock()
	defer k.mu.Unlock()
	if kind, ok := k.kindByError[statusErr]; ok {
		return kind
	}
	return failure.KindOfResponse(statusErr.Code, http.Header{}.Get, statusErr.Body)
}

// maxErrorText limits how much of an error's text is read.
const maxErrorText = 64 << 10

// responseError reads the body of a failed response and returns it as an error.
func responseError(resp *http.Response) error {
	return consulapi.StatusError{Code: resp.StatusCode, Body: client.ReadErrorText(resp)}
}

// IsNotFound reports whether err is an agent's response that the object does not exist.
func IsNotFound(err error) bool { return client.StatusCode(err) == http.StatusNotFound }

// IsStatusError reports whether err is an HTTP error response from the agent, as opposed to no response.
func IsStatusError(err error) bool { return client.StatusCode(err) != 0 }
