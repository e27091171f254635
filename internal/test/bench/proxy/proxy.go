package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxy"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const domain = "11111111-2222-3333-4444-555555555555.consul"

// createCertificates writes the roots, and a certificate with its key for each proxy.
func createCertificates(dir string) error {
	a, err := certgen.NewCA(certgen.CAOptions{Domain: domain, Validity: 24 * time.Hour})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "roots.pem"), a.CertPEM, 0o600); err != nil {
		return err
	}
	for _, role := range []string{"client", "server"} {
		c, err := a.IssueURI("spiffe://"+domain+"/ns/default/dc/dc1/svc/"+role, nil, 24*time.Hour)
		if err != nil {
			return err
		}
		key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
		if err != nil {
			return err
		}
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]})
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		if err := os.WriteFile(filepath.Join(dir, role+".pem"), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// runProxy runs the client's or the server's built-in proxy until ctx is done.
func runProxy(ctx context.Context, host, role, dir string) error {
	path := filepath.Join(dir, role+".pem")
	pair, err := tls.LoadX509KeyPair(path, path)
	if err != nil {
		return err
	}
	roots, err := os.ReadFile(filepath.Join(dir, "roots.pem"))
	if err != nil {
		return err
	}
	s := &proxycfg.Snapshot{
		Registration: &proxycfg.Registration{
			ID:      role,
			Kind:    api.KindConnectProxy,
			Address: host,
			Proxy:   proxycfg.Settings{DestinationServiceName: role, LocalServiceAddress: host, LocalServicePort: serverPort},
		},
		Datacenter: "dc1",
		Roots:      &proxycfg.Roots{Pool: x509.NewCertPool(), TrustDomain: domain},
		Leaf:       &proxycfg.Leaf{Certificate: pair},
		Rules:      &intention.Rules{Allow: true},
	}
	s.Roots.Pool.AppendCertsFromPEM(roots)
	if role == "server" {
		s.Registration.Port = meshPort
	} else {
		r := &discochain.Resolver{Target: "server"}
		s.Upstreams = []*proxycfg.Upstream{{
			UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: "server", LocalBindAddress: host, LocalBindPort: clientPort},
			Chain: &discochain.Chain{
				StartNode: "start",
				Nodes:     map[string]*discochain.Node{"start": {Type: discochain.TypeResolver, Resolver: r}},
				Targets:   map[string]*discochain.Target{"server": {ID: "server", Service: "server"}},
			},
			Endpoints: map[string]*proxycfg.Endpoints{"server": {Instances: []proxycfg.Endpoint{{
				Address: host, Port: meshPort, Service: "server", Passing: true, Weight: 1,
			}}}},
		}}
	}
	var state watchable.Value[proxycfg.State]
	state.Set(proxycfg.State{Snapshot: s})
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return proxy.New(proxy.Config{State: &state, Logger: log.With("role", role)}).Run(ctx)
}
