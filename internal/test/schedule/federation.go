package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// The names of the datacenters of a Recovery.
const (
	primaryName   = "dc1"
	secondaryName = "dc2"
	peerName      = "far"
)

const (
	rootToken    = "11111111-1111-4111-8111-111111111111" // acl.tokens.initial_management
	createdToken = "22222222-2222-4222-8222-222222222222"

	// peeringName is the name of the peering on both sides.
	peeringName       = "other"
	acceptPrimaryPath = "/v1/ctl/replication/accept/" + primaryName

	// Servers use the slots below clientSlot. The visitor is a client agent that joins and leaves.
	clientSlot  = 3
	visitorSlot = 4

	// requestBound is the time for which the operator retries a request.
	requestBound = time.Minute
)

// datacenter is the servers and client agents of one datacenter, with the operator's knowledge about them.
type datacenter struct {
	name    string
	subnet  byte
	cluster Cluster
	servers []*Server
	client  *Server
	visitor *Server // nil while it is not a member

	snapshots []snapshot
	services  map[string]bool // the IDs of the services that are registered at the client agent
	floor     uint64          // the highest index that was returned before the last restore
	restores  int
	rebuilds  atomic.Int64

	mu      sync.Mutex
	highest uint64 // the highest index that any cluster of this datacenter has returned
}

func (dc *datacenter) firstServer() *Server { return dc.servers[0] }

func (dc *datacenter) slotAddr(slot int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 1, dc.subnet, byte(slot + 1)})
}

// runningAgents returns all running agents.
func (dc *datacenter) runningAgents() []*Server {
	return slices.DeleteFunc(append(slices.Clone(dc.servers), dc.client, dc.visitor), func(s *Server) bool { return s == nil })
}

func (dc *datacenter) observeIndex(index uint64) {
	dc.mu.Lock()
	defer dc.mu.Unlock()
	dc.highest = max(dc.highest, index)
}

func (dc *datacenter) highestIndex() uint64 {
	dc.mu.Lock()
	defer dc.mu.Unlock()
	return dc.highest
}

// federation is a running Recovery. One goroutine operates and checks it; only watchers run concurrently.
type federation struct {
	ctx      context.Context // the schedule's context
	schedule Recovery
	record   *recorder
	rand     *rand.Rand
	network  Network
	// operator sends the management token, and application sends Recovery.Token.
	operator, application *http.Client
	transport             *http.Transport

	primary, secondary, peer *datacenter
	watchers                 []*watcher
	responses                atomic.Int64 // received by watchers
	serial                   int          // makes written values unique

	// unrelated is set while a datacenter has data that the others cannot replicate without an operator: it is empty,
	// or was restored from an earlier era. Each repair starts a new era.
	unrelated bool
	era       int
	// aborted is set when a request has failed permanently. Later requests and checks do nothing.
	aborted bool
}

func newFederation(ctx context.Context, s Recovery, site RecoverySite) *federation {
	transport := &http.Transport{
		DialContext:         func(ctx context.Context, _, addr string) (net.Conn, error) { return site.Network.Dial(ctx, addr) },
		MaxIdleConnsPerHost: 64,
		DisableCompression:  true,
	}
	newDatacenter := func(name string, subnet byte) *datacenter {
		return &datacenter{
			name:     name,
			subnet:   subnet,
			cluster:  site.NewCluster(),
			services: map[string]bool{},
		}
	}
	return &federation{
		ctx:         ctx,
		schedule:    s,
		record:      newRecorder(s.Seed, site.Dir),
		rand:        rand.New(rand.NewPCG(s.Seed, 2)),
		network:     site.Network,
		operator:    &http.Client{Transport: tokenTransport{transport, rootToken}, Timeout: requestBound / 2},
		application: &http.Client{Transport: tokenTransport{transport, s.Token}},
		transport:   transport,
		primary:     newDatacenter(primaryName, 1),
		secondary:   newDatacenter(secondaryName, 2),
		peer:        newDatacenter(peerName, 3),
	}
}

// tokenTransport adds an ACL token to requests.
type tokenTransport struct {
	base  http.RoundTripper
	token string
}

