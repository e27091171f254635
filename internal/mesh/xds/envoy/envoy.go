// Package envoy translates a proxy's configuration into Envoy resources.
//
// A Translator uses neither the clock nor the network. Resource names and contents are those that Consul users'
// dashboards and escape hatches expect; fields that Envoy has deprecated are replaced by their successors. Source
// generates the resources for the proxies registered at an agent.
//
// Invariants: requests reach the application only if an intention or the default policy allows them. Configuration that
// cannot be translated is omitted and reported, and never opens a port without its intentions.
//
// Based on the public documentation of Envoy and of the proxy settings.
package envoy

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// Translator translates successive snapshots of one proxy. Unchanged upstreams are not translated again. The zero
// Translator is ready to use. It is not safe for concurrent use.
type Translator struct {
	snapshot  *proxycfg.Snapshot
	resources xds.Resources
	upstreams map[*proxycfg.Upstream]*translationResult
	problems  []error
}

// translationResult holds the resources for part of a snapshot. It does not reference the snapshot, or a proxy with
// thousands of upstreams would retain thousands of snapshots.
type translationResult struct {
	resources xds.Resources
	problems  []error
	// route is set for an upstream whose cluster exists.
	route *upstreamRouting
}

// translation translates a part of a snapshot.
type translation struct {
	*proxycfg.Snapshot
	*translationResult
	// last contains the resources of the previous snapshot.
	last xds.Resources
	// kept holds resources from an older translation that are reused instead of new ones, except for endpoints.
	kept xds.Resources
}

func (x *Translator) newTranslation(s *proxycfg.Snapshot) *translation {
	return &translation{Snapshot: s, translationResult: &translationResult{resources: xds.Resources{}}, last: x.resources}
}

// Translate returns the resources for a snapshot, and what could not be translated. A resource that has become invalid
// keeps its last version.
func (x *Translator) Translate(s *proxycfg.Snapshot) (xds.Resources, []error) {
	if x.tryReplaceChangedUpstreams(s) {
		return x.resources, x.problems
	}
	if o := x.snapshot; o == nil || o.Leaf != s.Leaf || o.Roots != s.Roots || o.Mesh != s.Mesh || o.Peers != s.Peers || o.Gateway != s.Gateway || o.Datacenter != s.Datacenter {
		x.upstreams = nil // all contain certificates
	}
	base := x.newTranslation(s)
	base.reportIgnoredSettings()
	if s.Registration.Kind == api.KindConnectProxy {
		base.addLocalAppCluster()
		base.addPublicListener()
		base.addExposedPathListeners()
	}
	upstreams := make(map[*proxycfg.Upstream]*translationResult, len(s.Upstreams))
	add := func(u *proxycfg.Upstream, translate func() *translationResult) {
		t := x.upstreams[u]
		if t == nil {
			t = translate()
		}
		upstreams[u] = t
		base.problems = append(base.problems, t.problems...)
		for typ, all := range t.resources {
			for _, r := range all {
				base.resources.Add(typ, r)
			}
		}
	}
	for i, u := range s.Upstreams {
		add(u, func() *translationResult { return x.translateUpstream(s, i) })
	}
	if s.Gateway != nil {
		for _, l := range s.Gateway.Listeners {
			for _, u := range l.Upstreams {
				add(u, func() *translationResult {
					t := x.newTranslation(s)
					t.addUpstreamClusters(u)
					return t.translationResult
				})
			}
		}
		base.addIngressOrAPIListeners()
		switch s.Registration.Kind {
		case api.KindTerminatingGateway:
			base.addTerminatingListeners()
		case api.KindMeshGateway:
			base.addMeshGatewayListeners()
		}
	}
	if s.Registration.Proxy.Mode == api.ProxyModeTransparent {
		base.addTransparentProxyListener(upstreams)
	}
	x.snapshot, x.resources, x.upstreams, x.problems = s, base.resources, upstreams, base.problems
	return base.resources, base.problems
}

// addProblem records that something could not be translated.
func (t *translation) addProblem(format string, args ...any) {
	t.problems = append(t.problems, fmt.Errorf(format, args...))
}

// addResource adds a resource, unless it is invalid.
func (t *translation) addResource(typ xds.Type, name string, m xds.Message, children ...string) {
	if old := t.kept[typ][name]; old != nil && typ != xds.Endpoints {
		t.resources.Add(typ, old)
		return
	}
	r, err := xds.NewResource(name, m, children...)
	if err != nil {
		t.addProblem("%w", err)
		if r = t.last.Find(typ, name); r == nil {
			return
		}
	}
	t.resources.Add(typ, r)
}

// MustMarshalAny wraps a message in an Any, as extensions require. It panics if the message cannot be marshaled.
func MustMarshalAny(m proto.Message) *anypb.Any {
	a := &anypb.Any{}
	if err := anypb.MarshalFrom(a, m, proto.MarshalOptions{Deterministic: true}); err != nil {
		panic(err) // only for invalid UTF-8, and the strings come from JSON
	}
	return a
}

// ADSConfigSource returns the config source for resources that are sent on the same stream.
func ADSConfigSource() *core.ConfigSource {
	return &core.ConfigSource{
		ResourceApiVersion:    core.ApiVersion_V3,
		ConfigSourceSpecifier: &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}},
	}
}

// TCPAddress returns the address of a TCP port.
func TCPAddress(host string, port int) *core.Address {
	return &core.Address{Address: &core.Address_SocketAddress{SocketAddress: &core.SocketAddress{
		Address:       host,
		PortSpecifier: &core.SocketAddress_PortValue{PortValue: uint32(port)}, // ports are validated at registration
	}}}
}

// unixSocketAddress returns the address of a unix socket. mode is octal, or "" for the default.
func unixSocketAddress(path, mode string) *core.Address {
	bits, _ := strconv.ParseUint(mode, 8, 9) // validated at registration
	return &core.Address{Address: &core.Address_Pipe{Pipe: &core.Pipe{Path: path, Mode: uint32(bits)}}}
}

// isIP reports whether a host is an IP address and not a name.
func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

func uint32Value[T int | uint32](n T) *wrapperspb.UInt32Value {
	return wrapperspb.UInt32(uint32(n))
}

func protoDuration(d time.Duration) *durationpb.Duration { return durationpb.New(d) }

// durationOrNil returns a duration, or nil for 0, which selects Envoy's default.
func durationOrNil(d time.Duration) *durationpb.Duration {
	if d <= 0 {
		return nil
	}
	return durationpb.New(d)
}

// isHTTP reports whether a protocol is HTTP-based, and isHTTP2 whether it uses HTTP/2.
func isHTTP(protocol string) bool  { return discochain.IsHTTP(protocol) }
func isHTTP2(protocol string) bool { return protocol == "http2" || protocol == protocolGRPC }

const (
	protocolTCP  = "tcp"
	protocolGRPC = "grpc"
)

// serviceStatName returns a service's name as it appears in statistics.
func serviceStatName(name, datacenter string) string {
	return strings.Join([]string{name, "default", "default", datacenter}, ".")
}

// SupportedVersions returns Envoy releases, newest first, for tools that select one. Any other release with the stable
// v3 API works too.
func SupportedVersions() []string { return []string{"1.40.0", "1.39.0", "1.38.0", "1.37.0"} }
