package xds_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// source provides the same resources to all clients. It fails their streams as soon as end is set.
type source struct {
	resources watchable.Value[xds.Resources]
	end       watchable.Value[error]
	clients   chan *xds.Client
}

func (s *source) WatchResources(ctx context.Context, c *xds.Client, out *watchable.Value[xds.Resources]) error {
	select {
	case s.clients <- c:
	default:
	}
	for {
		all, changed := s.resources.Watch()
		end, done := s.end.Watch()
		if end != nil {
			return end
		}
		out.Set(all)
		select {
		case <-changed:
		case <-done:
		case <-ctx.Done():
			return nil
		}
	}
}

// startServer returns a server with a connection to it.
func startServer(t *testing.T) (*source, discovery.AggregatedDiscoveryServiceClient) {
	t.Helper()
	src := &source{clients: make(chan *xds.Client, 1)}
	ln := bufconn.Listen(1 << 16)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- xds.New(xds.Config{Source: src, PlainListeners: []net.Listener{ln}}).Run(ctx, func() {})
	}()
	conn, err := grpc.NewClient("passthrough:///agent", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the server ended with %v", err)
		}
	})
	return src, discovery.NewAggregatedDiscoveryServiceClient(conn)
}

// clusters returns a listener and EDS clusters, each given as NAME=TIMEOUT.
func clusters(t *testing.T, texts ...string) xds.Resources {
	t.Helper()
	all := xds.Resources{}
	add := func(typ xds.Type, name string, m xds.Message, children ...string) {
		r, err := xds.NewResource(name, m, children...)
		if err != nil {
			t.Fatal(err)
		}
		all.Add(typ, r)
	}
	for _, text := range texts {
		name, version, _ := strings.Cut(text, "=")
		add(xds.Clusters, name, &cluster.Cluster{
			Name: name, AltStatName: version, ClusterDiscoveryType: &cluster.Cluster_Type{Type: cluster.Cluster_EDS},
		}, name)
		add(xds.Endpoints, name, &endpoint.ClusterLoadAssignment{ClusterName: name})
	}
	add(xds.Listeners, "public", &listener.Listener{Name: "public"})
	return all
}

// fakeEnvoy is a client that behaves as Envoy does: it requests clusters, then their endpoints, acknowledges clusters
// only when it has these, and requests listeners only afterwards.
type fakeEnvoy struct {
	t      *testing.T
	stream grpc.BidiStreamingClient[discovery.DeltaDiscoveryRequest, discovery.DeltaDiscoveryResponse]
	// has contains the versions by type and name.
	has map[xds.Type]map[string]string
	// warming holds the clusters without endpoints, and warm is the nonce to ACK once there are none.
	warming map[string]bool
	warm    string
	// reject is a resource name that the client NACKs.
	reject string
}

func connect(t *testing.T, c discovery.AggregatedDiscoveryServiceClient, has map[xds.Type]map[string]string) *fakeEnvoy {
	t.Helper()
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), "x-consul-token", "secret"))
	t.Cleanup(cancel)
	stream, err := c.DeltaAggregatedResources(ctx)
	if err != nil {
		t.Fatal(err)
	}
	e := &fakeEnvoy{t: t, stream: stream, has: has, warming: map[string]bool{}}
	if has == nil {
		e.has = map[xds.Type]map[string]string{xds.Clusters: {}, xds.Endpoints: {}, xds.Listeners: {}}
	}
	e.send(&discovery.DeltaDiscoveryRequest{
		Node: &core.Node{Id: "web-proxy"}, TypeUrl: string(xds.Clusters), InitialResourceVersions: e.has[xds.Clusters],
	})
	return e
}

func (e *fakeEnvoy) send(r *discovery.DeltaDiscoveryRequest) {
	e.t.Helper()
	if err := e.stream.Send(r); err != nil && !errors.Is(err, io.EOF) {
		e.t.Fatal(err)
	}
}

