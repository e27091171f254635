package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// query is an HTTP API read, with the response fields that are compared.
type query struct {
	path string
	// fields are the compared fields of each row, with dots for nested ones. Without fields, the whole body is
	// compared.
	fields []string
}

// Queries whose results are compared with those of other queries.
var (
	appKeys      = query{"/v1/kv/app/?recurse", []string{"Value"}}
	webInstances = query{"/v1/health/service/web", []string{"Node.Node", "Node.Address"}}
	imported     = query{"/v1/health/service/web?peer=" + peeringName, webInstances.fields}
	aclPolicies  = query{"/v1/acl/policies", []string{"ID", "Name"}}
	aclTokens    = query{"/v1/acl/tokens", []string{"AccessorID", "Policies"}}
)

// watchedQueries returns the blocking queries that watchers send to a datacenter.
func (f *federation) watchedQueries(dc *datacenter) []query {
	queries := []query{
		{path: "/v1/kv/app/key"},
		{path: "/v1/kv/app/?recurse"},
		{path: "/v1/kv/app/?keys"},
		{path: "/v1/catalog/nodes"},
		{path: "/v1/catalog/services"},
		{path: "/v1/catalog/service/web"},
		{path: "/v1/health/service/web"},
		{path: "/v1/health/state/any"},
		{path: "/v1/session/list"},
		{path: "/v1/config/service-defaults"},
		{path: "/v1/connect/intentions"},
		{path: "/v1/connect/ca/roots"},
		{path: aclPolicies.path},
		{path: aclTokens.path},
	}
	if f.peerOf(dc) != nil {
		queries = append(queries, query{path: imported.path})
	}
	if dc == f.secondary {
		queries = append(queries, query{path: "/v1/kv/mirror/?recurse"})
	}
	return queries
}

// readQuery returns the current result of a query.
func (f *federation) readQuery(s *Server, q query) string {
	return q.extractResult(f.mustRequest(s, http.MethodGet, q.path, ""))
}

// extractResult returns the compared fields of a response.
func (q query) extractResult(a workload.Response) string {
	if a.Status == http.StatusNotFound {
		return ""
	}
	var rows []any
	if q.fields == nil || json.Unmarshal(a.Body, &rows) != nil {
		return string(a.Body)
	}
	return q.formatRows(rows)
}

// formatRows returns the fields of decoded JSON rows in a canonical order.
func (q query) formatRows(rows []any) string {
	var lines []string
	for _, row := range rows {
		var values []any
		for _, field := range q.fields {
			value := row
			for name := range strings.SplitSeq(field, ".") {
				parent, _ := value.(map[string]any) // nil if the field is missing
				value = parent[name]
			}
			values = append(values, value)
		}
		lines = append(lines, fmt.Sprint(values))
	}
	return sortedList(lines)
}

func sortedList(items []string) string {
	return strings.Join(slices.Sorted(slices.Values(items)), " ")
}

// responseIndex returns the index of a response, or 0.
func responseIndex(a workload.Response) uint64 {
	index, _ := strconv.ParseUint(a.Header.Get("X-Consul-Index"), 10, 64)
	return index
}

// withParameters appends query parameters to a path.
func withParameters(path, parameters string) string {
	if strings.Contains(path, "?") {
		return path + "&" + parameters
	}
	return path + "?" + parameters
}

// watcher is an application that keeps the result of a query up to date. Its requests wait longer than a schedule
// lasts, so that no timeout hides a missed wake-up.
type watcher struct {
	f      *federation
	addr   string // the agent's address
	name   string // the agent's name
	path   string
	source *datacenter
	want   query // the query at the source that must have the same result
	stop   func()

	mu       sync.Mutex
	result   string
	index    uint64
	rebuilds int64 // the source's rebuild count when the index last started over
	err      error // from the last request
}

