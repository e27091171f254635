package xds

import (
	"bytes"
	"context"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func bytesField(n protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), value)
}

func bytesAllocatedBy(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestDecodeAgreesWithGeneratedTypes(t *testing.T) {
	node, detail := &core.Node{Id: "web", Cluster: "other"}, status.New(codes.Internal, "bad").Proto()
	for _, c := range []struct {
		fields requestFields
		from   proto.Message
		want   request
	}{
		{sotwFields, &discovery.DiscoveryRequest{
			VersionInfo: "v", Node: node, ResourceNames: []string{"a", "b"}, TypeUrl: "t", ResponseNonce: "n", ErrorDetail: detail,
		}, request{typ: "t", subscribe: []string{"a", "b"}, nonce: "n", nackReason: "bad"}},
		{deltaFields, &discovery.DeltaDiscoveryRequest{
			Node: node, TypeUrl: "t", ResourceNamesSubscribe: []string{"a"}, ResourceNamesUnsubscribe: []string{"b"},
			InitialResourceVersions: map[string]string{"c": "1", "d": ""}, ResponseNonce: "n",
			ErrorDetail: status.New(codes.Internal, "").Proto(),
		}, request{
			typ: "t", subscribe: []string{"a"}, unsubscribe: []string{"b"}, versions: map[string]string{"c": "1", "d": ""},
			nonce: "n", nackReason: "no reason given",
		}},
	} {
		message, err := proto.Marshal(c.from)
		if err != nil {
			t.Fatal(err)
		}
		gotNode, got, err := c.fields.decodeRequest(message)
		if err != nil || gotNode != (Node{ID: "web"}) {
			t.Fatalf("%v: got node %v, error %v", c.from, gotNode, err)
		}
		if diff := cmp.Diff(*got, c.want, cmp.AllowUnexported(request{})); diff != "" {
			t.Errorf("%v (- got, + want):\n%s", c.from, diff)
		}
	}
}

func TestDecodeIsBounded(t *testing.T) {
	const n = 1 << 19
	withMetadata := func(entries []byte) []byte { return bytesField(1, bytesField(3, entries)) }
	entry := func(key string, value []byte) []byte {
		return bytesField(1, slices.Concat(bytesField(1, []byte(key)), bytesField(2, value)))
	}
	var nested []byte // a list in a list, beyond the depth that the generated decoders accept
	for range 6000 {
		nested = bytesField(6, bytesField(1, nested))
	}
	for _, c := range []struct {
		name    string
		message []byte
		valid   bool
	}{
		{"empty names", bytes.Repeat(bytesField(3, nil), n), false},
		{"empty names to unsubscribe", bytes.Repeat(bytesField(4, nil), n), false},
		{"empty versions", bytes.Repeat(bytesField(5, nil), n), true},
		{"empty extensions of the node", bytesField(1, bytes.Repeat(bytesField(9, nil), n)), true},
		{"empty metadata entries", withMetadata(bytes.Repeat(bytesField(1, nil), n)), true},
		{"repeated node_name", withMetadata(bytes.Repeat(entry("node_name", bytesField(3, []byte("n2"))), n/8)), true},
		{"large metadata", withMetadata(entry(strings.Repeat("k", n), bytesField(3, make([]byte, n)))), true},
		{"nested node_name", withMetadata(entry("node_name", nested)), true},
		{"nested groups in node_name", withMetadata(entry("node_name", bytes.Repeat([]byte{15<<3 | 3}, n))), false},
		{"long node_name", withMetadata(entry("node_name", bytesField(3, make([]byte, maxNameBytes+1)))), false},
		{"invalid UTF-8 in node_name", withMetadata(entry("node_name", bytesField(3, []byte{0xff}))), false},
		{"truncated metadata", withMetadata(entry("node_name", nil)[:5]), false},
		{"empty resource locators", bytes.Repeat(bytesField(8, nil), n), true},
		{"empty error details", bytesField(7, bytes.Repeat(bytesField(3, nil), n)), true},
		{"nested groups", bytes.Repeat([]byte{15<<3 | 3}, n), false},
		{"long name", bytesField(3, make([]byte, maxNameBytes+1)), false},
		{"invalid UTF-8", bytesField(3, []byte{0xff}), false},
		{"truncated", bytesField(3, []byte("name"))[:3], false},
	} {
		var err error
		got := bytesAllocatedBy(func() { _, _, err = deltaFields.decodeRequest(c.message) })
		if limit := 20*len(c.message) + 256<<10; got > limit || (err == nil) != c.valid {
			t.Errorf("%s: allocated %d bytes, error %v; want at most %d, valid %t", c.name, got, err, limit, c.valid)
		}
	}
}

func TestNamesPerStreamAreBounded(t *testing.T) {
	s := New(Config{Source: sourceFunc(func(ctx context.Context, out *watchable.Value[Resources]) error {
		out.Set(Resources{})
		<-ctx.Done()
		return nil
	})})
	ctx, cancel := context.WithCancel(t.Context())
	defer s.streams.Wait()
	defer cancel()
	sent := 0
	receive := func() (Node, *request, error) {
		if sent > 2*maxNames {
			return Node{}, nil, status.Error(codes.Aborted, "all names were accepted")
		}
		r := &request{typ: Endpoints}
		for range maxNames/2 + 1 {
			r.subscribe = append(r.subscribe, strconv.Itoa(sent))
			sent++
		}
		return Node{ID: "x"}, r, nil
	}
	err := s.serveStream(ctx, newStreamState(true), receive, func(*response) error { return nil })
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the stream ended with %v, want ResourceExhausted", err)
	}
}

