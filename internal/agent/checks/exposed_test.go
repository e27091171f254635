package checks

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/ctl-sh/ctl/internal/api"
)

// TestExposed runs checks that a proxy exposes: they use its port until that refuses connections.
func TestExposed(t *testing.T) {
	newServer := func(status int, text string) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, text+r.URL.String()) // the client's test fails if this does
		}))
		t.Cleanup(s.Close)
		return s
	}
	service, proxy := newServer(http.StatusOK, "service"), newServer(http.StatusServiceUnavailable, "proxy")
	d := Definition{HTTP: service.URL + "/health?x=1", ProxyHTTP: "http://192.0.2.1/from-a-file"}
	through := d.WithProxyAddress(proxy.Listener.Addr().String())
	expectResult(t, *through, api.Critical, "HTTP GET "+proxy.URL+"/health?x=1: 503 Service Unavailable Output: proxy/health?x=1")
	proxy.Close()
	expectResult(t, *through, api.Passing, "HTTP GET "+service.URL+"/health?x=1: 200 OK Output: service/health?x=1")
	expectResult(t, *through.WithProxyAddress(""), api.Passing, "Output: service/health?x=1")
	service.Close()
	expectResult(t, *through, api.Critical, service.Listener.Addr().String())

	serve := func(status healthpb.HealthCheckResponse_ServingStatus) (address string, stop func()) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		srv, services := grpc.NewServer(), health.NewServer()
		healthpb.RegisterHealthServer(srv, services)
		services.SetServingStatus("web", status)
		done := make(chan error)
		go func() { done <- srv.Serve(ln) }()
		return ln.Addr().String(), func() {
			srv.Stop()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	}
	own, stopOwn := serve(healthpb.HealthCheckResponse_SERVING)
	defer stopOwn()
	at, stopProxy := serve(healthpb.HealthCheckResponse_NOT_SERVING)
	g := Definition{GRPC: own + "/web"}
	expectResult(t, *g.WithProxyAddress(at), api.Critical, "gRPC check "+at+"/web: NOT_SERVING")
	stopProxy()
	expectResult(t, *g.WithProxyAddress(at), api.Passing, "gRPC check "+own+"/web: success")
}
