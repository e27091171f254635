// Package peeringapi is the edge of peerings: the HTTP routes that create, show and delete connections to other clusters,
// and the connections themselves.
//
// Only the leaders of two clusters are connected: only a leader can store what the other cluster exports. The cluster that
// used the peering token opens the connection, and opens it again after a failure or a change of leaders. Every server of
// the other cluster accepts connections, and names its leader if it is not the leader itself.
//
// Each side sends the instances of the services that it exports, with their health, and then every change. The receiver
// compares them with its state and writes only differences to its log.
//
// Source: the public documentation of the HTTP API for cluster peering. Statuses, texts and fields of responses are those
// that clients know. The protocol between the clusters is ctl's own.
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
)

// Config contains what the edge needs to know about its agent. Only servers set more than Disabled.
type Config struct {
	// Disabled refuses all requests and connections.
	Disabled bool
	// Listeners accept connections from other clusters. The edge closes them.
	Listeners []net.Listener
	// Dial connects to servers of other clusters.
	Dial peerlink.Dialer
	// Servers returns the addresses at which other clusters reach the servers of this one, the leader first, and that of the
	// leader alone, or "" if there is none. It must not block.
	Servers func() (addresses []string, leader string)
	// Host is the IP address of this server for the agents of its cluster. It is known even if no server has a port for other clusters.
	Host string
	// Domains are the DNS domains of this cluster. A peer must not name hosts in them.
	Domains []string
	// LookupIP resolves the host names that peers supply; nil uses the system's resolver.
	LookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// Leads reports whether this server is the leader. Its duties may begin a moment later.
	Leads func() bool
	// MaxImported limits the size of the services of each other cluster in bytes; 0 is maxImportedBytes.
	MaxImported int
}

// maxImportedBytes limits the imported services of one cluster, which every server holds in memory. It has room for more than
// 100,000 instances.
const maxImportedBytes = 128 << 20

type api struct {
	endpoint.Deps
	Config
	identity *peerlink.Identity
	links    links
	// introduced contains the addresses, []string, of clusters whose token is being used, by server name.
	introduced sync.Map
	// restraints contains a *restraint for each peering by its ID.
	restraints sync.Map
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	c.MaxImported = cmp.Or(c.MaxImported, maxImportedBytes)
	if c.LookupIP == nil {
		c.LookupIP = net.DefaultResolver.LookupNetIP
	}
	a := &api{Deps: d, Config: c, identity: &peerlink.Identity{DB: d.DB, Datacenter: d.Datacenter}}
	a.Logger = d.Logger.With(logging.KeyComponent, "agent.peering")
	e := endpoint.Endpoint{Module: peering.Module(), Routes: a.routes()}
	if !c.Disabled {
		e.Tasks = []leader.Task{{Name: "peerings", Run: a.lead}}
	}
	if len(c.Listeners) > 0 {
		e.Components = []lifecycle.Component{{Name: "connections from other clusters", Run: a.serve}}
	}
	return e
}

func (a *api) routes() []httpapi.Route {
	const one = "/v1/peering/{name}"
	// The leader has the connections, and therefore their state.
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/peerings", Where: httpapi.Leader, Handle: a.list, Unscoped: true},
		{Method: http.MethodGet, Pattern: one, Where: httpapi.Leader, Handle: a.read, Unscoped: true},
		{Method: http.MethodDelete, Pattern: one, Where: httpapi.Leader, Handle: a.delete, Unscoped: true},
		{Method: http.MethodPost, Pattern: "/v1/peering/token", Where: httpapi.Leader, Handle: a.generate, Unscoped: true},
		{Method: http.MethodPost, Pattern: "/v1/peering/establish", Where: httpapi.Leader, Handle: a.establish, Unscoped: true},
		{Method: http.MethodGet, Pattern: "/v1/exported-services", Where: httpapi.Server, Handle: a.exported, Consistency: true},
		{Method: http.MethodGet, Pattern: peering.TrustedPath + "{service}", Where: httpapi.Server, Handle: a.trusted, Consistency: true},
		{Method: http.MethodGet, Pattern: "/v1/ctl/peering-servers", Where: httpapi.Leader, Handle: a.servers, Unscoped: true},
	}
}

var errDisabled = failure.New(failure.Invalid, "peering is disabled on the servers: set peering.enabled to true")

// permit fails unless peerings are enabled and the token may access them.
func (a *api) permit(ctx context.Context, r *httpapi.Request, access authz.Access) error {
	if a.Disabled {
		return errDisabled
	}
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Peering, "", access)
}

// object is a peering in responses.
type object struct {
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
	Remote              remote
}

// streamStatus describes the connection of a peering.
type streamStatus struct {
	ImportedServices []string
	ExportedServices []string
	LastHeartbeat    *time.Time
	LastReceive      *time.Time
	LastSend         *time.Time
}

// remote is the other cluster in responses and tokens.
type remote struct {
	Partition  string
	Datacenter string
}

