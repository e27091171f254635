package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// Host provides the host lookups that Resolve needs.
type Host struct {
	Addresses netutil.Host
	Hostname  func() (string, error)                 // os.Hostname
	DataHome  func() (string, error)                 // parent of the default data directories
	Stat      func(path string) (fs.FileInfo, error) // os.Stat; nil skips the checks of files
}

// LocalHost returns the Host that this process runs on.
func LocalHost() Host {
	return Host{Addresses: netutil.SystemHost{}, Hostname: os.Hostname, DataHome: defaultDataHome, Stat: os.Stat}
}

// defaultDataHome returns the parent directory for agents without a data_dir.
func defaultDataHome() (string, error) {
	if os.Geteuid() == 0 {
		return "/var/lib/ctl", nil
	}
	if dir := os.Getenv("XDG_DATA_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "ctl"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(home, ".local", "share", "ctl"), nil
}

// Runtime is a configuration resolved for this host: names and addresses are concrete, and every listener has its
// address. It is not modified after Resolve has returned it.
type Runtime struct {
	*Config

	// NodeName is the configured name, or the host name. It shadows Config.NodeName, which may be
	// empty.
	NodeName string
	// Expect is the number of servers with which a new cluster starts: 1 for bootstrap and -dev,
	// bootstrap_expect, or 0 if this agent never starts a cluster.
	Expect int
	// RPC is the endpoint for Raft and for RPCs between agents. A client does not listen on it.
	RPC Endpoint
	// SerfLAN is the endpoint for gossip inside the datacenter.
	SerfLAN Endpoint
	// SerfWAN is the endpoint for gossip between datacenters; not valid on a client or if it is
	// disabled.
	SerfWAN Endpoint
	// ClientAddrs are the IP addresses in client_addr, with templates expanded.
	ClientAddrs []string
	// HTTP, HTTPS and DNS are the listeners for clients, in order; empty if disabled.
	HTTP, HTTPS, DNS []Listener
	// GRPC lists the listeners that serve proxy configuration.
	GRPC []Listener
	// GRPCTLS lists the TLS listeners for proxies and, on servers, for peered clusters; empty if disabled.
	GRPCTLS []Listener
	// Sockets is the owner of unix sockets among the listeners.
	Sockets SocketOwner
	// TaggedAddresses are the node's addresses by name, with lan and wan.
	TaggedAddresses map[string]string
	// RetryJoin and RetryJoinWAN are the addresses to join, with templates expanded. They may be
	// host names, with or without a port. Invalid entries are omitted.
	RetryJoin, RetryJoinWAN []string
	// Discover and DiscoverWAN are the entries of the same settings that query a provider for
	// addresses.
	Discover, DiscoverWAN []joinspec.Entry
	// Recursors are the upstream DNS servers for other domains, as host:port. They shadow Config.Recursors, which
	// contains the configured strings.
	Recursors []string
}

// Endpoint is the listen address of a port and the address at which other agents reach it.
type Endpoint struct{ Bind, Advertise netip.AddrPort }

// IsValid reports whether the endpoint exists.
func (e Endpoint) IsValid() bool { return e.Bind.IsValid() }

// Listener is an address to listen on, with the arguments of net.Listen.
type Listener struct {
	Network string // tcp or unix
	Address string // host:port, or the path of the socket
}

// LocalDialAddress returns the address at which local processes reach the listener: the loopback address replaces the
// unspecified one, which stands for all interfaces.
func (l Listener) LocalDialAddress() string {
	at, err := netip.ParseAddrPort(l.Address)
	switch {
	case err != nil || !at.Addr().IsUnspecified():
		return l.Address
	case at.Addr().Is4():
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port()).String()
	default:
		return netip.AddrPortFrom(netip.IPv6Loopback(), at.Port()).String()
	}
}

