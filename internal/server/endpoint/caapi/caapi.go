// Package caapi serves the CA's HTTP routes, signs certificate requests on the leader, and runs the leader task that
// maintains the root.
//
// # Signing, for other agents
//
// Only agents can use SignPath: HTTP API clients get a 404, so it is protected like the cluster port. The request body
// is a SignRequest, the response a SignResponse. It signs certificates for services and for client agents, whose
// identity is
//
//	spiffe://<trust domain>/agent/client/dc/<dc>/id/<node id>
//
// An agent that needs its own certificate reads the roots (/v1/connect/ca/roots, which includes the trust domain),
// creates a CSR with signer.NewRequest (host names and addresses are allowed, see signer.ParseRequest) and sends it to
// SignPath. To renew a certificate, it sends a new CSR: the servers store no state about leaves.
//
// Invariants: only the signer reads the private key, which never appears in a response, error or log line. Before a
// certificate is signed, a serial number for the currently active root is allocated through the Raft log, so a server
// that has lost leadership cannot sign.
//
// # Secondary datacenters
//
// Only the primary datacenter has a root. The leader of a secondary watches the primary's roots and obtains an
// intermediate certificate (intermediatePath), with which it signs leaves. Leaves from all datacenters therefore verify
// each other. While the primary is unreachable, the intermediate stays in use until it expires. See secondary.go.
//
// Source: the public documentation of the CA HTTP API, and observations of two federated datacenters.
package caapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// SignPath is the route that signs CSRs from agents.
const SignPath = "/v1/internal/ctl/ca/sign"

// Config configures the endpoint.
type Config struct {
	// Disabled makes all routes fail; there is no root in this case.
	Disabled bool
	// Initial is the CA configuration of a new cluster.
	Initial ca.ParsedConfig
	// API sends requests to the primary datacenter, which has the root, with the token that Token
	// returns. Both are used only by the leader of a secondary datacenter.
	API   *client.Client
	Token func() string
}

type caAPI struct {
	endpoint.Deps
	Config

	// changeMu serializes root and configuration changes on this server. Concurrent changes on two servers are detected
	// when the log entry is applied.
	changeMu sync.Mutex

	mu          sync.Mutex
	signer      *signer.Signer // signs with the active root; replaced when the root changes
	rateLimiter *rate.Limiter
	signSlots   chan struct{}
}

// New returns the CA endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	d.Logger = d.Logger.With(logging.KeyComponent, "agent.ca")
	a := &caAPI{Deps: d, Config: c}
	return endpoint.Endpoint{Routes: a.routes(), Tasks: []leader.Task{{Name: "CA root maintenance", Run: a.runRootMaintenance}}}
}

func (a *caAPI) routes() []httpapi.Route {
	const configuration = "/v1/connect/ca/configuration"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/connect/ca/roots", Where: httpapi.Server, Consistency: true, Handle: a.handleListRoots, Public: true},
		{Method: http.MethodGet, Pattern: configuration, Where: httpapi.Server, Handle: a.handleGetConfiguration},
		{Method: http.MethodPut, Pattern: configuration, Where: httpapi.Leader, Handle: a.handleUpdateConfiguration},
		{Method: http.MethodPut, Pattern: SignPath, Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.handleSignLeaf},
		{Method: http.MethodPut, Pattern: intermediatePath, Where: httpapi.Leader, Internal: true, Handle: a.handleSignIntermediate},
	}
}

var errDisabled = failure.New(failure.Invalid, "Connect must be enabled in order to use this endpoint")

// noRootError returns the error for requests that arrive before there is a root.
func (a *caAPI) noRootError() error {
	if a.IsSecondary() {
		return failure.Newf(failure.Unavailable, "the CA has no root certificate yet: waiting to replicate it from primary datacenter %s", a.Primary)
	}
	return failure.New(failure.Unavailable, "the CA has no root certificate yet: waiting for the new leader to create it")
}

// rootJSON is a root in the format of the public API.
type rootJSON struct {
	ID                  string
	Name                string
	SerialNumber        uint64
	SigningKeyID        string
	ExternalTrustDomain string
	NotBefore           time.Time
	NotAfter            time.Time
	RootCert            string
	IntermediateCerts   []string
	Active              bool
	PrivateKeyType      string
	PrivateKeyBits      int
	CreateIndex         uint64
	ModifyIndex         uint64
}

type rootList struct {
	ActiveRootID string
	TrustDomain  string
	Roots        []rootJSON
}

