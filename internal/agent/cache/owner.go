package cache

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Owner is the owner of an address: a node or, if no node has it, a service.
type Owner = api.AddressOwner

// Maximum age of a result with an owner, and of one without. New addresses must be found soon, but lookups of random ones
// must not keep an agent with many services busy: reading the ownerIndex takes at most a tenth of the time.
const (
	foundTTL     = 10 * time.Second
	missingTTL   = 50 * time.Millisecond
	missingShare = 10
)

// ownerCache contains the results of recent lookups. The zero value is empty.
type ownerCache struct {
	mu   sync.RWMutex
	byIP map[netip.Addr]cachedOwner
}

type cachedOwner struct {
	Owner
	expires time.Time
}

func (c *ownerCache) get(ip netip.Addr) (Owner, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	cached := c.byIP[ip]
	return cached.Owner, time.Now().Before(cached.expires)
}

// put adds the result of a lookup that started at the given time. A cache with maxEntries is emptied first.
func (c *ownerCache) put(ip netip.Addr, owner Owner, started time.Time, maxEntries int) {
	ttl := foundTTL
	if owner == (Owner{}) {
		ttl = missingTTL
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byIP == nil || len(c.byIP) >= maxEntries {
		c.byIP = map[netip.Addr]cachedOwner{}
	}
	c.byIP[ip] = cachedOwner{owner, started.Add(ttl)}
}

// ownerIndex contains the owner of each address in the local datacenter. It is used only with servers of an older
// version, which cannot look up an address. No single blocking query covers all addresses, so it is read again if it is
// too old.
type ownerIndex struct {
	current  atomic.Pointer[ownerState]
	building chan struct{} // holds a token while the index is being read
}

type ownerState struct {
	builtAt   time.Time
	buildTime time.Duration // duration of the last read
	byIP      map[netip.Addr]Owner
}

func newOwnerIndex() ownerIndex { return ownerIndex{building: make(chan struct{}, 1)} }

// lookupIfFresh returns the owner of ip, which may be the zero Owner. It returns false if the index is too old to use.
func (x *ownerIndex) lookupIfFresh(ip netip.Addr) (Owner, bool) {
	st := x.current.Load()
	if st == nil {
		return Owner{}, false
	}
	owner, found := st.byIP[ip]
	age := time.Since(st.builtAt)
	missing := min(max(missingTTL, missingShare*st.buildTime), foundTTL)
	return owner, age < missing || found && age < foundTTL
}

// Owner returns the owner of the address in the local datacenter, or the zero Owner if there is none. The result may be
// some seconds old.
func (s *Store) Owner(ctx context.Context, ip netip.Addr, o Options) (Owner, error) {
	ip = ip.Unmap()
	if owner, ok := s.recentOwners.get(ip); ok {
		return owner, nil
	}
	if owner, ok := s.owners.lookupIfFresh(ip); ok {
		return owner, nil
	}
	if !o.Wait {
		return Owner{}, ErrNotCached
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.LoadTimeout)
	defer cancel()
	owner, err := s.loadOwner(ctx, ip)
	if client.StatusCode(err) == http.StatusNotFound {
		return s.loadOwnerIndex(ctx, ip)
	}
	return owner, err
}

// loadOwner requests the owner of ip from a server and caches it.
func (s *Store) loadOwner(ctx context.Context, ip netip.Addr) (Owner, error) {
	select {
	case s.loads <- struct{}{}:
		defer func() { <-s.loads }()
	case <-ctx.Done():
		return Owner{}, failure.Wrap(failure.Timeout, context.Cause(ctx))
	}
	started := time.Now()
	owner, err := s.cfg.API.AddressOwner(ctx, ip, client.Options{Token: s.cfg.Token(), Stale: true})
	if err == nil {
		s.recentOwners.put(ip, owner, started, s.cfg.MaxEntries)
	}
	return owner, err
}

// loadOwnerIndex reads the ownerIndex if it is too old, and returns the owner of ip.
func (s *Store) loadOwnerIndex(ctx context.Context, ip netip.Addr) (Owner, error) {
	select {
	case s.owners.building <- struct{}{}:
		defer func() { <-s.owners.building }()
	case <-ctx.Done():
		return Owner{}, failure.Wrap(failure.Timeout, context.Cause(ctx))
	}
	if owner, ok := s.owners.lookupIfFresh(ip); ok { // another caller has read it in the meantime
		return owner, nil
	}
	byIP := map[netip.Addr]Owner{}
	at := time.Now()
	if err := s.addNodeOwners(ctx, byIP); err != nil {
		return Owner{}, err
	}
	if err := s.addServiceOwners(ctx, byIP); err != nil {
		return Owner{}, err
	}
	s.owners.current.Store(&ownerState{at, time.Since(at), byIP})
	return byIP[ip], nil
}

func (s *Store) addNodeOwners(ctx context.Context, out map[netip.Addr]Owner) error {
	var rows []catalog.Node
	if _, err := s.cfg.API.Get(ctx, "/v1/catalog/nodes", client.Options{Token: s.cfg.Token(), Stale: true}, &rows); err != nil {
		return err
	}
	for _, n := range rows {
		a := parseAddress(n.Address, 0)
		if _, taken := out[a.IP]; a.IP.IsValid() && !taken {
			out[a.IP] = Owner{Node: n.Node}
		}
	}
	return nil
}

// addServiceOwners adds the addresses of services that are not addresses of nodes.
func (s *Store) addServiceOwners(ctx context.Context, out map[netip.Addr]Owner) error {
	var names map[string][]string
	if _, err := s.cfg.API.Get(ctx, "/v1/catalog/services", client.Options{Token: s.cfg.Token(), Stale: true}, &names); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		var rows []struct{ ServiceName, ServiceAddress string }
		if _, err := s.cfg.API.Get(ctx, "/v1/catalog/service/"+url.PathEscape(name), client.Options{Token: s.cfg.Token(), Stale: true}, &rows); err != nil {
			return err
		}
		for _, r := range rows {
			a := parseAddress(r.ServiceAddress, 0)
			if _, taken := out[a.IP]; a.IP.IsValid() && !taken {
				out[a.IP] = Owner{Service: r.ServiceName}
			}
		}
	}
	return nil
}