// Resolve determines the addresses of every listener: it expands templates and detects addresses that are not
// configured. It returns Problems if an address is missing, ambiguous or used twice; the Runtime returned with an error
// is only for further checks. It opens no socket, and reads the host's interfaces only if a template or the detection
// needs them.
func (c *Config) Resolve(m Host) (*Runtime, []Warning, error) {
	out := &hclfile.Report{}
	r := resolver{validator: validator{c, out}, host: m.Addresses, rt: &Runtime{Config: c, NodeName: c.NodeName}}
	r.resolveNodeName(m.Hostname)
	r.resolveDataDir(m.DataHome)
	r.resolveBootstrapExpect()
	r.resolveSerfAndRPCAddresses()
	r.resolveClientListeners()
	r.resolveSocketOwner()
	r.checkSocketPaths(m.Stat)
	r.checkDirsAreNotFiles(m.Stat)
	r.resolveJoinAddresses()
	r.resolveRecursors()
	r.checkAddressCollisions()
	if err := out.Err(); err != nil {
		return r.rt, out.Warnings, err
	}
	return r.rt, out.Warnings, nil
}

type resolver struct {
	validator
	host  netutil.Host
	rt    *Runtime
	bound []boundAddress
}

// boundAddress is an address that a listener uses, recorded for collision detection.
type boundAddress struct {
	name, key string
	addr      netip.AddrPort
}

// resolveDataDir determines a data directory for agents without data_dir, so that short command lines
// work, for example in containers.
func (r *resolver) resolveDataDir(home func() (string, error)) {
	if r.rt.DataDir != "" || r.rt.DevMode || r.rt.NodeName == "" {
		return
	}
	dir, err := home()
	if err != nil {
		r.addProblem([]string{"data_dir"}, "set data_dir (or -data-dir) to a writable directory, or use -dev", "data_dir is not set and the current user has no home directory: %s", err.Error())
		return
	}
	c := *r.rt.Config
	c.DataDir = filepath.Join(dir, filepath.Base(r.rt.NodeName))
	r.rt.Config = &c
	r.addWarning("data_dir", "data_dir is not set; storing data in %s", c.DataDir)
}

// checkDirsAreNotFiles checks that the directories for the agent's files can exist: none of their parents
// may be a file.
func (r *resolver) checkDirsAreNotFiles(stat func(string) (fs.FileInfo, error)) {
	if stat == nil {
		return
	}
	type directory struct{ key, path string }
	all := []directory{
		{"data_dir", r.rt.DataDir},
		{"log_file", filepath.Dir(r.c.LogFile)},
		{"audit.sink.path", filepath.Dir(r.c.Audit.Sink.Path)},
		{"pid_file", filepath.Dir(r.c.PidFile)},
	}
	for _, l := range slices.Concat(r.rt.HTTP, r.rt.HTTPS, r.rt.GRPC, r.rt.GRPCTLS) {
		if l.Network == "unix" {
			all = append(all, directory{"addresses", filepath.Dir(l.Address)})
		}
	}
	if info, err := stat(r.c.PidFile); r.c.PidFile != "" && err == nil && info.IsDir() {
		r.addProblem([]string{"pid_file"}, "specify a file path", "%s is a directory", r.c.PidFile)
	}
	for _, d := range all {
		if d.path == "" || d.key == "data_dir" && r.rt.DevMode {
			continue
		}
		info, err := stat(d.path)
		if errors.Is(err, syscall.ENOTDIR) || err == nil && !info.IsDir() {
			r.addProblem([]string{d.key}, "specify a writable directory", "%s is not a directory", d.path)
		}
	}
}

// maxMemberName limits the combined length of node_name and datacenter, which form a server's name in WAN gossip.
const maxMemberName = 255

