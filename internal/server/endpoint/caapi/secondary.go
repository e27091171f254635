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

// intermediatePath is the route by which the leader of a secondary datacenter has its intermediate
// certificate signed.
const intermediatePath = "/v1/internal/ctl/ca/intermediate"

// intermediateRequest is the body of a request to intermediatePath.
type intermediateRequest struct {
	// CSR is the certificate signing request as PEM.
	CSR string
	// Datacenter is the one that requests it.
	Datacenter string
}

// intermediate is the response of intermediatePath.
type intermediate struct {
	CertPEM string
	// RootID is the root that signed it.
	RootID string
	// Now is the time of the server that signed it.
	Now time.Time
}

// signIntermediate signs the intermediate certificate of another datacenter.
func (a *api) signIntermediate(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperator(ctx, r, authz.Write); err != nil {
		return nil, err
	}
	var body intermediateRequest
	if err := json.Unmarshal(r.Body, &body); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Request decode failed: %w", err)
	}
	if a.IsSecondary() {
		return nil, failure.Newf(failure.Invalid, "%s is not the primary datacenter: its primary_datacenter is %s; all agents of all datacenters need the same value", a.Datacenter, a.Primary)
	}
	key, err := signer.ParseIntermediateRequest([]byte(body.CSR))
	if err != nil {
		return nil, err
	}
	authority, signer, taken, err := a.takeForActive(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	cert, err := signer.Intermediate(key, body.Datacenter, spiffe.TrustDomainFor(authority.ClusterID), taken.Serial, now, authority.Settings.IntermediateTTL)
	if err != nil {
		return nil, err
	}
	a.Logger.Info("signed the intermediate certificate of another datacenter", "for", body.Datacenter, "serial", taken.Serial)
	return &httpapi.Response{Body: intermediate{CertPEM: cert, RootID: signer.Root.ID, Now: now}}, nil
}

// Pauses between attempts to reach the primary datacenter.
const (
	minPause = 200 * time.Millisecond
	maxPause = 5 * time.Second
)

// followWait is the longest wait for a change of the roots in the primary datacenter. The intermediate
// is checked at least as often.
const followWait = 5 * time.Minute

// failureGrace is how long the primary datacenter may be unreachable before that is logged: a server
// that starts joins it first, and an election there takes some seconds.
const failureGrace = 15 * time.Second

// follow is the leader's duty in a secondary datacenter: it keeps the roots equal to those of the
// primary one, and renews the intermediate certificate.
func (a *api) follow(ctx context.Context) error {
	if a.Initial.Settings.RootCert != "" {
		a.Logger.Warn("connect.ca_config.root_cert is ignored: only the primary datacenter has a root certificate", "primary", a.Primary)
	}
	ask := func(ctx context.Context, index uint64) (struct{}, uint64, error) {
		list, at, err := a.primaryRoots(ctx, index)
		if err != nil {
			return struct{}{}, 0, err
		}
		a.changing.Lock()
		defer a.changing.Unlock()
		return struct{}{}, at, a.adopt(ctx, list, nil)
	}
	var failing, reported time.Time // beginning of a failure, and its last log line; zero if there is none
	for _, err := range client.Watch(ctx, 0, backoff.New(minPause, maxPause), ask) {
		now := time.Now()
		switch {
		case err == nil:
			if !reported.IsZero() {
				a.Logger.Info("following the root certificates of the primary datacenter again", "primary", a.Primary)
			}
			failing, reported = time.Time{}, time.Time{}
		case failing.IsZero():
			failing = now
		case now.Sub(failing) >= failureGrace && now.Sub(reported) >= lookEvery:
			a.reportFailure(err)
			reported = now
		}
	}
	return nil
}