func TestStreamsPerTokenAreBounded(t *testing.T) {
	s := New(Config{Source: emptySource{}})
	s.byToken.Acquire("busy", maxStreamsPerToken-1, maxStreamsPerToken)
	// open calls during while a stream with the token is open.
	open := func(token string, during func()) codes.Code {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(tokenHeader, token))
		return status.Code(s.serveStream(ctx, newStreamState(true), func() (Node, *request, error) {
			during()
			return Node{}, nil, status.Error(codes.Aborted, "admitted")
		}, nil))
	}
	var got []codes.Code
	nothing := func() {}
	open("busy", func() { got = append(got, open("busy", nothing), open("other", nothing)) })
	got = append(got, open("busy", nothing))
	if want := []codes.Code{codes.ResourceExhausted, codes.Aborted, codes.Aborted}; !slices.Equal(got, want) {
		t.Errorf("a stream over the quota, of another token, and after one has ended: got %v, want %v", got, want)
	}
}

// sharedCodec sends a byte slice without copying it, so that a test measures the server.
type sharedCodec struct{}

func (sharedCodec) Name() string                         { return "proto" }
func (sharedCodec) Unmarshal(mem.BufferSlice, any) error { return nil }
func (sharedCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

// TestDeniedCallersAreNotRead sends 64 requests of 1 MB at once, and one with large headers.
func TestDeniedCallersAreNotRead(t *testing.T) {
	ln := bufconn.Listen(1 << 12)
	s := New(Config{Source: emptySource{}, PlainListeners: []net.Listener{ln}, AuthorizeToken: func(_ context.Context, token string) error {
		if token != "" {
			t.Errorf("a header of %d bytes was accepted", len(token))
		}
		return failure.New(failure.PermissionDenied, failure.TextPermissionDenied)
	}})
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	serving.Go(func() { _ = s.Run(ctx, func() {}) })
	message := slices.Concat(bytesField(1, bytesField(1, []byte("x"))), bytes.Repeat(bytesField(3, []byte("12345678")), 100_000))
	call := func(ctx context.Context) error {
		conn, err := grpc.NewClient("passthrough:///agent", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))
		if err != nil {
			return err
		}
		defer conn.Close()
		const method = discovery.AggregatedDiscoveryService_DeltaAggregatedResources_FullMethodName
		return conn.Invoke(ctx, method, message, nil, grpc.ForceCodecV2(sharedCodec{}))
	}
	const callers = 64
	got := bytesAllocatedBy(func() {
		var calling sync.WaitGroup
		for range callers {
			calling.Go(func() {
				if err := call(ctx); status.Code(err) != codes.PermissionDenied {
					t.Errorf("got %v, want PermissionDenied", err)
				}
			})
		}
		calling.Wait()
	})
	if limit := callers * len(message); got > limit {
		t.Errorf("clients and server allocated %d bytes, want less than the %d of the requests", got, limit)
	}
	if err := call(metadata.AppendToOutgoingContext(ctx, tokenHeader, strings.Repeat("x", 1<<20))); err == nil {
		t.Error("a request with large headers succeeded")
	}
}