func (r *resolver) resolveNodeName(hostname func() (string, error)) {
	if r.rt.NodeName == "" {
		name, err := hostname()
		switch {
		case err != nil:
			r.addProblem([]string{"node_name"}, "set node_name", "cannot determine the hostname: %s", err.Error())
			r.markLastProblemHostSpecific()
			return
		case strings.TrimSpace(name) == "":
			r.addProblem([]string{"node_name"}, "set node_name", "the hostname is empty")
			r.markLastProblemHostSpecific()
			return
		}
		r.rt.NodeName = name
		r.warnNodeNameInvalidForDNS(name)
	}
	switch name := r.rt.NodeName; {
	case len(name)+len(".")+len(r.c.Datacenter) > maxMemberName:
		r.addProblem([]string{"node_name"}, "use a shorter name", "node name is too long: the node and datacenter names combined "+
			"cannot exceed %d bytes", maxMemberName-1)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		r.addProblem([]string{"node_name"}, "use letters, digits and dashes", "%q contains non-printable characters", name)
	}
}

func (r *resolver) resolveBootstrapExpect() {
	switch {
	case r.c.ReadReplica: // it may share a file that sets bootstrap_expect with the voters
	case r.c.DevMode || r.c.Bootstrap:
		r.rt.Expect = 1
	case r.c.Server:
		r.rt.Expect = r.c.BootstrapExpect
	}
}

// markLastProblemHostSpecific marks the last problem as specific to this host.
func (r *resolver) markLastProblemHostSpecific() {
	if n := len(r.out.Problems); n > 0 {
		r.out.Problems[n-1].Here = true
	}
}

// resolveAddress resolves an address setting, or returns fallback if it is empty.
func (r *resolver) resolveAddress(key, text string, fallback netip.Addr) netip.Addr {
	if strings.TrimSpace(text) == "" {
		return fallback
	}
	ip, err := netutil.ParseAddr(r.host, text)
	if err != nil {
		r.addProblem([]string{key}, "specify a single IP address, or a template that resolves to one", "%s", err.Error())
		if strings.Contains(text, "{{") && (errors.Is(err, netutil.ErrNoAddress) || errors.Is(err, netutil.ErrMultipleAddresses)) {
			r.markLastProblemHostSpecific()
		}
	}
	return ip
}

// resolveSerfAndRPCAddresses resolves the addresses for communication between agents.
func (r *resolver) resolveSerfAndRPCAddresses() {
	c := r.c
	if strings.TrimSpace(c.BindAddr) == "" {
		r.addProblem([]string{"bind_addr"}, "specify an address, or remove the setting to listen on all addresses", "bind_addr cannot be empty")
		return
	}
	bind := r.resolveAddress("bind_addr", c.BindAddr, netip.Addr{})
	if !bind.IsValid() {
		return
	}
	lan := r.resolveAdvertiseAddr(bind)
	wan := r.rejectWildcardAdvertise("advertise_addr_wan", r.resolveAddress("advertise_addr_wan", c.AdvertiseAddrWAN, lan))
	serfLAN, serfWAN := r.resolveAddress("serf_lan", c.SerfLAN, bind), r.resolveAddress("serf_wan", c.SerfWAN, bind)
	r.rt.TaggedAddresses = r.resolveTaggedAddresses(lan, wan)
	r.rt.SerfLAN = r.recordBoundEndpoint("Serf Advertised LAN", "ports.serf_lan", c.Ports.SerfLAN, serfLAN, lan)
	if c.Server {
		r.rt.RPC = r.recordBoundEndpoint("RPC", "ports.server", c.Ports.Server, bind, lan)
		if c.Ports.SerfWAN > 0 {
			r.rt.SerfWAN = r.recordBoundEndpoint("Serf Advertised WAN", "ports.serf_wan", c.Ports.SerfWAN, serfWAN, wan)
		}
	}
}

