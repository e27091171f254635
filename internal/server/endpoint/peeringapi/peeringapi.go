// Package peeringapi serves the HTTP routes that create, read and delete cluster peerings, and runs the peering
// connections.
//
// Only the leaders of two clusters are connected, because only a leader can store what the other cluster exports. The
// cluster that used the peering token dials, and reconnects after a failure or a leader change. Every server of the
// other cluster accepts connections, and redirects to its leader if it is a follower.
//
// Each side sends the instances of its exported services, with their health, and then every change. The receiver
// compares them with its state and writes only the differences to its log.
//
// Source: the public documentation of the cluster peering HTTP API. Response statuses, texts and fields match what
// clients expect. The protocol between clusters is specific to ctl.
package peeringapi

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config contains what the endpoint needs to know about its agent. Only servers set more than Disabled.
type Config struct {
	// Disabled rejects all requests and connections.
	Disabled bool
	// Listeners accept connections from other clusters. The endpoint closes them.
	Listeners []net.Listener
	// Dial connects to servers of other clusters.
	Dial peerlink.Dialer
	// Servers returns the addresses at which peers reach this cluster's servers, the leader first, and the leader's
	// address, or "" if there is no leader. It must not block.
	Servers func() (addresses []string, leader string)
	// Host is the IP address of this server for the agents of its cluster. It is known even if no server has a port for
	// other clusters.
	Host string
	// Domains are the DNS domains of this cluster. A peer must not name hosts in them.
	Domains []string
	// LookupIP resolves the host names that peers supply; nil uses the system's resolver.
	LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// IsLeader reports whether this server is the leader. Its leader tasks may start a moment later.
	IsLeader func() bool
	// MaxImported limits the size in bytes of the services imported from each peer; 0 means maxImportedBytes.
	MaxImported int
}

// maxImportedBytes limits the services imported from one cluster, which every server holds in memory. It is enough for
// more than 100,000 instances.
const maxImportedBytes = 128 << 20

type peeringAPI struct {
	endpoint.Deps
	Config
	identity *peerlink.Identity
	links    linkSet
	// establishing contains the addresses, []string, of clusters whose token is being redeemed, by server name.
	establishing sync.Map
	// readWhileEstablishing is the ID of the last peering that a client read in that state; see establishDelay.
	readWhileEstablishing watchable.Value[string]
	// limits contains a *peerLimits for each peering ID.
	limits sync.Map
}

// New returns the peering endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	c.MaxImported = cmp.Or(c.MaxImported, maxImportedBytes)
	if c.LookupIP == nil {
		c.LookupIP = net.DefaultResolver.LookupNetIP
	}
	a := &peeringAPI{Deps: d, Config: c, identity: &peerlink.Identity{DB: d.DB, Datacenter: d.Datacenter}}
	a.Logger = d.Logger.With(logging.KeyComponent, "agent.peering")
	e := endpoint.Endpoint{Routes: a.routes()}
	if !c.Disabled {
		e.Tasks = []leader.Task{{Name: "peerings", Run: a.reconcilePeerings}}
	}
	if len(c.Listeners) > 0 {
		e.Components = []lifecycle.Component{{Name: "peering listener", Run: a.servePeerListeners}}
	}
	return e
}

func (a *peeringAPI) routes() []httpapi.Route {
	const one = "/v1/peering/{name}"
	// The leader has the connections, and therefore their state.
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/peerings", Where: httpapi.Leader, Handle: a.handleListPeerings, Unscoped: true},
		{Method: http.MethodGet, Pattern: one, Where: httpapi.Leader, Handle: a.handleGetPeering, Unscoped: true},
		{Method: http.MethodDelete, Pattern: one, Where: httpapi.Leader, Handle: a.handleMarkPeeringDeleted, Unscoped: true},
		{Method: http.MethodPost, Pattern: "/v1/peering/token", Where: httpapi.Leader, Handle: a.handleGeneratePeeringToken, Unscoped: true},
		{Method: http.MethodPost, Pattern: "/v1/peering/establish", Where: httpapi.Leader, Handle: a.handleEstablishPeering, Unscoped: true},
		{Method: http.MethodGet, Pattern: "/v1/exported-services", Where: httpapi.Server, Handle: a.handleListExportedServices, Consistency: true},
		{
			Method: http.MethodGet, Pattern: "/v1/imported-services", Where: httpapi.Server,
			Handle: a.handleListImportedServices, Consistency: true,
		},
		{Method: http.MethodGet, Pattern: peering.TrustedPath + "{service}", Where: httpapi.Server, Handle: a.handleListTrustedPeers, Consistency: true},
		{Method: http.MethodGet, Pattern: "/v1/ctl/peering-servers", Where: httpapi.Leader, Handle: a.handleListGatewayForwardTargets, Unscoped: true},
	}
}

