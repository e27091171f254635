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
	// Node is the requesting node's name, for an agent's own certificate. The certificate authenticates this node.
	Node string
}

// SignResponse is a signed certificate.
type SignResponse struct {
	// CertPEM is the leaf certificate, followed by the cross-signed certificates that chain to previous roots.
	CertPEM string
	// SerialNumber is in hexadecimal with colons.
	SerialNumber string
	// URI is the identity in the certificate.
	URI string
	// RootID is the root that signed it.
	RootID      string
	ValidAfter  time.Time
	ValidBefore time.Time
	// CreateIndex and ModifyIndex are the log index at which it was signed; later certificates have higher ones.
	CreateIndex uint64
	ModifyIndex uint64
}

// errRateLimited rejects requests above the signing limits. Clients match its text.
var errRateLimited = failure.New(failure.RateLimited, "Rate limit reached, try again later")

// signSlotTimeout is the maximum time that a request waits when concurrent signing is limited.
const signSlotTimeout = 500 * time.Millisecond

func (a *caAPI) handleSignLeaf(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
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
func (a *caAPI) Sign(ctx context.Context, token string, req *SignRequest) (*SignResponse, error) {
	if a.Disabled {
		return nil, errDisabled
	}
	caState, _, err := a.activeSigner()
	if err != nil {
		return nil, err
	}
	csr, err := signer.ParseRequest([]byte(req.CSR))
	if err != nil {
		return nil, err
	}
	switch id, domain := csr.Identity, spiffe.TrustDomainFor(caState.ClusterID); {
	case id.TrustDomain != domain:
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: trust domain %q does not match this "+
			"cluster's trust domain %q", id.TrustDomain, domain)
	case id.Datacenter != a.Datacenter:
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: datacenter %q does not match the local datacenter %q", id.Datacenter, a.Datacenter)
	}
	if csr.Identity.Kind == spiffe.Service {
		err = authz.Require(ctx, a.Authz, token, authz.Service, csr.Identity.Name, authz.Write)
	} else {
		csr.Node = req.Node
		err = a.authorizeAgentCert(ctx, token, req.Node, csr.Identity.Name)
	}
	if err != nil {
		return nil, err
	}
	// Only authorized requests count, so that others cannot exhaust the limits.
	done, err := a.acquireSignSlot(ctx, caState.Settings)
	if err != nil {
		return nil, err
	}
	defer done()
	return a.signLeaf(ctx, csr)
}

// maxNodeBytes bounds the node name in a certificate.
const maxNodeBytes = 512

// authorizeAgentCert requires node:write on node, and on the catalog node that has this ID.
func (a *caAPI) authorizeAgentCert(ctx context.Context, token, node, nodeID string) error {
	if len(node) > maxNodeBytes {
		return failure.Newf(failure.BadRequest, "Node is too long (%d bytes, limit %d)", len(node), maxNodeBytes)
	}
	if err := authz.Require(ctx, a.Authz, token, authz.Node, node, authz.Write); err != nil {
		return err
	}
	tx, _ := a.DB.Read()
	owner, err := catalog.NodeByID(tx, nodeID)
	if err != nil || owner == nil {
		return err
	}
	auth, err := a.Authz.Resolve(ctx, token)
	if err == nil && !auth.Allow(authz.Node, owner.Node, authz.Write) {
		// The message does not name that node, because the token may not be allowed to read it.
		err = failure.Newf(failure.PermissionDenied, "%s: node ID %s belongs to another node", failure.TextPermissionDenied, nodeID)
	}
	return err
}

// signLeaf signs a validated request.
func (a *caAPI) signLeaf(ctx context.Context, req *signer.Request) (*SignResponse, error) {
	caState, signer, serial, err := a.activeSignerWithNewSerial(ctx)
	if err != nil {
		return nil, err
	}
	leaf, err := signer.SignLeaf(req, serial.Serial, time.Now(), caState.Settings.LeafTTL)
	if err != nil {
		return nil, err
	}
	a.Logger.Debug("signed certificate", "identity", req.Identity.String(), "serial", leaf.Serial, "expires", leaf.NotAfter)
	return &SignResponse{
		CertPEM: leaf.PEM, SerialNumber: leaf.Serial, URI: req.Identity.String(), RootID: signer.Root.ID,
		ValidAfter: leaf.NotBefore, ValidBefore: leaf.NotAfter, CreateIndex: serial.Index, ModifyIndex: serial.Index,
	}, nil
}

