package nomad

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	bootstrapv3 "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3" // decoded by name, as those below
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/hashicorp/consul/api"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var nomadBinary = flag.String("nomad", "", "run this Nomad binary instead of replaying its requests; requires root")

const (
	managementToken = "6f1c0b9e-3a52-4d7e-9c41-2b8a5e7d0f13"
	waitTimeout     = 3 * time.Minute
)

// scheduler is Nomad or its recording.
type scheduler interface {
	// runJob starts testdata/job.hcl and returns its proxies.
	runJob(t *testing.T) []proxy
	stopJob(t *testing.T)
}

// proxy is what Envoy would be started with.
type proxy struct {
	bootstrap []byte
	// socket returns the gRPC target for the path of a Unix socket in the bootstrap configuration.
	socket func(path string) string
}

// wantResources maps each proxy's cluster name to patterns for the names of its clusters and listeners.
var wantResources = map[string][]string{
	"web":                 {`^local_app$`, `^plain\.default\.dc1\.`, `^public_listener:0\.0\.0\.0:`, `^plain:127\.0\.0\.1:9191$`},
	"ingress-gateway":     {`^web\.default\.dc1\.`, `:8081$`},
	"terminating-gateway": {`^plain\.default\.dc1\.`, `^default:0\.0\.0\.0:`},
	"mesh-gateway":        {`^web\.default\.dc1\.`, `^lan:0\.0\.0\.0:`, `^wan:0\.0\.0\.0:`},
}

func TestNomad(t *testing.T) {
	if *nomadBinary != "" && !enterNamespaces(t) {
		return
	}
	c := startCluster(t)
	var s scheduler = &recording{cluster: c}
	if *nomadBinary != "" {
		s = startNomad(t, c)
	}
	before := c.listObjects(t)
	proxies := s.runJob(t)
	eventually(t, "the script check passes", func() error { return c.expectPassing("worker", 1) })
	configs := map[string]*envoyClient{}
	for _, p := range proxies {
		e := newEnvoyClient(t, p)
		configs[e.config.GetNode().GetCluster()] = e
	}
	for name, patterns := range wantResources {
		e := configs[name]
		if e == nil {
			t.Fatalf("got bootstrap configurations for %v, want %s", slices.Sorted(maps.Keys(configs)), name)
		}
		eventually(t, "xDS resources of "+name, func() error {
			names, err := e.fetchResourceNames(t.Context(), e.token)
			for _, p := range patterns {
				if !slices.ContainsFunc(names, regexp.MustCompile(p).MatchString) {
					return errors.Join(err, fmt.Errorf("got %v, want %s", names, p))
				}
			}
			return err
		})
	}
	names, err := configs["terminating-gateway"].fetchResourceNames(t.Context(), configs["web"].token)
	if status.Code(err) != codes.PermissionDenied {
		t.Errorf("terminating gateway with another service's token: got %v, %v, want permission denied", names, err)
	}
	s.stopJob(t)
	eventually(t, "the job's services, checks and tokens are gone", func() error {
		if after := c.listObjects(t); !slices.Equal(after, before) {
			return fmt.Errorf("got %q, want %q", after, before)
		}
		return nil
	})
}

// cluster is a server and the client agent that Nomad uses.
type cluster struct {
	// binDir contains ctl under the name consul.
	binDir string
	// host is the client agent's address, and api is its HTTP API with the management token.
	host string
	api  *api.Client
	// tokens has the SecretIDs for the Nomad "server" and "client", and for the "user" who submits the job.
	tokens map[string]string
}

func startCluster(t *testing.T) *cluster {
	binary, err := agentproc.Build(t.Context(), t.TempDir(), "")
	must(t, err)
	hosts := new(agentproc.Allocator).Loopback(2)
	if *nomadBinary != "" {
		hosts[1] = "127.0.0.1" // Nomad assumes it for gateways in the host's network
	}
	c := &cluster{binDir: t.TempDir(), host: hosts[1], tokens: map[string]string{}}
	must(t, os.Symlink(binary, filepath.Join(c.binDir, "consul")))
	for i, spec := range []agentproc.Spec{{Name: "server", Server: true, Expect: 1}, {Name: "client", Join: hosts[:1]}} {
		tokens := map[string]string{"initial_management": managementToken, "agent": managementToken}
		spec.Binary, spec.Dir, spec.Bind = binary, t.TempDir(), hosts[i]
		spec.Extra = map[string]any{
			"ports": map[string]int{"grpc": 8502},
			"acl":   map[string]any{"enabled": true, "default_policy": "deny", "tokens": tokens},
		}
		p, err := agentproc.Start(spec)
		must(t, err)
		t.Cleanup(func() {
			if p.Kill(); t.Failed() {
				t.Logf("%s log:\n%s", spec.Name, p.LogTail(4000))
			}
		})
	}
	c.api, err = api.NewClient(&api.Config{Address: c.host + ":8500", Token: managementToken})
	must(t, err)
	eventually(t, "the cluster accepts writes", func() error {
		_, err := c.api.KV().Put(&api.KVPair{Key: "apps/greeting", Value: []byte("hello")}, nil)
		return err
	})
	for role, i := range map[string]int{"server": 0, "client": 1, "user": 3} {
		policy, _, err := c.api.ACL().PolicyCreate(&api.ACLPolicy{Name: "nomad-" + role, Rules: pageBlock(t, i)}, nil)
		must(t, err)
		token, _, err := c.api.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{ID: policy.ID}}}, nil)
		must(t, err)
		c.tokens[role] = token.SecretID
	}
	return c
}

