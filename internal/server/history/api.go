package history

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Path is the path of the route.
const Path = "/v1/ctl/changes"

type changesResponse struct {
	// Begin is the time at which the history begins; nothing is known about the time before.
	Begin time.Time
	// Now is the time of the response. With it, clients whose clock differs convert the other times.
	Now time.Time
	// Changes are sorted by time, oldest first.
	Changes []Change
}

// Routes returns the route that reads the history. On a client agent r is nil: a server handles the request.
func Routes(r *Recorder) []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Server, Handle: r.handleListChanges}}
}

// Wait limits of a blocking query, as for the other routes.
const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
)

// batchDelay is how long a blocking query waits for more changes after the first one, so that a burst of changes causes
// few responses.
const batchDelay = 200 * time.Millisecond

func (r *Recorder) handleListChanges(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	auth, err := r.cfg.Authz.Resolve(ctx, req.Options.Token)
	if err != nil {
		return nil, err
	}
	match, err := parseFilter(req)
	if err != nil {
		return nil, err
	}
	since, err := parseSince(req.Query.Get("since"), time.Now())
	if err != nil {
		return nil, err
	}
	r.drainQueue()
	index, changed := r.version.Watch()
	// Another server's index is never equal: the client has not seen this history.
	if index == req.Options.MinIndex {
		wait := req.Options.MaxWait
		if wait == 0 {
			wait = defaultWait
		}
		if backoff.SleepUntilSignal(ctx, changed, min(wait, maxWait)) {
			backoff.Sleep(ctx, batchDelay)
		}
		index = r.version.Get()
	}
	begin, changes := r.changesBetween(since, time.Time{}, func(c *Change) bool { return req.Visible(c.isVisibleTo(auth)) && match(c) })
	return &httpapi.Response{
		Meta: &query.Meta{Index: index, KnownLeader: r.cfg.Raft.Leadership().Get().LeaderID != ""},
		Body: changesResponse{Begin: begin.UTC(), Now: time.Now().UTC().Truncate(time.Millisecond), Changes: changes},
	}, nil
}

// kinds lists the valid values of ?kind.
var kinds = []string{Health, Service, Member, Leader, Configuration}

// parseFilter returns the filter that the parameters kind, node and service describe.
func parseFilter(req *httpapi.Request) (func(*Change) bool, error) {
	var wanted []string
	for _, list := range req.Query["kind"] {
		wanted = append(wanted, strings.Split(list, ",")...)
	}
	for _, kind := range wanted {
		if !slices.Contains(kinds, kind) {
			return nil, failure.Newf(failure.BadRequest, "invalid kind=%s: use one or more of %s, separated by commas", kind, strings.Join(kinds, ", "))
		}
	}
	node, service := req.Query.Get("node"), req.Query.Get("service")
	return func(c *Change) bool {
		return (len(wanted) == 0 || slices.Contains(wanted, c.Kind)) &&
			(node == "" || strings.EqualFold(node, c.Node)) &&
			(service == "" || strings.EqualFold(service, c.Service))
	}, nil
}

// parseSince parses a duration before now or a time; "" is the zero time.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	return time.Time{}, failure.Newf(failure.BadRequest, "invalid since=%s: use a duration such as 2h or a timestamp such as "+
		"2026-01-31T08:00:00Z", text)
}
