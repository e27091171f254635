package agentconn

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/api/readonly"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
)

// unreachable is the error of a request that received no response and changed nothing.
type unreachable struct{ err error }

func (e *unreachable) Error() string { return e.err.Error() }
func (e *unreachable) Unwrap() error { return e.err }

// roundTripper adds the token of this run to every request and converts failures to the error types
// above.
type roundTripper struct {
	agents *agents
	token  string
	auth   *api.HttpBasicAuth // nil if the request has its own or none
	refuse error              // reason why changes are refused; nil if they are allowed
	kinds  *answerKinds
}

// RoundTrip implements http.RoundTripper.
func (t *roundTripper) RoundTrip(req *http.Request) (*http.Response, error) {
	if changes(req) {
		if t.refuse != nil {
			return nil, t.refuse
		}
		t.kinds.wrote.Store(true)
	}
	req = req.Clone(req.Context())
	req.Header.Del("X-Consul-Token")
	if t.token != "" {
		req.Header.Set("X-Consul-Token", t.token)
	}
	if t.auth != nil {
		req.SetBasicAuth(t.auth.Username, t.auth.Password)
	}
	resp, err := t.agents.send(req)
	if err != nil {
		return nil, err
	}
	if resp.Header.Get("X-Ctl-Incomplete") != "" {
		t.kinds.incomplete.Store(true)
	}
	if resp.StatusCode < http.StatusBadRequest {
		return resp, nil
	}
	switch kind := failure.KindOfResponse(resp.StatusCode, resp.Header.Get, ""); {
	case kind == failure.OutcomeUnknown:
		return nil, outcomeUnknown(ErrorOf(resp))
	case resp.Header.Get(failure.KindHeader) == "": // the status and the text determine the kind
	case kind == failure.Unavailable || kind == failure.Timeout:
		return nil, failure.Wrap(kind, ErrorOf(resp))
	default:
		t.kinds.add(resp, kind)
	}
	return resp, nil
}

// changes reports whether a request may change something. The path of an agent's address may be before /v1/.
func changes(req *http.Request) bool {
	_, path, _ := strings.Cut(req.URL.Path, "/v1/")
	return !readonly.IsSafeRequest(req.Method, "/v1/"+path)
}

// outcomeUnknown returns the error of a write that may or may not have been applied.
func outcomeUnknown(err error) error {
	return failure.Newf(failure.OutcomeUnknown, "outcome unknown: %w", err)
}

// answerKinds contains the kinds of failed responses whose status does not determine them. The
// errors of the official client contain only the status and the text.
type answerKinds struct {
	mu sync.Mutex
	of map[api.StatusError]failure.Kind
	// incomplete is whether a response lacked data that the token may not read.
	incomplete atomic.Bool
	// wrote is whether a request other than a read was sent.
	wrote atomic.Bool
}

// add stores the kind of resp, whose body can still be read afterwards.
func (k *answerKinds) add(resp *http.Response, kind failure.Kind) {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText)) // the client finds the same error
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(text), resp.Body), resp.Body}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.of[api.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}] = kind
}

// get returns the kind of a response.
func (k *answerKinds) get(answer api.StatusError) failure.Kind {
	k.mu.Lock()
	defer k.mu.Unlock()
	if kind, ok := k.of[answer]; ok {
		return kind
	}
	return failure.KindOfResponse(answer.Code, http.Header{}.Get, answer.Body)
}

// maxErrorText limits how much of an error's text is read.
const maxErrorText = 64 << 10

// ErrorOf reads the body of a failed response and returns it as an error.
func ErrorOf(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText)) // if reading fails, the part received is shown
	resp.Body.Close()
	return api.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}
}

// statusOf returns the HTTP status behind the error, or zero.
func statusOf(err error) int {
	if status, ok := errors.AsType[api.StatusError](err); ok {
		return status.Code
	}
	return 0
}

// IsNotFound reports whether err is an agent's response that the object does not exist.
func IsNotFound(err error) bool { return statusOf(err) == http.StatusNotFound }

// Answered reports whether err is a response of the agent, in contrast to a missing one.
func Answered(err error) bool { return statusOf(err) != 0 }