// pageBlock returns the page's n-th HCL block that is not part of a list.
func pageBlock(t *testing.T, n int) string {
	t.Helper()
	text, err := os.ReadFile("../../../../docs/how-to/nomad.md")
	must(t, err)
	block, _, _ := strings.Cut(strings.Split(string(text), "\n```hcl\n")[n+1], "```")
	return block
}

// listObjects returns all tokens, and the services and checks in the catalog except those of the agents and of Nomad.
func (c *cluster) listObjects(t *testing.T) (all []string) {
	tokens, _, err := c.api.ACL().TokenList(nil)
	must(t, err)
	for _, token := range tokens {
		all = append(all, "token "+token.AccessorID+" "+token.Description)
	}
	belongsToJob := func(service string) bool {
		return !slices.Contains([]string{"", "consul", "nomad", "nomad-client"}, service)
	}
	services, _, err := c.api.Catalog().Services(nil)
	must(t, err)
	for name := range services {
		if belongsToJob(name) {
			all = append(all, "service "+name)
		}
	}
	checks, _, err := c.api.Health().State(api.HealthAny, nil)
	must(t, err)
	for _, check := range checks {
		if belongsToJob(check.ServiceName) {
			all = append(all, "check "+check.Name)
		}
	}
	slices.Sort(all)
	return all
}

// expectPassing returns an error unless a service has n healthy instances.
func (c *cluster) expectPassing(service string, n int) error {
	all, _, err := c.api.Health().Service(service, "", true, nil)
	if err == nil && len(all) != n {
		return fmt.Errorf("%s has %d healthy instances, want %d", service, len(all), n)
	}
	return err
}

// runCommand runs a command and returns its stdout.
func runCommand(t *testing.T, name string, args ...string) []byte {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v: %s%s", cmd, err, out, &stderr)
	}
	return out
}

// envoyClient connects to the agent as its bootstrap configuration specifies.
type envoyClient struct {
	config *bootstrapv3.Bootstrap
	conn   *grpc.ClientConn
	token  string
}

func newEnvoyClient(t *testing.T, p proxy) *envoyClient {
	e := &envoyClient{config: &bootstrapv3.Bootstrap{}}
	must(t, protojson.Unmarshal(p.bootstrap, e.config))
	must(t, e.config.ValidateAll())
	e.token = e.config.GetDynamicResources().GetAdsConfig().GetGrpcServices()[0].GetInitialMetadata()[0].GetValue()
	agent := e.config.GetStaticResources().GetClusters()[0].GetLoadAssignment().GetEndpoints()[0].GetLbEndpoints()[0]
	tcp, pipe := agent.GetEndpoint().GetAddress().GetSocketAddress(), agent.GetEndpoint().GetAddress().GetPipe()
	target := net.JoinHostPort(tcp.GetAddress(), fmt.Sprint(tcp.GetPortValue()))
	if pipe != nil {
		target = p.socket(pipe.GetPath())
	}
	var err error
	e.conn, err = grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	must(t, err)
	t.Cleanup(func() { _ = e.conn.Close() })
	return e
}

// fetchResourceNames opens an xDS stream and returns the names of the first clusters and listeners that arrive.
func (e *envoyClient) fetchResourceNames(ctx context.Context, token string) (names []string, err error) {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "x-consul-token", token), waitTimeout/3)
	defer cancel()
	stream, err := discovery.NewAggregatedDiscoveryServiceClient(e.conn).DeltaAggregatedResources(ctx)
	if err != nil {
		return nil, err
	}
	for _, typ := range []string{"cluster.v3.Cluster", "listener.v3.Listener"} {
		url := "type.googleapis.com/envoy.config." + typ
		// After io.EOF, Recv returns the reason.
		if err := stream.Send(&discovery.DeltaDiscoveryRequest{Node: e.config.GetNode(), TypeUrl: url}); err != nil && !errors.Is(err, io.EOF) {
			return names, err
		}
		resp, err := stream.Recv()
		if err != nil {
			return names, err
		}
		for _, r := range resp.GetResources() {
			names = append(names, r.GetName())
		}
		_ = stream.Send(&discovery.DeltaDiscoveryRequest{TypeUrl: url, ResponseNonce: resp.GetNonce()}) // as above
	}
	return names, nil
}

// eventually calls try until it returns nil.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(waitTimeout); ; <-ticker.C {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
