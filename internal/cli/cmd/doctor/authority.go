package doctor

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// roots is the response of /v1/connect/ca/roots.
type roots struct {
	ActiveRootID, TrustDomain string
	Roots                     []struct {
		ID, Name, SigningKeyID string
		Active                 bool
		NotAfter               time.Time
		IntermediateCerts      []string
	}
}

const pathRoots = "/v1/connect/ca/roots?stale"

// authority is the certificate authority of the datacenter.
type authority struct {
	roots
	datacenter, primary string
	// there are the roots of the primary datacenter, if that is another one; unreachable is the reason
	// why they are unknown.
	there       *roots
	unreachable error
}

// readAuthority returns nil if Connect is disabled: then there is no certificate that could expire.
func (o *options) readAuthority(ctx context.Context, v *view) *authority {
	a := &authority{datacenter: v.self.Config.Datacenter, primary: v.self.Config.PrimaryDatacenter}
	if _, err := o.get(ctx, v, pathRoots, &a.roots); err != nil {
		return nil
	}
	if a.secondary() {
		there := new(roots)
		if _, a.unreachable = o.get(ctx, v, pathRoots+"&"+url.Values{"dc": {a.primary}}.Encode(), there); a.unreachable == nil {
			a.there = there
		}
	}
	return a
}

func (a *authority) secondary() bool { return a.primary != "" && a.primary != a.datacenter }

// intermediate returns the certificate that signs leaves in a secondary datacenter, or nil.
func (a *authority) intermediate() *x509.Certificate {
	for _, r := range a.Roots {
		for _, text := range r.IntermediateCerts {
			block, _ := pem.Decode([]byte(text))
			if !r.Active || block == nil {
				continue
			}
			cert, err := x509.ParseCertificate(block.Bytes)
			if err == nil && strings.ReplaceAll(r.SigningKeyID, ":", "") == fmt.Sprintf("%x", cert.SubjectKeyId) {
				return cert
			}
		}
	}
	return nil
}

func checkAuthority(c *cluster) []finding {
	a := c.authority
	if a == nil {
		return nil
	}
	var list []finding
	fix := "Rotate it: `ctl connect ca rotate`, docs/how-to/rotate-the-root.md."
	if a.secondary() {
		if !c.datacenters.isSuspended(a.datacenter, a.primary) { // which has its own finding
			list = a.checkSecondary(c.now)
		}
		fix = "Rotate it in the primary datacenter: `ctl connect ca rotate -datacenter " + a.primary + "`, docs/how-to/rotate-the-root.md."
	}
	for _, root := range a.Roots {
		if left := root.NotAfter.Sub(c.now); root.Active && !root.NotAfter.IsZero() && left < expirySoon {
			list = append(list, expiring(left, expiryUrgent, "root", "The active root certificate of Connect", fmt.Sprintf("%q ends at %s", root.Name, root.NotAfter.UTC().Format(time.RFC3339)), fix))
		}
	}
	return list
}

// checkSecondary reports why a secondary datacenter does not sign certificates that the others accept, or
// soon will not.
func (a *authority) checkSecondary(now time.Time) []finding {
	fix := fmt.Sprintf("Join the servers to those of %s (retry_join_wan), or restore the connection to them (8300/tcp). With access control, the servers need a replication token with operator = \"write\" (acl.tokens.replication). `ctl monitor` on the leader shows the reason.", a.primary)
	var evidence []string
	if a.unreachable != nil {
		evidence = append(evidence, fmt.Sprintf("a request to %s fails: %v", a.primary, a.unreachable))
	}
	if a.ActiveRootID == "" {
		return []finding{{
			warning, "certificate", a.datacenter, fmt.Sprintf("%s cannot sign certificates: it has no intermediate certificate of the primary datacenter %s yet.", a.datacenter, a.primary),
			append(evidence, "/v1/connect/ca/roots lists no active root"), fix,
		}}
	}
	if a.there != nil && a.there.ActiveRootID != a.ActiveRootID {
		return []finding{{
			warning, "certificate", a.datacenter, fmt.Sprintf("%s and the primary datacenter %s have different root certificates: their services may not be able to verify each other.", a.datacenter, a.primary),
			[]string{
				fmt.Sprintf("active root of %s: %s, trust domain %s", a.datacenter, a.ActiveRootID, a.TrustDomain),
				fmt.Sprintf("active root of %s: %s, trust domain %s", a.primary, a.there.ActiveRootID, a.there.TrustDomain),
			},
			"After a rotation this resolves within seconds. If it persists: " + lowerFirst(fix),
		}}
	}
	cert := a.intermediate()
	if cert == nil {
		return nil
	}
	if cert.NotBefore.Sub(now) > time.Minute {
		return []finding{{
			warning, "certificate", a.datacenter, "The intermediate certificate of " + a.datacenter + " is not valid yet: the certificates that it signs are rejected.",
			append(evidence, "it is valid from "+cert.NotBefore.UTC().Format(time.RFC3339)),
			"Synchronize the clocks of the servers in " + a.primary + " and " + a.datacenter + ". It is then renewed within five minutes.",
		}}
	}
	// It is renewed after half of its validity.
	if left := cert.NotAfter.Sub(now); left < cert.NotAfter.Sub(cert.NotBefore)/3 {
		f := expiring(left, expiryUrgent, a.datacenter, "The intermediate certificate of "+a.datacenter, "it ends at "+cert.NotAfter.UTC().Format(time.RFC3339)+" and was not renewed in time", fix)
		f.Evidence = slices.Concat(f.Evidence, evidence)
		return []finding{f}
	}
	return nil
}
