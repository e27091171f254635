// Package proxyless makes the resources with which gRPC programs take part in the mesh without a proxy: a client that calls
// xds:///NAME, and a server that checks certificates and intentions itself.
//
// gRPC requests resources by name, one after the other: the listener NAME, its routes, their clusters and endpoints. A
// server requests a listener for its own address. Certificates are not sent: the programs read them from the files that
// their bootstrap names.
//
// Rules: only what all implementations of gRPC understand is sent, because a resource with one unknown part is refused as a
// whole. Features of Envoy that gRPC lacks are left out, unless requests would be allowed by that.
//
// Source: the proposals A27 to A42 of gRPC, and the public documentation of xDS.
package proxyless

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	router "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/mesh/xds/envoy"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Names that the bootstrap of a program must contain.
const (
	// CertificateProvider is the name of the files with the certificate, its key and the roots.
	CertificateProvider = "default"
	// ServerListener is the template for the names of listeners of servers.
	ServerListener = serverPrefix + "%s"
)

// serverPrefix is the start of the name of a server's listener. Its address follows.
const serverPrefix = "grpc/server?xds.resource.listening_address="

// Programs makes the resources of gRPC programs that belong to one service. It implements xds.Source.
type Programs struct {
	// Watcher provides the configuration of the service. It must run.
	Watcher *proxycfg.Watcher
	Logger  *slog.Logger
}

// Follow implements xds.Source. It adds called services to those that the Watcher follows.
func (p *Programs) Follow(ctx context.Context, c *xds.Client, to *watchable.Value[xds.Resources]) error {
	problems := ""
	for {
		requested, renamed := c.Names.Watch()
		names := requested[xds.Listeners]
		for _, name := range names {
			if isService(name) {
				p.Watcher.RequestService(name)
			}
		}
		state, changed := p.Watcher.State.Watch()
		if state.Snapshot != nil {
			resources, errs := translate(state.Snapshot, names)
			if text := fmt.Sprint(errs); text != problems {
				if problems = text; len(errs) > 0 {
					p.Logger.Warn("a part of the configuration cannot be sent to a gRPC program", "program", c.Node.GetId(), logging.KeyError, errors.Join(errs...))
				}
			}
			to.Set(resources)
		}
		select {
		case <-renamed:
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// isService reports whether the name of a listener is that of a service to call.
func isService(name string) bool {
	return name != "" && !strings.HasPrefix(name, serverPrefix) && !strings.ContainsAny(name, "/?*")
}

// translation contains the resources for a snapshot.
type translation struct {
	*proxycfg.Snapshot
	resources xds.Resources
	problems  []error
}

// translate returns the resources for the listeners with the given names, and what could not be translated. Listeners of
// services that are not known yet are missing.
func translate(s *proxycfg.Snapshot, names []string) (xds.Resources, []error) {
	t := &translation{Snapshot: s, resources: xds.Resources{}}
	if s.Mesh != nil && s.Mesh.TLS != nil && (restrictsTLS(s.Mesh.TLS.Incoming) || restrictsTLS(s.Mesh.TLS.Outgoing)) {
		t.problem("TLSMinVersion and CipherSuites of the mesh config entry are not applied, because gRPC does not " +
			"accept them: use a proxy to enforce them")
	}
	for _, name := range names {
		if address, ok := strings.CutPrefix(name, serverPrefix); ok {
			t.server(name, address)
		}
	}
	for _, u := range s.Upstreams {
		for _, name := range names {
			if u.DestinationName == name && u.Chain != nil {
				t.service(u)
			}
		}
	}
	return t.resources, t.problems
}

// restrictsTLS reports whether settings forbid something that gRPC allows. Its minimum version is TLS 1.2.
func restrictsTLS(d *entry.MeshTLSDirection) bool {
	return d != nil && (d.TLSMinVersion == "TLSv1_3" || len(d.CipherSuites) > 0)
}

func (t *translation) problem(format string, args ...any) {
	t.problems = append(t.problems, fmt.Errorf(format, args...))
}

func (t *translation) add(typ xds.Type, name string, m xds.Message, children ...string) {
	r, err := xds.NewResource(name, m, children...)
	if err != nil {
		t.problem("%w", err)
		return
	}
	t.resources.Add(typ, r)
}

// routerFilter must be the last filter.
func routerFilter() *hcm.HttpFilter {
	return envoy.HTTPFilter("envoy.filters.http.router", &router.Router{})
}

// certificates returns the TLS settings for both directions: all certificates come from files.
func certificates(validation *tls.CertificateValidationContext) *tls.CommonTlsContext {
	provider := &tls.CertificateProviderPluginInstance{InstanceName: CertificateProvider}
	validation.CaCertificateProviderInstance = provider
	return &tls.CommonTlsContext{
		TlsCertificateProviderInstance: provider,
		ValidationContextType:          &tls.CommonTlsContext_ValidationContext{ValidationContext: validation},
	}
}

func transportSocket(config proto.Message) *core.TransportSocket {
	return &core.TransportSocket{Name: "envoy.transport_sockets.tls", ConfigType: &core.TransportSocket_TypedConfig{TypedConfig: envoy.Packed(config)}}
}