// receive processes the next response, and returns its type, the changed names, and the removed ones after a minus.
func (e *fakeEnvoy) receive() string {
	e.t.Helper()
	r, err := e.stream.Recv()
	if err != nil {
		e.t.Fatal(err)
	}
	typ := xds.Type(r.GetTypeUrl())
	text := string(typ[strings.LastIndex(string(typ), ".")+1:])
	ack := &discovery.DeltaDiscoveryRequest{TypeUrl: r.GetTypeUrl(), ResponseNonce: r.GetNonce()}
	var added []string
	for _, x := range r.GetResources() {
		text += " " + x.GetName()
		if x.GetName() == e.reject {
			ack.ErrorDetail = status.New(codes.InvalidArgument, "no such cluster type").Proto()
			continue
		}
		if _, known := e.has[typ][x.GetName()]; !known && typ == xds.Clusters {
			added = append(added, x.GetName())
		}
		e.has[typ][x.GetName()] = x.GetVersion()
		e.warming[x.GetName()] = typ == xds.Clusters
	}
	for _, name := range r.GetRemovedResources() {
		text += " -" + name
		delete(e.has[typ], name)
	}
	first := e.warm == "" && typ == xds.Clusters
	switch {
	case typ == xds.Clusters && ack.GetErrorDetail() == nil:
		e.warm = r.GetNonce()
		if len(added) > 0 {
			e.send(&discovery.DeltaDiscoveryRequest{TypeUrl: string(xds.Endpoints), ResourceNamesSubscribe: added})
		}
		if len(r.GetRemovedResources()) > 0 {
			e.send(&discovery.DeltaDiscoveryRequest{TypeUrl: string(xds.Endpoints), ResourceNamesUnsubscribe: r.GetRemovedResources()})
		}
	default:
		e.send(ack)
	}
	if !slices.Contains(slices.Collect(maps.Values(e.warming)), true) {
		e.send(&discovery.DeltaDiscoveryRequest{TypeUrl: string(xds.Clusters), ResponseNonce: e.warm})
	}
	if first {
		e.send(&discovery.DeltaDiscoveryRequest{TypeUrl: string(xds.Listeners), InitialResourceVersions: e.has[xds.Listeners]})
	}
	return text
}

// next processes responses up to the next one of a type, and returns that.
func (e *fakeEnvoy) next(typ xds.Type) string {
	e.t.Helper()
	for {
		text := e.receive()
		if kind, _, _ := strings.Cut(text, " "); strings.HasSuffix(string(typ), "."+kind) {
			return text
		}
	}
}

func (e *fakeEnvoy) expectResponses(want ...string) {
	e.t.Helper()
	for _, w := range want {
		if got := e.receive(); got != w {
			e.t.Fatalf("response %q, want %q", got, w)
		}
	}
}

func TestDeltaStreamWithEnvoy(t *testing.T) {
	src, agent := startServer(t)
	e := connect(t, agent, nil)
	// The proxy waits until it is registered.
	c := <-src.clients
	if c.Node.ID != "web-proxy" || c.Token != "secret" {
		t.Errorf("the client is %v with the token %q", c.Node, c.Token)
	}
	src.resources.Set(clusters(t, "a=1", "b=1"))
	e.expectResponses("Cluster a b", "ClusterLoadAssignment a b", "Listener public")

	src.resources.Set(clusters(t, "a=2", "c=1"))
	for _, want := range []string{"Cluster a c", "Cluster -b"} {
		if got := e.next(xds.Clusters); got != want {
			t.Errorf("response %q, want %q", got, want)
		}
	}
	for e.has[xds.Endpoints]["c"] == "" {
		e.next(xds.Endpoints)
	}

	// A rejected resource is not resent: the next response is about another one.
	e.reject = "d"
	src.resources.Set(clusters(t, "a=2", "c=1", "d=1"))
	if got := e.next(xds.Clusters); got != "Cluster d" {
		t.Errorf("response %q, want the cluster d", got)
	}
	src.resources.Set(clusters(t, "a=2", "c=2", "d=1"))
	if got := e.next(xds.Clusters); got != "Cluster c" {
		t.Errorf("response %q after d was refused, want only the changed cluster c", got)
	}
}

func TestReconnectionAfterARestart(t *testing.T) {
	src, agent := startServer(t)
	src.resources.Set(clusters(t, "a=1", "b=1"))
	e := connect(t, agent, nil)
	e.expectResponses("Cluster a b", "ClusterLoadAssignment a b", "Listener public")

	src, agent = startServer(t) // the versions are the same at every agent
	src.resources.Set(clusters(t, "a=1", "c=1"))
	connect(t, agent, e.has).expectResponses("Cluster c")
}

// TestClientThatDoesNotReadDelaysNoOther has a client that does not read responses of 1 MiB, and another one that does.
func TestClientThatDoesNotReadDelaysNoOther(t *testing.T) {
	src, agent := startServer(t)
	connect(t, agent, nil)
	e := connect(t, agent, nil)
	for i := range 5 {
		version := strings.Repeat(strconv.Itoa(i), 1<<20)
		src.resources.Set(clusters(t, "a="+version))
		if got := e.next(xds.Clusters); got != "Cluster a" {
			t.Errorf("response %q, want the changed cluster", got)
		}
	}
}

