package cache

import (
	"context"
	"encoding/json"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config contains the dependencies and limits of a Store. API and Datacenter are required; other
// zero values use the defaults.
type Config struct {
	API *client.Client
	// Subscribe keeps the instances of services up to date. If it is nil, blocking queries do.
	Subscribe streamapi.SubscribeFunc
	// TranslateOutside is the value of [httpapi.TranslateOutsideParam] that API adds to requests, if any.
	TranslateOutside string
	// RetryTimeout is how long subscriptions may fail for lack of a leader or server before their entry counts as
	// failing.
	RetryTimeout time.Duration
	// Await is like [httpapi.Config.Await], for subscriptions. It may be nil.
	Await func(ctx context.Context, dc string, need httpapi.Need)
	// Token returns the token with which nodes and services are read for DNS; nil reads anonymously.
	Token func() string
	// Datacenter is the local datacenter.
	Datacenter string
	Logger     *slog.Logger
	// LoadTimeout is the maximum time for the first load of an entry. Default 5s.
	LoadTimeout time.Duration
	// Wait is the maximum duration of a subscription or blocking query to the servers. Default 2m.
	Wait time.Duration
	// DefaultWait is the duration of a client's blocking read that does not specify one; MaxWait is
	// the maximum. Default 5m and 10m.
	DefaultWait, MaxWait time.Duration
	// IdleAfter is the time after which an unused entry is evicted. Default 5m.
	IdleAfter time.Duration
	// MaxEntries is the maximum number of entries; further names are loaded at each use. Entries that proxies use count
	// against neither this limit nor MaxBytes. Default 8192.
	MaxEntries int
	// MaxBytes is the maximum total size of the cached responses. Their parsed form may use several times as much
	// memory. Default 64 MiB.
	MaxBytes int
	// MaxLoads is the maximum number of concurrent loads; further ones wait. Default 64.
	MaxLoads int
}

// Options define how fresh a result must be.
type Options struct {
	// Wait allows requests to servers. Without it, a lookup that needs them fails with ErrNotCached.
	Wait bool
	// Fresh reads from the leader, even if the result is cached.
	Fresh bool
	// MaxStale is the maximum time for which an entry is used after its updates have started to fail; then the leader
	// is queried. 0 means no limit.
	MaxStale time.Duration
}

// ErrNotCached is returned if the result is not cached and Wait is not set.
var ErrNotCached = failure.New(failure.Unavailable, "not cached")

// Store is the cache. Its methods may be called concurrently while Run is running; before and afterwards, lookups that
// need servers fail with Unavailable.
type Store struct {
	cfg    Config
	loads  chan struct{}
	owners ownerIndex

	recentOwners  ownerCache
	subscriptions atomic.Int64 // number of entries that use or try to use subscriptions

	mu      sync.RWMutex
	entries map[key]*entry
	pinned  int             // number of pinned entries
	bytes   int             // total size of the responses of the other entries
	running context.Context // for all cache entries, which outlive the lookups that create them
	wg      sync.WaitGroup

	results     map[key]*lastResult // of prepared queries; guarded by mu
	resultBytes int                 // total size of results

	sharedMu sync.Mutex // locked before mu
	shared   map[any]*sharedWatch
}

// New returns an empty Store.
func New(c Config) *Store {
	for value, fallback := range map[*time.Duration]time.Duration{
		&c.LoadTimeout: 5 * time.Second, &c.Wait: 2 * time.Minute, &c.IdleAfter: 5 * time.Minute,
		&c.DefaultWait: 300 * time.Second, &c.MaxWait: 600 * time.Second,
	} {
		if *value <= 0 {
			*value = fallback
		}
	}
	for value, fallback := range map[*int]int{&c.MaxEntries: 8192, &c.MaxBytes: 64 << 20, &c.MaxLoads: 64} {
		if *value <= 0 {
			*value = fallback
		}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Token == nil {
		c.Token = func() string { return "" }
	}
	return &Store{
		cfg:     c,
		loads:   make(chan struct{}, c.MaxLoads),
		entries: map[key]*entry{},
		results: map[key]*lastResult{},
		shared:  map[any]*sharedWatch{},
		owners:  newOwnerIndex(),
	}
}

// Run keeps the entries up to date until ctx is canceled; then it deletes them.
func (s *Store) Run(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer s.wg.Wait()
	defer cancel()
	s.mu.Lock()
	s.running = ctx
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = nil
		for k, e := range s.entries {
			s.removeEntryLocked(k, e)
		}
	}()
	ready()
	sweep := time.NewTicker(s.cfg.IdleAfter / idleSweeps)
	defer sweep.Stop()
	for {
		select {
		case <-sweep.C:
			s.evictIdle()
		case <-ctx.Done():
			return nil
		}
	}
}

// InvalidateTokens evicts the entries of the tokens that changed selects, because their permissions have changed.
func (s *Store) InvalidateTokens(changed func(token string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, e := range s.entries {
		if changed(k.token) {
			s.removeEntryLocked(k, e)
		}
	}
	for k := range s.results {
		if changed(k.token) {
			s.removeResultLocked(k)
		}
	}
}

// PeerSuffix marks the name of a peer cluster where a method takes a datacenter: NAME.peer selects what the peer NAME
// exports to this cluster. Datacenter names have no dots.
const PeerSuffix = ".peer"

// Service returns the instances of a service in dc, or nil if there are none. An empty dc is the local datacenter; an
// unknown one fails with NoPath.
func (s *Store) Service(ctx context.Context, dc, name string, o Options) (*Service, error) {
	c, err := s.lookupContent(ctx, key{kind: kindService, dc: s.datacenterUnlessLocal(dc), name: name, token: s.cfg.Token()}, o)
	return c.dnsService(), err
}

// Connect returns the endpoints through which the mesh reaches a service, or nil if there are none.
func (s *Store) Connect(ctx context.Context, dc, name string, o Options) (*Service, error) {
	c, err := s.lookupContent(ctx, key{kind: kindConnect, dc: s.datacenterUnlessLocal(dc), name: name, token: s.cfg.Token()}, o)
	return c.dnsService(), err
}

// Ingress returns the ingress gateways that lead to a service, or nil if there are none.
func (s *Store) Ingress(ctx context.Context, dc, name string, o Options) (*Service, error) {
	c, err := s.lookupContent(ctx, key{kind: kindIngress, dc: s.datacenterUnlessLocal(dc), name: name, token: s.cfg.Token()}, o)
	return c.dnsService(), err
}

// Virtual returns the virtual address of a service. It is not valid if the service has none.
func (s *Store) Virtual(ctx context.Context, dc, name string, o Options) (netip.Addr, error) {
	c, err := s.lookupContent(ctx, key{kind: kindVirtualIP, dc: s.datacenterUnlessLocal(dc), name: name, token: s.cfg.Token()}, o)
	if c == nil {
		return netip.Addr{}, err
	}
	return c.virtualIP, err
}

// Node returns the node with the name, ignoring case, or nil if there is none.
func (s *Store) Node(ctx context.Context, dc, name string, o Options) (*Node, error) {
	c, err := s.lookupContent(ctx, key{kind: kindNode, dc: s.datacenterUnlessLocal(dc), name: name, token: s.cfg.Token()}, o)
	if c == nil {
		return nil, err
	}
	return c.node, err
}

// Intentions returns the intentions whose destination is service, as read with token. Once they have been read, they
// are returned even while no server is reachable.
func (s *Store) Intentions(ctx context.Context, token, service string) (*intention.Rules, error) {
	c, err := s.lookupContent(ctx, key{kind: kindIntentions, name: service, token: token}, Options{Wait: true})
	if err == nil && (c == nil || c.intentions == nil) {
		err = failure.New(failure.Unavailable, "the servers run an older version that does not support intentions")
	}
	if err != nil {
		return nil, client.StripStatus(err)
	}
	return c.intentions, nil
}

// datacenterUnlessLocal returns dc, or "" for the local datacenter.
func (s *Store) datacenterUnlessLocal(dc string) string {
	if strings.EqualFold(dc, s.cfg.Datacenter) {
		return ""
	}
	return dc
}

// kind is the kind of a cache entry.
type kind uint8

const (
	kindService kind = iota
	kindConnect
	kindNode
	kindIntentions
	kindIngress
	kindVirtualIP
	// kindRaw is a response that is not parsed: the name is a path with a query string.
	kindRaw
)

// key identifies a cache entry: an object, as a token sees it.
type key struct {
	kind            kind
	dc, name, token string
}

// instancesKey returns the key of a service's instances in dc or, if peer is set, in that peer. Names are
// case-insensitive, except that reading a service's proxies and gateways requires service:read on the name as spelled.
func instancesKey(kind kind, dc, peer, name, token string) key {
	if peer != "" {
		dc = peer + PeerSuffix
	}
	if kind == kindService {
		name = strings.ToLower(name)
	}
	return key{kind: kind, dc: dc, name: name, token: token}
}

// requiresLeader reports whether stale reads are ruled out: a lagging server could allow connections that are denied by
// now.
func (k key) requiresLeader() bool { return k.kind == kindIntentions }

// pathAndOptions returns the percent-encoded path of the request, and its options.
func (k key) pathAndOptions() (path string, o client.Options) {
	o = client.Options{Datacenter: k.dc, Token: k.token}
	if peer, ok := strings.CutSuffix(k.dc, PeerSuffix); ok {
		o.Datacenter, o.Query = "", url.Values{"peer": {peer}}
	}
	switch k.kind {
	case kindService:
		path = "/v1/health/service/" + url.PathEscape(k.name)
	case kindConnect:
		path = "/v1/health/connect/" + url.PathEscape(k.name)
	case kindIngress:
		path = "/v1/health/ingress/" + url.PathEscape(k.name)
	case kindVirtualIP:
		path = "/v1/ctl/virtual-ip/" + url.PathEscape(k.name)
	case kindNode:
		path = "/v1/catalog/node/" + url.PathEscape(k.name)
	case kindIntentions:
		path = intention.RulesPath + url.PathEscape(k.name)
	case kindRaw:
		var selection string
		path, selection, _ = strings.Cut(k.name, "?")
		o.Query, _ = url.ParseQuery(selection) // it was created by url.Values.Encode
	}
	return path, o
}

// reply is a parsed response. content is nil if the path does not exist.
type reply struct {
	*content
	index       uint64
	restored    string // identifies the last snapshot restore; empty if there was none
	filtered    bool   // ACLs hid some results
	knownLeader bool
	lastContact time.Duration
}

// fetchReply sends one request for k. If waitIndex is not 0, it blocks until the index is higher. If the content has
// not changed, the result contains old.
func (s *Store) fetchReply(ctx context.Context, k key, waitIndex uint64, allowStale bool, old *content) (reply, error) {
	path, o := k.pathAndOptions()
	o.Stale, o.Index, o.Wait = allowStale, waitIndex, s.cfg.Wait
	resp, _, err := inprocess.WithShallowStack(func(ctx context.Context, _ uint64) (client.Response, uint64, error) {
		resp, err := s.cfg.API.Get(ctx, path, o, nil)
		return resp, resp.Index, err
	})(ctx, waitIndex)
	if err != nil {
		if failure.Is(err, failure.NotFound) && k.kind != kindRaw {
			return reply{content: &content{}}, nil
		}
		return reply{}, err
	}
	r := reply{index: resp.Index, knownLeader: resp.KnownLeader, lastContact: resp.LastContact}
	r.restored = resp.Header.Get(api.RestoreIndexHeader)
	r.filtered = resp.IsFiltered()
	r.content, err = decodeContent(k, resp.Body, old)
	return r, err
}

// decodeContent parses the body of a response.
func decodeContent(k key, body []byte, old *content) (*content, error) {
	if old != nil && old.body != nil && string(old.body.Bytes()) == string(body) {
		return old, nil
	}
	c := &content{body: httpapi.NewSharedBody(body)}
	var err error
	switch k.kind {
	case kindService, kindConnect, kindIngress:
		var was *catalogapi.HealthResult
		if old != nil {
			was = old.found
		}
		if c.found, err = catalogapi.ParseHealthResult(body, was); err != nil {
			return nil, failure.Newf(failure.Internal, "read service %q: %w", k.name, err)
		}
		c.exists = len(c.found.Rows()) > 0
	case kindNode:
		var n *struct{ Node *catalog.Node }
		if err = json.Unmarshal(body, &n); err != nil {
			return nil, failure.Newf(failure.Internal, "read node %q: %w", k.name, err)
		}
		if n != nil && n.Node != nil {
			c.node, c.exists = newNode(n.Node), true
		}
	case kindIntentions:
		c.exists, c.intentions = true, &intention.Rules{}
		if err = json.Unmarshal(body, c.intentions); err != nil {
			return nil, failure.Newf(failure.Internal, "read intentions for service %q: %w", k.name, err)
		}
	case kindVirtualIP:
		var addresses struct{ Automatic netip.Addr }
		if err = json.Unmarshal(body, &addresses); err != nil {
			return nil, failure.Newf(failure.Internal, "read virtual IP of %q: %w", k.name, err)
		}
		c.virtualIP, c.exists = addresses.Automatic, addresses.Automatic.IsValid()
	case kindRaw:
		text := string(body[:min(len(body), len(noNode)+1)])
		c.exists = text != "null" && text != noNode
	}
	return c, nil
}

// noNode is the body of catalog/node-services for a node that does not exist.
const noNode = `{"Node":null,"Services":null}`

// jitteredWait returns how long a blocking query waits, as on a server.
func (s *Store) jitteredWait(requested time.Duration) time.Duration {
	if requested <= 0 {
		requested = s.cfg.DefaultWait
	}
	requested = min(requested, s.cfg.MaxWait)
	return requested + rand.N(requested/16+1)
}