// activeSignerWithNewSerial returns the CA state, the active root's signer, and a serial number for a certificate
// that it signs.
func (a *caAPI) activeSignerWithNewSerial(ctx context.Context) (*ca.Config, *signer.Signer, ca.AllocatedSerial, error) {
	for tries := 0; ; tries++ {
		caState, signer, err := a.activeSigner()
		if err != nil {
			return nil, nil, ca.AllocatedSerial{}, err
		}
		serial, err := a.allocateSerial(ctx, signer.Root.ID)
		if tries < 3 && failure.Is(err, failure.Conflict) {
			continue // the root was rotated in the meantime
		}
		return caState, signer, serial, err
	}
}

// allocateSerial allocates the next serial number, for a certificate signed by rootID, or for a root itself if rootID
// is "".
func (a *caAPI) allocateSerial(ctx context.Context, rootID string) (ca.AllocatedSerial, error) {
	v, err := a.Applier.Apply(ctx, ca.TypeAllocateSerial, &ca.AllocateSerial{Root: rootID})
	if err != nil {
		return ca.AllocatedSerial{}, err
	}
	serial, ok := v.(ca.AllocatedSerial)
	if !ok {
		return ca.AllocatedSerial{}, failure.Newf(failure.Internal, "allocate serial number: unexpected result type %T", v)
	}
	return serial, nil
}

// activeSigner returns the CA state and the active root's signer. It fails with Unavailable if there is no root yet.
func (a *caAPI) activeSigner() (*ca.Config, *signer.Signer, error) {
	tx, _ := a.DB.Read()
	caState, _, err := ca.GetConfig(nil, tx)
	if err != nil {
		return nil, nil, err
	}
	root, err := ca.ActiveRoot(nil, tx)
	if err != nil {
		return nil, nil, err
	}
	if caState == nil || root == nil {
		return nil, nil, a.noRootError()
	}
	signer, err := a.signerForRoot(tx, root)
	return caState, signer, err
}

// signerForRoot returns the signer for root, which is the active root in tx. It is cached until the
// root's row changes.
func (a *caAPI) signerForRoot(tx *store.Txn, root *ca.Root) (*signer.Signer, error) {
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
		return nil, failure.Newf(failure.Internal, "private key for active root %s not found; run `ctl connect ca rotate "+
			"-force-without-cross-signing` to replace the root", root.ID)
	}
	signer, err := signer.NewSigner(root, key.PEM)
	if err != nil {
		return nil, fmt.Errorf("load the signing key: %w", err)
	}
	a.signer = signer
	return signer, nil
}

// acquireSignSlot applies the rate and concurrency limits. The caller must call release after signing.
func (a *caAPI) acquireSignSlot(ctx context.Context, s ca.Settings) (release func(), err error) {
	limit, slots := a.limitersFor(s)
	if limit != nil && !limit.Allow() {
		return nil, errRateLimited
	}
	if slots == nil {
		return func() {}, nil
	}
	t := time.NewTimer(signSlotTimeout)
	defer t.Stop()
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-t.C:
		return nil, errRateLimited
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// limitersFor returns the limiters for the settings. They are replaced only when the settings change.
func (a *caAPI) limitersFor(s ca.Settings) (*rate.Limiter, chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case s.RequestsPerSecond == 0:
		a.rateLimiter = nil
	case a.rateLimiter == nil || a.rateLimiter.Limit() != rate.Limit(s.RequestsPerSecond):
		a.rateLimiter = rate.NewLimiter(rate.Limit(s.RequestsPerSecond), int(max(1, math.Ceil(s.RequestsPerSecond))))
	}
	if cap(a.signSlots) != s.RequestsAtOnce {
		a.signSlots = nil
		if s.RequestsAtOnce > 0 {
			a.signSlots = make(chan struct{}, s.RequestsAtOnce)
		}
	}
	return a.rateLimiter, a.signSlots
}