// reportFailure logs why the authority cannot follow the primary datacenter, and how long leaves can
// still be signed.
func (a *api) reportFailure(err error) {
	attrs := []any{"primary", a.Primary, logging.KeyError, err}
	if failure.Is(err, failure.PermissionDenied) {
		attrs = append(attrs, "do", `give the servers a replication token with operator = "write" (acl.tokens.replication)`)
	}
	_, signing, ok := Expiry(a.DB, time.Now())
	switch {
	case !ok:
		a.Logger.Warn("cannot get an intermediate certificate from the primary datacenter: no certificates are signed until then; will retry", attrs...)
	case signing <= 0:
		a.Logger.Error("the intermediate certificate has expired and the primary datacenter does not renew it: certificates cannot be signed; will retry", attrs...)
	default:
		a.Logger.Warn("cannot follow the root certificates of the primary datacenter; will retry",
			append(attrs, "signing_until", time.Now().Add(signing).UTC().Truncate(time.Second))...)
	}
}

// primaryRoots returns the roots in the primary datacenter. If index is not zero, it waits until theirs
// is higher.
func (a *api) primaryRoots(ctx context.Context, index uint64) (*rootList, uint64, error) {
	list := new(rootList)
	answer, err := a.API.Get(ctx, "/v1/connect/ca/roots", client.Options{Datacenter: a.Primary, Index: index, Wait: followWait}, list)
	return list, answer.Index, err
}

// adoption is a change of the authority to the state of the primary datacenter.
type adoption struct {
	ca.Adopt
	// active is the root in Roots that is active there, and old the one that is active here, or nil.
	active, old *ca.Root
	known       []*ca.Root // all roots here
	crossed     int        // number of cross certificates that active has in the primary datacenter
	now         time.Time
}

// adopt makes the roots equal to those that the primary datacenter lists, and renews the intermediate
// certificate if that is due. It writes nothing if there is no difference. If settings are not nil,
// they are stored, and the intermediate is renewed in any case. The lock changing must be held.
func (a *api) adopt(ctx context.Context, list *rootList, settings *ca.Settings) error {
	c, same, err := a.compare(list)
	if err != nil {
		return err
	}
	if settings != nil {
		c.Settings = *settings
	}
	renewed := settings != nil || c.old == nil || c.old.ID != c.active.ID || renewalDue(c.old.Signing, c.now)
	if renewed {
		err = a.renew(ctx, c)
	} else {
		renewed, err = a.renewPremature(ctx, c)
	}
	if err != nil {
		return err
	}
	if !renewed {
		c.active.Signing, c.active.SigningKeyID = c.old.Signing, c.old.SigningKeyID
		if same && slices.Equal(c.old.Intermediates, c.active.Intermediates) {
			return a.prune(ctx, slices.DeleteFunc(ca.Doomed(c.known, c.At), c.lists)) // others would be copied again
		}
	}
	if _, err := a.Applier.Apply(ctx, ca.TypeAdopt, &c.Adopt); err != nil {
		return err
	}
	if c.Replaces != c.active.ID {
		a.Logger.Info("certificates are now signed below the root of the primary datacenter", "primary", a.Primary, "root", c.active.ID)
	}
	return nil
}

// compare returns the difference to the primary datacenter, without an intermediate certificate. same is
// true if the trust domain and the list of roots are the same.
func (a *api) compare(list *rootList) (c *adoption, same bool, err error) {
	tx, _ := a.DB.Read()
	authority, _, err := ca.Get(nil, tx)
	if err != nil {
		return nil, false, err
	}
	c = &adoption{now: time.Now()}
	if c.known, _, err = ca.Roots(nil, tx); err != nil {
		return nil, false, err
	}
	if c.Roots, err = list.rows(); err != nil {
		return nil, false, fmt.Errorf("roots of the datacenter %s: %w", a.Primary, err)
	}
	c.ClusterID, c.At, c.Settings = strings.TrimSuffix(list.TrustDomain, ".consul"), c.now.Unix(), a.Initial.Settings
	if authority != nil {
		c.Settings, same = authority.Settings, authority.ClusterID == c.ClusterID
	}
	c.Settings.RootCert = ""
	if len(c.known) > 0 && c.known[0].Active {
		c.old = c.known[0]
		c.Replaces = c.old.ID
	}
	for i, r := range c.Roots {
		same = same && slices.ContainsFunc(c.known, func(k *ca.Root) bool { return k.ID == r.ID })
		if r.Active {
			c.active = &c.Roots[i]
		}
	}
	c.crossed = len(c.active.Intermediates)
	c.active.Intermediates = append(c.active.Intermediates, c.ownCrossCertificates()...)
	return c, same, nil
}