// resolveAdvertiseAddr returns the address at which others reach this node: the configured one, the bind address or,
// for a wildcard, the host's only suitable address.
func (r *resolver) resolveAdvertiseAddr(bind netip.Addr) netip.Addr {
	if strings.TrimSpace(r.c.AdvertiseAddr) != "" {
		return r.rejectWildcardAdvertise("advertise_addr", r.resolveAddress("advertise_addr", r.c.AdvertiseAddr, netip.Addr{}))
	}
	for _, f := range []struct{ key, text string }{{"advertise_addr_ipv4", r.c.AdvertiseAddrIPv4}, {"advertise_addr_ipv6", r.c.AdvertiseAddrIPv6}} {
		if bind.IsUnspecified() && strings.TrimSpace(f.text) != "" {
			return r.rejectWildcardAdvertise(f.key, r.resolveAddress(f.key, f.text, netip.Addr{}))
		}
	}
	if !bind.IsUnspecified() {
		return bind
	}
	ip, err := netutil.DetectAdvertiseAddr(r.host, bind)
	if err != nil {
		r.addProblem([]string{"advertise_addr"}, `for example -bind '{{ GetInterfaceIP "eth0" }}'`, "%s", err.Error())
		r.markLastProblemHostSpecific()
	}
	if ip.IsLoopback() {
		r.addWarning("advertise_addr", "this host has only loopback addresses, so other hosts cannot reach it (advertising %s)", ip)
	}
	return ip
}

func (r *resolver) rejectWildcardAdvertise(key string, ip netip.Addr) netip.Addr {
	if ip.IsValid() && ip.IsUnspecified() {
		r.addProblem([]string{key}, "specify an address that other agents can reach", "Advertise address cannot be 0.0.0.0, :: or [::]")
		return netip.Addr{}
	}
	return ip
}

// resolveTaggedAddresses returns the node's addresses by name: the derived ones, overridden by the configured ones.
func (r *resolver) resolveTaggedAddresses(lan, wan netip.Addr) map[string]string {
	c := r.c
	tags := map[string]string{}
	add := func(name string, ip netip.Addr) {
		if ip.IsValid() {
			tags[name] = ip.String()
		}
	}
	family := func(ip netip.Addr, is4 bool) netip.Addr {
		if ip.IsValid() && ip.Is4() == is4 {
			return ip
		}
		return netip.Addr{}
	}
	configured := func(key, text string, fallback netip.Addr, is4 bool) netip.Addr {
		ip := r.resolveAddress(key, text, family(fallback, is4))
		if ip != family(ip, is4) {
			r.addProblem([]string{key}, "swap the IPv4 and IPv6 settings", "%s is in the wrong address family", ip)
		}
		return ip
	}
	add("lan", lan)
	add("wan", wan)
	add("lan_ipv4", configured("advertise_addr_ipv4", c.AdvertiseAddrIPv4, lan, true))
	add("lan_ipv6", configured("advertise_addr_ipv6", c.AdvertiseAddrIPv6, lan, false))
	add("wan_ipv4", configured("advertise_addr_wan_ipv4", c.AdvertiseAddrWANIPv4, wan, true))
	add("wan_ipv6", configured("advertise_addr_wan_ipv6", c.AdvertiseAddrWANIPv6, wan, false))
	maps.Copy(tags, c.TaggedAddresses)
	return tags
}

func (r *resolver) recordBoundEndpoint(name, key string, port int, bind, advertise netip.Addr) Endpoint {
	if !bind.IsValid() {
		return Endpoint{}
	}
	p := uint16(port) // validate allows 1 to 65535
	r.bound = append(r.bound, boundAddress{name, key, netip.AddrPortFrom(bind, p)})
	if !advertise.IsValid() {
		return Endpoint{}
	}
	return Endpoint{netip.AddrPortFrom(bind, p), netip.AddrPortFrom(advertise, p)}
}

// HasCertificate reports whether clients can connect to this agent with TLS. It may still have to request its
// certificate.
func (r *Runtime) HasCertificate() bool {
	return r.Config.TLS.HTTPS.CertFile != "" || r.Config.AutoEncrypt.TLS
}

// HasGRPCCertificate is like HasCertificate, for proxy connections.
func (r *Runtime) HasGRPCCertificate() bool {
	return r.Config.TLS.GRPC.CertFile != "" || r.Config.AutoEncrypt.TLS
}

