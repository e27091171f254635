// Package federationapi reports the state of all datacenters as a server sees it: which of their servers answer, how far away
// they are, their leader, their failing checks, and how far their copies of other datacenters' data lag behind.
//
// `ctl doctor` and the dashboard read it with one request. It stores nothing. Members of the WAN pool that do not answer
// requests are the most frequent mistake when datacenters are joined: gossip uses another port than requests, and the
// advertised address may be private. Consul has no such route.
package federationapi

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Path is the route.
const Path = "/v1/ctl/datacenters"

// Datacenter is the state of a datacenter.
type Datacenter struct {
	Name string
	// Leader is the name of the leader, or its address if the name is unknown; empty if there is none.
	Leader string
	// RoundTrip is the shortest time in seconds in which one of its servers has answered; null if none has.
	RoundTrip *float64
	Servers   []Server
	// Failing is the number of critical checks; null if it is unknown.
	Failing *int
	// Copies are the copies of data of other datacenters, as the datacenter itself reports them.
	Copies []Copy
	// Error is the reason why requests to the datacenter fail, such as a missing permission there.
	Error string
}

// Server is a server of a datacenter.
type Server struct {
	Name, Address string
	// Status is alive, failed, leaving or left according to gossip.
	Status string
	// Error is the reason why the server port does not answer, or "".
	Error string
}

// Copy is a copy of data of another datacenter.
type Copy struct {
	// What names the data, such as "keys config/", and From the datacenter.
	What, From string
	// Lag is the time in seconds since which the copy may differ; 0 if it is equal.
	Lag   float64
	Error string
}

// Config contains the dependencies of the route, which only servers have.
type Config struct {
	// Names returns the known datacenters, nearest first.
	Names func() []string
	// Reach probes the servers of a datacenter.
	Reach func(ctx context.Context, datacenter string) []forward.ProbeResult
	// API is the HTTP API of the agent. Requests use the token of the client.
	API client.Transport
}

type api struct {
	endpoint.Deps
	Config
	client *client.Client
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &api{d, c, client.New(c.API)}
	return endpoint.Endpoint{Routes: []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Server, Handle: a.list}}}
}

// answerTime is the timeout of the requests to a datacenter.
const answerTime = 3 * time.Second

func (a *api) list(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	names := a.Names()
	list := make([]Datacenter, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { list[i] = a.read(ctx, name, r.Options.Token) })
	}
	all.Wait()
	return &httpapi.Response{Body: list}, nil
}

// read returns the state of a datacenter.
func (a *api) read(ctx context.Context, name, token string) Datacenter {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	d := Datacenter{Name: name, Servers: []Server{}, Copies: []Copy{}}
	leader, answers := "", false
	reached := a.Reach(ctx, name)
	for i := range reached {
		s := &reached[i]
		row := Server{Name: strings.TrimSuffix(s.Name, "."+name), Address: s.Addr, Status: s.Status.String()}
		if s.Err != nil {
			row.Error = cause(s.Err)
		} else {
			answers = true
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
	if !answers {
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
	d.Copies = append(a.keys(ctx, o), a.rights(ctx, o)...)
	return d
}

// cause returns a short reason of a failed request. gRPC describes a failed connection at the end of a longer text.
func cause(err error) string {
	text := err.Error()
	if _, dialing, ok := strings.Cut(text, "Error while dialing: "); ok {
		text = strings.TrimSuffix(dialing, `"`)
	}
	return reason.Summarize(text)
}

// keys returns the mirrors of keys of a datacenter. It has none if its version is too old to report them.
func (a *api) keys(ctx context.Context, o client.Options) []Copy {
	var mirrors []struct {
		Datacenter, TargetPrefix, Error string
		Lag                             float64
	}
	copies := []Copy{}
	if _, err := a.client.Get(ctx, "/v1/ctl/kv-mirrors", o, &mirrors); err != nil {
		return copies
	}
	for _, m := range mirrors {
		copies = append(copies, Copy{What: "keys " + m.TargetPrefix, From: m.Datacenter, Lag: m.Lag, Error: m.Error})
	}
	return copies
}

// rights returns the copy of the primary datacenter's access control, if there is one.
func (a *api) rights(ctx context.Context, o client.Options) []Copy {
	var state struct {
		Enabled, Running                   bool
		SourceDatacenter, LastErrorMessage string
		LastSuccess, LastError             time.Time
	}
	if _, err := a.client.Get(ctx, "/v1/acl/replication", o, &state); err != nil || !state.Enabled {
		return nil
	}
	c := Copy{What: "access control", From: state.SourceDatacenter}
	switch {
	case state.LastError.After(state.LastSuccess):
		c.Error = cmp.Or(state.LastErrorMessage, "the last attempt failed")
		if !state.LastSuccess.IsZero() {
			c.Lag = state.LastError.Sub(state.LastSuccess).Seconds()
		}
	case !state.Running:
		c.Error = "it does not run"
	}
	return []Copy{c}
}