// lists reports whether the primary datacenter lists the root.
func (c *adoption) lists(id string) bool {
	return slices.ContainsFunc(c.Roots, func(r ca.Root) bool { return r.ID == id })
}

// ownCrossCertificates returns those that a root of this datacenter signed before it joined the primary
// one, as long as the root is listed here.
func (c *adoption) ownCrossCertificates() (kept []string) {
	if c.old == nil {
		return nil
	}
	for _, text := range c.old.Intermediates {
		cert, err := signer.ParseCertificate(text)
		if err != nil {
			continue // cannot happen: it was checked before it was stored
		}
		issuer := ca.KeyID(cert.AuthorityKeyId)
		if slices.ContainsFunc(c.known, func(r *ca.Root) bool { return r.SigningKeyID == issuer && !c.lists(r.ID) }) {
			kept = append(kept, text)
		}
	}
	return kept
}

// rows returns the roots as rows, after checking them.
func (l *rootList) rows() ([]ca.Root, error) {
	rows := make([]ca.Root, 0, len(l.Roots))
	signs := false
	for _, r := range l.Roots {
		row, err := signer.ReadRoot(r.RootCert, "")
		if err != nil {
			return nil, fmt.Errorf("root %.60s: %w", r.ID, err)
		}
		row.Name, row.Active = r.Name, row.ID == l.ActiveRootID
		if row.Active {
			row.Intermediates = r.IntermediateCerts
			signs = true
		}
		rows = append(rows, *row)
	}
	if !signs || l.TrustDomain == "" {
		return nil, failure.New(failure.Unavailable, "there is no active one yet")
	}
	return rows, nil
}

// renewalDue reports whether half of the validity of an intermediate certificate has passed. It is true
// for "".
func renewalDue(text string, now time.Time) bool {
	cert, err := signer.ParseCertificate(text)
	return err != nil || now.After(cert.NotBefore.Add(cert.NotAfter.Sub(cert.NotBefore)/2))
}

// renewPremature renews an intermediate certificate that is not valid yet, because it was signed while the clocks ran ahead.
// It reports false, and c has no new key, if the certificate is to be kept: while the clock of the primary datacenter is still
// ahead, every new one would become valid even later.
func (a *api) renewPremature(ctx context.Context, c *adoption) (bool, error) {
	old, err := signer.ParseCertificate(c.old.Signing)
	if err != nil || old.NotBefore.Sub(c.now) <= clockTolerance {
		return false, err
	}
	if err := a.renew(ctx, c); err != nil {
		return false, err
	}
	fresh, err := signer.ParseCertificate(c.active.Signing)
	if err != nil || !fresh.NotBefore.Before(old.NotBefore) {
		c.Key = ""
		return false, err
	}
	return true, nil
}

