package caapi

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// SignRequest is a request for a certificate.
type SignRequest struct {
	// CSR is the certificate signing request as PEM.
	CSR string
	// Node is the name of the requesting node, for an agent's own certificate. The certificate proves this node.
	Node string
}

// Signed is a signed certificate.
type Signed struct {
	// CertPEM is the leaf certificate, followed by the cross certificates that lead to earlier
	// roots.
	CertPEM string
	// SerialNumber is in hexadecimal with colons.
	SerialNumber string
	// URI is the identity in the certificate.
	URI string
	// RootID is the root that signed it.
	RootID      string
	ValidAfter  time.Time
	ValidBefore time.Time
	// CreateIndex and ModifyIndex are the log index of the signing; later certificates have higher
	// ones.
	CreateIndex uint64
	ModifyIndex uint64
}

// errTooMany is the error for too many requests. Clients match its text.
var errTooMany = failure.New(failure.RateLimited, "Rate limit reached, try again later")

// atOnceWait is the maximum time that a request waits if the number of concurrent signings is
// limited.
const atOnceWait = 500 * time.Millisecond

func (a *api) sign(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var body SignRequest
	if err := json.Unmarshal(r.Body, &body); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Request decode failed: %w", err)
	}
	signed, err := a.Sign(ctx, r.Options.Token, &body)
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: signed}, nil
}

// Sign signs a certificate for a service or a client agent of this datacenter. The token needs
// service:write for the service, or node:write for the node. It must be called on the leader and
// fails with NoLeader on other servers, with RateLimited above the limits, with BadRequest for an
// invalid request, and with Unavailable if there is no root yet.
func (a *api) Sign(ctx context.Context, token string, req *SignRequest) (*Signed, error) {
	if a.Disabled {
		return nil, errDisabled
	}
	authority, _, err := a.current()
	if err != nil {
		return nil, err
	}
	csr, err := signer.ParseRequest([]byte(req.CSR))
	if err != nil {
		return nil, err
	}
	switch id, domain := csr.Identity, spiffe.TrustDomainFor(authority.ClusterID); {
	case id.TrustDomain != domain:
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: its trust domain is %q, that of this cluster is %q", id.TrustDomain, domain)
	case id.Datacenter != a.Datacenter:
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: its datacenter is %q, this one is %q", id.Datacenter, a.Datacenter)
	}
	if csr.Identity.Kind == spiffe.Service {
		err = authz.Require(ctx, a.Authz, token, authz.Service, csr.Identity.Name, authz.Write)
	} else {
		csr.Node = req.Node
		err = a.authorizeAgent(ctx, token, req.Node, csr.Identity.Name)
	}
	if err != nil {
		return nil, err
	}
	// Only authorized requests count, so that others cannot use up the limits.
	done, err := a.admit(ctx, authority.Settings)
	if err != nil {
		return nil, err
	}
	defer done()
	return a.signLeaf(ctx, csr)
}

// maxNodeBytes bounds the node name in a certificate.
const maxNodeBytes = 512

// authorizeAgent fails unless the token may write the node, and the node that has this ID in the catalog.
func (a *api) authorizeAgent(ctx context.Context, token, node, id string) error {
	if len(node) > maxNodeBytes {
		return failure.Newf(failure.BadRequest, "Node has %d bytes, the limit is %d", len(node), maxNodeBytes)
	}
	if err := authz.Require(ctx, a.Authz, token, authz.Node, node, authz.Write); err != nil {
		return err
	}
	tx, _ := a.DB.Read()
	owner, err := catalog.NodeWithID(tx, id)
	if err != nil || owner == nil {
		return err
	}
	auth, err := a.Authz.Resolve(ctx, token)
	if err == nil && !auth.Allow(authz.Node, owner.Node, authz.Write) {
		// The text does not name that node, because the token may not be allowed to read it.
		err = failure.Newf(failure.PermissionDenied, "%s: the node ID %s belongs to another node", failure.TextPermissionDenied, id)
	}
	return err
}

