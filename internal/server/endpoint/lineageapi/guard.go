package lineageapi

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// GuardConfig contains the dependencies of a Guard.
type GuardConfig struct {
	// Datacenter is the name of the local datacenter.
	Datacenter string
	// DB and Applier are the state and the log of the local server. If they are nil, pins last only as long as the
	// Guard.
	DB      *store.DB
	Applier endpoint.Applier
	Logger  *slog.Logger
}

// Guard checks that requests to other datacenters are served by the pinned clusters. It is safe for concurrent use.
type Guard struct {
	cfg GuardConfig

	mu sync.Mutex
	// unstored contains the pins that cannot be stored yet, because a local server has an older version.
	unstored map[string]lineage.Pin
	// foreign contains the datacenters whose last response came from a foreign cluster.
	foreign map[string]foreignResponse
}

// foreignResponse records a response from a foreign cluster.
type foreignResponse struct {
	api.ForeignError
	at time.Time
}

// foreignResponseTTL is how long a foreign cluster is reported after its last response. It must exceed the retry delays
// of all users. A longer TTL keeps reporting the source of a mirror that was removed.
const foreignResponseTTL = time.Minute

// NewGuard returns a Guard.
func NewGuard(cfg GuardConfig) *Guard {
	return &Guard{cfg: cfg, unstored: map[string]lineage.Pin{}, foreign: map[string]foreignResponse{}}
}

// PinningTransport returns a transport for leader tasks that store what they read. A request with the parameter dc
// fails with a api.ForeignError unless the pinned cluster serves it. The transport stores the source's lineage before
// it returns a response, so no replica exists without its pin. Requests without dc pass through.
func (g *Guard) PinningTransport(next client.Transport) client.Transport {
	return &guardedTransport{g, next, true}
}

// CheckingTransport is like PinningTransport, but never writes a pin, so any server can use it.
func (g *Guard) CheckingTransport(next client.Transport) client.Transport {
	return &guardedTransport{g, next, false}
}

type guardedTransport struct {
	guard      *Guard
	next       client.Transport
	storesPins bool
}

// Do implements client.Transport.
func (t *guardedTransport) Do(ctx context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error) {
	datacenter := strings.ToLower(query.Get("dc"))
	if datacenter == "" {
		return t.next.Do(ctx, method, path, query, body)
	}
	query, err := t.guard.withLineagePrecondition(datacenter, method, query)
	if err != nil {
		return 0, nil, nil, err
	}
	status, header, response, err := t.next.Do(ctx, method, path, query, body)
	if err != nil {
		return 0, nil, nil, err
	}
	newer, err := t.guard.verifyResponseLineage(datacenter, status, header)
	if err == nil && newer != nil && t.storesPins {
		err = t.guard.storePin(ctx, &lineage.Change{Pin: *newer})
	}
	if err != nil {
		return 0, nil, nil, err
	}
	return status, header, response, nil
}

// Forward is like CheckingTransport for a client's request: it calls do with req, addressed to a datacenter. A foreign
// cluster does not execute the request.
func (g *Guard) Forward(ctx context.Context, datacenter string, req httpapi.WireRequest, do inprocess.Transport) (*httpapi.WireResponse, error) {
	datacenter = strings.ToLower(datacenter)
	query, err := url.ParseQuery(req.RawQuery)
	if err != nil {
		return nil, failure.Wrap(failure.BadRequest, err)
	}
	query.Set("dc", datacenter)
	if query, err = g.withLineagePrecondition(datacenter, req.Method, query); err != nil {
		return nil, err
	}
	req.RawQuery = query.Encode()
	resp := do(ctx, &req)
	if _, err := g.verifyResponseLineage(datacenter, resp.Status, resp.ParseHeader()); err != nil {
		return nil, err
	}
	return resp, nil
}

// withLineagePrecondition returns a copy of query that only the pinned cluster serves. Older versions ignore the
// precondition, so it fails for a write to a datacenter that is known to be a foreign cluster of such a version.
func (g *Guard) withLineagePrecondition(datacenter, method string, query url.Values) (url.Values, error) {
	for _, f := range g.ForeignClusters() {
		if f.Datacenter == datacenter && f.Found == "" && method != http.MethodGet {
			return nil, failure.Wrap(failure.Conflict, &f)
		}
	}
	pin, _, err := g.lookupPin(datacenter)
	if err != nil {
		return nil, err
	}
	query = maps.Clone(query)
	query.Set(httpapi.LineageParam, strings.Join(pin.Lineage, ","))
	return query, nil
}

