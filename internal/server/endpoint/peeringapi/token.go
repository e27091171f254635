package peeringapi

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// peeringToken is the content of a peering token, which is this struct as base64-encoded JSON. The fields match
// Consul's tokens.
type peeringToken struct {
	CA                    []string
	ManualServerAddresses []string
	ServerAddresses       []string
	ServerName            string
	PeerID                string
	EstablishmentSecret   string
	Remote                struct {
		remoteInfo
		Locality *catalog.Locality
	}
	// Issuer distinguishes the tokens of ctl, because only ctl can be peered with ctl.
	Issuer string `json:"Program"`
}

// tokenIssuer is the value of token.Issuer.
const tokenIssuer = "ctl"

// parsePeeringToken decodes a token. Error texts match what clients expect.
func parsePeeringToken(text string) (*peeringToken, error) {
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "failed to decode token: %w", err)
	}
	t := &peeringToken{}
	if err := json.Unmarshal(raw, t); err != nil {
		// The JSON error could quote part of the token.
		return nil, failure.New(failure.Invalid, "failed to decode token: it is not the JSON of a peering token")
	}
	switch {
	case len(t.serverAddresses()) == 0:
		return nil, failure.New(failure.Invalid, "peering token server addresses value is empty")
	case t.ServerName == "" || t.PeerID == "" || t.EstablishmentSecret == "":
		return nil, failure.New(failure.Invalid, "the peering token is incomplete: copy it again, or generate a new one")
	case t.Issuer != tokenIssuer:
		return nil, failure.New(failure.Invalid, "the peering token was made by Consul: ctl can be peered only with clusters of ctl")
	}
	for _, address := range t.serverAddresses() {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, failure.Newf(failure.Invalid, "the peering token has an invalid server address: %w", err)
		}
	}
	return t, peerlink.CheckRoots(t.CA, time.Now())
}

// serverAddresses returns the servers to connect to.
func (t *peeringToken) serverAddresses() []string {
	if len(t.ManualServerAddresses) > 0 {
		return t.ManualServerAddresses
	}
	return t.ServerAddresses
}

// validName matches peering names, which are DNS labels.
var validName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// validatePeerName fails unless name is valid for a peering. Error texts match what clients expect.
func validatePeerName(name, operation string) error {
	if name == "" {
		return failure.Newf(failure.BadRequest, "PeerName is required in the payload when %s.", operation)
	}
	if !validName().MatchString(name) {
		return failure.Newf(failure.Invalid, "%.80s is not a valid peer name: a valid peering name must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character", name)
	}
	return nil
}

// decodeBodyStrict decodes a request body and rejects unknown fields.
func decodeBodyStrict(r *httpapi.Request, into any) error {
	d := json.NewDecoder(bytes.NewReader(r.Body))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return failure.Newf(failure.BadRequest, "Body decoding failed: %w", err)
	}
	r.SetDecoded(into)
	return nil
}

// handleGeneratePeeringToken creates a peering, or finds the one with the name, and returns a new token for it.
func (a *peeringAPI) handleGeneratePeeringToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var body struct {
		PeerName                string
		Partition               string
		Meta                    catalog.Labels
		ServerExternalAddresses []string
	}
	if err := a.requirePeeringAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	if err := decodeBodyStrict(r, &body); err != nil {
		return nil, err
	}
	if err := validatePeerName(body.PeerName, "generating a new peering token"); err != nil {
		return nil, err
	}
	for _, address := range body.ServerExternalAddresses {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, failure.Newf(failure.BadRequest, "ServerExternalAddresses: %w; give HOST:PORT", err)
		}
	}
	localCluster, err := a.identity.Cluster(nil)
	if err != nil {
		return nil, err
	}
	addresses, _ := a.Servers()
	if len(addresses) == 0 {
		return nil, failure.New(failure.Invalid, "TLS for gRPC must be enabled when generating peering tokens: set ports.grpc_tls on the servers, for example to 8503")
	}
	if len(body.ServerExternalAddresses) == 0 {
		if err := a.checkNotLoopbackOnly(addresses); err != nil {
			return nil, err
		}
	}
	if addresses, _ = a.advertisedAddresses(); len(addresses) == 0 {
		return nil, errNoGateway
	}
	secret := uuid.NewString()
	id, err := a.upsertPeeringWithSecret(ctx, body.PeerName, body.Meta, secret)
	if err != nil {
		return nil, err
	}
	t := peeringToken{
		CA: localCluster.Roots, ManualServerAddresses: body.ServerExternalAddresses, ServerAddresses: addresses, ServerName: localCluster.ServerName,
		PeerID: id, EstablishmentSecret: secret, Issuer: tokenIssuer,
	}
	t.Remote.Datacenter = localCluster.Datacenter
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: struct{ PeeringToken string }{base64.StdEncoding.EncodeToString(text)}}, nil
}

// checkNotLoopbackOnly fails if the port accepts only local connections, so that a token would be useless.
func (a *peeringAPI) checkNotLoopbackOnly(advertised []string) error {
	if slices.ContainsFunc(advertised, isLoopbackAddress) {
		return nil // a cluster on one host
	}
	for _, ln := range a.Listeners {
		if !isLoopbackAddress(ln.Addr().String()) {
			return nil
		}
	}
	if len(a.Listeners) == 0 {
		return nil // another server has the port
	}
	return failure.New(failure.Invalid, "other clusters cannot connect: ports.grpc_tls listens only on the loopback address. Set addresses.grpc_tls on the servers to an address that other clusters reach, or give ServerExternalAddresses")
}

