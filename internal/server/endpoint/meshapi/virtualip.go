package meshapi

import (
	"context"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/gateway"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// CatalogMesh implements catalogapi.Mesh. Deps are the same as for the endpoints.
type CatalogMesh struct{ endpoint.Deps }

// IngressGateways implements catalogapi.Mesh.
func (j CatalogMesh) IngressGateways(ws store.WatchSet, tx *store.Txn, service string) ([]string, uint64, error) {
	return gateway.GatewaysForService(ws, tx, entry.KindIngressGateway, service)
}

// TerminatingGateways implements catalogapi.Mesh.
func (j CatalogMesh) TerminatingGateways(ws store.WatchSet, tx *store.Txn, service string) ([]string, uint64, error) {
	return gateway.GatewaysForService(ws, tx, entry.KindTerminatingGateway, service)
}

// LinkedServices implements catalogapi.Mesh.
func (j CatalogMesh) LinkedServices(ws store.WatchSet, tx *store.Txn, name string) ([]string, uint64, error) {
	links, res, err := gateway.LinkedServices(ws, tx, name)
	services := make([]string, len(links))
	for i, l := range links {
		services[i] = l.Service
	}
	return services, res.Index, err
}

// MergeProxyConfig implements catalogapi.Mesh.
func (j CatalogMesh) MergeProxyConfig(ws store.WatchSet, tx *store.Txn, s *catalog.Service) ([]byte, uint64, error) {
	service := s.Destination
	if service == "" {
		service = s.Service
	}
	merged, err := proxydefaults.Merge(s.Proxy, service, configentry.Entries{Tx: tx, Watch: ws})
	return merged, defaultsEntriesModifyIndex(tx), err
}

// VirtualAddress implements catalogapi.Mesh.
func (j CatalogMesh) VirtualAddress(ctx context.Context, service string) (string, error) {
	if ip, err := j.lookupVirtualIP(service); err != nil || ip != "" {
		return ip, err
	}
	_, err := j.Applier.Apply(ctx, virtualip.TypeAssign, &virtualip.Assignment{Services: []string{service}})
	switch {
	case failure.Is(err, failure.Unsupported):
		return "", nil // assignMissingVIPs catches up once all servers support virtual IPs
	case err != nil:
		return "", err
	}
	return j.lookupVirtualIP(service)
}

// AssignVirtualIPs assigns virtual IPs to the services that the changed entries name, so that a client finds them right
// after its write. If that fails, assignMissingVIPs catches up. Only the leader may call it.
func (j CatalogMesh) AssignVirtualIPs(ctx context.Context, changed []configentry.Content) {
	tx, _ := j.DB.Read()
	var names []string
	for _, c := range changed {
		if row, _, _ := configentry.Get(nil, tx, c.Kind, c.Name); row != nil && slices.Contains(virtualIPKinds, c.Kind) {
			names = appendServiceNames(names, row)
		}
	}
	_ = assignVIPs(ctx, j.Applier, tx, names) // the write itself has succeeded
}

// assignVIPs assigns a virtual IP to each of the services that has none in tx.
func assignVIPs(ctx context.Context, applier endpoint.Applier, tx *store.Txn, names []string) error {
	var missing []string
	for _, name := range names {
		row, _, err := virtualip.Get(nil, tx, name)
		if err != nil {
			return err
		}
		if row == nil && virtualip.CanAssign(name) { // any other name would fail its whole batch
			missing = append(missing, name)
		}
	}
	for services := range batch.Split(batch.LogEntryLimit(), missing, batch.StringSize) {
		if _, err := applier.Apply(ctx, virtualip.TypeAssign, &virtualip.Assignment{Services: services}); err != nil {
			return err
		}
	}
	return nil
}

// lookupVirtualIP returns a service's virtual IP, or "".
func (j CatalogMesh) lookupVirtualIP(service string) (string, error) {
	tx, _ := j.DB.Read()
	row, _, err := virtualip.Get(nil, tx, service)
	if err != nil || row == nil {
		return "", err
	}
	return row.AutomaticIP(), nil
}

// assignInterval limits how often the leader looks for services without a virtual IP.
const assignInterval = 100 * time.Millisecond

// assignMissingVIPs assigns virtual IPs to the services named in configuration entries, such as replicated ones. A
// proxy's service gets its IP when the proxy is registered, so the catalog is read only once, for proxies registered by
// an earlier version.
func (a *meshAPI) assignMissingVIPs(ctx context.Context) error {
	tx, _ := a.DB.Read()
	registered, _, err := catalog.ServiceNames(nil, tx, catalog.ServiceGroup.MeshServiceName)
	if err != nil {
		return err
	}
	for {
		ws := store.WatchSet{}
		tx, _ := a.DB.Read()
		names, err := configEntryServiceNames(ws, tx)
		if err != nil {
			return err
		}
		names, registered = append(names, registered...), nil
		if err := assignVIPs(ctx, a.Applier, tx, names); err != nil {
			return err
		}
		if err := ws.WatchCtx(ctx); err != nil {
			return nil
		}
		select {
		case <-time.After(assignInterval):
		case <-ctx.Done():
			return nil
		}
	}
}

// virtualIPKinds are the kinds of configuration entries that give services a virtual IP.
var virtualIPKinds = []string{
	entry.KindServiceDefaults, entry.KindServiceResolver, entry.KindServiceSplitter, entry.KindServiceRouter,
	entry.KindServiceIntentions, entry.KindTerminatingGateway,
}

// configEntryServiceNames returns the services that get a virtual IP because a configuration entry names them.
func configEntryServiceNames(ws store.WatchSet, tx *store.Txn) ([]string, error) {
	var names []string
	for _, kind := range virtualIPKinds {
		rows, _, err := configentry.List(ws, tx, kind)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			names = appendServiceNames(names, row)
		}
	}
	return names, nil
}

// appendServiceNames appends the services that get a virtual IP from an entry of one of the virtualIPKinds.
func appendServiceNames(names []string, row *configentry.Row) []string {
	add := func(name string) {
		if name != entry.Wildcard {
			names = append(names, name)
		}
	}
	if row.Kind != entry.KindTerminatingGateway {
		add(row.Name)
	} else if e, err := row.Entry(); err == nil {
		for _, s := range e.(*entry.TerminatingGateway).Services {
			add(s.Name)
		}
	}
	return names
}
