// Package envoy translates the configuration of a proxy into resources for Envoy.
//
// A Translator works without clock and network. Names and contents of the resources are those that dashboards and escape
// hatches of Consul's users know; fields that Envoy has deprecated are replaced by their successors. Proxies makes the
// resources of the proxies that are registered at an agent.
//
// Rules: requests reach the application only if an intention or the default allows them. A part of the configuration that
// cannot be translated is left out and reported, and never opens a port without its rules.
//
// Source: the public documentation of Envoy, and of the proxy settings.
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

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// Translator translates the snapshots of one proxy, one after the other. Upstreams that have not changed are not translated
// again. The zero Translator is ready to use, by one goroutine.
type Translator struct {
	snapshot  *proxycfg.Snapshot
	resources xds.Resources
	upstreams map[*proxycfg.Upstream]*translated
	problems  []error
}

// translated contains the resources for a part of a snapshot. It does not refer to the snapshot, of which a proxy with thousands of
// upstreams would otherwise keep thousands.
type translated struct {
	resources xds.Resources
	problems  []error
	// to is how connections to the upstream are processed, if the part is one and its cluster exists.
	to *outgoing
}

// translation translates a part of a snapshot.
type translation struct {
	*proxycfg.Snapshot
	*translated
	// last contains the resources of the previous snapshot.
	last xds.Resources
	// kept contains the resources of an older translation that are used instead of new ones, except for instances.
	kept xds.Resources
}

func (x *Translator) begin(s *proxycfg.Snapshot) *translation {
	return &translation{Snapshot: s, translated: &translated{resources: xds.Resources{}}, last: x.resources}
}

// Translate returns the resources for a snapshot, and what could not be translated. A resource that has become invalid keeps
// its last version.
func (x *Translator) Translate(s *proxycfg.Snapshot) (xds.Resources, []error) {
	if x.patch(s) {
		return x.resources, x.problems
	}
	if o := x.snapshot; o == nil || o.Leaf != s.Leaf || o.Roots != s.Roots || o.Mesh != s.Mesh || o.Peers != s.Peers || o.Gateway != s.Gateway || o.Datacenter != s.Datacenter {
		x.upstreams = nil // all contain certificates
	}
	own := x.begin(s)
	own.reportIgnoredSettings()
	if s.Registration.Kind == proxycfg.Sidecar {
		own.application()
		own.public()
		own.exposed()
	}
	upstreams := make(map[*proxycfg.Upstream]*translated, len(s.Upstreams))
	add := func(u *proxycfg.Upstream, translate func() *translated) {
		t := x.upstreams[u]
		if t == nil {
			t = translate()
		}
		upstreams[u] = t
		own.problems = append(own.problems, t.problems...)
		for typ, all := range t.resources {
			for _, r := range all {
				own.resources.Add(typ, r)
			}
		}
	}
	for i, u := range s.Upstreams {
		add(u, func() *translated { return x.upstream(s, i) })
	}
	if s.Gateway != nil {
		for _, l := range s.Gateway.Listeners {
			for _, u := range l.Upstreams {
				add(u, func() *translated {
					t := x.begin(s)
					t.clusters(u)
					return t.translated
				})
			}
		}
		own.gateway()
		switch s.Registration.Kind {
		case proxycfg.TerminatingGateway:
			own.terminating()
		case proxycfg.MeshGateway:
			own.mesh()
		}
	}
	if s.Registration.Proxy.Mode == transparent {
		own.outbound(upstreams)
	}
	x.snapshot, x.resources, x.upstreams, x.problems = s, own.resources, upstreams, own.problems
	return own.resources, own.problems
}

// transparent is the mode of a proxy that receives all connections of its application.
const transparent = "transparent"

// problem records that a part could not be translated.
func (t *translation) problem(format string, args ...any) {
	t.problems = append(t.problems, fmt.Errorf(format, args...))
}

// add adds a resource, unless it is invalid.
func (t *translation) add(typ xds.Type, name string, m xds.Message, children ...string) {
	if old := t.kept[typ][name]; old != nil && typ != xds.Endpoints {
		t.resources.Add(typ, old)
		return
	}
	r, err := xds.NewResource(name, m, children...)
	if err != nil {
		t.problem("%w", err)
		if r = t.last.Find(typ, name); r == nil {
			return
		}
	}
	t.resources.Add(typ, r)
}

// Packed returns a message in the form for extensions.
func Packed(m proto.Message) *anypb.Any {
	a := &anypb.Any{}
	if err := anypb.MarshalFrom(a, m, proto.MarshalOptions{Deterministic: true}); err != nil {
		panic(err) // only for texts that are not UTF-8, and those come from JSON
	}
	return a
}

// ADS is the source of resources that are sent on the same stream.
func ADS() *core.ConfigSource {
	return &core.ConfigSource{
		ResourceApiVersion:    core.ApiVersion_V3,
		ConfigSourceSpecifier: &core.ConfigSource_Ads{Ads: &core.AggregatedConfigSource{}},
	}
}

// Address returns the address of a TCP port.
func Address(host string, port int) *core.Address {
	return &core.Address{Address: &core.Address_SocketAddress{SocketAddress: &core.SocketAddress{
		Address:       host,
		PortSpecifier: &core.SocketAddress_PortValue{PortValue: uint32(port)}, //nolint:gosec // ports are validated at registration
	}}}
}

// socket returns the address of a unix socket. mode is octal, or "" for the default.
func socket(path, mode string) *core.Address {
	bits, _ := strconv.ParseUint(mode, 8, 9) // validated at registration
	return &core.Address{Address: &core.Address_Pipe{Pipe: &core.Pipe{Path: path, Mode: uint32(bits)}}}
}

// isIP reports whether a host is an IP address and not a name.
func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

func number[T int | uint32](n T) *wrapperspb.UInt32Value {
	return wrapperspb.UInt32(uint32(n)) //nolint:gosec // limits and ports
}

func duration(d time.Duration) *durationpb.Duration { return durationpb.New(d) }

// orNil returns a duration, or nil for 0, which selects Envoy's default.
func orNil(d time.Duration) *durationpb.Duration {
	if d <= 0 {
		return nil
	}
	return durationpb.New(d)
}

// isHTTP reports whether a proxy reads the requests of a protocol, and isHTTP2 whether they use HTTP/2.
func isHTTP(protocol string) bool  { return discochain.IsHTTP(protocol) }
func isHTTP2(protocol string) bool { return protocol == "http2" || protocol == protocolGRPC }

const (
	protocolTCP  = "tcp"
	protocolGRPC = "grpc"
)

// service returns a service in names of statistics.
func service(name, datacenter string) string {
	return strings.Join([]string{name, "default", "default", datacenter}, ".")
}

// Versions returns releases of Envoy, the newest first, for programs that select one. All others that know the stable
// version 3 of its API work, too.
func Versions() []string { return []string{"1.40.0", "1.39.0", "1.38.0", "1.37.0"} }
