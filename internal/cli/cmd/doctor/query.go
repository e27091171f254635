package doctor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
)

// cluster is all data that was read, as input for the checks.
type cluster struct {
	now   time.Time
	views []*view // one per agent queried, including failed ones

	// State reported by the servers; nil if no agent could report it.

	raftFrom     *view
	servers      *clusterhealth.Servers // judged from raft
	autopilot    *api.AutopilotState
	authority    *authority
	services     *clusterhealth.Services
	servicesFrom *view
	snapshots    *health.Snapshots
	subsets      *subsets

	datacenters datacenters
	peerings    []*api.Peering

	// ended holds the members that no longer run, although gossip may report them alive, with the
	// observations that show it; see readEnded.
	ended map[string][]string

	// Set by settle after all agents have been queried.

	inside   []*view // see home
	byNode   map[string]*view
	opinions []*opinion
	keys     []*keyTrouble
	names    []*nameConflict
	isolated []*isolatedAgent
	byHost   map[netip.Addr]*keyTrouble
	since    time.Time // start of the repeated probes

	unchecked []string
	// unknown lists the reasons why servers or services may have a failure that no finding shows.
	unknown []string
}

// view is the state reported by one agent.
type view struct {
	address string
	http    *http.Client
	url     string
	named   bool  // given by the operator, so it must answer
	err     error // reason why it could not be queried
	// delegated is true if the agent gets credentials instead of the token. They permit only requests about itself.
	delegated bool

	self      self
	settings  settings
	members   []*api.AgentMember
	filtered  bool            // ACLs hide some members, so that the absence of one proves nothing
	names     map[string]bool // names of its members; see has
	leader    string
	leaderErr error
	skew      skew
	// browsers is the agent's response to a browser that uses this address; "" if the browser is
	// allowed.
	browsers string
	// expiry is the remaining validity of the agent's certificate; nil if unknown.
	expiry *time.Duration
	// diagnosis is nil if the agent does not support it; diagnosisErr is the reason.
	diagnosis    *diagnosis
	diagnosisErr error
	// blocked has the registrations that the agent cannot sync; nil if it does not report them.
	blocked    []blockedRegistration
	blockedErr error
	// again holds the repeated probes of members that this agent did not reach, or that did not
	// reach it.
	again map[string]probe
	// excluded is true if the agent cannot join because of its gossip key or name, or because it is
	// isolated.
	excluded bool
}

// self is the part of /v1/agent/self that is used here.
type self struct {
	Config struct {
		Datacenter        string
		PrimaryDatacenter string
		NodeName          string
		Server            bool
	}
	DebugConfig map[string]json.RawMessage
	Stats       map[string]map[string]string
}

// settings are the settings of an agent that are checked. A setting that is missing, or has an
// unexpected type, keeps its zero value.
type settings struct {
	httpAddrs, httpsAddrs []string
	writeFrom             []string
	serfAddr              string
	retryJoin             []string
	remoteScripts         bool
	autoEncrypt           bool
	acl                   bool
	aclDefault            struct{ ACLDefaultPolicy string }
	tls                   struct{ InternalRPC, HTTPS tlsSettings }
}

// needsToken reports whether requests without a token are refused.
func (s settings) needsToken() bool { return s.acl && s.aclDefault.ACLDefaultPolicy == "deny" }

type tlsSettings struct {
	CertFile       string
	VerifyIncoming bool
}

// diagnosis is the response of /v1/ctl/diagnose.
type diagnosis struct {
	DataDir *dataDir
	// Gossip is nil if the agent does not support it.
	Gossip *gossip
}

// dataDir is a data directory with its disk.
type dataDir struct {
	Path                  string
	FreeBytes, TotalBytes uint64
	FsyncSeconds          *float64
	Error                 string
}

func (v *view) node() string { return v.self.Config.NodeName }

// checksTokens reports whether the agent has ACLs, from its configuration or from `ctl acl init`.
func (v *view) checksTokens() bool {
	state := v.self.Stats["consul"]["acl"]
	return v.settings.acl || state != "" && state != "disabled"
}

// cutOff reports whether the agent is a client that gets no answer from a server.
func (v *view) cutOff() bool { return v.leaderErr != nil && !v.self.Config.Server }

// where returns the agent's name and the address used to query it.
func (v *view) where() string { return fmt.Sprintf("%s (%s)", v.node(), v.address) }

// ok returns the views of agents that answered.
func (c *cluster) ok() []*view {
	return slices.DeleteFunc(slices.Clone(c.views), func(v *view) bool { return v.err != nil })
}

