// Package proxyless generates the xDS resources with which gRPC applications join the mesh without a proxy: clients
// that dial xds:///NAME, and servers that enforce mTLS and intentions themselves.
//
// gRPC requests resources by name, one after the other: the listener NAME, its routes, their clusters and endpoints. A
// server requests a listener for its own address. Certificates are not sent: applications read them from the files
// named in their bootstrap.
//
// Invariants: only what all gRPC implementations understand is sent, because a resource with one unknown field is
// rejected as a whole. Envoy features that gRPC lacks are omitted, unless that would allow more requests.
//
// Based on gRPC proposals A27 to A42 and the public xDS documentation.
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

// Names that an application's bootstrap must contain.
const (
	// CertificateProvider is the name of the provider of the certificate, key and root files.
	CertificateProvider = "default"
	// ServerListener is the template for server listener names.
	ServerListener = serverPrefix + "%s"
)

// serverPrefix starts a server listener's name, followed by its address.
const serverPrefix = "grpc/server?xds.resource.listening_address="

// Source generates the resources for one service's gRPC applications. It implements xds.Source.
type Source struct {
	// Watcher provides the configuration of the service. It must run.
	Watcher *proxycfg.Watcher
	Logger  *slog.Logger
}

// WatchResources implements xds.Source. It adds the services that the client dials to the Watcher's upstreams.
func (p *Source) WatchResources(ctx context.Context, c *xds.Client, out *watchable.Value[xds.Resources]) error {
	problems := ""
	for {
		requested, renamed := c.Names.Watch()
		names := requested[xds.Listeners]
		for _, name := range names {
			if isUpstreamListenerName(name) {
				p.Watcher.RequestService(name)
			}
		}
		state, changed := p.Watcher.State.Watch()
		if state.Snapshot != nil {
			resources, errs := translateSnapshot(state.Snapshot, names)
			if text := fmt.Sprint(errs); text != problems {
				if problems = text; len(errs) > 0 {
					p.Logger.Warn("some of the configuration could not be sent to the gRPC application", "application", c.Node.ID, logging.KeyError, errors.Join(errs...))
				}
			}
			out.Set(resources)
		}
		select {
		case <-renamed:
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// isUpstreamListenerName reports whether a listener name refers to an upstream service.
func isUpstreamListenerName(name string) bool {
	return name != "" && !strings.HasPrefix(name, serverPrefix) && !strings.ContainsAny(name, "/?*")
}

// translation contains the resources for a snapshot.
type translation struct {
	*proxycfg.Snapshot
	resources xds.Resources
	problems  []error
}

// translateSnapshot returns the resources for the listeners with the given names, and what could not be translated.
// Listeners of services that are not known yet are missing.
func translateSnapshot(s *proxycfg.Snapshot, listenerNames []string) (xds.Resources, []error) {
	t := &translation{Snapshot: s, resources: xds.Resources{}}
	if s.Mesh != nil && s.Mesh.TLS != nil && (isStricterThanGRPCDefaults(s.Mesh.TLS.Incoming) || isStricterThanGRPCDefaults(s.Mesh.TLS.Outgoing)) {
		t.addProblem("ignoring TLSMinVersion and CipherSuites in the mesh config entry because gRPC does not support them; " +
			"use a sidecar proxy to enforce them")
	}
	for _, name := range listenerNames {
		if address, ok := strings.CutPrefix(name, serverPrefix); ok {
			t.addGRPCServerListener(name, address)
		}
	}
	for _, u := range s.Upstreams {
		for _, name := range listenerNames {
			if u.DestinationName == name && u.Chain != nil {
				t.addUpstreamResources(u)
			}
		}
	}
	return t.resources, t.problems
}

// isStricterThanGRPCDefaults reports whether settings forbid something that gRPC allows. Its minimum version is TLS
// 1.2.
func isStricterThanGRPCDefaults(d *entry.MeshTLSDirection) bool {
	return d != nil && (d.TLSMinVersion == "TLSv1_3" || len(d.CipherSuites) > 0)
}

func (t *translation) addProblem(format string, args ...any) {
	t.problems = append(t.problems, fmt.Errorf(format, args...))
}

func (t *translation) addResource(typ xds.Type, name string, m xds.Message, children ...string) {
	r, err := xds.NewResource(name, m, children...)
	if err != nil {
		t.addProblem("%w", err)
		return
	}
	t.resources.Add(typ, r)
}

// routerFilter must be the last filter.
func routerFilter() *hcm.HttpFilter {
	return envoy.HTTPFilter("envoy.filters.http.router", &router.Router{})
}

// commonTLSContext returns the TLS settings for both directions: all certificates come from files.
func commonTLSContext(validation *tls.CertificateValidationContext) *tls.CommonTlsContext {
	provider := &tls.CertificateProviderPluginInstance{InstanceName: CertificateProvider}
	validation.CaCertificateProviderInstance = provider
	return &tls.CommonTlsContext{
		TlsCertificateProviderInstance: provider,
		ValidationContextType:          &tls.CommonTlsContext_ValidationContext{ValidationContext: validation},
	}
}

func transportSocket(config proto.Message) *core.TransportSocket {
	return &core.TransportSocket{Name: "envoy.transport_sockets.tls", ConfigType: &core.TransportSocket_TypedConfig{TypedConfig: envoy.MustMarshalAny(config)}}
}
