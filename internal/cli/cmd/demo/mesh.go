package demo

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/hashicorp/consul/api"
)

// Three services have sidecar proxies. The intentions in seedConfigEntries allow one of the two callers to connect to
// meshDestination and deny the other.
const meshDestination = "accounts"

var (
	allowedCaller = meshCaller{"mail", app1}
	deniedCaller  = meshCaller{"recommendations", app2}
)

const (
	// upstreamPort is the port on which a caller's sidecar accepts connections for meshDestination.
	upstreamPort = 9191
	// sidecarPortOffset is added to a service's port to get its sidecar's port.
	sidecarPortOffset = 14000
)

// meshCaller is a service instance with meshDestination as its upstream.
type meshCaller struct {
	service string
	node    node
}

func (c meshCaller) upstreamURL() string {
	return fmt.Sprintf("http://%s:%d", c.node.address, upstreamPort)
}

// callUpstream sends a request to meshDestination through the sidecars.
func (c meshCaller) callUpstream(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.upstreamURL(), nil)
	if err != nil {
		return err
	}
	req.Close = true
	resp, err := (&http.Client{Timeout: time.Second}).Do(req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func (s service) hasSidecar() bool {
	return s.name == meshDestination || s.name == allowedCaller.service || s.name == deniedCaller.service
}

// sidecarDefinition returns the sidecar of the instance on n in configuration file format.
func (s service) sidecarDefinition(n node) map[string]any {
	proxy := map[string]any{"local_service_address": n.address}
	if s.name != meshDestination {
		proxy["upstreams"] = []map[string]any{
			{"destination_name": meshDestination, "local_bind_address": n.address, "local_bind_port": upstreamPort},
		}
	}
	port := s.port + sidecarPortOffset
	return map[string]any{
		"port": port, "proxy": proxy,
		// The default check runs every 10 seconds, which would delay the demo's start.
		"check": map[string]any{"name": "Sidecar listening", "tcp": n.address + ":" + strconv.Itoa(port), "interval": "1s"},
	}
}

// startSidecars starts the built-in proxies, which run until ctx is done. They wait for their agents.
func (c *cluster) startSidecars(ctx context.Context) {
	for _, s := range services {
		if !s.hasSidecar() {
			continue
		}
		for _, n := range s.nodes {
			proxy := c.newChild(s.name + "-sidecar-" + n.name)
			c.wg.Go(func() {
				c.supervise(ctx, proxy, "connect", "proxy", "-proxy-id="+s.name+"-sidecar-proxy", "-http-addr="+n.httpURL())
			})
		}
	}
}

// verifySidecarsPass returns an error if the check of a sidecar is not passing.
func verifySidecarsPass(checks api.HealthChecks) error {
	for _, c := range checks {
		if c.Type == "tcp" && c.Status != api.HealthPassing {
			return fmt.Errorf("%s on %s is %s: %s", c.ServiceID, c.Node, c.Status, c.Output)
		}
	}
	return nil
}
