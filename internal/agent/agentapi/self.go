package agentapi

import (
	"context"
	"maps"
	"runtime"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
)

// Self is the description of the agent in /v1/agent/self. Members have the format of the public
// API. The maps are only read.
type Self struct {
	Config Config
	// DebugConfig contains every setting, without secrets.
	DebugConfig map[string]any
	// Coord is nil if coordinates are disabled.
	Coord  *gossip.Coordinate
	Member gossip.Member
	// Stats contains groups of statistics. The groups agent, build and runtime are added if they
	// are missing.
	Stats map[string]map[string]string
	// Meta is the node's metadata.
	Meta map[string]string
	// XDS is nil if the agent does not configure Envoy proxies.
	XDS *XDS `json:"xDS,omitempty"`
}

// XDS describes where proxies get their configuration.
type XDS struct {
	// SupportedProxies contains versions by the name of the proxy, the newest first. Clients use it to select one; the
	// agent accepts all versions.
	SupportedProxies map[string][]string
	// Port is the preferred port.
	Port  int
	Ports XDSPorts
}

// XDSPorts are the ports for proxies. A disabled port is -1.
type XDSPorts struct {
	Plaintext int
	TLS       int
}

// Config is the part of the configuration that clients use.
type Config struct {
	Datacenter        string
	PrimaryDatacenter string
	NodeName          string
	NodeID            string
	// Revision, Version, BuildDate and CtlVersion are set by this package. Version is the version
	// of Consul with which ctl is compatible, because clients compare it.
	Revision   string
	Server     bool
	Version    string
	BuildDate  string
	CtlVersion string
	// SessionTTLMin is the minimum TTL of a session. Patroni uses it after its own TTL was rejected.
	SessionTTLMin time.Duration
}

func (a *API) handleGetSelf(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireAgentAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	build := buildinfo.Get()
	s := a.Agent.Self()
	s.Config.Revision, s.Config.BuildDate = build.Commit, build.DateOrEpoch()
	s.Config.Version, s.Config.CtlVersion = buildinfo.ConsulCompat, build.Version
	stats := map[string]map[string]string{
		"agent":   {"check_monitors": "0", "check_ttls": "0", "checks": "0", "services": "0"},
		"build":   {"prerelease": "", "revision": build.Commit, "version": buildinfo.ConsulCompat, "version_metadata": "ctl", "ctl_version": build.Version},
		"runtime": runtimeStats(),
	}
	maps.Copy(stats, s.Stats)
	s.Stats = stats
	if s.Meta == nil {
		s.Meta = map[string]string{}
	}
	return &httpapi.Response{Body: s}, nil
}

func runtimeStats() map[string]string {
	return map[string]string{
		"arch":       runtime.GOARCH,
		"cpu_count":  strconv.Itoa(runtime.NumCPU()),
		"goroutines": strconv.Itoa(runtime.NumGoroutine()),
		"max_procs":  strconv.Itoa(runtime.GOMAXPROCS(0)),
		"os":         runtime.GOOS,
		"version":    runtime.Version(),
	}
}

// versionResponse is the response of /v1/agent/version.
type versionResponse struct{ SHA, BuildDate, HumanVersion, FIPS, CtlVersion string }

// handleGetVersion requires no token, so that every client can identify the binary.
func (a *API) handleGetVersion(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	build := buildinfo.Get()
	return &httpapi.Response{Body: versionResponse{
		SHA: build.Commit, BuildDate: build.DateOrEpoch(), HumanVersion: buildinfo.ConsulCompat, CtlVersion: build.Version,
	}}, nil
}