var errDisabled = failure.New(failure.Invalid, "peering is disabled on the servers; set peering.enabled to true")

// requirePeeringAccess fails unless peering is enabled and the token has the given access to it.
func (a *peeringAPI) requirePeeringAccess(ctx context.Context, r *httpapi.Request, access authz.Access) error {
	if a.Disabled {
		return errDisabled
	}
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Peering, "", access)
}

// peeringResponse is a peering in responses.
type peeringResponse struct {
	ID                  string
	Name                string
	DeletedAt           *time.Time     `json:",omitempty"`
	Meta                catalog.Labels `json:",omitempty"`
	State               string
	PeerID              string   `json:",omitempty"`
	PeerCAPems          []string `json:",omitempty"`
	PeerServerName      string   `json:",omitempty"`
	PeerServerAddresses []string `json:",omitempty"`
	StreamStatus        streamStatus
	CreateIndex         uint64
	ModifyIndex         uint64
	Remote              remoteInfo
}

// streamStatus describes the connection of a peering.
type streamStatus struct {
	ImportedServices []string
	ExportedServices []string
	LastHeartbeat    *time.Time
	LastReceive      *time.Time
	LastSend         *time.Time
}

// remoteInfo is the other cluster in responses and tokens.
type remoteInfo struct {
	Partition  string
	Datacenter string
}

// newPeeringResponse converts a peering to its API representation.
func (a *peeringAPI) newPeeringResponse(tx *store.Txn, p *peering.Peering, exports peering.Exports) (*peeringResponse, error) {
	o := &peeringResponse{
		ID: p.ID, Name: p.Name, Meta: p.Meta, State: p.State, PeerID: p.PeerID, PeerCAPems: p.Remote.Roots,
		CreateIndex: p.CreateIndex, ModifyIndex: p.ModifyIndex, Remote: remoteInfo{Datacenter: p.Remote.Datacenter},
		StreamStatus: a.links.streamStatus(p.ID),
	}
	if p.DeletedAt != 0 {
		at := time.Unix(p.DeletedAt, 0).UTC()
		o.DeletedAt = &at
	}
	if p.PeerID != "" {
		o.PeerServerName, o.PeerServerAddresses = p.Remote.ServerName, p.Addresses
	}
	imported, err := peering.ImportedServices(nil, tx, p.Name)
	if err != nil {
		return nil, err
	}
	for _, s := range imported {
		o.StreamStatus.ImportedServices = append(o.StreamStatus.ImportedServices, s.Name)
	}
	if p.State != peering.Terminated {
		o.StreamStatus.ExportedServices = exports.ServicesForPeer(p.Name)
	}
	return o, nil
}

func (a *peeringAPI) handleListPeerings(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requirePeeringAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	var all []*peeringResponse
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = []*peeringResponse{}
		rows, res, err := peering.List(ws, tx)
		if err != nil {
			return res, err
		}
		exports, _, err := peering.ExportedServices(nil, tx)
		if err != nil {
			return res, err
		}
		for _, p := range rows {
			o, err := a.newPeeringResponse(tx, p, exports)
			if err != nil {
				return res, err
			}
			all = append(all, o)
		}
		return res, nil
	})
	return &httpapi.Response{Meta: &meta, Body: all}, err
}

func (a *peeringAPI) handleGetPeering(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requirePeeringAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	var found *peeringResponse
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		found = nil
		p, res, err := peering.Get(ws, tx, name)
		if err != nil || p == nil {
			return res, err
		}
		exports, _, err := peering.ExportedServices(nil, tx)
		if err == nil {
			found, err = a.newPeeringResponse(tx, p, exports)
		}
		return res, err
	})
	if err == nil && found == nil {
		err = failure.Newf(failure.NotFound, "Peering not found for %q", name)
	}
	if found != nil && found.State == peering.Establishing {
		a.readWhileEstablishing.Set(found.ID)
	}
	return &httpapi.Response{Meta: &meta, Body: found}, err
}

// handleMarkPeeringDeleted marks the peering as deleted. The leader task notifies the peer, and then removes the
// imported services and the peering.
func (a *peeringAPI) handleMarkPeeringDeleted(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requirePeeringAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	err := a.updatePeering(ctx, r.PathValue("name"), "", func(p *peering.Peering) (deleteImported bool) {
		p.State, p.Secret = peering.Deleting, nil
		if p.DeletedAt == 0 {
			p.DeletedAt = time.Now().Unix()
		}
		return false
	})
	if failure.Is(err, failure.NotFound) {
		err = nil
	}
	return nil, err
}

