package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3" // decoded by name, as all below
	_ "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/jwt_authn/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/original_dst/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/listener/tls_inspector/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/rbac/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/sni_cluster/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/tcp_proxy/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
)

// cmdXDS prints a proxy's configuration. With !, it prints why the agent rejects the request.
func cmdXDS(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, false, args, 2, "[!] xds ADDRESS PROXY [TOKEN]")
	out, err := xdsAttempt(args)()
	for deadline := time.Now().Add(waitTimeout); neg && out == "" && status.Code(err) == codes.DeadlineExceeded && time.Now().Before(deadline); {
		out, err = xdsAttempt(args)() // the host is busy
	}
	switch {
	case !neg:
		ts.Check(err)
	case err == nil || out != "":
		ts.Fatalf("the proxy got a configuration: %s", out)
	default:
		out = err.Error()
	}
	_, err = io.WriteString(ts.Stdout(), out)
	ts.Check(err)
}

// xdsAttempt returns a function that requests a proxy's configuration as Envoy does at startup, and formats it as JSON,
// one resource per line. The agent does not respond until the proxy is registered. The address prefix tls: selects TLS.
func xdsAttempt(args []string) func() (string, error) {
	return func() (string, error) {
		if len(args) < 2 {
			return "", errors.New("usage: xds ADDRESS PROXY [TOKEN]")
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if len(args) > 2 {
			ctx = metadata.AppendToOutgoingContext(ctx, "x-consul-token", args[2])
		}
		creds := insecure.NewCredentials()
		address, secure := strings.CutPrefix(args[0], "tls:")
		if secure {
			creds = credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})
		}
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds))
		if err != nil {
			return "", err
		}
		defer conn.Close() // read-only
		stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).DeltaAggregatedResources(ctx)
		if err != nil {
			return "", err
		}
		var out strings.Builder
		request := &discovery.DeltaDiscoveryRequest{Node: &core.Node{Id: args[1]}}
		for _, typ := range []string{"cluster.v3.Cluster", "endpoint.v3.ClusterLoadAssignment", "listener.v3.Listener"} {
			if strings.HasPrefix(typ, "endpoint") && len(request.GetResourceNamesSubscribe()) == 0 {
				continue // the proxy has no upstreams
			}
			request.TypeUrl = "type.googleapis.com/envoy.config." + typ
			if err := stream.Send(request); err != nil && !errors.Is(err, io.EOF) {
				return "", err
			}
			resp, err := stream.Recv()
			if err != nil {
				return out.String(), err
			}
			request = &discovery.DeltaDiscoveryRequest{}
			for _, r := range resp.GetResources() {
				m, err := r.GetResource().UnmarshalNew()
				if err != nil {
					return "", err
				}
				if c, ok := m.(*cluster.Cluster); ok && c.GetEdsClusterConfig() != nil {
					request.ResourceNamesSubscribe = append(request.ResourceNamesSubscribe, c.GetName())
				}
				text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
				if err != nil {
					return "", err
				}
				out.Write(append(text, '\n'))
			}
		}
		return strings.ReplaceAll(out.String(), `": `, `":`), nil // the library adds spaces at random
	}
}
