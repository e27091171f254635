package caapi

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// lookEvery is the interval at which the leader checks for roots that can be deleted or are about
// to expire.
const lookEvery = time.Hour

// keep is the leader's duty: it creates the first root, deletes roots that are no longer needed,
// and warns before the active one expires. In a secondary datacenter, it follows the primary one.
func (a *api) keep(ctx context.Context) error {
	switch {
	case a.Disabled:
		return nil
	case a.IsSecondary():
		return a.follow(ctx)
	}
	if err := a.begin(ctx); err != nil {
		return err
	}
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		if err := a.look(ctx, time.Now()); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// begin creates the first root of a cluster that has none.
func (a *api) begin(ctx context.Context) error {
	a.changing.Lock()
	defer a.changing.Unlock()
	switch authority, signer, err := a.current(); {
	case err == nil && signer.Root.Signing != "":
		return a.promote(ctx, authority, signer)
	case !failure.Is(err, failure.Unavailable):
		return err
	}
	clusterID := a.Initial.ClusterID
	if clusterID == "" {
		clusterID = newUUID()
	}
	if cert := a.Initial.Settings.RootCert; cert != "" {
		// The trust domain of a given root determines the id of this cluster.
		if parsed, err := signer.ParseCertificate(cert); err == nil {
			if domain, err := signer.DomainOf(parsed); err == nil && domain != "" {
				clusterID = strings.TrimSuffix(domain, ".consul")
			}
		}
	}
	root, err := a.install(ctx, nil, nil, clusterID, a.Initial)
	if err != nil {
		return fmt.Errorf("create the first root certificate: %w", err)
	}
	a.Logger.Info("created the first root certificate", "root", root.ID, "trust_domain", spiffe.TrustDomainFor(clusterID))
	return nil
}

// newUUID returns a random UUID. Source: RFC 9562, version 4.
func newUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails, since Go 1.24
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// install creates a root, or uses the given one with its key, and makes it the active one. It
// replaces old, which is nil for the first root. If by is not nil, it signs the new root with old's
// key. The lock changing must be held.
func (a *api) install(ctx context.Context, old *ca.Root, by *signer.Signer, clusterID string, given ca.Given) (*ca.Root, error) {
	lasting := given
	if old != nil && time.Now().Unix() < old.NotBefore {
		// If it is this server's clock that is wrong, the new root must still be valid once that is corrected.
		lasting.Settings.RootTTL = max(given.Settings.RootTTL, time.Until(time.Unix(old.NotAfter, 0)))
	}
	root, key, err := a.newRoot(ctx, clusterID, lasting)
	if err != nil {
		return nil, err
	}
	c := &ca.Install{Key: key, Settings: given.Settings, ClusterID: clusterID, At: time.Now().Unix()}
	if old != nil {
		c.Replaces = old.ID
		if old.ID == root.ID {
			return nil, failure.New(failure.Invalid, "RootCert is already the active root")
		}
	}
	if by != nil {
		if err := a.vouch(ctx, by, root); err != nil {
			return nil, err
		}
	}
	c.Root = *root
	_, err = a.Applier.Apply(ctx, ca.TypeInstall, c)
	return root, err
}

// maxVouched limits the number of cross certificates sent with every leaf. Without it, handshakes
// would become too large after many rotations.
const maxVouched = 16

// vouch signs the new root's certificate with the old root's key, and adds the cross certificates
// of the old root.
func (a *api) vouch(ctx context.Context, old *signer.Signer, root *ca.Root) error {
	now := time.Now()
	if !now.Before(old.NotAfter()) {
		return failure.New(failure.Invalid, "the active root has expired and cannot sign the new one: set ForceWithoutCrossSigning")
	}
	taken, err := a.take(ctx, "")
	if err != nil {
		return err
	}
	cross, err := old.Vouch(root, taken.Serial, now)
	if err != nil {
		return err
	}
	earlier := old.Root.Chain()
	root.Intermediates = append([]string{cross}, earlier[:min(len(earlier), maxVouched-1)]...)
	return nil
}

// newRoot creates a root according to the settings, or returns the one given by the operator.
func (a *api) newRoot(ctx context.Context, clusterID string, given ca.Given) (*ca.Root, string, error) {
	now, s := time.Now(), given.Settings
	if s.RootCert != "" {
		root, err := signer.TakeRoot(s.RootCert, given.PrivateKey, spiffe.TrustDomainFor(clusterID), now)
		return root, given.PrivateKey, err
	}
	taken, err := a.take(ctx, "")
	if err != nil {
		return nil, "", err
	}
	key, text, err := signer.NewKey(s.KeyType, s.KeyBits)
	if err != nil {
		return nil, "", err
	}
	root, err := signer.NewRoot(clusterID, key, taken.Serial, now, s.RootTTL)
	return root, text, err
}

// change stores settings. It creates a new root if the settings require it or rotate is true.
func (a *api) change(ctx context.Context, given ca.Given, rotate bool) error {
	a.changing.Lock()
	defer a.changing.Unlock()
	tx, _ := a.DB.Read()
	authority, _, err := ca.Get(nil, tx)
	if err != nil {
		return err
	}
	old, err := ca.Active(nil, tx)
	if err != nil {
		return err
	}
	if authority == nil || old == nil {
		return a.noRoot()
	}
	s := given.Settings
	if a.IsSecondary() {
		return a.changeSecondary(ctx, authority, old, s, rotate)
	}
	switch {
	case !rotate && !ca.Rotates(authority.Settings, s):
		_, err := a.Applier.Apply(ctx, ca.TypeChange, &ca.Change{Settings: s, Root: old.ID})
		return err
	case s.RootCert != "" && s.RootCert == authority.Settings.RootCert:
		return failure.New(failure.Invalid, "Rotate cannot be used with the RootCert that is already active: give another one, or none")
	case s.RootCert != "" && given.PrivateKey == "":
		return failure.New(failure.Invalid, "RootCert is given without PrivateKey, which is needed for signing")
	}
	var by *signer.Signer
	if !s.ForceWithoutCrossSigning {
		if by, err = a.signerOf(tx, old); err != nil {
			return err
		}
	}
	root, err := a.install(ctx, old, by, authority.ClusterID, given)
	if err != nil {
		return fmt.Errorf("rotate the root certificate: %w", err)
	}
	a.Logger.Info("rotated the root certificate", "root", root.ID, "before", old.ID, "cross_signed", by != nil)
	return nil
}

// look deletes roots that are no longer needed, replaces an active one that is not valid yet, and warns if it is about to
// expire.
func (a *api) look(ctx context.Context, now time.Time) error {
	tx, _ := a.DB.Read()
	roots, _, err := ca.Roots(nil, tx)
	if err != nil {
		return err
	}
	if err := a.prune(ctx, ca.Doomed(roots, now.Unix())); err != nil {
		return err
	}
	for _, r := range roots {
		if !r.Active {
			continue
		}
		if time.Unix(r.NotBefore, 0).Sub(now) > clockTolerance {
			return a.replacePremature(ctx, tx, r)
		}
		a.warn(r, now)
	}
	return nil
}

// replacePremature rotates a root that is not valid yet, because it was created while the clock ran ahead. Only the operator
// can replace a root that the operator has provided.
func (a *api) replacePremature(ctx context.Context, tx *store.Txn, r *ca.Root) error {
	authority, _, err := ca.Get(nil, tx)
	if err != nil {
		return err
	}
	log := a.Logger.With("root", r.ID, "valid_from", time.Unix(r.NotBefore, 0).UTC())
	if authority.Settings.RootCert != "" {
		log.Error("the root certificate is not valid yet: its certificates are rejected", "do", "check the clock, or set another RootCert")
		return nil
	}
	log.Warn("the root certificate is not valid yet; rotating it", "do", "check the clocks of the servers")
	return a.change(ctx, ca.Given{Settings: authority.Settings}, true)
}

// prune deletes roots that are no longer needed, if there are any.
func (a *api) prune(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	if _, err := a.Applier.Apply(ctx, ca.TypePrune, &ca.Prune{IDs: ids}); err != nil {
		return err
	}
	a.Logger.Info("deleted root certificates that are no longer needed", "roots", ids)
	return nil
}

// warnFraction is the last part of a root's validity during which warnings are logged.
const warnFraction = 10

func (a *api) warn(r *ca.Root, now time.Time) {
	left := time.Unix(r.NotAfter, 0).Sub(now)
	const do = "rotate it: ctl connect ca rotate"
	switch {
	case left <= 0:
		a.Logger.Error("the root certificate has expired: certificates cannot be signed", "root", r.ID, "expired", time.Unix(r.NotAfter, 0).UTC(), "do", do+" -force-without-cross-signing")
	case left < time.Duration(r.NotAfter-r.NotBefore)*time.Second/warnFraction:
		a.Logger.Warn("the root certificate expires soon", "root", r.ID, "expires", time.Unix(r.NotAfter, 0).UTC(), "do", do)
	}
}

// Expiry returns the remaining validity of the active root, and of the certificate that signs leaves:
// the root itself or, in a secondary datacenter, the intermediate. ok is false if there is none yet.
func Expiry(db *store.DB, now time.Time) (root, signing time.Duration, ok bool) {
	tx, _ := db.Read()
	r, err := ca.Active(nil, tx)
	if err != nil || r == nil {
		return 0, 0, false
	}
	root = time.Unix(r.NotAfter, 0).Sub(now)
	signing = root
	if r.Signing != "" {
		cert, err := signer.ParseCertificate(r.Signing)
		if err != nil {
			return 0, 0, false
		}
		signing = cert.NotAfter.Sub(now)
	}
	return root, signing, true
}