// ask queries all agents. If the settings give no agent, it queries those at local addresses, if
// any. It fails only if no agent can be queried, and then also returns the data it has.
func (o *options) ask(ctx context.Context, local []string) (*cluster, error) {
	c := &cluster{now: time.Now()}
	target, err := o.conn.Target()
	if err != nil {
		return c, err
	}
	first := target.Endpoints
	if target.AddressFrom == "default" && len(local) > 0 {
		if first, err = o.conn.Endpoints(local); err != nil {
			return c, err
		}
	}
	extra, err := o.conn.Endpoints(o.addrs)
	if err != nil {
		return c, err
	}
	c.add(slices.Concat(first, extra))
	o.fill(ctx, c.views)
	c.dropDoubles()
	if len(c.ok()) == 0 {
		return c, noneAnswers(c.views)
	}
	if o.all {
		o.queryOthers(ctx, c)
	}
	c.settle()
	// Each may wait for servers that do not answer.
	var wg sync.WaitGroup
	wg.Go(func() { o.confirm(ctx, c) })
	wg.Go(func() { o.readServers(ctx, c) })
	wg.Go(func() { c.datacenters = o.readDatacenters(ctx, c.withToken()) })
	var unread error
	wg.Go(func() { c.peerings, unread = o.readPeerings(ctx, c.withToken()) })
	wg.Wait()
	if unread != nil {
		c.skip("connections to other clusters", unread)
	}
	if c.datacenters.err != nil {
		c.skip("other datacenters", c.datacenters.err)
	}
	c.unknown = append(c.unknown, c.datacenters.unknown...)
	o.updateLeaders(ctx, c)
	c.readEnded()
	return c, ctx.Err()
}

// add adds a view for each endpoint that the operator gave and that does not have one.
func (c *cluster) add(endpoints []agentconn.Endpoint) {
	for _, e := range endpoints {
		if !slices.ContainsFunc(c.views, func(v *view) bool { return v.address == e.Address }) {
			c.views = append(c.views, &view{address: e.Address, http: e.HTTP, url: e.URL, named: true})
		}
	}
}

// queryOthers queries the members that the operator did not give. They never get the token.
func (o *options) queryOthers(ctx context.Context, c *cluster) {
	others := c.others()
	if n := len(others) - maxAll; n > 0 {
		others = others[:maxAll]
		c.unchecked = append(c.unchecked, fmt.Sprintf("%d members: -all queries %d others, servers first; give more with -addr", n, maxAll))
	}
	first, before := c.ok()[0], len(c.views)
	if !first.checksTokens() {
		o.conn.UseToken("") // for the endpoints below: no server is needed for credentials then
	}
	via := agentconn.Endpoint{Address: first.address, URL: first.url, HTTP: first.http}
	for _, node := range others {
		if slices.ContainsFunc(c.views[:before], func(v *view) bool { return v.address == node.Address }) {
			continue
		}
		e, err := o.conn.NodeEndpoint(via, node)
		if err != nil {
			c.skip(node.Name, err)
			continue
		}
		c.views = append(c.views, &view{address: e.Address, http: e.HTTP, url: e.URL, delegated: o.conn.TokenInUse() != ""})
	}
	o.fill(ctx, c.views[before:])
	c.dropDoubles()
}

// dropDoubles keeps only the first view of every agent, because an agent may be reached by several
// addresses.
func (c *cluster) dropDoubles() {
	seen := map[string]bool{}
	c.views = slices.DeleteFunc(c.views, func(v *view) bool {
		if v.err != nil {
			return false
		}
		key := v.self.Config.Datacenter + "/" + v.node()
		double := seen[key]
		seen[key] = true
		return double
	})
}

// maxAll is the number of members that -all queries in addition to those given. Each of them
// returns the list of all members.
const maxAll = 256

// others returns the addresses at which members that were not queried yet probably have their HTTP
// API: their own address, with the scheme and port of the first agent. Servers come first, then the
// others in random order.
func (c *cluster) others() []agentconn.Node {
	first := c.ok()[0]
	known := map[string]bool{}
	for _, v := range c.ok() {
		known[v.node()] = true
	}
	var servers, clients []agentconn.Node
	for _, m := range first.members {
		if known[m.Name] || m.Status != statusAlive && m.Status != statusFailed {
			continue
		}
		list := &clients
		if m.Tags["role"] == "consul" {
			list = &servers
		}
		*list = append(*list, agentconn.Node{Name: m.Name, Address: agentconn.SameAPI(first.address, m.Addr)})
	}
	rand.Shuffle(len(clients), func(i, j int) { clients[i], clients[j] = clients[j], clients[i] })
	return append(servers, clients...)
}