// RoundTrip implements http.RoundTripper.
func (t tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Consul-Token", t.token)
	return t.base.RoundTrip(r)
}

func (f *federation) allDatacenters() []*datacenter {
	return []*datacenter{f.primary, f.secondary, f.peer}
}

func (f *federation) datacenterByName(name string) *datacenter {
	all := f.allDatacenters()
	return all[slices.IndexFunc(all, func(dc *datacenter) bool { return dc.name == name })]
}

// peerOf returns the other side of a datacenter's peering, or nil.
func (f *federation) peerOf(dc *datacenter) *datacenter {
	switch dc.name {
	case peerName:
		return f.datacenterByName(f.schedule.Peered)
	case f.schedule.Peered:
		return f.peer
	}
	return nil
}

// start starts and configures all datacenters, and starts the watchers.
func (f *federation) start() {
	for _, dc := range f.allDatacenters() {
		join := []netip.Addr{dc.slotAddr(0)}
		if dc.name == f.schedule.Large {
			join = append(join, dc.slotAddr(1), dc.slotAddr(2))
		}
		for slot := range join {
			s := f.newAgent(dc, slot, fmt.Sprint("server", slot), join)
			dc.servers = append(dc.servers, s)
			f.abortOnError(dc.cluster.Start(s))
		}
		f.awaitLeader(dc)
		f.writeInitialData(dc)
		dc.client = f.newAgent(dc, clientSlot, "client", join)
		f.abortOnError(dc.cluster.Start(dc.client))
	}
	f.establishPeering()
	for _, dc := range f.allDatacenters() {
		f.restartWatchers(dc)
	}
}

// newAgent returns a server or a client agent, depending on the slot.
func (f *federation) newAgent(dc *datacenter, slot int, name string, join []netip.Addr) *Server {
	token := f.schedule.Token
	tokens := map[string]any{"agent": token, "replication": token, "dns": token}
	settings := map[string]any{
		"server":     slot < clientSlot,
		"datacenter": dc.name,
		"ports":      map[string]any{"grpc_tls": 8503},
		"connect":    map[string]any{"enabled": true},
		"acl": map[string]any{
			"enabled":                  true,
			"default_policy":           "deny",
			"enable_token_replication": true,
			"tokens":                   tokens,
		},
	}
	if dc != f.peer {
		settings["primary_datacenter"] = primaryName
	}
	s := &Server{
		Slot:     slot,
		Name:     dc.name + "-" + name,
		Addr:     dc.slotAddr(slot),
		Join:     join,
		Settings: settings,
	}
	if slot >= clientSlot {
		return s
	}
	s.Expect = len(join)
	tokens["initial_management"] = rootToken
	if dc != f.peer {
		settings["retry_join_wan"] = []string{f.primary.slotAddr(0).String(), f.secondary.slotAddr(0).String()}
	}
	if dc == f.secondary {
		settings["kv_mirrors"] = []map[string]any{{"datacenter": primaryName, "prefix": "app/", "target_prefix": "mirror/"}}
	}
	return s
}

// awaitLeader waits until all servers of a datacenter accept the management token and serve consistent reads.
func (f *federation) awaitLeader(dc *datacenter) {
	for _, s := range dc.servers {
		f.mustRequest(s, http.MethodGet, "/v1/catalog/nodes?consistent", "")
	}
}

// writeInitialData writes the initial data of an empty datacenter.
func (f *federation) writeInitialData(dc *datacenter) {
	if dc != f.secondary {
		f.writeAndLog(dc.firstServer(), http.MethodPut, "/v1/acl/token",
			`{"SecretID": %q, "Policies": [{"Name": "global-management"}]}`, createdToken)
		f.writeAndLog(dc.firstServer(), http.MethodPut, "/v1/config",
			`{"Kind": "exported-services", "Name": "default", "Services": [{"Name": "web", "Consumers": [{"Peer": %q}]}]}`,
			peeringName)
	}
	f.writeAndLog(dc.firstServer(), http.MethodPut, "/v1/kv/app/key", "initial")
}

