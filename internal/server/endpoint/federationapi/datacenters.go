// Package federationapi reports the state of all datacenters as seen from one server: which of their servers respond,
// their round-trip time, leader, failing checks and replication lag.
//
// `ctl doctor` and the dashboard read it with one request. It stores nothing. WAN pool members that do not respond to
// RPCs are the most common WAN federation mistake: gossip and RPC use different ports, and the advertised address may
// be private. Consul has no such route.
package federationapi

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Path is the route that lists the datacenters.
const Path = "/v1/ctl/datacenters"

// Datacenter is the state of a datacenter.
type Datacenter struct {
	Name string
	// Leader is the leader's name, or its address if the name is unknown; empty if there is none.
	Leader string
	// RoundTrip is the shortest round-trip time to one of its servers, in seconds; null if none responded.
	RoundTrip *float64
	Servers   []Server
	// Failing is the number of critical checks; null if it is unknown.
	Failing *int
	// Replicas lists the data replicated from other datacenters, as reported by the datacenter itself.
	Replicas []Replica `json:"Copies"`
	// Error is why requests to the datacenter fail, such as a missing permission there.
	Error string
}

// Server is a server of a datacenter.
type Server struct {
	Name, Address string
	// Status is alive, failed, leaving or left according to gossip.
	Status string
	// Error is why the server's RPC port is unreachable, or "".
	Error string
}

// Replica is the status of data replicated from another datacenter.
type Replica struct {
	// What names the data, such as "keys config/", and From the source datacenter.
	What, From string
	// Lag is the replication lag in seconds; 0 if the replica is in sync.
	Lag   float64
	Error string
}

// Config contains the dependencies of the route, which only servers have.
type Config struct {
	// Names returns the known datacenters, nearest first.
	Names func() []string
	// ProbeServers probes the servers of a datacenter.
	ProbeServers func(ctx context.Context, datacenter string) []forward.ProbeResult
	// API is the agent's HTTP API. Requests use the client's token.
	API client.Transport
}

type federationAPI struct {
	endpoint.Deps
	Config
	client *client.Client
}

// New returns the federation endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &federationAPI{d, c, client.New(c.API)}
	return endpoint.Endpoint{Routes: []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Server, Handle: a.handleProbeDatacenters}}}
}

// requestTimeout is the timeout of the requests to a datacenter.
const requestTimeout = 3 * time.Second

func (a *federationAPI) handleProbeDatacenters(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	names := a.Names()
	list := make([]Datacenter, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { list[i] = a.probeDatacenter(ctx, name, r.Options.Token) })
	}
	all.Wait()
	return &httpapi.Response{Body: list}, nil
}

// probeDatacenter returns the state of a datacenter.
func (a *federationAPI) probeDatacenter(ctx context.Context, name, token string) Datacenter {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	d := Datacenter{Name: name, Servers: []Server{}, Replicas: []Replica{}}
	leader, reachable := "", false
	probes := a.ProbeServers(ctx, name)
	for i := range probes {
		s := &probes[i]
		row := Server{Name: strings.TrimSuffix(s.Name, "."+name), Address: s.Addr, Status: s.Status.String()}
		if s.Err != nil {
			row.Error = shortErrorReason(s.Err)
		} else {
			reachable = true
			leader = cmp.Or(leader, s.Leader)
			if took := s.RoundTrip.Seconds(); d.RoundTrip == nil || took < *d.RoundTrip {
				d.RoundTrip = &took
			}
		}
		d.Servers = append(d.Servers, row)
	}
	d.Leader = leader
	for _, s := range d.Servers {
		if s.Address == leader {
			d.Leader = s.Name
		}
	}
	if !reachable {
		return d
	}
	o := client.Options{Datacenter: name, Token: token, Stale: true}
	var checks []struct{}
	if _, err := a.client.Get(ctx, "/v1/health/state/critical", o, &checks); err != nil {
		d.Error = client.StripStatus(err).Error()
	} else {
		n := len(checks)
		d.Failing = &n
	}
	d.Replicas = append(a.fetchKVMirrorStatus(ctx, o), a.fetchACLReplicationStatus(ctx, o)...)
	return d
}

// shortErrorReason returns a short reason for a failed request. gRPC puts the cause of a connection failure at the end
// of a longer message.
func shortErrorReason(err error) string {
	text := err.Error()
	if _, dialing, ok := strings.Cut(text, "Error while dialing: "); ok {
		text = strings.TrimSuffix(dialing, `"`)
	}
	return health.ShortReason(text)
}

// fetchKVMirrorStatus returns a datacenter's KV mirrors, or none if its version is too old to report them.
func (a *federationAPI) fetchKVMirrorStatus(ctx context.Context, o client.Options) []Replica {
	replicas := []Replica{}
	mirrors, err := a.client.KVMirrors(ctx, o)
	if err != nil {
		return replicas
	}
	for _, m := range mirrors {
		replicas = append(replicas, Replica{What: "KV prefix " + m.TargetPrefix, From: m.Datacenter, Lag: m.Lag, Error: m.Error})
	}
	return replicas
}

// fetchACLReplicationStatus returns the status of ACL replication from the primary datacenter, if it is enabled.
func (a *federationAPI) fetchACLReplicationStatus(ctx context.Context, o client.Options) []Replica {
	var state struct {
		Enabled, Running                   bool
		SourceDatacenter, LastErrorMessage string
		LastSuccess, LastError             time.Time
	}
	if _, err := a.client.Get(ctx, "/v1/acl/replication", o, &state); err != nil || !state.Enabled {
		return nil
	}
	c := Replica{What: "ACLs", From: state.SourceDatacenter}
	switch {
	case state.LastError.After(state.LastSuccess):
		c.Error = cmp.Or(state.LastErrorMessage, "the last attempt failed")
		if !state.LastSuccess.IsZero() {
			c.Lag = state.LastError.Sub(state.LastSuccess).Seconds()
		}
	case !state.Running:
		c.Error = "replication is not running"
	}
	return []Replica{c}
}
