package agent

import (
	"context"
	"net"

	"github.com/ctl-sh/ctl/internal/agent/autoencrypt"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// autoEncryptComponents returns the component that renews this agent's auto-encrypt certificate or, on a server,
// updates the CAs trusted for such certificates.
func (a *Agent) autoEncryptComponents(rt *config.Runtime) []lifecycle.Component {
	switch {
	case rt.AutoEncrypt.TLS:
		client := &autoencrypt.Client{
			TLS:     a.tls,
			Dial:    a.rpcDialer(rt),
			Roots:   a.leafCerts,
			Node:    rt.NodeName,
			Token:   a.tokens.AgentToken,
			Logger:  a.componentLogger("agent.auto_encrypt"),
			Request: func(trustDomain string) signer.Request { return autoEncryptCertRequest(rt, a.id, trustDomain) },
			Servers: func() (addresses []string) {
				servers := a.roster.RespondingServers()
				if len(servers) == 0 {
					servers = a.lan.Servers() // confirming a server needs a certificate
				}
				for _, s := range servers {
					if s.Status == gossip.StatusAlive {
						addresses = append(addresses, s.Addr)
					}
				}
				return addresses
			},
		}
		return []lifecycle.Component{{Name: "auto-encrypt certificate", Run: client.Run}}
	case rt.AutoEncrypt.AllowTLS:
		return []lifecycle.Component{{
			Name: "auto-encrypt CA roots",
			Run: func(ctx context.Context, ready func()) error {
				ready()
				return autoencrypt.WatchRoots(ctx, a.tls, a.leafCerts)
			},
		}}
	}
	return nil
}

// autoEncryptCertRequest returns the names and addresses for this agent's certificate.
func autoEncryptCertRequest(rt *config.Runtime, nodeID, trustDomain string) signer.Request {
	r := signer.Request{
		Identity: spiffe.ID{
			Kind:        spiffe.Agent,
			TrustDomain: trustDomain,
			Datacenter:  rt.Datacenter,
			Name:        nodeID,
		},
		DNSNames:  append([]string{"localhost"}, rt.AutoEncrypt.DNSSAN...),
		Addresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	}
	for _, text := range rt.AutoEncrypt.IPSAN {
		// Invalid addresses were rejected when the configuration was loaded.
		r.Addresses = append(r.Addresses, net.ParseIP(text))
	}
	return r
}