// establishPeering connects the peer, after deleting what is left of an earlier peering.
func (f *federation) establishPeering() {
	acceptor, dialer := f.peerOf(f.peer), f.peer
	if f.schedule.Dials {
		acceptor, dialer = dialer, acceptor
	}
	for _, dc := range []*datacenter{acceptor, dialer} {
		f.writeAndLog(dc.firstServer(), http.MethodDelete, "/v1/peering/"+peeringName, "")
		f.retryUntilStatus(dc.firstServer(), http.MethodGet, "/v1/peering/"+peeringName, "", http.StatusNotFound)
	}
	var token struct{ PeeringToken string }
	f.decodeIfOK(f.writeAndLog(acceptor.firstServer(), http.MethodPost, "/v1/peering/token", `{"PeerName": %q}`, peeringName), &token)
	f.writeAndLog(dialer.firstServer(), http.MethodPost, "/v1/peering/establish",
		`{"PeerName": %q, "PeeringToken": %q}`, peeringName, token.PeeringToken)
}

// close stops the watchers and all agents.
func (f *federation) close() {
	for _, w := range f.watchers {
		w.stop()
	}
	f.record.report.Operations = int(f.responses.Load())
	f.transport.CloseIdleConnections()
	for _, dc := range f.allDatacenters() { // all first, because each Close takes simulated time
		f.abortOnError(dc.cluster.Kill(dc.runningAgents()...))
	}
	for _, dc := range f.allDatacenters() {
		f.abortOnError(dc.cluster.Close())
	}
}

func httpAddr(s *Server) string { return netip.AddrPortFrom(s.Addr, 8500).String() }

// retryUntilStatus retries an operator request until its status is one of want. After requestBound it aborts the
// schedule.
func (f *federation) retryUntilStatus(s *Server, method, path, body string, want ...int) workload.Response {
	for deadline := time.Now().Add(requestBound); !f.aborted; time.Sleep(pollInterval) {
		a, err := workload.SendRequest(f.ctx, f.operator, httpAddr(s), method, path, body)
		if err == nil && slices.Contains(want, a.Status) {
			return a
		}
		if time.Now().After(deadline) {
			f.addViolationf(workload.InvariantRecover, "%s: %s %s: status %d: %.300s: %v", s.Name, method, path, a.Status, a.Body, err)
			f.aborted = true
		}
	}
	return workload.Response{}
}

// mustRequest retries a request until it succeeds. A read also succeeds if the object does not exist.
func (f *federation) mustRequest(s *Server, method, path, body string) workload.Response {
	if method == http.MethodGet {
		return f.retryUntilStatus(s, method, path, body, http.StatusOK, http.StatusNotFound)
	}
	return f.retryUntilStatus(s, method, path, body, http.StatusOK)
}

// writeAndLog sends a write with a formatted body, and adds it to the timeline.
func (f *federation) writeAndLog(s *Server, method, path, format string, args ...any) workload.Response {
	body := fmt.Sprintf(format, args...)
	f.record.logf("  %s: %s %s %.200s", s.Name, method, path, body)
	f.record.report.Writes++
	return f.mustRequest(s, method, path, body)
}

// getJSON reads JSON. It leaves into unchanged if the object does not exist.
func (f *federation) getJSON(s *Server, path string, into any) {
	f.decodeIfOK(f.mustRequest(s, http.MethodGet, path, ""), into)
}

func (f *federation) decodeIfOK(a workload.Response, into any) {
	if a.Status == http.StatusOK {
		f.abortOnError(json.Unmarshal(a.Body, into))
	}
}

// addViolationf records a violation, unless it is a consequence of an aborted schedule.
func (f *federation) addViolationf(invariant, format string, args ...any) {
	if !f.aborted {
		f.record.addViolationf(invariant, "at %v: %s", f.record.elapsed().Round(time.Millisecond), fmt.Sprintf(format, args...))
	}
}

// abortOnError aborts the schedule if err is not nil.
func (f *federation) abortOnError(err error) {
	if err != nil {
		f.addViolationf(invariantHarness, "%v", err)
		f.aborted = true
	}
}