// shown returns a peering for a response.
func (a *api) shown(tx *store.Txn, p *peering.Peering, exports peering.Exports) (*object, error) {
	o := &object{
		ID: p.ID, Name: p.Name, Meta: p.Meta, State: p.State, PeerID: p.PeerID, PeerCAPems: p.Remote.Roots,
		CreateIndex: p.CreateIndex, ModifyIndex: p.ModifyIndex, Remote: remote{Datacenter: p.Remote.Datacenter},
		StreamStatus: a.links.status(p.ID),
	}
	if p.DeletedAt != 0 {
		at := time.Unix(p.DeletedAt, 0).UTC()
		o.DeletedAt = &at
	}
	if p.PeerID != "" {
		o.PeerServerName, o.PeerServerAddresses = p.Remote.ServerName, p.Addresses
	}
	imported, err := peering.ImportedFrom(nil, tx, p.Name)
	if err != nil {
		return nil, err
	}
	for _, s := range imported {
		o.StreamStatus.ImportedServices = append(o.StreamStatus.ImportedServices, s.Name)
	}
	if p.State != peering.Terminated {
		o.StreamStatus.ExportedServices = exports.To(p.Name)
	}
	return o, nil
}

func (a *api) list(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.permit(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	var all []*object
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = []*object{}
		rows, res, err := peering.List(ws, tx)
		if err != nil {
			return res, err
		}
		exports, _, err := peering.Exported(nil, tx)
		if err != nil {
			return res, err
		}
		for _, p := range rows {
			o, err := a.shown(tx, p, exports)
			if err != nil {
				return res, err
			}
			all = append(all, o)
		}
		return res, nil
	})
	return &httpapi.Response{Meta: &meta, Body: all}, err
}

func (a *api) read(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.permit(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	var found *object
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		found = nil
		p, res, err := peering.Get(ws, tx, name)
		if err != nil || p == nil {
			return res, err
		}
		exports, _, err := peering.Exported(nil, tx)
		if err == nil {
			found, err = a.shown(tx, p, exports)
		}
		return res, err
	})
	if err == nil && found == nil {
		err = failure.Newf(failure.NotFound, "Peering not found for %q", name)
	}
	return &httpapi.Response{Meta: &meta, Body: found}, err
}

// delete marks the peering as deleted. The duty of the leader informs the other cluster, and then removes the imported
// services and the peering.
func (a *api) delete(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.permit(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	err := a.change(ctx, r.PathValue("name"), "", func(p *peering.Peering) (forget bool) {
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

// errGone is the error of change if there is no such peering any more.
var errGone = failure.New(failure.NotFound, "the peering does not exist any more")

// change changes a peering: edit receives a copy of the current row, and returns whether the imported services must be deleted.
// Nothing is written if edit changes nothing. It fails with errGone if the peering does not exist or, unless id is "", has
// another ID.
func (a *api) change(ctx context.Context, name, id string, edit func(p *peering.Peering) (forget bool)) error {
	return a.propose(ctx, name, func(old *peering.Peering) (*peering.Change, error) {
		if old == nil || id != "" && old.ID != id {
			return nil, errGone
		}
		row := *old
		forget := edit(&row)
		if !forget && equal(old, &row) {
			return nil, nil
		}
		return &peering.Change{Peering: &row, Forget: forget}, nil
	})
}

// propose writes the change that decide returns for the current row of a peering, which is nil if there is none. It calls decide
// again if the row has changed in the meantime, and writes nothing if decide returns nil. decide does not set Name and Was.
func (a *api) propose(ctx context.Context, name string, decide func(old *peering.Peering) (*peering.Change, error)) error {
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

// equal reports whether two versions of a peering have the same content.
func equal(a, b *peering.Peering) bool {
	return a.ID == b.ID && a.State == b.State && a.DeletedAt == b.DeletedAt && string(a.Secret) == string(b.Secret) && a.PeerID == b.PeerID &&
		a.Given == b.Given && slices.Equal(a.Addresses, b.Addresses) && same(a.Remote, b.Remote) && maps.Equal(a.Meta, b.Meta)
}

// same reports whether two descriptions of a cluster are equal.
func same(a, b peering.Cluster) bool {
	return a.Datacenter == b.Datacenter && a.ServerName == b.ServerName && slices.Equal(a.Roots, b.Roots) && slices.Equal(a.Gateways, b.Gateways)
}

// trusted lists the other clusters with their certificates, for the proxies of a service.
func (a *api) trusted(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	service := r.PathValue("service")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Write); err != nil {
		return nil, err
	}
	var all []peering.Trusted
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		all, res, err = peering.TrustedBy(ws, tx, service)
		return res, err
	})
	return &httpapi.Response{Meta: &meta, Body: all}, err
}

// exportedService is a service that other clusters may use.
type exportedService struct {
	Service   string
	Consumers struct {
		Peers []string `json:",omitempty"`
	}
}

// exported lists the services that other clusters may use, by name.
func (a *api) exported(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Mesh, "", authz.Read); err != nil {
		return nil, err
	}
	var all []*exportedService
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = []*exportedService{}
		services, res, err := peering.Exported(ws, tx)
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