// restartWatchers starts all watchers of a datacenter's data without an index, at a server and at the client agent.
func (f *federation) restartWatchers(dc *datacenter) {
	f.watchers = slices.DeleteFunc(f.watchers, func(w *watcher) bool {
		if w.source == dc {
			w.stop()
		}
		return w.source == dc
	})
	keys := query{appKeys.path, []string{"Key", "Value"}}
	for _, s := range []*Server{oneOf(f.rand, dc.servers...), dc.client} {
		for _, q := range f.watchedQueries(dc) {
			f.startWatcher(s, dc, q.path, q, (*watcher).newBlockingPoller)
		}
		f.startWatcher(s, dc, "/v1/health/service/web?cached", webInstances, (*watcher).newBlockingPoller)
		f.startWatcher(s, dc, "/v1/catalog/services?cached", query{path: "/v1/catalog/services"}, (*watcher).newBlockingPoller)
		f.startWatcher(s, dc, "/v1/agent/connect/ca/roots", query{path: "/v1/connect/ca/roots"}, (*watcher).newBlockingPoller)
		f.startWatcher(s, dc, "/v1/kv/app/?recurse&since=", keys, (*watcher).newSincePoller)
		f.startWatcher(s, dc, "kv:app/", keys, (*watcher).newStreamReader)
		f.startWatcher(s, dc, "service:web", webInstances, (*watcher).newStreamReader)
	}
	if other := map[*datacenter]*datacenter{f.primary: f.secondary, f.secondary: f.primary}[dc]; other != nil {
		for _, q := range []query{keys, webInstances} {
			f.startWatcher(other.client, dc, withParameters(q.path, "dc="+dc.name), q, (*watcher).newBlockingPoller)
		}
	}
}

// startWatcher starts a watcher at an agent. protocol returns the function that sends its next request.
func (f *federation) startWatcher(s *Server, source *datacenter, path string, want query, protocol func(*watcher) func(context.Context) error) {
	ctx, cancel := context.WithCancel(f.ctx)
	var running sync.WaitGroup
	w := &watcher{
		f:      f,
		addr:   httpAddr(s),
		name:   s.Name,
		path:   path,
		source: source,
		want:   want,
		stop:   func() { cancel(); running.Wait() },
	}
	if s.Slot == clientSlot {
		// A restart of applications does not restart the agent, whose cache may still have an index of the lost
		// cluster.
		w.rebuilds = max(source.rebuilds.Load()-1, 0)
	} else {
		w.rebuilds = source.rebuilds.Load()
	}
	f.watchers = append(f.watchers, w)
	running.Go(func() {
		for next := protocol(w); ctx.Err() == nil; {
			err := next(ctx)
			w.mu.Lock()
			w.err = err
			w.mu.Unlock()
			if err != nil {
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
			}
		}
	})
}

func (w *watcher) lastResult() (result string, index uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.result, w.index, w.err
}

// recordResult stores a result, and checks that the index does not decrease except once for each rebuilt cluster.
func (w *watcher) recordResult(result string, index uint64) {
	w.f.responses.Add(1)
	w.source.observeIndex(index)
	w.mu.Lock()
	defer w.mu.Unlock()
	if index < w.index {
		if w.rebuilds == w.source.rebuilds.Load() {
			w.f.record.addViolationf(invariantIndexOrder, "at %v: %s: %s returned index %d after %d",
				w.f.record.elapsed(), w.name, w.path, index, w.index)
		}
		w.rebuilds = w.source.rebuilds.Load()
	}
	w.result, w.index = result, index
}

// blockingGet sends a read that waits for an index above index, unless that is 0.
func (w *watcher) blockingGet(ctx context.Context, path string, index uint64) (workload.Response, error) {
	path = withParameters(path, fmt.Sprint("wait=10m&index=", index))
	a, err := workload.SendRequest(ctx, w.f.application, w.addr, http.MethodGet, path, "")
	if err == nil && (responseIndex(a) == 0 || a.Status != http.StatusOK && a.Status != http.StatusNotFound) {
		err = fmt.Errorf("status %d, index %d: %.200s", a.Status, responseIndex(a), a.Body)
	}
	return a, err
}