// settle prepares the data for the checks. Members that several agents report identically are
// stored once, because there may be thousands for each of hundreds of agents.
func (c *cluster) settle() {
	shared := map[string]*api.AgentMember{}
	for _, v := range c.ok() {
		for i, m := range v.members {
			if same := shared[m.Name]; same != nil && same.Status == m.Status && same.Addr == m.Addr && same.Port == m.Port && maps.Equal(same.Tags, m.Tags) {
				v.members[i] = same
			} else if same == nil {
				shared[m.Name] = m
			}
		}
	}
	c.readKeys()
	c.readNames()
	c.readIsolated()
	c.byNode = map[string]*view{}
	dc := c.ok()[0].self.Config.Datacenter
	for _, v := range c.ok() {
		if v.self.Config.Datacenter == dc && !v.excluded {
			c.inside = append(c.inside, v)
			c.byNode[v.node()] = v
		}
	}
	c.opinions = opinionsOf(c.inside)
}

// home returns the views of agents in the datacenter of the first agent that answered, without
// agents that are cut off.
func (c *cluster) home() []*view { return c.inside }

// withToken returns the views of home through which the state of the servers can be read with the operator's
// permissions. Through the others, it would be filtered for the anonymous token and look healthy.
func (c *cluster) withToken() []*view {
	return slices.DeleteFunc(slices.Clone(c.home()), func(v *view) bool { return v.delegated })
}

// maxAsked is the number of agents queried concurrently.
const maxAsked = 16

// fill queries the agents of views.
func (o *options) fill(ctx context.Context, views []*view) {
	turn := make(chan struct{}, maxAsked)
	var wg sync.WaitGroup
	for _, v := range views {
		wg.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			v.err = o.fillOne(ctx, v)
		})
	}
	wg.Wait()
}

// fillOne queries one agent. Endpoints that an agent may lack cause no error.
func (o *options) fillOne(ctx context.Context, v *view) error {
	first, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	if _, err := o.get(first, v, "/v1/agent/self", &v.self); err != nil {
		return err
	}
	if v.node() == "" {
		return cli.Failf("the response is not from an agent: /v1/agent/self contains no node name")
	}
	v.settings = settingsOf(v.self.DebugConfig)
	// The connection is already open, so the date of the response was written about half way
	// between these two times.
	sent := time.Now()
	header, err := o.get(ctx, v, "/v1/agent/members", &v.members)
	if err != nil {
		return err
	}
	v.filtered = clusterhealth.IsACLFiltered(header)
	v.skew = skewOf(header.Get("Date"), sent, time.Now())
	// A client agent forwards the first ones to a server, and the last one waits for members; either may
	// not answer.
	var wg sync.WaitGroup
	wg.Go(func() { _, v.leaderErr = o.get(ctx, v, "/v1/status/leader", &v.leader) })
	wg.Go(func() { v.browsers = o.refusalOfBrowsers(ctx, v) })
	wg.Go(func() { _, v.blockedErr = o.get(ctx, v, "/v1/ctl/blocked", &v.blocked) })
	wg.Go(func() {
		var d diagnosis
		if _, v.diagnosisErr = o.get(ctx, v, "/v1/ctl/diagnose", &d); v.diagnosisErr == nil {
			v.diagnosis = &d
		}
	})
	wg.Wait()
	if v.settings.tls.InternalRPC.CertFile != "" || v.settings.autoEncrypt {
		o.readExpiry(ctx, v)
	}
	return nil
}

// firstTimeout is the timeout of the first response of an agent, which it has in memory. A machine that
// drops packets must not delay the report about the others.
const firstTimeout = 1500 * time.Millisecond

// updateLeaders reads the leader once more from agents that do not report the one that the servers have
// now: an election may have ended in the meantime.
func (o *options) updateLeaders(ctx context.Context, c *cluster) {
	if c.servers == nil || c.servers.Leader == nil || c.servers.Leader.Address == "" {
		return
	}
	var wg sync.WaitGroup
	for _, v := range c.home() {
		if v.leaderErr == nil && v.leader != c.servers.Leader.Address {
			wg.Go(func() { _, v.leaderErr = o.get(ctx, v, "/v1/status/leader", &v.leader) })
		}
	}
	wg.Wait()
}