// verifyResponseLineage fails if a response comes from a foreign cluster. Otherwise it returns the pin to store, or nil
// if there is nothing to store. It reads the pin again, because that may have changed during a blocking query.
func (g *Guard) verifyResponseLineage(datacenter string, status int, header http.Header) (*lineage.Pin, error) {
	pin, stored, err := g.lookupPin(datacenter)
	if err != nil {
		return nil, err
	}
	got := pinFromHeader(datacenter, header)
	anonymous := len(got.Lineage) == 0
	switch {
	case anonymous && status != http.StatusOK && status != http.StatusForbidden && status != http.StatusNotFound:
		return nil, nil // no server has evaluated the request, or its response contains no data
	case anonymous && !pin.Strict:
		return nil, nil // a server that has not been upgraded yet
	case !lineage.Matches(pin.Lineage, got.Lineage):
		return nil, g.recordForeignCluster(pin, got)
	}
	g.clearForeignCluster(datacenter)
	if stored && got.Strict == pin.Strict && slices.Equal(got.Lineage, pin.Lineage) {
		return nil, nil
	}
	return &got, nil
}

// pinFromHeader returns the pin for the cluster that sent a response. Its lineage is empty if the response has none.
func pinFromHeader(datacenter string, header http.Header) lineage.Pin {
	ids := splitLineage(header.Get(api.LineageHeader))
	format, _ := strconv.ParseUint(header.Get(formatHeader), 10, 64)
	return lineage.Pin{Datacenter: datacenter, Lineage: ids, Strict: len(ids) > 0 && format >= lineage.Format}
}

// lookupPin returns the pin of a datacenter, whose lineage is empty if there is none, and whether it is in the
// replicated state.
func (g *Guard) lookupPin(datacenter string) (pin lineage.Pin, stored bool, err error) {
	if g.cfg.DB != nil {
		tx, _ := g.cfg.DB.Read()
		row, err := lineage.GetPin(tx, datacenter)
		if err != nil {
			return pin, false, err
		}
		if row != nil {
			return *row, true, nil
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.unstored[datacenter], false, nil
}

// storePin writes a pin to the log, or keeps it in memory while the log format does not allow that.
func (g *Guard) storePin(ctx context.Context, c *lineage.Change) error {
	stored := false
	if g.cfg.DB != nil {
		_, err := g.cfg.Applier.Apply(ctx, lineage.TypeChange, c)
		if stored = err == nil; !stored && !failure.Is(err, failure.Unsupported) {
			return fmt.Errorf("store the cluster ID of datacenter %s: %w", c.Pin.Datacenter, err)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if stored {
		delete(g.unstored, c.Pin.Datacenter)
	} else {
		g.unstored[c.Pin.Datacenter] = c.Pin
	}
	return nil
}

// recordForeignCluster records that the cluster got has responded instead of pin, and returns the error. It logs each
// cluster once.
func (g *Guard) recordForeignCluster(pin, got lineage.Pin) error {
	e := api.ForeignError{Datacenter: got.Datacenter, Pinned: pinnedClusterID(pin), Found: pinnedClusterID(got)}
	if g.cfg.DB != nil {
		e.Command = "ctl operator replication accept -datacenter " + g.cfg.Datacenter + " " + e.Datacenter
	}
	g.mu.Lock()
	known := g.foreign[e.Datacenter].ForeignError == e
	g.foreign[e.Datacenter] = foreignResponse{e, time.Now()}
	g.mu.Unlock()
	if !known {
		g.cfg.Logger.Error("suspended replication because the source datacenter's cluster ID changed", "source", e.Datacenter, "error", &e)
	}
	return failure.Wrap(failure.Conflict, &e)
}

func (g *Guard) clearForeignCluster(datacenter string) {
	g.mu.Lock()
	_, was := g.foreign[datacenter]
	delete(g.foreign, datacenter)
	g.mu.Unlock()
	if was {
		g.cfg.Logger.Info("resumed replication", "source", datacenter)
	}
}

// ForeignClusters returns the datacenters that have recently responded as a foreign cluster, sorted by name.
func (g *Guard) ForeignClusters() []api.ForeignError {
	g.mu.Lock()
	defer g.mu.Unlock()
	list := []api.ForeignError{}
	for _, s := range g.foreign {
		if time.Since(s.at) < foreignResponseTTL {
			list = append(list, s.ForeignError)
		}
	}
	slices.SortFunc(list, func(a, b api.ForeignError) int { return strings.Compare(a.Datacenter, b.Datacenter) })
	return list
}

// pinnedClusterID returns the ID of the pinned cluster, or "".
func pinnedClusterID(pin lineage.Pin) string {
	if len(pin.Lineage) == 0 {
		return ""
	}
	return pin.Lineage[0]
}