// renew creates a key, has the primary datacenter sign an intermediate certificate for it, and adds both
// to c.
func (a *api) renew(ctx context.Context, c *adoption) error {
	root, err := signer.ParseCertificate(c.active.Cert)
	if err != nil {
		return err
	}
	if err := signer.CheckValidity(root, c.now); err != nil {
		return failure.Newf(failure.Unavailable, "the root certificate of the datacenter %s cannot be used: %w, and the clock of this server shows %s: compare the clocks",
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
	var signed intermediate
	o := client.Options{Datacenter: a.Primary, Token: a.Token()}
	if _, err := a.API.Put(ctx, intermediatePath, o, intermediateRequest{CSR: csr, Datacenter: a.Datacenter}, &signed); err != nil {
		return fmt.Errorf("request an intermediate certificate: %w", client.StripStatus(err))
	}
	if signed.RootID != c.active.ID {
		return failure.Newf(failure.Conflict, "the root certificate of the datacenter %s was rotated in the meantime: try again", a.Primary)
	}
	cert, err := signer.ParseCertificate(signed.CertPEM)
	if err == nil {
		err = cert.CheckSignatureFrom(root)
	}
	if err != nil {
		return fmt.Errorf("intermediate certificate: %w", err)
	}
	a.compareClocks(signed.Now, c.now)
	c.active.Signing, c.active.SigningKeyID, c.Key = signed.CertPEM, ca.KeyID(cert.SubjectKeyId), keyText
	a.Logger.Info("received an intermediate certificate from the primary datacenter", "primary", a.Primary, "until", cert.NotAfter.UTC().Format(time.RFC3339))
	return a.vouchForPrimary(ctx, c)
}

// clockTolerance is the difference between two clocks above which certificates of one datacenter are
// not valid yet in the other.
const clockTolerance = time.Minute

// compareClocks warns if the clock of this server differs from that of the primary datacenter. now was
// read before the request.
func (a *api) compareClocks(primary, now time.Time) {
	ahead := now.Sub(primary)
	if behind := primary.Sub(time.Now()); ahead <= clockTolerance && behind <= clockTolerance {
		return
	}
	a.Logger.Warn("the clock of this server differs from that of the primary datacenter: certificates signed by the server that is ahead are not valid yet for the others",
		"primary", a.Primary, "ahead", ahead.Round(time.Second), "do", "synchronise the clocks of all servers")
}

// vouchForPrimary lets the root that this datacenter had before it joined sign the one of the primary
// datacenter. Programs that still trust only the old root then accept new leaves.
func (a *api) vouchForPrimary(ctx context.Context, c *adoption) error {
	old := c.old
	if old == nil || old.Signing != "" || c.lists(old.ID) || c.Settings.ForceWithoutCrossSigning || c.At >= old.NotAfter {
		return nil
	}
	tx, _ := a.DB.Read()
	signer, err := a.signerOf(tx, old)
	if err != nil {
		return err
	}
	taken, err := a.take(ctx, "")
	if err != nil {
		return err
	}
	cross, err := signer.Vouch(c.active, taken.Serial, c.now)
	if err != nil {
		return err
	}
	c.active.Intermediates = slices.Insert(c.active.Intermediates, c.crossed, cross)
	return nil
}

// changeSecondary stores settings in a secondary datacenter. Another type of key, or rotate, renews the
// intermediate certificate; the root can only be changed in the primary datacenter. The lock changing
// must be held.
func (a *api) changeSecondary(ctx context.Context, authority *ca.Authority, old *ca.Root, s ca.Settings, rotate bool) error {
	if s.RootCert != "" {
		return failure.Newf(failure.Invalid, "RootCert can only be set in the primary datacenter %s", a.Primary)
	}
	if !rotate && !ca.Rotates(authority.Settings, s) {
		_, err := a.Applier.Apply(ctx, ca.TypeChange, &ca.Change{Settings: s, Root: old.ID})
		return err
	}
	list, _, err := a.primaryRoots(ctx, 0)
	if err != nil {
		return fmt.Errorf("the datacenter %s must sign another intermediate certificate: %w", a.Primary, client.StripStatus(err))
	}
	return a.adopt(ctx, list, &s)
}

// promote creates a root in a datacenter that was a secondary one until now: its operator has made it
// the primary one. The intermediate signs the new root, so that programs that trust only the old root
// accept new leaves. The trust domain stays the same. The lock changing must be held.
func (a *api) promote(ctx context.Context, authority *ca.Authority, by *signer.Signer) error {
	old := by.Root
	given := ca.Given{Settings: authority.Settings}
	if given.Settings.ForceWithoutCrossSigning || !time.Now().Before(by.NotAfter()) {
		by = nil
	}
	root, err := a.install(ctx, old, by, authority.ClusterID, given)
	if err != nil {
		return fmt.Errorf("create a root certificate for the new primary datacenter: %w", err)
	}
	a.Logger.Info("this datacenter is the primary one now: created a root certificate", "root", root.ID, "before", old.ID, "cross_signed", by != nil)
	return nil
}
