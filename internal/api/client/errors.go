package client

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/ctl-sh/ctl/internal/util/failure"
	consulapi "github.com/hashicorp/consul/api"
)

// ErrorFormat determines how a client reports responses that it cannot use. Errors of the transport are returned as
// they are.
type ErrorFormat struct {
	// Status returns the error for a non-2xx response with the body text.
	Status func(status int, header http.Header, text string) error
	// Decode returns the error for a response that cannot be decoded. If it is nil, err itself is returned.
	Decode func(method, path string, err error) error
}

var agentErrors = ErrorFormat{
	Status: func(status int, header http.Header, text string) error {
		return failure.Wrap(failure.KindOfResponse(status, header.Get, text), &StatusError{status, text})
	},
	Decode: func(_, path string, err error) error {
		return failure.Newf(failure.Internal, "decode response from %s: %w", path, err)
	},
}

// ConsulStatusError is an ErrorFormat.Status that returns the error of Consul's official client, so that a command
// reports the responses of both clients alike.
func ConsulStatusError(status int, _ http.Header, text string) error {
	return consulapi.StatusError{Code: status, Body: text}
}

// StatusCode returns the status of a StatusError, or of the official client's, in err's chain, or 0 if there is none.
func StatusCode(err error) int {
	if statusErr, ok := errors.AsType[*StatusError](err); ok {
		return statusErr.Status
	}
	statusErr, _ := errors.AsType[consulapi.StatusError](err)
	return statusErr.Code
}

// StatusError is a non-2xx response. Errors that wrap one come from the API and carry the failure kind that the server
// set. Any other error means that the response was missing or invalid.
type StatusError struct {
	Status int
	Text   string
}

// Error implements error.
func (e *StatusError) Error() string { return fmt.Sprintf("%d: %s", e.Status, e.Text) }

// StripStatus reduces a StatusError in err to its text and kind, for relaying to a client that made the same request to
// this agent. It returns other errors unchanged.
func StripStatus(err error) error {
	if statusErr, ok := errors.AsType[*StatusError](err); ok {
		return failure.New(failure.KindOf(err), statusErr.Text)
	}
	return err
}
