package newcluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

var (
	datacenterNamePattern = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	// nodeNamePattern is stricter than node names in general, because the name becomes part of host names, certificates
	// and tokens.
	nodeNamePattern = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	// sshHostPattern does not match ssh options.
	sshHostPattern = lazyregexp.New(`^([A-Za-z0-9_][A-Za-z0-9._-]*@)?[A-Za-z0-9:][A-Za-z0-9.:-]*$`)
)

// hostSpec describes one host of a cluster.
type hostSpec struct {
	// Name is the node name.
	Name string `json:"name"`
	// Host is the ssh destination.
	Host string `json:"host"`
	// Address is the address at which the other hosts reach it.
	Address netip.Addr `json:"address"`
	Server  bool       `json:"server"`

	added bool // by this run
}

// clusterSpec is the content of cluster.json, which lists a cluster's hosts.
type clusterSpec struct {
	Datacenter string     `json:"datacenter"`
	Hosts      []hostSpec `json:"machines"`
}

func readClusterSpec(file string) (*clusterSpec, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	c := &clusterSpec{}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(c); err != nil {
		return nil, cli.Failf("%s: %w; correct the file, which `ctl init` has written", file, err)
	}
	return c, nil
}

func (c *clusterSpec) marshalIndented() ([]byte, error) { return marshalIndentedJSON(c) }

func marshalIndentedJSON(v any) ([]byte, error) {
	text, err := json.MarshalIndent(v, "", "  ")
	return append(text, '\n'), err
}

func (c *clusterSpec) serverAddresses() []string {
	var list []string
	for _, m := range c.Hosts {
		if m.Server {
			list = append(list, m.Address.String())
		}
	}
	return list
}

// serverURLs returns the base URLs of the servers' HTTP APIs.
func (c *clusterSpec) serverURLs() []string {
	var list []string
	for _, a := range c.serverAddresses() {
		list = append(list, "https://"+net.JoinHostPort(a, fmt.Sprint(httpsPort)))
	}
	return list
}

// addOrReplaceHosts adds the hosts given in a flag, replacing those with the same names.
func (c *clusterSpec) addOrReplaceHosts(ctx context.Context, flagName string, entries []string, server bool) error {
	for _, entry := range entries {
		m, err := parseAndResolveHost(ctx, strings.TrimSpace(entry))
		if err != nil {
			return cli.Failf("%s: %w", flagName, err)
		}
		m.Server, m.added = server, true
		if m.Name == "" {
			m.Name = c.nextUnusedName(server)
		}
		if err := certgen.ValidateClientHostname(m.Name); err != nil && !server {
			return cli.Failf("%s: %w: give another name, NAME=%s", flagName, err, m.Host)
		}
		same := slices.IndexFunc(c.Hosts, func(o hostSpec) bool { return o.Name == m.Name })
		if i := slices.IndexFunc(c.Hosts, func(o hostSpec) bool { return o.Address == m.Address }); i >= 0 && i != same {
			return cli.Failf("%s: %s and %s have the same address, %s: each machine runs one agent", flagName, c.Hosts[i].Name, m.Name, m.Address)
		}
		switch {
		case same < 0:
			c.Hosts = append(c.Hosts, m)
		case c.Hosts[same].added:
			return cli.Failf("%s: two machines have the name %s: give them names, NAME=HOST", flagName, m.Name)
		case c.Hosts[same].Server != server:
			return cli.Failf("%s: the cluster has a machine %s with the other role: give another name, NAME=%s", flagName, m.Name, m.Host)
		default:
			c.Hosts[same] = m
		}
	}
	if len(c.Hosts) > 1 {
		for _, m := range c.Hosts {
			if m.Address.IsLoopback() {
				return cli.Failf("%s has the address %s, at which other machines cannot reach it: give its address in their network. `ctl demo` starts a cluster on this machine", m.Name, m.Address)
			}
		}
	}
	return nil
}

// nextUnusedName returns the first unused name of a role, such as server1.
func (c *clusterSpec) nextUnusedName(server bool) string {
	role := certgen.Client
	if server {
		role = certgen.Server
	}
	for n := 1; ; n++ {
		name := fmt.Sprint(role, n)
		if !slices.ContainsFunc(c.Hosts, func(m hostSpec) bool { return m.Name == name }) {
			return name
		}
	}
}

// parseAndResolveHost parses [NAME=][USER@]HOST. The name is "" if NAME is omitted and HOST is an IP address.
func parseAndResolveHost(ctx context.Context, entry string) (m hostSpec, err error) {
	name, host, named := strings.Cut(entry, "=")
	if !named {
		name, host = "", entry
	}
	if !sshHostPattern().MatchString(host) {
		return m, fmt.Errorf("%q is not a machine: write [NAME=][USER@]HOST, with an IP address or a host name", entry)
	}
	m.Host = host
	_, hostname, hasUser := strings.Cut(host, "@")
	if !hasUser {
		hostname = host
	}
	if m.Address, err = netip.ParseAddr(hostname); err != nil {
		if m.Address, err = resolveHostAddress(ctx, hostname); err != nil {
			return m, err
		}
		if !named {
			name, _, _ = strings.Cut(strings.ToLower(hostname), ".")
		}
	}
	if m.Address = m.Address.Unmap(); m.Address.IsUnspecified() || m.Address.IsMulticast() {
		return m, fmt.Errorf("%s is not the address of a machine", m.Address)
	}
	if (named || name != "") && !nodeNamePattern().MatchString(name) {
		return m, fmt.Errorf("%q cannot be the name of a machine: write NAME=%s, with a name of lower-case letters, digits and -", name, host)
	}
	m.Name = name
	return m, nil
}

// resolveHostAddress returns an address of host that other hosts can reach, preferring IPv4.
func resolveHostAddress(ctx context.Context, host string) (netip.Addr, error) {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("the address of %s is unknown here: %w; give the IP address, NAME=ADDRESS", host, err)
	}
	var found netip.Addr
	for _, a := range all {
		if a = a.Unmap(); !a.IsLoopback() && !a.IsLinkLocalUnicast() && (!found.IsValid() || !found.Is4() && a.Is4()) {
			found = a
		}
	}
	if !found.IsValid() {
		return found, fmt.Errorf("%s has only the address %s on this machine: give the one in the network of the cluster, NAME=ADDRESS", host, all[0])
	}
	return found, nil
}