func isLoopbackAddress(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// upsertPeeringWithSecret stores the secret of a new token, and returns the ID of its peering.
func (a *peeringAPI) upsertPeeringWithSecret(ctx context.Context, name string, meta catalog.Labels, secret string) (peeringID string, err error) {
	err = a.applyPeeringChangeCAS(ctx, name, func(old *peering.Peering) (*peering.Change, error) {
		c := &peering.Change{Peering: &peering.Peering{ID: uuid.NewString(), State: peering.Pending}}
		switch {
		case old == nil:
		case old.State == peering.Deleting:
			return nil, newDeletingError(name)
		case old.State == peering.Terminated:
			c.Forget = true
		case old.PeerID != "":
			return nil, failure.Newf(failure.Invalid, "peering %q uses a token of the other cluster: delete it before generating a token here", name)
		default:
			*c.Peering = *old
		}
		if meta != nil {
			c.Peering.Meta = meta
		}
		c.Peering.Secret, peeringID = hashSecret(secret), c.Peering.ID
		return c, nil
	})
	return peeringID, err
}

func newDeletingError(name string) error {
	return failure.Newf(failure.Invalid, "peering %q is being deleted: try again in a moment", name)
}

// hashSecret returns the form in which a secret is stored.
func hashSecret(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

// handleEstablishPeering redeems another cluster's token. It returns after that cluster has accepted the token; the
// leader task then opens the connection.
func (a *peeringAPI) handleEstablishPeering(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requirePeeringAccess(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	var body struct {
		PeerName     string
		PeeringToken string
		Partition    string
		Meta         catalog.Labels
	}
	if err := decodeBodyStrict(r, &body); err != nil {
		return nil, err
	}
	if err := validatePeerName(body.PeerName, "establishing a peering"); err != nil {
		return nil, err
	}
	if body.PeeringToken == "" {
		return nil, failure.New(failure.BadRequest, "PeeringToken is required in the payload when establishing a peering.")
	}
	t, err := parsePeeringToken(body.PeeringToken)
	if err != nil {
		return nil, err
	}
	localCluster, err := a.identity.Cluster(nil)
	if err != nil {
		return nil, err
	}
	if localCluster.ServerName == t.ServerName {
		return nil, failure.Newf(failure.Invalid, "cannot create a peering within the same cluster %q. Refer to the `exported-services` documentation if you want to export between partitions without peering", localCluster.ServerName)
	}
	tx, _ := a.DB.Read()
	old, _, err := peering.Get(nil, tx, body.PeerName)
	if err == nil {
		err = checkReplaceable(old)
	}
	if err != nil {
		return nil, err
	}
	row := &peering.Peering{
		Meta: body.Meta, State: peering.Establishing, PeerID: t.PeerID, Addresses: t.serverAddresses(), Given: len(t.ManualServerAddresses) > 0,
		Remote: peering.Cluster{Datacenter: t.Remote.Datacenter, ServerName: t.ServerName, Roots: t.CA},
	}
	hello := peerlink.Hello{PeerID: t.PeerID, Secret: t.EstablishmentSecret, From: localCluster}
	conn, welcome, err := a.dialWithToken(ctx, row, hello)
	if rejected, ok := errors.AsType[*peerlink.RejectedError](err); ok {
		if rejected.Denied || rejected.Deleted {
			return nil, failure.Newf(failure.PermissionDenied, "a new peering token must be generated: %s", rejected.Reason)
		}
		return nil, failure.Newf(failure.Invalid, "the other cluster refused the token: %s", rejected.Reason)
	}
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "establish peering %q: %w", body.PeerName, err)
	}
	_ = conn.Close() // the leader task opens another one
	if welcome.From.ServerName == row.Remote.ServerName {
		row.Remote = welcome.From // it may have newer roots than the token
		row.Remote.Gateways = nil // the connection brings them
	}
	return &httpapi.Response{Body: struct{}{}}, a.storeEstablishedPeering(ctx, body.PeerName, row)
}

// checkReplaceable fails if a token of another cluster must not replace the peering old, which may be nil.
func checkReplaceable(old *peering.Peering) error {
	switch {
	case old == nil:
		return nil
	case old.State == peering.Deleting:
		return newDeletingError(old.Name)
	case old.PeerID == "" && old.State != peering.Terminated:
		return failure.Newf(failure.Invalid, "a token was generated here for peering %q: use that token in the other cluster, or delete the peering first", old.Name)
	}
	return nil
}

// storeEstablishedPeering stores a peering whose token the other cluster has accepted.
func (a *peeringAPI) storeEstablishedPeering(ctx context.Context, name string, accepted *peering.Peering) error {
	return a.applyPeeringChangeCAS(ctx, name, func(old *peering.Peering) (*peering.Change, error) {
		if err := checkReplaceable(old); err != nil {
			return nil, err
		}
		row := *accepted
		if old == nil || old.PeerID != row.PeerID {
			row.ID = uuid.NewString()
			return &peering.Change{Peering: &row, Forget: true}, nil
		}
		row.ID = old.ID
		if a.links.get(row.ID) != nil {
			row.State = old.State // the connection stays
		}
		return &peering.Change{Peering: &row}, nil
	})
}