// refusalOfBrowsers sends a request like a browser's, which agents only accept for known host names
// (http_config.allowed_hosts). It returns the reason if the request was refused.
func (o *options) refusalOfBrowsers(ctx context.Context, v *view) string {
	var peers any
	_, err := o.send(ctx, v, "/v1/status/peers", http.Header{"Accept-Language": {"en"}}, nil, &peers)
	if refusal, ok := errors.AsType[api.StatusError](err); ok && refusal.Code == http.StatusMisdirectedRequest {
		return refusal.Body
	}
	return ""
}

// readExpiry reads the remaining validity of the agent's certificate.
func (o *options) readExpiry(ctx context.Context, v *view) {
	var metrics struct {
		Gauges []struct {
			Name  string
			Value float64
		}
	}
	if _, err := o.get(ctx, v, "/v1/agent/metrics", &metrics); err != nil {
		return
	}
	for _, g := range metrics.Gauges {
		if strings.HasSuffix(g.Name, ".agent.tls.cert.expiry") {
			left := time.Duration(g.Value * float64(time.Second))
			v.expiry = &left
		}
	}
}

// readServers reads the state that all servers share, from the first agent of the cluster that can
// report it. Agents that know a leader are queried first, because others may have an outdated
// state; then servers, because they can answer without a leader.
func (o *options) readServers(ctx context.Context, c *cluster) {
	views := c.withToken()
	slices.SortStableFunc(views, func(a, b *view) int {
		rank := func(v *view) int {
			r := 0
			if v.leader == "" {
				r += 2
			}
			if !v.self.Config.Server {
				r++
			}
			return r
		}
		return cmp.Compare(rank(a), rank(b))
	})
	reasons := map[string]error{}
	for _, v := range views {
		if v.cutOff() { // each request would wait for its timeout
			for _, what := range []string{"raft peers", "services", "health of servers"} {
				reasons[what] = cmp.Or(reasons[what], fmt.Errorf("no server answers %s", v.node()))
			}
			continue
		}
		send := clusterhealth.SendFunc(func(ctx context.Context, path string, body, out any) (http.Header, error) {
			return o.send(ctx, v, path, nil, body, out)
		})
		get := send.Get
		if c.servers == nil {
			if servers, err := clusterhealth.ReadServers(ctx, get, v.members, v.filtered, v.leader != ""); err != nil {
				reasons["raft peers"] = err
			} else {
				c.raftFrom, c.servers = v, servers
				if servers.Level() != health.OK {
					servers.ReadDurations(ctx, get)
				}
			}
		}
		if c.services == nil {
			hasLeader := c.servers == nil && v.leader != "" || c.servers != nil && c.hasLeader()
			gaps := clusterhealth.ReadGaps(ctx, send, clusterhealth.Scope{}, hasLeader)
			gaps.NodesHidden = gaps.NodesHidden || v.filtered
			if services, err := clusterhealth.ReadServices(ctx, get, gaps); err != nil {
				reasons["services"] = err
			} else {
				c.services, c.servicesFrom = services, v
			}
		}
		if c.subsets == nil {
			if found, err := o.readSubsets(ctx, v); err != nil {
				reasons["subsets of services"] = err
			} else {
				c.subsets = found
			}
		}
		if hasLeader := v.leader != "" || c.servers != nil && c.servers.Leader != nil; c.autopilot == nil && hasLeader && !c.lost() {
			var state api.AutopilotState
			quick, cancel := context.WithTimeout(ctx, firstTimeout) // a new leader may not be ready yet
			_, err := o.get(quick, v, "/v1/operator/autopilot/state", &state)
			cancel()
			if err != nil {
				reasons["health of servers"] = err
			} else {
				c.autopilot = &state
			}
		}
		if c.snapshots == nil && v.leader != "" && !c.lost() {
			quick, cancel := context.WithTimeout(ctx, firstTimeout)
			snapshots, err := clusterhealth.ReadSnapshots(quick, get)
			cancel()
			if err != nil {
				reasons["scheduled snapshots"] = err
			} else {
				c.snapshots = snapshots
			}
		}
		if c.authority == nil {
			c.authority = o.readAuthority(ctx, v)
		}
	}
	if c.servers == nil {
		c.unknown = append(c.unknown, "raft peers: "+clusterhealth.DescribeError(cmp.Or(reasons["raft peers"], errOutside)))
	}
	if c.services == nil {
		c.unknown = append(c.unknown, "services: "+clusterhealth.DescribeError(cmp.Or(reasons["services"], errOutside)))
	} else {
		c.unknown = append(c.unknown, c.services.Gaps.Causes()...)
	}
	if err := reasons["subsets of services"]; c.subsets == nil && err != nil {
		c.skip("subsets of services", err)
	}
	if c.subsets != nil && c.subsets.unread > 0 {
		c.unchecked = append(c.unchecked, fmt.Sprintf("%d subsets of services: only %d are read", c.subsets.unread, maxSubsets))
	}
	if c.autopilot == nil {
		why := errNoLeader
		if len(views) == 0 {
			why = errOutside
		}
		c.skip("health of servers", cmp.Or(reasons["health of servers"], why))
	}
	if err := reasons["scheduled snapshots"]; c.snapshots == nil && err != nil {
		c.skip("scheduled snapshots", err)
	}
	for _, v := range c.ok() {
		if v.diagnosis == nil {
			c.skip("disk and gossip probes of "+v.where(), v.diagnosisErr)
		}
		if v.blockedErr != nil && !agentconn.IsNotFound(v.blockedErr) { // Consul has no such route
			c.unknown = append(c.unknown, "blocked registrations of "+v.where()+": "+clusterhealth.DescribeError(v.blockedErr))
		}
	}
	for _, v := range c.views {
		response, _ := errors.AsType[api.StatusError](v.err)
		switch {
		case v.err == nil || v.named:
		case response.Code == http.StatusForbidden:
			c.unknown = append(c.unknown, fmt.Sprintf("the agent at %s: %s; -all needs agent:read for every member, and -addr sends the token itself", v.address, clusterhealth.DescribeError(v.err)))
		case agentconn.Answered(v.err):
			c.unchecked = append(c.unchecked, fmt.Sprintf("%s: %v; to query it with your token, give it with -addr", v.address, v.err))
		default:
			c.unchecked = append(c.unchecked, v.address+" does not answer; if its HTTP API has another address, give it with -addr")
		}
	}
}