// checkPlaintextGRPC reports proxies that would be served without the protection that tls.grpc requests.
func (r *resolver) checkPlaintextGRPC() {
	if len(r.rt.GRPC) == 0 {
		return
	}
	grpc := r.c.TLS.GRPC
	verifies := r.c.isExplicitlySet("tls.grpc.verify_incoming") && grpc.VerifyIncoming
	encrypts := r.c.isExplicitlySet("tls.grpc.cert_file") && grpc.CertFile != "" || grpc.UseAutoCert
	switch servesTLS := len(r.rt.GRPCTLS) > 0 && r.rt.HasGRPCCertificate(); {
	case !servesTLS && (verifies || encrypts):
		r.addProblem([]string{"ports.grpc", "ports.grpc_tls"}, "use ports.grpc_tls with a certificate instead, or remove tls.grpc",
			"tls.grpc requires TLS, but proxies can only connect to this plaintext port")
	case verifies:
		r.addWarning("ports.grpc", "this plaintext port bypasses tls.grpc.verify_incoming; set it to -1 to disable it")
	}
}

func (r *resolver) resolveClientListeners() {
	c := r.c
	common, err := netutil.ParseEndpoints(r.host, c.ClientAddr)
	if err != nil {
		r.addProblem([]string{"client_addr"}, "specify a space-separated list of IP addresses or a template", "%s", err.Error())
	} else if len(common) == 0 {
		r.addWarning("client_addr", "client_addr is empty, client services (DNS, HTTP, HTTPS, GRPC) will not be listening for connections")
	}
	for _, e := range common {
		if e.Unix == "" {
			r.rt.ClientAddrs = append(r.rt.ClientAddrs, e.IP.String())
		}
	}
	r.rt.DNS = r.resolveListeners("DNS", "addresses.dns", "ports.dns", c.Addresses.DNS, c.Ports.DNS, common)
	r.rt.GRPC = r.resolveListeners("gRPC", "addresses.grpc", "ports.grpc", c.Addresses.GRPC, c.Ports.GRPC, common)
	if c.Server || c.DevMode || r.rt.HasGRPCCertificate() {
		r.rt.GRPCTLS = r.resolveListeners("gRPC over TLS", "addresses.grpc_tls", "ports.grpc_tls", c.Addresses.GRPCTLS, c.Ports.GRPCTLS, common)
	} else if c.Ports.GRPCTLS > 0 {
		r.addWarning("ports.grpc_tls", "gRPC over TLS is disabled because this agent has no certificate; set cert_file and "+
			"key_file in tls.grpc or tls.defaults")
	}
	r.checkPlaintextGRPC()
	r.rt.HTTP = r.resolveListeners("HTTP", "addresses.http", "ports.http", c.Addresses.HTTP, c.Ports.HTTP, common)
	switch https := c.TLS.HTTPS; {
	case c.Ports.HTTPS <= 0 && !strings.Contains(c.Addresses.HTTPS, "unix://"):
	case https.KeyFile == "" && !r.rt.HasCertificate():
		r.addWarning("ports.https", "HTTPS is disabled because this agent has no certificate; set cert_file and key_file in "+
			"tls.https or tls.defaults")
	default:
		r.rt.HTTPS = r.resolveListeners("HTTPS", "addresses.https", "ports.https", c.Addresses.HTTPS, c.Ports.HTTPS, common)
	}
}