func TestErrorsCloseTheStreamWithTheirCode(t *testing.T) {
	for want, err := range map[codes.Code]error{
		codes.PermissionDenied: failure.New(failure.PermissionDenied, "Permission denied: token lacks service:write"),
		codes.Unauthenticated:  failure.New(failure.PermissionDenied, failure.TextACLNotFound),
		codes.Unavailable:      failure.New(failure.Unavailable, "no server"),
	} {
		t.Run(want.String(), func(t *testing.T) {
			src, agent := startServer(t)
			e := connect(t, agent, nil)
			src.resources.Set(clusters(t, "a=1"))
			e.expectResponses("Cluster a")
			src.end.Set(err) // for example, the token was deleted
			for {
				if _, got := e.stream.Recv(); got != nil {
					if status.Code(got) != want || !strings.Contains(got.Error(), err.Error()) {
						t.Errorf("the stream ended with %v, want %v", got, want)
					}
					return
				}
			}
		})
	}
}

func TestStateOfTheWorldForNamedResources(t *testing.T) {
	src, agent := startServer(t)
	stream, err := agent.StreamAggregatedResources(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	request := &discovery.DiscoveryRequest{Node: &core.Node{Id: "web"}, TypeUrl: string(xds.Clusters), ResourceNames: []string{"b"}}
	if err := stream.Send(request); err != nil {
		t.Fatal(err)
	}
	c := <-src.clients
	for names, changed := c.Names.Watch(); len(names) == 0; names, changed = c.Names.Watch() {
		<-changed
	}
	if got := fmt.Sprint(c.Names.Get()[xds.Clusters]); got != "[b]" {
		t.Errorf("requested names %s, want [b]", got)
	}
	src.resources.Set(clusters(t, "a=1", "b=1"))
	r, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	if len(r.GetResources()) != 1 || r.GetNonce() == "" || r.GetVersionInfo() == "" {
		t.Errorf("response %v, want the cluster b with nonce and version", r)
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v, want EOF", err)
	}
}

func TestInvalidID(t *testing.T) {
	_, agent := startServer(t)
	for _, id := range []string{"", strings.Repeat("x", 2000)} {
		stream, err := agent.DeltaAggregatedResources(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.Send(&discovery.DeltaDiscoveryRequest{Node: &core.Node{Id: id}, TypeUrl: string(xds.Clusters)}); err != nil {
			t.Fatal(err)
		}
		if err := stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "node.id") {
			t.Errorf("the stream ended with %v, want InvalidArgument that names node.id", err)
		}
	}
}

// TestStreamsPerConnectionAreBounded opens streams until the client must wait for one to close.
func TestStreamsPerConnectionAreBounded(t *testing.T) {
	_, agent := startServer(t)
	for range 50 {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		timeout := time.AfterFunc(100*time.Millisecond, cancel)
		if _, err := agent.DeltaAggregatedResources(ctx); err != nil {
			return
		}
		timeout.Stop()
	}
	t.Error("a client can open 50 streams on one connection")
}

func TestInvalidResource(t *testing.T) {
	if _, err := xds.NewResource("x", &cluster.Cluster{}); err == nil {
		t.Error("a cluster without a name is accepted")
	}
}

func TestSourceReceivesNodeName(t *testing.T) {
	src, agent := startServer(t)
	for _, c := range []struct {
		metadata map[string]any
		want     string
	}{
		{map[string]any{"namespace": "default", "node_name": "n2", "other": []any{1, "n3"}}, "n2"},
		{map[string]any{"other": map[string]any{"node_name": "n2"}}, ""},
		{map[string]any{"node_name": 2}, ""},
		{nil, ""},
	} {
		fields, err := structpb.NewStruct(c.metadata)
		if err != nil {
			t.Fatal(err)
		}
		node, want := &core.Node{Id: "web-proxy", Metadata: fields}, xds.Node{ID: "web-proxy", CatalogNode: c.want}
		check := func(variant string, stream grpc.ClientStream, request any) {
			if err := stream.SendMsg(request); err != nil {
				t.Fatal(err)
			}
			if got := (<-src.clients).Node; got != want {
				t.Errorf("%s with metadata %v: got %+v, want %+v", variant, c.metadata, got, want)
			}
		}
		delta, err := agent.DeltaAggregatedResources(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		check("delta", delta, &discovery.DeltaDiscoveryRequest{Node: node, TypeUrl: string(xds.Listeners)})
		sotw, err := agent.StreamAggregatedResources(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		check("state of the world", sotw, &discovery.DiscoveryRequest{Node: node, TypeUrl: string(xds.Listeners)})
	}
}
