package caapi

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// intermediatePath is the route that signs a secondary datacenter's intermediate certificate.
const intermediatePath = "/v1/internal/ctl/ca/intermediate"

// intermediateRequest is the body of a request to intermediatePath.
type intermediateRequest struct {
	// CSR is the certificate signing request as PEM.
	CSR string
	// Datacenter is the requesting datacenter.
	Datacenter string
}

// intermediateResponse is the response of intermediatePath.
type intermediateResponse struct {
	CertPEM string
	// RootID is the root that signed it.
	RootID string
	// Now is the signing server's current time.
	Now time.Time
}

// handleSignIntermediate signs the intermediate certificate of another datacenter.
func (a *caAPI) handleSignIntermediate(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireEnabledAndOperator(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	var body intermediateRequest
	if err := json.Unmarshal(r.Body, &body); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Request decode failed: %w", err)
	}
	if a.IsSecondary() {
		return nil, failure.Newf(failure.Invalid, "%s is not the primary datacenter (its primary_datacenter is %s); set the "+
			"same primary_datacenter on all agents in all datacenters", a.Datacenter, a.Primary)
	}
	key, err := signer.ParseIntermediateRequest([]byte(body.CSR))
	if err != nil {
		return nil, err
	}
	caState, signer, serial, err := a.activeSignerWithNewSerial(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	cert, err := signer.SignIntermediate(key, body.Datacenter, spiffe.TrustDomainFor(caState.ClusterID), serial.Serial, now, caState.Settings.IntermediateTTL)
	if err != nil {
		return nil, err
	}
	a.Logger.Info("signed intermediate certificate for secondary datacenter", "datacenter", body.Datacenter, "serial", serial.Serial)
	return &httpapi.Response{Body: intermediateResponse{CertPEM: cert, RootID: signer.Root.ID, Now: now}}, nil
}

// Backoff between attempts to reach the primary datacenter.
const (
	minBackoff = 200 * time.Millisecond
	maxBackoff = 5 * time.Second
)

// rootsWatchWait is the wait time of the blocking query for the primary's roots. The intermediate is checked at least
// this often.
const rootsWatchWait = 5 * time.Minute

// failureGrace is how long the primary datacenter can be unreachable before that is logged: a starting server has to
// join it first, and an election there takes a few seconds.
const failureGrace = 15 * time.Second

// keepSyncedWithPrimary is the leader task in a secondary datacenter. It keeps the roots in sync with the primary's and
// renews the intermediate certificate.
func (a *caAPI) keepSyncedWithPrimary(ctx context.Context) error {
	if a.Initial.PrivateKey != "" || a.Initial.Settings.RootCert != "" {
		a.Logger.Warn("ignoring connect.ca_config.root_cert and private_key, which apply only in the primary datacenter", "primary", a.Primary)
	}
	syncOnce := func(ctx context.Context, index uint64) (struct{}, uint64, error) {
		list, newIndex, err := a.fetchPrimaryRoots(ctx, index)
		if err != nil {
			return struct{}{}, 0, err
		}
		a.changeMu.Lock()
		defer a.changeMu.Unlock()
		return struct{}{}, newIndex, a.adoptRootsAndRenewIntermediate(ctx, list, nil)
	}
	var failingSince, lastLogged time.Time // zero while there is no failure
	for _, err := range client.Watch(ctx, 0, backoff.New(minBackoff, maxBackoff), syncOnce) {
		now := time.Now()
		switch {
		case err == nil:
			if !lastLogged.IsZero() {
				a.Logger.Info("resumed replicating root certificates from the primary datacenter", "primary", a.Primary)
			}
			failingSince, lastLogged = time.Time{}, time.Time{}
		case failingSince.IsZero():
			failingSince = now
		case now.Sub(failingSince) >= failureGrace && now.Sub(lastLogged) >= rootCheckInterval:
			a.logSyncFailure(err)
			lastLogged = now
		}
	}
	return nil
}

// logSyncFailure logs why the CA cannot sync with the primary datacenter, and for how long it can still sign leaves.
func (a *caAPI) logSyncFailure(err error) {
	attrs := []any{"primary", a.Primary, logging.KeyError, err}
	if failure.Is(err, failure.PermissionDenied) {
		attrs = append(attrs, "hint", `set acl.tokens.replication on the servers to a token with operator = "write"`)
	}
	_, signing, ok := TimeUntilExpiry(a.DB, time.Now())
	switch {
	case !ok:
		a.Logger.Warn("cannot sign certificates: failed to get an intermediate certificate from the primary datacenter, will retry", attrs...)
	case signing <= 0:
		a.Logger.Error("cannot sign certificates: failed to renew the expired intermediate certificate with the primary "+
			"datacenter, will retry", attrs...)
	default:
		a.Logger.Warn("failed to replicate root certificates from the primary datacenter, will retry",
			append(attrs, "signing_until", time.Now().Add(signing).UTC().Truncate(time.Second))...)
	}
}

// fetchPrimaryRoots returns the primary datacenter's roots. If waitIndex is not zero, it blocks until their index
// exceeds it.
func (a *caAPI) fetchPrimaryRoots(ctx context.Context, waitIndex uint64) (*rootList, uint64, error) {
	list := new(rootList)
	resp, err := a.API.Get(ctx, "/v1/connect/ca/roots", client.Options{Datacenter: a.Primary, Index: waitIndex, Wait: rootsWatchWait}, list)
	return list, resp.Index, err
}

// rootSync is a pending change that brings the local CA in sync with the primary datacenter.
type rootSync struct {
	ca.AdoptRoots
	// active is the primary's active root in Roots; old is the locally active root, or nil.
	active, old          *ca.Root
	localRoots           []*ca.Root
	numPrimaryCrossCerts int // cross-signed certificates that active has in the primary datacenter
	now                  time.Time
}

// adoptRootsAndRenewIntermediate makes the local roots match list, and renews the intermediate certificate if that is
// due. It writes nothing if they already match. If settings is not nil, it is stored and the intermediate is always
// renewed. The caller must hold changeMu.
func (a *caAPI) adoptRootsAndRenewIntermediate(ctx context.Context, list *rootList, settings *ca.Settings) error {
	c, same, err := a.diffWithPrimary(list)
	if err != nil {
		return err
	}
	if settings != nil {
		c.Settings = *settings
	}
	renewed := settings != nil || c.old == nil || c.old.ID != c.active.ID || isPastHalfLifetime(c.old.Signing, c.now)
	if renewed {
		err = a.renewIntermediate(ctx, c)
	} else {
		renewed, err = a.renewIfNotYetValid(ctx, c)
	}
	if err != nil {
		return err
	}
	if !renewed {
		c.active.Signing, c.active.SigningKeyID = c.old.Signing, c.old.SigningKeyID
		if same && slices.Equal(c.old.Intermediates, c.active.Intermediates) {
			return a.pruneRoots(ctx, slices.DeleteFunc(ca.PrunableRootIDs(c.localRoots, c.At), c.primaryHasRoot)) // others would be replicated again
		}
	}
	if _, err := a.Applier.Apply(ctx, ca.TypeAdoptRoots, &c.AdoptRoots); err != nil {
		return err
	}
	if c.Replaces != c.active.ID {
		a.Logger.Info("now signing certificates under the primary datacenter's root", "primary", a.Primary, "root", c.active.ID)
	}
	return nil
}

// diffWithPrimary returns the change needed to match the primary datacenter, without an intermediate certificate. same
// is true if the trust domain and the list of roots already match.
func (a *caAPI) diffWithPrimary(list *rootList) (c *rootSync, same bool, err error) {
	tx, _ := a.DB.Read()
	caState, _, err := ca.GetConfig(nil, tx)
	if err != nil {
		return nil, false, err
	}
	c = &rootSync{now: time.Now()}
	if c.localRoots, _, err = ca.Roots(nil, tx); err != nil {
		return nil, false, err
	}
	if c.Roots, err = list.parseRoots(); err != nil {
		return nil, false, fmt.Errorf("root certificates from datacenter %s: %w", a.Primary, err)
	}
	c.ClusterID, c.At, c.Settings = strings.TrimSuffix(list.TrustDomain, ".consul"), c.now.Unix(), a.Initial.Settings
	if caState != nil {
		c.Settings, same = caState.Settings, caState.ClusterID == c.ClusterID
	}
	if c.Settings.RootCert != "" { // left from the time when this datacenter was the primary
		c.Settings.RootCert, c.Settings.Written = "", ""
	}
	if len(c.localRoots) > 0 && c.localRoots[0].Active {
		c.old = c.localRoots[0]
		c.Replaces = c.old.ID
	}
	for i, r := range c.Roots {
		same = same && slices.ContainsFunc(c.localRoots, func(k *ca.Root) bool { return k.ID == r.ID })
		if r.Active {
			c.active = &c.Roots[i]
		}
	}
	c.numPrimaryCrossCerts = len(c.active.Intermediates)
	c.active.Intermediates = append(c.active.Intermediates, c.localCrossCertificates()...)
	return c, same, nil
}

func (c *rootSync) primaryHasRoot(id string) bool {
	return slices.ContainsFunc(c.Roots, func(r ca.Root) bool { return r.ID == id })
}

// localCrossCertificates returns the certificates that a local root cross-signed before this datacenter joined the
// federation, as long as that root is still listed locally.
func (c *rootSync) localCrossCertificates() (kept []string) {
	if c.old == nil {
		return nil
	}
	for _, text := range c.old.Intermediates {
		cert, err := signer.ParseCertificate(text)
		if err != nil {
			continue // cannot happen: it was checked before it was stored
		}
		issuer := ca.KeyID(cert.AuthorityKeyId)
		if slices.ContainsFunc(c.localRoots, func(r *ca.Root) bool { return r.SigningKeyID == issuer && !c.primaryHasRoot(r.ID) }) {
			kept = append(kept, text)
		}
	}
	return kept
}

// parseRoots validates the roots and converts them to rows.
func (l *rootList) parseRoots() ([]ca.Root, error) {
	rows := make([]ca.Root, 0, len(l.Roots))
	hasActive := false
	for _, r := range l.Roots {
		row, err := signer.ParseRoot(r.RootCert, "")
		if err != nil {
			return nil, fmt.Errorf("root %.60s: %w", r.ID, err)
		}
		row.Name, row.Active = r.Name, row.ID == l.ActiveRootID
		if row.Active {
			row.Intermediates = r.IntermediateCerts
			hasActive = true
		}
		rows = append(rows, *row)
	}
	if !hasActive || l.TrustDomain == "" {
		return nil, failure.New(failure.Unavailable, "no active root yet")
	}
	return rows, nil
}

// isPastHalfLifetime reports whether half of an intermediate certificate's validity has passed. It is true for "".
func isPastHalfLifetime(certPEM string, now time.Time) bool {
	cert, err := signer.ParseCertificate(certPEM)
	return err != nil || now.After(cert.NotBefore.Add(cert.NotAfter.Sub(cert.NotBefore)/2))
}

// renewIfNotYetValid renews an intermediate certificate that was signed while the clocks ran ahead. It returns false,
// and leaves c without a new key, if the certificate should be kept: while the primary's clock is still ahead, a new
// one would become valid even later.
func (a *caAPI) renewIfNotYetValid(ctx context.Context, c *rootSync) (bool, error) {
	old, err := signer.ParseCertificate(c.old.Signing)
	if err != nil || old.NotBefore.Sub(c.now) <= maxClockSkew {
		return false, err
	}
	if err := a.renewIntermediate(ctx, c); err != nil {
		return false, err
	}
	fresh, err := signer.ParseCertificate(c.active.Signing)
	if err != nil || !fresh.NotBefore.Before(old.NotBefore) {
		c.Key = ""
		return false, err
	}
	return true, nil
}

// renewIntermediate creates a key, has the primary datacenter sign an intermediate certificate for it, and adds both
// to c.
func (a *caAPI) renewIntermediate(ctx context.Context, c *rootSync) error {
	root, err := signer.ParseCertificate(c.active.Cert)
	if err != nil {
		return err
	}
	if err := signer.CheckValidity(root, c.now); err != nil {
		return failure.Newf(failure.Unavailable, "cannot use the root certificate from datacenter %s: %w; check for clock "+
			"skew (this server's time is %s)",
			a.Primary, err, c.now.UTC().Format(time.RFC3339))
	}
	key, keyText, err := signer.NewKey(c.Settings.KeyType, c.Settings.KeyBits)
	if err != nil {
		return err
	}
	csr, err := signer.NewIntermediateRequest(spiffe.TrustDomainFor(c.ClusterID), key)
	if err != nil {
		return err
	}
	var signed intermediateResponse
	o := client.Options{Datacenter: a.Primary, Token: a.Token()}
	if _, err := a.API.Put(ctx, intermediatePath, o, intermediateRequest{CSR: csr, Datacenter: a.Datacenter}, &signed); err != nil {
		return fmt.Errorf("request an intermediate certificate: %w", client.StripStatus(err))
	}
	if signed.RootID != c.active.ID {
		return failure.Newf(failure.Conflict, "the root certificate in datacenter %s was rotated during the request; try again", a.Primary)
	}
	cert, err := signer.ParseCertificate(signed.CertPEM)
	if err == nil {
		err = cert.CheckSignatureFrom(root)
	}
	if err != nil {
		return fmt.Errorf("intermediate certificate: %w", err)
	}
	a.warnOnClockSkew(signed.Now, c.now)
	c.active.Signing, c.active.SigningKeyID, c.Key = signed.CertPEM, ca.KeyID(cert.SubjectKeyId), keyText
	a.Logger.Info("received an intermediate certificate from the primary datacenter", "primary", a.Primary, "expires", cert.NotAfter.UTC().Format(time.RFC3339))
	return a.crossSignPrimaryRoot(ctx, c)
}

// maxClockSkew is the clock difference above which one datacenter's certificates are not yet valid in the other.
const maxClockSkew = time.Minute

// warnOnClockSkew warns if this server's clock differs from the primary datacenter's. now was read before the request.
func (a *caAPI) warnOnClockSkew(primaryTime, now time.Time) {
	ahead := now.Sub(primaryTime)
	if behind := time.Until(primaryTime); ahead <= maxClockSkew && behind <= maxClockSkew {
		return
	}
	a.Logger.Warn("clock skew detected between this server and the primary datacenter; servers whose clocks are behind will "+
		"treat new certificates as not yet valid",
		"primary", a.Primary, "ahead", ahead.Round(time.Second), "hint", "synchronize the clocks on all servers")
}

// crossSignPrimaryRoot signs the primary's root with the root that this datacenter had before it joined, so that
// applications that trust only the old root accept new leaves.
func (a *caAPI) crossSignPrimaryRoot(ctx context.Context, c *rootSync) error {
	old := c.old
	if old == nil || old.Signing != "" || c.primaryHasRoot(old.ID) || c.Settings.ForceWithoutCrossSigning || c.At >= old.NotAfter {
		return nil
	}
	tx, _ := a.DB.Read()
	signer, err := a.signerForRoot(tx, old)
	if err != nil {
		return err
	}
	serial, err := a.allocateSerial(ctx, "")
	if err != nil {
		return err
	}
	cross, err := signer.CrossSign(c.active, serial.Serial, c.now)
	if err != nil {
		return err
	}
	c.active.Intermediates = slices.Insert(c.active.Intermediates, c.numPrimaryCrossCerts, cross)
	return nil
}

// updateSecondaryConfiguration stores settings in a secondary datacenter. A new key type, or forceRenewal, renews the
// intermediate certificate; the root can only be changed in the primary. The caller must hold changeMu.
func (a *caAPI) updateSecondaryConfiguration(ctx context.Context, caState *ca.Config, old *ca.Root, s ca.Settings, forceRenewal bool) error {
	if !forceRenewal && !ca.NeedsRotation(caState.Settings, s) {
		_, err := a.Applier.Apply(ctx, ca.TypeChange, &ca.Change{Settings: s, Root: old.ID})
		return err
	}
	list, _, err := a.fetchPrimaryRoots(ctx, 0)
	if err != nil {
		return fmt.Errorf("cannot get a new intermediate certificate from datacenter %s: %w", a.Primary, client.StripStatus(err))
	}
	return a.adoptRootsAndRenewIntermediate(ctx, list, &s)
}

// promoteToPrimary creates a root in a former secondary datacenter that the operator has made the primary. The
// intermediate cross-signs the new root, so that applications that trust only the old root accept new leaves. The trust
// domain is unchanged. The caller must hold changeMu.
func (a *caAPI) promoteToPrimary(ctx context.Context, caState *ca.Config, crossSigner *signer.Signer) error {
	old := crossSigner.Root
	caConfig := ca.ParsedConfig{Settings: caState.Settings}
	if caConfig.Settings.ForceWithoutCrossSigning || !time.Now().Before(crossSigner.NotAfter()) {
		crossSigner = nil
	}
	root, err := a.createAndActivateRoot(ctx, old, crossSigner, caState.ClusterID, caConfig)
	if err != nil {
		return fmt.Errorf("create a root certificate for the new primary datacenter: %w", err)
	}
	a.Logger.Info("created a root certificate because this datacenter is now the primary", "root", root.ID, "old_root", old.ID, "cross_signed", crossSigner != nil)
	return nil
}