// signLeaf signs a request that has been checked.
func (a *api) signLeaf(ctx context.Context, req *signer.Request) (*Signed, error) {
	authority, signer, taken, err := a.takeForActive(ctx)
	if err != nil {
		return nil, err
	}
	leaf, err := signer.Leaf(req, taken.Serial, time.Now(), authority.Settings.LeafTTL)
	if err != nil {
		return nil, err
	}
	a.Logger.Debug("certificate signed", "identity", req.Identity.String(), "serial", leaf.Serial, "until", leaf.NotAfter)
	return &Signed{
		CertPEM: leaf.PEM, SerialNumber: leaf.Serial, URI: req.Identity.String(), RootID: signer.Root.ID,
		ValidAfter: leaf.NotBefore, ValidBefore: leaf.NotAfter, CreateIndex: taken.Index, ModifyIndex: taken.Index,
	}, nil
}

// takeForActive returns the authority, the signer of the active root, and a serial number for a certificate that it signs.
func (a *api) takeForActive(ctx context.Context) (*ca.Authority, *signer.Signer, ca.Taken, error) {
	for tries := 0; ; tries++ {
		authority, signer, err := a.current()
		if err != nil {
			return nil, nil, ca.Taken{}, err
		}
		taken, err := a.take(ctx, signer.Root.ID)
		if tries < 3 && failure.Is(err, failure.Conflict) {
			continue // the root was rotated in the meantime
		}
		return authority, signer, taken, err
	}
}

// take assigns the next serial number, for a certificate signed by root, or for a root itself if
// root is "".
func (a *api) take(ctx context.Context, root string) (ca.Taken, error) {
	v, err := a.Applier.Apply(ctx, ca.TypeTake, &ca.Take{Root: root})
	if err != nil {
		return ca.Taken{}, err
	}
	taken, ok := v.(ca.Taken)
	if !ok {
		return ca.Taken{}, failure.Newf(failure.Internal, "taking a serial number gave a %T", v)
	}
	return taken, nil
}

// current returns the authority and its signer. It fails with Unavailable if there is no root yet.
func (a *api) current() (*ca.Authority, *signer.Signer, error) {
	tx, _ := a.DB.Read()
	authority, _, err := ca.Get(nil, tx)
	if err != nil {
		return nil, nil, err
	}
	root, err := ca.Active(nil, tx)
	if err != nil {
		return nil, nil, err
	}
	if authority == nil || root == nil {
		return nil, nil, a.noRoot()
	}
	signer, err := a.signerOf(tx, root)
	return authority, signer, err
}

// signerOf returns the signer for root, which is the active root in tx. It is cached until the
// root's row changes.
func (a *api) signerOf(tx *store.Txn, root *ca.Root) (*signer.Signer, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.signer != nil && a.signer.Root == root {
		return a.signer, nil
	}
	key, err := ca.SigningKey(tx)
	if err != nil {
		return nil, err
	}
	if key == nil || key.RootID != root.ID {
		return nil, failure.Newf(failure.Internal, "the state contains no private key for the active root %s: rotate it (ctl connect ca rotate -force-without-cross-signing)", root.ID)
	}
	signer, err := signer.NewSigner(root, key.PEM)
	if err != nil {
		return nil, fmt.Errorf("load the signing key: %w", err)
	}
	a.signer = signer
	return signer, nil
}

// admit waits until the limits allow another signing. done must be called at its end.
func (a *api) admit(ctx context.Context, s ca.Settings) (done func(), err error) {
	limit, slots := a.limits(s)
	if limit != nil && !limit.Allow() {
		return nil, errTooMany
	}
	if slots == nil {
		return func() {}, nil
	}
	t := time.NewTimer(atOnceWait)
	defer t.Stop()
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-t.C:
		return nil, errTooMany
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// limits returns the limiters for the settings. They are replaced only when the settings change.
func (a *api) limits(s ca.Settings) (*rate.Limiter, chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case s.RequestsPerSecond == 0:
		a.limit = nil
	case a.limit == nil || a.limit.Limit() != rate.Limit(s.RequestsPerSecond):
		a.limit = rate.NewLimiter(rate.Limit(s.RequestsPerSecond), int(max(1, math.Ceil(s.RequestsPerSecond))))
	}
	if cap(a.atOnce) != s.RequestsAtOnce {
		a.atOnce = nil
		if s.RequestsAtOnce > 0 {
			a.atOnce = make(chan struct{}, s.RequestsAtOnce)
		}
	}
	return a.limit, a.atOnce
}
