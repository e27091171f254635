package why

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
)

// call describes the calls from one service to another, as in /v1/ctl/topology.
type call struct {
	From      string
	To        string
	Peer      string `json:",omitempty"`
	Upstream  string `json:",omitempty"`
	Proxies   int    `json:",omitempty"`
	Address   string `json:",omitempty"`
	Result    string `json:",omitempty"`
	Intention *struct {
		Source      string
		Peer        string `json:",omitempty"`
		Destination string
	} `json:",omitempty"`
	Steps []step
	// Unknown lists the reasons why the steps may be wrong.
	Unknown []string `json:",omitempty"`
}

// step is a condition for the calls. Command changes it or shows more.
type step struct {
	Check   string
	OK      bool
	Text    string
	Command string `json:",omitempty"`
}

// problem returns the first condition that is not met, or nil.
func (c *call) problem() *step {
	if i := slices.IndexFunc(c.Steps, func(s step) bool { return !s.OK }); i >= 0 {
		return &c.Steps[i]
	}
	return nil
}

// works returns yes, no or unknown.
func (c call) works() string {
	if c.problem() == nil && len(c.Unknown) > 0 {
		return "unknown"
	}
	return yes(c.problem() == nil)
}

// name returns the services, and the name that the caller uses if it is another one.
func (c *call) name() string {
	text := c.From + " => " + c.To
	if c.Peer != "" {
		text += " in the cluster " + c.Peer
	}
	if c.Upstream != "" && !strings.EqualFold(c.Upstream, c.To) {
		text += ", called as " + c.Upstream
	}
	return text
}

var callView = cli.View[call]{
	Name: func(c call) string { return c.name() },
	Columns: []cli.Column[call]{
		{Name: "From", Value: func(c call) string { return c.From }},
		{Name: "To", Value: func(c call) string { return c.To }},
		{Name: "Works", Value: call.works, Tone: func(c call) iostreams.Tone { return tone(c.works() == yes(true)) }},
		{Name: "Reason", Value: func(c call) string {
			if s := c.problem(); s != nil {
				return s.Text
			}
			return ""
		}},
	},
}

// runCalls explains whether one service can call another through the mesh.
func (o *options) runCalls(ctx context.Context, from, to string) error {
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	var verdict error
	_, err := cli.ReadDocument(ctx, o.watch, callView, func(c call) string { return c.name() }, func(q *api.QueryOptions) (cli.Document[call], *api.QueryMeta, error) {
		var list []call
		gaps, err := clusterhealth.QueryWithGaps(o.send(), clusterhealth.Scope{}, q, func() (err error) {
			list, err = o.readCalls(q, from, to)
			return err
		})
		// The server evaluates the steps with all instances, or denies the request.
		gaps.Visibility = health.Visibility{}
		gaps.Unsynced = slices.Concat(gaps.ForService(from).Unsynced, gaps.ForService(to).Unsynced)
		for i := range list {
			list[i].Unknown = gaps.Causes()
		}
		if !gaps.Any() {
			o.conn.ClearIncomplete()
		}
		verdict = exitError(!slices.ContainsFunc(list, func(c call) bool { return c.problem() == nil }), gaps)
		return cli.Document[call]{JSON: list, Rows: list, Text: func(w io.Writer) error { return writeCalls(w, from, to, list) }}, nil, err
	})
	return cmp.Or(err, verdict)
}

// readCalls returns the calls from a service that go to another one, or that use its name.
func (o *options) readCalls(q *api.QueryOptions, from, to string) ([]call, error) {
	query := url.Values{"service": {from}, "to": {to}}
	if q.AllowStale {
		query.Set("stale", "")
	}
	resp, err := o.conn.Get(q.Context(), "/v1/ctl/topology", query)
	var status api.StatusError
	if errors.As(err, &status) && status.Code == http.StatusNotFound {
		return nil, cli.Failf("This agent cannot explain calls between services. Use `ctl intention check %s %s`, `ctl config chain %s` and `ctl why %s`", from, to, to, to)
	}
	if err != nil {
		return nil, cli.Failf("Error reading the calls of service %q: %w", from, err)
	}
	defer resp.Body.Close()
	var answer struct{ Calls []call }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return nil, cli.Failf("Error reading the calls of service %q: %w", from, err)
	}
	list := slices.DeleteFunc(answer.Calls, func(c call) bool {
		return !strings.EqualFold(c.From, from) || !strings.EqualFold(c.To, to) && !strings.EqualFold(c.Upstream, to)
	})
	if slices.ContainsFunc(list, func(c call) bool { return c.Proxies > 0 }) {
		list = slices.DeleteFunc(list, func(c call) bool { return c.Proxies == 0 }) // the upstreams determine which calls are meant
	}
	return list, nil
}

// writeCalls writes a sentence with the result, and the conditions of each call.
func writeCalls(w io.Writer, from, to string, list []call) error {
	var failed *step
	works := 0
	for i := range list {
		if s := list[i].problem(); s == nil {
			works++
		} else if failed == nil {
			failed = s
		}
	}
	switch {
	case works > 0 && len(list[0].Unknown) > 0:
		fmt.Fprintf(w, "Whether %s can call %s is unknown. The last known state follows.\n", from, to)
	case failed == nil:
		fmt.Fprintf(w, "%s can call %s.\n", from, to)
	case works == 0:
		fmt.Fprintf(w, "%s cannot call %s: %s.\n", from, to, failed.Text)
	default:
		fmt.Fprintf(w, "%s can call %s, but not every instance that may be selected: %s.\n", from, to, failed.Text)
	}
	for _, c := range list {
		fmt.Fprintf(w, "\n%s\n", c.name())
		for _, s := range c.Steps {
			fmt.Fprintf(w, "  %-4s %s\n", yes(s.OK), s.Text)
			if s.Command != "" {
				fmt.Fprintf(w, "       %s\n", s.Command)
			}
		}
	}
	return nil // write errors are kept by w, which is buffered
}
