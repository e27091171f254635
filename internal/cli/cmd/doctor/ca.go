package doctor

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
)

// caRoots is the response of /v1/connect/ca/roots.
type caRoots struct {
	ActiveRootID, TrustDomain string
	Roots                     []struct {
		ID, Name, SigningKeyID string
		Active                 bool
		NotAfter               time.Time
		IntermediateCerts      []string
	}
}

const pathRoots = "/v1/connect/ca/roots"

// caState is the state of the datacenter's CA.
type caState struct {
	caRoots
	datacenter, primary string
	// primaryRoots holds the primary datacenter's roots if this is a secondary; primaryErr is why they could not be
	// read.
	primaryRoots *caRoots
	primaryErr   error
}

// readCAState returns nil if Connect is disabled, in which case no certificate can expire.
func (o *options) readCAState(ctx context.Context, v *agentView) *caState {
	a := &caState{datacenter: v.self.Config.Datacenter, primary: v.self.Config.PrimaryDatacenter}
	agent := o.clientFor(v, nil)
	if _, err := agent.Get(ctx, pathRoots, staleRead, &a.caRoots); err != nil {
		return nil
	}
	if a.isSecondary() {
		primaryRoots := new(caRoots)
		inPrimary := client.Options{Stale: true, Datacenter: a.primary}
		if _, a.primaryErr = agent.Get(ctx, pathRoots, inPrimary, primaryRoots); a.primaryErr == nil {
			a.primaryRoots = primaryRoots
		}
	}
	return a
}

func (a *caState) isSecondary() bool { return a.primary != "" && a.primary != a.datacenter }

// signingIntermediate returns the certificate that signs leaf certificates in a secondary datacenter, or nil.
func (a *caState) signingIntermediate() *x509.Certificate {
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

func checkConnectCA(c *clusterState) []finding {
	a := c.ca
	if a == nil {
		return nil
	}
	var list []finding
	fix := "Rotate the root certificate with `ctl connect ca rotate`. See docs/how-to/rotate-the-ca.md."
	if a.isSecondary() {
		if !c.datacenters.isReplicationSuspended(a.datacenter, a.primary) { // suspension has its own finding
			list = a.checkSecondaryDCSigning(c.now)
		}
		fix = "Rotate the root certificate in the primary datacenter with `ctl connect ca rotate -datacenter " + a.primary + "`. See docs/how-to/rotate-the-ca.md."
	}
	for _, root := range a.Roots {
		if left := root.NotAfter.Sub(c.now); root.Active && !root.NotAfter.IsZero() && left < expirySoon {
			list = append(list, certExpiryFinding(left, expiryUrgent, "root", "The active service mesh root certificate", fmt.Sprintf("%q is valid until %s", root.Name, root.NotAfter.UTC().Format(time.RFC3339)), fix))
		}
	}
	return list
}

// checkSecondaryDCSigning reports why a secondary datacenter cannot sign certificates that the others accept, now or
// soon.
func (a *caState) checkSecondaryDCSigning(now time.Time) []finding {
	fix := fmt.Sprintf("Join the servers to the servers in %s (retry_join_wan), or restore connectivity to them (8300/tcp). "+
		"If ACLs are enabled, the servers require a replication token with operator = \"write\" "+
		"(acl.tokens.replication). Run `ctl monitor` on the leader to see the error.", a.primary)
	var evidence []string
	if a.primaryErr != nil {
		evidence = append(evidence, fmt.Sprintf("request to %s failed: %v", a.primary, a.primaryErr))
	}
	if a.ActiveRootID == "" {
		return []finding{{
			warning, "certificate", a.datacenter, fmt.Sprintf("%s cannot sign certificates because it has not received an "+
				"intermediate certificate from the primary datacenter, %s.", a.datacenter, a.primary),
			append(evidence, "/v1/connect/ca/roots lists no active root"), fix,
		}}
	}
	if a.primaryRoots != nil && a.primaryRoots.ActiveRootID != a.ActiveRootID {
		return []finding{{
			warning, "certificate", a.datacenter, fmt.Sprintf("%s and the primary datacenter, %s, have different root "+
				"certificates. Their services may not be able to verify each other.", a.datacenter, a.primary),
			[]string{
				fmt.Sprintf("active root in %s: %s, trust domain %s", a.datacenter, a.ActiveRootID, a.TrustDomain),
				fmt.Sprintf("active root in %s: %s, trust domain %s", a.primary, a.primaryRoots.ActiveRootID, a.primaryRoots.TrustDomain),
			},
			"After a CA rotation, this resolves within seconds. If it persists, " + lowerFirst(fix),
		}}
	}
	cert := a.signingIntermediate()
	if cert == nil {
		return nil
	}
	if cert.NotBefore.Sub(now) > time.Minute {
		return []finding{{
			warning, "certificate", a.datacenter, "The intermediate certificate in " + a.datacenter + " is not valid yet, so the certificates it signs are rejected.",
			append(evidence, "the certificate is valid from "+cert.NotBefore.UTC().Format(time.RFC3339)),
			"Synchronize the clocks of the servers in " + a.primary + " and " + a.datacenter + ". The certificate will then be renewed within five minutes.",
		}}
	}
	// The intermediate is renewed halfway through its validity.
	if left := cert.NotAfter.Sub(now); left < cert.NotAfter.Sub(cert.NotBefore)/3 {
		f := certExpiryFinding(left, expiryUrgent, a.datacenter, "The intermediate certificate in "+a.datacenter, "the certificate is valid until "+cert.NotAfter.UTC().Format(time.RFC3339)+" and was not renewed in time", fix)
		f.Evidence = slices.Concat(f.Evidence, evidence)
		return []finding{f}
	}
	return nil
}