func newRootList(roots []*ca.Root, caState *ca.Config) *rootList {
	list := &rootList{Roots: make([]rootJSON, 0, len(roots))}
	clusterID := ""
	if caState != nil {
		clusterID = caState.ClusterID
		list.TrustDomain = spiffe.TrustDomainFor(clusterID)
	}
	for _, r := range roots {
		if r.Active {
			list.ActiveRootID = r.ID
		}
		list.Roots = append(list.Roots, rootJSON{
			ID: r.ID, Name: r.Name, SerialNumber: r.Serial, SigningKeyID: r.SigningKeyID, ExternalTrustDomain: cmp.Or(r.ClusterID, clusterID),
			NotBefore: time.Unix(r.NotBefore, 0).UTC(), NotAfter: time.Unix(r.NotAfter, 0).UTC(),
			RootCert: r.Cert, IntermediateCerts: r.Chain(), Active: r.Active,
			PrivateKeyType: r.KeyType, PrivateKeyBits: r.KeyBits, CreateIndex: r.CreateIndex, ModifyIndex: r.ModifyIndex,
		})
	}
	return list
}

func (a *caAPI) handleListRoots(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	asPEM := false
	if v := r.Query.Get("pem"); v != "" {
		var err error
		if asPEM, err = strconv.ParseBool(v); err != nil {
			return nil, failure.Newf(failure.BadRequest, "invalid value %q for pem: must be true or false", v)
		}
	}
	if a.Disabled {
		return nil, errDisabled
	}
	var roots []*ca.Root
	var caState *ca.Config
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if caState, _, err = ca.GetConfig(nil, tx); err != nil {
			return res, err
		}
		roots, res, err = ca.Roots(ws, tx)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	if !asPEM {
		resp.Body = newRootList(roots, caState)
		return resp, nil
	}
	var chain strings.Builder
	for _, r := range roots {
		chain.WriteString(r.Cert)
	}
	resp.ContentType, resp.Raw = "application/pem-certificate-chain", []byte(chain.String())
	return resp, nil
}

// requireEnabledAndOperator fails unless the request's token has operator permission.
func (a *caAPI) requireEnabledAndOperator(ctx context.Context, r *httpapi.Request, access authz.Access) error {
	if a.Disabled {
		return errDisabled
	}
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", access)
}

// configurationJSON is the CA configuration in the format of the public API.
type configurationJSON struct {
	Provider                 string
	Config                   map[string]any
	State                    map[string]string // provider state; may be null
	ForceWithoutCrossSigning bool
	CreateIndex              uint64
	ModifyIndex              uint64
}

func (a *caAPI) handleGetConfiguration(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireEnabledAndOperator(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	var caState *ca.Config
	o := r.Options
	o.MinIndex = 0 // settings do not support blocking queries
	_, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		caState, res, err = ca.GetConfig(ws, tx)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	if caState == nil {
		return nil, a.noRootError()
	}
	return &httpapi.Response{Body: configurationJSON{
		Provider: ca.Provider, Config: caState.Settings.Config(), State: caState.Settings.ProviderState(), ForceWithoutCrossSigning: caState.Settings.ForceWithoutCrossSigning,
		CreateIndex: caState.CreateIndex, ModifyIndex: caState.ModifyIndex,
	}}, nil
}

func (a *caAPI) handleUpdateConfiguration(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireEnabledAndOperator(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	var body struct {
		Provider                 string
		Config                   map[string]any
		State                    map[string]string
		ForceWithoutCrossSigning bool
		// Rotate requests a new root even if the settings do not require one. It exists only in
		// ctl.
		Rotate bool
		// Alternative spellings, and fields of a response that clients send back.
		Snake                    bool `json:"force_without_cross_signing"`
		CreateIndex, ModifyIndex uint64
	}
	if err := r.DecodeBody(&body, false); err != nil {
		return nil, err
	}
	if err := ca.CheckProvider(body.Provider); err != nil {
		return nil, err
	}
	caConfig, err := ca.ParseConfig(body.Config)
	if err != nil {
		return nil, err
	}
	if len(body.State) > 0 && !maps.Equal(body.State, caConfig.Settings.ProviderState()) {
		return nil, failure.New(failure.BadRequest, "Provider State is read-only. It must be omitted or identical to the current value")
	}
	if len(caConfig.Unknown) > 0 {
		a.Logger.Warn("ignoring unknown fields in the CA configuration", "fields", fmt.Sprintf("%.64q", caConfig.Unknown))
	}
	caConfig.Settings.ForceWithoutCrossSigning = body.ForceWithoutCrossSigning || body.Snake
	err = a.updateConfigAndMaybeRotate(ctx, caConfig, body.Rotate)
	if failure.Is(err, failure.Unsupported) && caConfig.Settings.Written != "" { // older servers store only the values
		caConfig.Settings.Written = ""
		err = a.updateConfigAndMaybeRotate(ctx, caConfig, body.Rotate)
	}
	return &httpapi.Response{}, err
}
