package watch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// Definition is a watch from a configuration file: the content to watch, and the handler
// that is called after each change.
type Definition struct {
	Plan    Plan
	Handler Handler
}

// stringList is decoded from a JSON string or a list of strings.
type stringList []string

func (w *stringList) UnmarshalJSON(b []byte) error {
	var one string
	if json.Unmarshal(b, &one) == nil {
		*w = stringList{one}
		return nil
	}
	return json.Unmarshal(b, (*[]string)(w))
}

// Parse parses a watch definition. text is JSON with the same keys as configuration files. shell runs handlers that are
// command lines. After each handler call, output receives the tail of the handler's output or response.
func Parse(text []byte, shell string, output func(text string)) (*Definition, error) {
	var d struct {
		Type        string
		Key         string
		Prefix      string
		Service     string
		Tag         stringList
		PassingOnly bool
		State       string
		ServiceID   string `json:"service_id"`
		Filter      string
		Name        string
		Datacenter  string
		Token       string
		Stale       bool
		Args        stringList
		Handler     string
		HandlerType string `json:"handler_type"`
		HTTP        struct {
			Path          string
			Method        string
			Timeout       string
			Header        map[string][]string
			TLSSkipVerify bool `json:"tls_skip_verify"`
		} `json:"http_handler_config"`
	}
	if err := json.Unmarshal(text, &d); err != nil {
		return nil, err
	}
	def := &Definition{Plan: Plan{
		Type: d.Type, Key: d.Key, Prefix: d.Prefix, Service: d.Service, Tags: d.Tag, PassingOnly: d.PassingOnly,
		State: d.State, ServiceID: d.ServiceID, Filter: d.Filter, Name: d.Name, Datacenter: d.Datacenter, Token: d.Token, Stale: d.Stale,
	}}
	if err := def.Plan.Validate(); err != nil {
		return nil, err
	}
	switch {
	case len(d.Args) > 0 && d.Handler != "":
		return nil, errors.New(`"args" and "handler" are mutually exclusive`)
	case d.HandlerType == "http":
		if len(d.Args) > 0 || d.Handler != "" {
			return nil, errors.New(`an http handler does not accept "args" or "handler"; use "http_handler_config"`)
		}
		if d.HTTP.Path == "" {
			return nil, errors.New(`an http handler requires a URL in "http_handler_config.path"`)
		}
		p := &loggedHTTPHandler{Post{URL: d.HTTP.Path, Method: d.HTTP.Method, Header: http.Header(d.HTTP.Header), TLSSkipVerify: d.HTTP.TLSSkipVerify}, output}
		if d.HTTP.Timeout != "" {
			var err error
			if p.Timeout, err = time.ParseDuration(d.HTTP.Timeout); err != nil || p.Timeout <= 0 {
				return nil, fmt.Errorf(`http_handler_config.timeout: invalid duration %q; use a value such as "10s"`, d.HTTP.Timeout)
			}
		}
		def.Handler = p
	case d.HandlerType != "" && d.HandlerType != "script":
		return nil, fmt.Errorf(`invalid handler_type %q: must be "script" or "http"`, d.HandlerType)
	case len(d.Args) > 0:
		def.Handler = &loggedExecHandler{d.Args, output}
	case d.Handler != "":
		def.Handler = &loggedExecHandler{subprocess.ShellArgs(shell, d.Handler), output}
	default:
		return nil, errors.New(`a watch requires a handler: set "args", or set "handler_type" to "http" and add "http_handler_config"`)
	}
	return def, nil
}

// maxOutput is how many bytes of a handler's output are kept.
const maxOutput = 4096

// loggedExecHandler is an ExecHandler that reports the process's output after it exits.
type loggedExecHandler struct {
	args   []string
	output func(text string)
}

// Handle implements Handler.
func (l *loggedExecHandler) Handle(ctx context.Context, c Change) error {
	tail := subprocess.NewTailBuffer(maxOutput)
	err := (&ExecHandler{Args: l.args, Stdout: tail, Stderr: tail}).Handle(ctx, c)
	l.output(tail.String())
	return err
}

// loggedHTTPHandler is a Post that reports the response body.
type loggedHTTPHandler struct {
	Post
	output func(text string)
}

// Handle implements Handler.
func (p *loggedHTTPHandler) Handle(ctx context.Context, c Change) error {
	tail := subprocess.NewTailBuffer(maxOutput)
	post := p.Post
	post.Body = tail
	err := post.Handle(ctx, c)
	p.output(tail.String())
	return err
}