var (
	errNoLeader = errors.New("the cluster has no leader")
	errOutside  = errors.New("no member of the cluster was queried")
)

func (c *cluster) skip(what string, why error) {
	c.unchecked = append(c.unchecked, fmt.Sprintf("%s: %v", what, why))
}

// maxAnswer is the maximum size of a response that is read.
const maxAnswer = 64 << 20

// get decodes a response into out and returns its header.
func (o *options) get(ctx context.Context, v *view, path string, out any) (http.Header, error) {
	return o.send(ctx, v, path, nil, nil, out)
}

// send is get with request headers. Unless in is nil, it posts in as JSON.
func (o *options) send(ctx context.Context, v *view, path string, header http.Header, in, out any) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	method, encoded := http.MethodGet, &bytes.Buffer{}
	if in != nil {
		method = http.MethodPost
		if err := json.NewEncoder(encoded).Encode(in); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(v.url, "/")+path, encoded)
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, header)
	resp, err := v.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body := io.LimitReader(resp.Body, maxAnswer)
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(body, 4<<10)) // if reading fails, the part received is shown
		return nil, api.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}
	}
	if err := json.NewDecoder(body).Decode(out); err != nil {
		return nil, fmt.Errorf("read the response to %s: %w", path, err)
	}
	return resp.Header, nil
}

func settingsOf(debug map[string]json.RawMessage) settings {
	var s settings
	for name, to := range map[string]any{
		"HTTPAddrs": &s.httpAddrs, "HTTPSAddrs": &s.httpsAddrs, "AllowWriteHTTPFrom": &s.writeFrom,
		"SerfBindAddrLAN": &s.serfAddr, "RetryJoinLAN": &s.retryJoin,
		"EnableRemoteScriptChecks": &s.remoteScripts, "AutoEncryptTLS": &s.autoEncrypt, "TLS": &s.tls,
		"ACLsEnabled": &s.acl, "ACLResolverSettings": &s.aclDefault,
	} {
		// Another type means that another program answered; its data cannot be interpreted.
		_ = json.Unmarshal(debug[name], to)
	}
	s.serfAddr = strings.TrimPrefix(s.serfAddr, "tcp://")
	return s
}

// skew is the time by which an agent's clock is ahead of the local one, with an error of up to
// margin. Known is false if the response had no date.
type skew struct {
	known  bool
	ahead  time.Duration
	margin time.Duration
}

// skewOf compares the date of a response, which is truncated to seconds, with the times at which
// the request was sent and the response received.
func skewOf(date string, sent, received time.Time) skew {
	t, err := http.ParseTime(date)
	if err != nil {
		return skew{}
	}
	// At some moment between sent and received, the agent's clock was between t and t+1s.
	least, most := t.Sub(received), t.Add(time.Second).Sub(sent)
	return skew{known: true, ahead: (least + most) / 2, margin: (most - least) / 2}
}