// newBlockingPoller returns a function that sends the next blocking query.
func (w *watcher) newBlockingPoller() func(context.Context) error {
	var index uint64
	return func(ctx context.Context) error {
		a, err := w.blockingGet(ctx, w.path, index)
		if err == nil {
			index = responseIndex(a)
			w.recordResult(w.want.extractResult(a), index)
		}
		return err
	}
}

// newSincePoller is like newBlockingPoller with ?since, which returns only the keys written after an index.
func (w *watcher) newSincePoller() func(context.Context) error {
	var index uint64
	rows := map[string]any{}
	return func(ctx context.Context) error {
		a, err := w.blockingGet(ctx, fmt.Sprint(w.path, index), index)
		if err != nil {
			return err
		}
		if responseIndex(a) < index { // a new cluster
			w.recordResult("", responseIndex(a))
			index = 0
			return nil
		}
		var changed []map[string]any
		if err := json.Unmarshal(a.Body, &changed); err != nil {
			return err
		}
		for _, row := range changed {
			rows[fmt.Sprint(row["Key"])] = row
		}
		if a.Header.Get("X-Ctl-Total") != strconv.Itoa(len(rows)) {
			list, err := w.blockingGet(ctx, "/v1/kv/app/?keys&since=0", 0)
			if err != nil {
				return err
			}
			var keys []string
			if err := json.Unmarshal(list.Body, &keys); err != nil {
				return err
			}
			maps.DeleteFunc(rows, func(key string, _ any) bool { return !slices.Contains(keys, key) })
		}
		index = responseIndex(a)
		w.recordResult(w.want.formatRows(slices.Collect(maps.Values(rows))), index)
		return nil
	}
}

// newStreamReader returns a function that reads the change stream for the topic w.path. A new stream resumes at the
// last position.
func (w *watcher) newStreamReader() func(context.Context) error {
	var index uint64
	rows := map[string]any{}
	parameters := "topic=" + w.path
	return func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+w.addr+"/v1/ctl/stream?"+parameters, nil)
		if err != nil {
			return err
		}
		resp, err := w.f.application.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		for frames := json.NewDecoder(resp.Body); ; {
			var frame struct {
				Type, Key, Position, Text string
				Index                     uint64
				Row                       any
			}
			if err := frames.Decode(&frame); err != nil {
				return fmt.Errorf("status %d: %w", resp.StatusCode, err)
			}
			switch frame.Type {
			case "reset":
				clear(rows)
				parameters = "topic=" + w.path
			case "put":
				rows[frame.Key], index = frame.Row, frame.Index
			case "del":
				delete(rows, frame.Key)
				index = frame.Index
			case "at":
				parameters = "have=" + w.path + "&from=" + frame.Position
				w.recordResult(w.want.formatRows(slices.Collect(maps.Values(rows))), index)
			case "error":
				return fmt.Errorf("error frame: %s", frame.Text)
			}
		}
	}
}

// isStream reports whether the watcher uses the change stream, which has no index for a topic without rows.
func (w *watcher) isStream() bool { return !strings.HasPrefix(w.path, "/") }

// lookupDNS returns the addresses that an agent's DNS server has for a name, formatted like the result of a query.
func (f *federation) lookupDNS(s *Server, name string) string {
	conn, err := f.network.Dial(f.ctx, netip.AddrPortFrom(s.Addr, 8600).String())
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	client := dns.Client{Timeout: requestBound}
	reply, _, err := client.ExchangeWithConn(new(dns.Msg).SetQuestion(name, dns.TypeA), &dns.Conn{Conn: conn})
	if err != nil {
		return err.Error()
	}
	if reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
		return dns.RcodeToString[reply.Rcode]
	}
	var addresses []string
	for _, record := range reply.Answer {
		addresses = append(addresses, "["+dns.Field(record, 1)+"]")
	}
	return sortedList(addresses)
}
