package caapi

import (
	"context"
	"crypto"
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

// rootCheckInterval is the interval at which the leader checks for roots that can be deleted or are about
// to expire.
const rootCheckInterval = time.Hour

// runRootMaintenance creates the first root, deletes roots that are no longer needed, and warns before the active one
// expires. In a secondary datacenter it watches the primary's roots instead.
func (a *caAPI) runRootMaintenance(ctx context.Context) error {
	switch {
	case a.Disabled:
		return nil
	case a.IsSecondary():
		return a.keepSyncedWithPrimary(ctx)
	}
	if err := a.ensureOwnRootCert(ctx); err != nil {
		return err
	}
	tick := time.NewTicker(rootCheckInterval)
	defer tick.Stop()
	for {
		if err := a.maintainRoots(ctx, time.Now()); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// ensureOwnRootCert creates a root if the cluster has none, or if this datacenter has just been promoted to primary.
func (a *caAPI) ensureOwnRootCert(ctx context.Context) error {
	a.changeMu.Lock()
	defer a.changeMu.Unlock()
	switch caState, signer, err := a.activeSigner(); {
	case err == nil && signer.Root.Signing != "":
		return a.promoteToPrimary(ctx, caState, signer)
	case !failure.Is(err, failure.Unavailable):
		return err
	}
	clusterID := a.Initial.ClusterID
	if clusterID == "" {
		clusterID = newUUID()
	}
	if cert := a.Initial.Settings.RootCert; cert != "" {
		// The trust domain of a provided root determines the cluster ID.
		if parsed, err := signer.ParseCertificate(cert); err == nil {
			if domain, err := signer.TrustDomainOf(parsed); err == nil && domain != "" {
				clusterID = strings.TrimSuffix(domain, ".consul")
			}
		}
	}
	root, err := a.createAndActivateRoot(ctx, nil, nil, clusterID, a.Initial)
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

// createAndActivateRoot creates a root, or uses the one in caConfig with its key, and makes it active. It replaces old,
// which is nil for the first root. If crossSigner is not nil, it cross-signs the new root with old's key. The caller
// must hold changeMu.
func (a *caAPI) createAndActivateRoot(ctx context.Context, old *ca.Root, crossSigner *signer.Signer, clusterID string, caConfig ca.ParsedConfig) (*ca.Root, error) {
	extended := caConfig
	if old != nil && time.Now().Unix() < old.NotBefore {
		// If it is this server's clock that is wrong, the new root must still be valid once that is corrected.
		extended.Settings.RootTTL = max(caConfig.Settings.RootTTL, time.Until(time.Unix(old.NotAfter, 0)))
	}
	root, key, err := a.generateOrImportRoot(ctx, clusterID, extended)
	if err != nil {
		return nil, err
	}
	c := &ca.InstallRoot{Key: key, Settings: caConfig.Settings, ClusterID: clusterID, At: time.Now().Unix()}
	if old != nil {
		c.Replaces = old.ID
		if old.ID == root.ID {
			return nil, failure.New(failure.Invalid, "RootCert is already the active root")
		}
	}
	if crossSigner != nil {
		if err := a.crossSignRoot(ctx, crossSigner, root); err != nil {
			return nil, err
		}
	}
	c.Root = *root
	_, err = a.Applier.Apply(ctx, ca.TypeInstallRoot, c)
	return root, err
}

// maxCrossCerts limits the number of cross-signed certificates sent with every leaf. Without it, handshakes would
// become too large after many rotations.
const maxCrossCerts = 16

// crossSignRoot signs the new root's certificate with the old root's key, and appends the old root's cross-signed
// certificates.
func (a *caAPI) crossSignRoot(ctx context.Context, old *signer.Signer, root *ca.Root) error {
	now := time.Now()
	if !now.Before(old.NotAfter()) {
		return failure.New(failure.Invalid, "the active root has expired and cannot cross-sign the new root; set ForceWithoutCrossSigning")
	}
	serial, err := a.allocateSerial(ctx, "")
	if err != nil {
		return err
	}
	cross, err := old.CrossSign(root, serial.Serial, now)
	if err != nil {
		return err
	}
	oldChain := old.Root.Chain()
	root.Intermediates = append([]string{cross}, oldChain[:min(len(oldChain), maxCrossCerts-1)]...)
	return nil
}

// generateOrImportRoot creates a root according to the settings, or returns the operator-provided one.
func (a *caAPI) generateOrImportRoot(ctx context.Context, clusterID string, caConfig ca.ParsedConfig) (*ca.Root, string, error) {
	now, s := time.Now(), caConfig.Settings
	if s.RootCert != "" {
		root, err := signer.ImportRoot(s.RootCert, caConfig.PrivateKey, spiffe.TrustDomainFor(clusterID), now)
		return root, caConfig.PrivateKey, err
	}
	key, text, err := generateOrParseKey(caConfig)
	if err != nil {
		return nil, "", err
	}
	serial, err := a.allocateSerial(ctx, "")
	if err != nil {
		return nil, "", err
	}
	root, err := signer.NewRoot(clusterID, key, serial.Serial, now, s.RootTTL)
	return root, text, err
}

// generateOrParseKey returns the operator-provided private key, or a new one, and its PEM form.
func generateOrParseKey(caConfig ca.ParsedConfig) (crypto.Signer, string, error) {
	if caConfig.PrivateKey == "" {
		return signer.NewKey(caConfig.Settings.KeyType, caConfig.Settings.KeyBits)
	}
	key, err := signer.ParseKey(caConfig.PrivateKey)
	if err != nil {
		return nil, "", failure.Newf(failure.Invalid, "PrivateKey: %w", err)
	}
	return key, caConfig.PrivateKey, nil
}

// updateConfigAndMaybeRotate stores settings. It creates a new root if the settings require it or forceRotation is
// true.
func (a *caAPI) updateConfigAndMaybeRotate(ctx context.Context, caConfig ca.ParsedConfig, forceRotation bool) error {
	a.changeMu.Lock()
	defer a.changeMu.Unlock()
	tx, _ := a.DB.Read()
	caState, _, err := ca.GetConfig(nil, tx)
	if err != nil {
		return err
	}
	old, err := ca.ActiveRoot(nil, tx)
	if err != nil {
		return err
	}
	if caState == nil || old == nil {
		return a.noRootError()
	}
	s := caConfig.Settings
	if a.IsSecondary() {
		if s.RootCert != "" || caConfig.PrivateKey != "" {
			return failure.Newf(failure.Invalid, "RootCert and PrivateKey can only be set in the primary datacenter %s", a.Primary)
		}
		return a.updateSecondaryConfiguration(ctx, caState, old, s, forceRotation)
	}
	rotate := ca.NeedsRotation(caState.Settings, s)
	if s.RootCert == "" && caConfig.PrivateKey != "" {
		// The key alone determines the root, so that writing the same configuration again changes nothing.
		if rotate = !signer.IsKeyOf(caConfig.PrivateKey, old.Cert); forceRotation && !rotate {
			return failure.New(failure.Invalid, "Rotate cannot be used with the active PrivateKey; specify a different PrivateKey or omit it")
		}
	}
	switch {
	case !forceRotation && !rotate:
		_, err := a.Applier.Apply(ctx, ca.TypeChange, &ca.Change{Settings: s, Root: old.ID})
		return err
	case s.RootCert != "" && s.RootCert == caState.Settings.RootCert:
		return failure.New(failure.Invalid, "Rotate cannot be used with the active RootCert; specify a different RootCert or omit it")
	case s.RootCert != "" && caConfig.PrivateKey == "":
		return failure.New(failure.Invalid, "RootCert requires PrivateKey for signing")
	}
	var crossSigner *signer.Signer
	if !s.ForceWithoutCrossSigning {
		if crossSigner, err = a.signerForRoot(tx, old); err != nil {
			return err
		}
	}
	root, err := a.createAndActivateRoot(ctx, old, crossSigner, caState.ClusterID, caConfig)
	if err != nil {
		return fmt.Errorf("rotate the root certificate: %w", err)
	}
	a.Logger.Info("rotated the root certificate", "root", root.ID, "old_root", old.ID, "cross_signed", crossSigner != nil)
	return nil
}

// maintainRoots deletes roots that are no longer needed, rotates the active root if it is not yet valid, and warns if
// it is about to expire.
func (a *caAPI) maintainRoots(ctx context.Context, now time.Time) error {
	tx, _ := a.DB.Read()
	roots, _, err := ca.Roots(nil, tx)
	if err != nil {
		return err
	}
	if err := a.pruneRoots(ctx, ca.PrunableRootIDs(roots, now.Unix())); err != nil {
		return err
	}
	for _, r := range roots {
		if !r.Active {
			continue
		}
		if time.Unix(r.NotBefore, 0).Sub(now) > maxClockSkew {
			return a.rotateNotYetValidRoot(ctx, tx, r)
		}
		a.warnIfExpiring(r, now)
	}
	return nil
}

// rotateNotYetValidRoot rotates a root that was created while the clock ran ahead. An operator-provided root can only
// be replaced by the operator.
func (a *caAPI) rotateNotYetValidRoot(ctx context.Context, tx *store.Txn, r *ca.Root) error {
	caState, _, err := ca.GetConfig(nil, tx)
	if err != nil {
		return err
	}
	log := a.Logger.With("root", r.ID, "valid_from", time.Unix(r.NotBefore, 0).UTC())
	if caState.Settings.RootCert != "" {
		log.Error("root certificate is not valid yet, so any certificates signed with it will be rejected", "hint", "if the server clocks are correct, set a RootCert that is already valid")
		return nil
	}
	log.Warn("root certificate is not valid yet, rotating it", "hint", "check the server clocks")
	return a.updateConfigAndMaybeRotate(ctx, ca.ParsedConfig{Settings: caState.Settings}, true)
}

// pruneRoots deletes roots that are no longer needed, if there are any.
func (a *caAPI) pruneRoots(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	if _, err := a.Applier.Apply(ctx, ca.TypePrune, &ca.Prune{IDs: ids}); err != nil {
		return err
	}
	a.Logger.Info("pruned unused root certificates", "roots", ids)
	return nil
}

// warnFraction makes warnings start in the last 1/warnFraction of a root's validity.
const warnFraction = 10

func (a *caAPI) warnIfExpiring(r *ca.Root, now time.Time) {
	left := time.Unix(r.NotAfter, 0).Sub(now)
	const do = "rotate it with ctl connect ca rotate"
	switch {
	case left <= 0:
		a.Logger.Error("root certificate has expired, cannot sign certificates", "root", r.ID, "expired", time.Unix(r.NotAfter, 0).UTC(), "hint", do+" -force-without-cross-signing")
	case left < time.Duration(r.NotAfter-r.NotBefore)*time.Second/warnFraction:
		a.Logger.Warn("root certificate expires soon", "root", r.ID, "expires", time.Unix(r.NotAfter, 0).UTC(), "hint", do)
	}
}

// TimeUntilExpiry returns the remaining validity of the active root, and of the certificate that signs leaves:
// the root itself or, in a secondary datacenter, the intermediate. ok is false if there is none yet.
func TimeUntilExpiry(db *store.DB, now time.Time) (root, signing time.Duration, ok bool) {
	tx, _ := db.Read()
	r, err := ca.ActiveRoot(nil, tx)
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
