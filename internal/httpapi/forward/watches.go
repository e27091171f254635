package forward

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
)

// watchGroup holds the blocking queries that are waiting in other datacenters. Identical queries share one request, so
// a thousand clients watching a key cost the other datacenter one blocking query. A response can then predate one of
// the requests, as docs/decisions/0012-answer-watches-from-memory.md allows. The zero value is ready to use.
type watchGroup struct {
	callGroup[watchKey, *httpapi.WireResponse]
}

// watchKey contains everything on which the response depends.
type watchKey struct {
	dc, path, query, header, token string

	maxResponseBytes int64
	pretty           bool
}

// sharedWatchKey returns the key of a read, and whether other reads may share it. Reads with ?consistent need their own
// response, and those with ?near depend on the requesting agent.
func sharedWatchKey(dc string, r *httpapi.WireRequest) (watchKey, bool) {
	if r.Method != http.MethodGet || len(r.Body) > 0 || !strings.Contains(r.RawQuery, "index=") {
		return watchKey{}, false
	}
	query, err := url.ParseQuery(r.RawQuery)
	index := query.Get("index")
	if err != nil || index == "" || index == "0" || query.Has("consistent") || query.Has("near") {
		return watchKey{}, false
	}
	return watchKey{dc, r.Path, r.RawQuery, r.Header, r.Token, r.MaxResponseBytes, r.Pretty}, true
}

// sendCoalesced returns the response to a blocking query. The first of several identical queries calls send, whose
// context is canceled when no query is waiting any more.
func (w *watchGroup) sendCoalesced(ctx context.Context, k watchKey, send func(context.Context) (*httpapi.WireResponse, error)) (*httpapi.WireResponse, error) {
	shared, err := w.do(ctx, k, send)
	if err != nil {
		return nil, err
	}
	resp := *shared
	resp.Body = slices.Clip(resp.Body) // append must not write into the shared array
	return &resp, nil
}