// errPeeringNotFound is returned by updatePeering if the peering no longer exists.
var errPeeringNotFound = failure.New(failure.NotFound, "the peering no longer exists")

// updatePeering modifies a peering: edit receives a copy of the current row, and reports whether the imported services
// must be deleted. Nothing is written if edit changes nothing. It fails with errPeeringNotFound if the peering does not
// exist or, unless id is "", has a different ID.
func (a *peeringAPI) updatePeering(ctx context.Context, name, id string, edit func(p *peering.Peering) (deleteImported bool)) error {
	return a.applyPeeringChangeCAS(ctx, name, func(old *peering.Peering) (*peering.Change, error) {
		if old == nil || id != "" && old.ID != id {
			return nil, errPeeringNotFound
		}
		row := *old
		deleteImported := edit(&row)
		if !deleteImported && peeringsEqual(old, &row) {
			return nil, nil
		}
		return &peering.Change{Peering: &row, Forget: deleteImported}, nil
	})
}

// applyPeeringChangeCAS writes the change that decide returns for the current row of a peering, which is nil if there
// is none. It calls decide again if the row has changed in the meantime, and writes nothing if decide returns nil.
// decide does not set Name and Was.
func (a *peeringAPI) applyPeeringChangeCAS(ctx context.Context, name string, decide func(old *peering.Peering) (*peering.Change, error)) error {
	for {
		tx, _ := a.DB.Read()
		old, _, err := peering.Get(nil, tx, name)
		if err != nil {
			return err
		}
		c, err := decide(old)
		if c == nil || err != nil {
			return err
		}
		c.Name = name
		if old != nil {
			c.Name, c.Was = old.Name, old.ModifyIndex
		}
		if done, err := a.Applier.Apply(ctx, peering.TypeChange, c); done == true || err != nil {
			return err
		}
	}
}

// peeringsEqual reports whether two versions of a peering have the same content.
func peeringsEqual(a, b *peering.Peering) bool {
	return a.ID == b.ID && a.State == b.State && a.DeletedAt == b.DeletedAt && string(a.Secret) == string(b.Secret) && a.PeerID == b.PeerID &&
		a.Given == b.Given && slices.Equal(a.Addresses, b.Addresses) && clustersEqual(a.Remote, b.Remote) && maps.Equal(a.Meta, b.Meta)
}

func clustersEqual(a, b peering.Cluster) bool {
	return a.Datacenter == b.Datacenter && a.ServerName == b.ServerName && slices.Equal(a.Roots, b.Roots) && slices.Equal(a.Gateways, b.Gateways)
}

// handleListTrustedPeers lists the peers with their CA certificates, for a service's proxies.
func (a *peeringAPI) handleListTrustedPeers(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	service := r.PathValue("service")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Write); err != nil {
		return nil, err
	}
	var all []peering.Trusted
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		all, res, err = peering.TrustedPeers(ws, tx, service)
		return res, err
	})
	return &httpapi.Response{Meta: &meta, Body: all}, err
}

// exportedService is a service that is exported to peers.
type exportedService struct {
	Service   string
	Consumers struct {
		Peers []string `json:",omitempty"`
	}
}

// handleListExportedServices lists the exported services, sorted by name.
func (a *peeringAPI) handleListExportedServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Mesh, "", authz.Read); err != nil {
		return nil, err
	}
	var all []*exportedService
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = []*exportedService{}
		services, res, err := peering.ExportedServices(ws, tx)
		for name, peers := range services {
			s := &exportedService{Service: name}
			s.Consumers.Peers = peers
			all = append(all, s)
		}
		slices.SortFunc(all, func(a, b *exportedService) int { return strings.Compare(a.Service, b.Service) })
		return res, err
	})
	return &httpapi.Response{Meta: &meta, Body: all}, err
}

// importedService is an element of the response of /v1/imported-services.
type importedService struct{ Service, SourcePeer string }

// handleListImportedServices lists the services that peers export to this cluster, sorted by peer and name.
func (a *peeringAPI) handleListImportedServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Mesh, "", authz.Read); err != nil {
		return nil, err
	}
	var all []importedService
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = []importedService{}
		peers, res, err := peering.List(ws, tx)
		if err != nil {
			return res, err
		}
		res.Index = max(res.Index, store.MaxIndex(tx, peering.TableImported))
		for _, p := range peers {
			services, err := peering.ImportedServices(ws, tx, p.Name)
			if err != nil {
				return res, err
			}
			for _, s := range services {
				all = append(all, importedService{Service: s.Name, SourcePeer: p.Name})
			}
		}
		return res, nil
	})
	return &httpapi.Response{Meta: &meta, Body: all}, err
}