func (r *resolver) resolveListeners(name, addressKey, portKey, addresses string, port int, clientAddrs []netutil.Endpoint) []Listener {
	list := clientAddrs
	if strings.TrimSpace(addresses) != "" {
		var err error
		if list, err = netutil.ParseEndpoints(r.host, addresses); err != nil {
			r.addProblem([]string{addressKey}, "specify a space-separated list of IP addresses, templates or unix:// paths", "%s", err.Error())
		}
	} else {
		addressKey = "client_addr"
	}
	var out []Listener
	for _, e := range list {
		switch {
		case e.Unix != "" && name == "DNS":
			if addressKey != "client_addr" && port > 0 {
				r.addProblem([]string{addressKey}, "specify IP addresses", "%s address cannot be a unix socket", name)
			}
		case e.Unix != "" && name != "HTTP" && addressKey == "client_addr":
			// This is the socket of plain HTTP.
		case e.Unix != "":
			out = append(out, Listener{"unix", e.Unix})
		case port > 0:
			at := netip.AddrPortFrom(e.IP, uint16(port)) // validate allows up to 65535
			r.bound = append(r.bound, boundAddress{name, portKey, at})
			out = append(out, Listener{"tcp", at.String()})
		}
	}
	return out
}

// resolveJoinAddresses expands templates in the join addresses. An invalid entry is omitted with a warning and does not
// affect the others.
func (r *resolver) resolveJoinAddresses() {
	expand := func(key string, texts []string) []string {
		var list []string
		for _, t := range texts {
			if joinspec.IsProviderEntry(t) {
				continue
			}
			text, err := netutil.ExpandTemplate(r.host, t)
			if err != nil {
				r.addProblem([]string{key}, "fix the template", "%s", err.Error())
				continue
			}
			addresses := []string{strings.TrimSpace(text)}
			if strings.Contains(t, "{{") {
				addresses = strings.Fields(text)
			}
			for _, a := range addresses {
				if _, _, err := netutil.SplitHostPort(a, 1); err != nil {
					r.addWarning(key, "%s; ignoring this entry", err.Error())
					continue
				}
				list = append(list, a)
			}
		}
		return list
	}
	r.rt.RetryJoin, r.rt.Discover = expand("retry_join", r.c.RetryJoin), r.parseJoinProviders("retry_join", r.c.RetryJoin)
	r.rt.RetryJoinWAN, r.rt.DiscoverWAN = expand("retry_join_wan", r.c.RetryJoinWAN), r.parseJoinProviders("retry_join_wan", r.c.RetryJoinWAN)
}

// parseJoinProviders parses the entries that query a provider. An invalid one is omitted with a warning,
// too.
func (r *resolver) parseJoinProviders(key string, texts []string) []joinspec.Entry {
	var list []joinspec.Entry
	for _, t := range texts {
		if !joinspec.IsProviderEntry(t) {
			continue
		}
		e, err := joinspec.Parse(t)
		if err != nil {
			r.addWarning(key, "ignoring this entry: %s", err.Error())
			continue
		}
		for _, name := range e.UnknownArguments() {
			r.addWarning(key, "ignoring unknown argument %[2]s for provider %[1]s", e.Provider(), name)
		}
		list = append(list, e)
	}
	return list
}

// checkAddressCollisions reports listeners with conflicting addresses.
func (r *resolver) checkAddressCollisions() {
	for i, b := range r.bound {
		for _, a := range r.bound[:i] {
			if a.addr.Port() != b.addr.Port() || !netutil.AddrsOverlap(a.addr.Addr(), b.addr.Addr()) {
				continue
			}
			if a.name == b.name {
				r.addProblem([]string{b.key, "client_addr"}, "remove one of the two addresses", "%s address %v already includes %v", b.name, pickWildcardAddr(a.addr, b.addr), pickSpecificAddr(a.addr, b.addr))
				continue
			}
			r.addProblem([]string{b.key, a.key}, fmt.Sprintf("change %s or %s", b.key, a.key), "%s address %v already configured for %s", b.name, b.addr, a.name)
		}
	}
}

func pickWildcardAddr(a, b netip.AddrPort) netip.AddrPort {
	if a.Addr().IsUnspecified() {
		return a
	}
	return b
}

func pickSpecificAddr(a, b netip.AddrPort) netip.AddrPort {
	if a.Addr().IsUnspecified() {
		return b
	}
	return a
}
