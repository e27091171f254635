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
	datacenterName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	// machineName is narrower than names of nodes, because it is part of host names, certificates and tokens.
	machineName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	// hostName does not match options of ssh.
	hostName = lazyregexp.New(`^([A-Za-z0-9_][A-Za-z0-9._-]*@)?[A-Za-z0-9:][A-Za-z0-9.:-]*$`)
)

// machine is a machine of a cluster.
type machine struct {
	// Name is the name of its node.
	Name string `json:"name"`
	// Host is its destination for ssh.
	Host string `json:"host"`
	// Address is its address for the other machines.
	Address netip.Addr `json:"address"`
	Server  bool       `json:"server"`

	added bool // by this run
}

// cluster is the content of the file with the machines of a cluster.
type cluster struct {
	Datacenter string    `json:"datacenter"`
	Machines   []machine `json:"machines"`
}

func readCluster(file string) (*cluster, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	c := &cluster{}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(c); err != nil {
		return nil, cli.Failf("%s: %w; correct the file, which `ctl init` has written", file, err)
	}
	return c, nil
}

func (c *cluster) encode() ([]byte, error) { return indented(c) }

func indented(v any) ([]byte, error) {
	text, err := json.MarshalIndent(v, "", "  ")
	return append(text, '\n'), err
}

// addresses returns those of the servers.
func (c *cluster) addresses() []string {
	var list []string
	for _, m := range c.Machines {
		if m.Server {
			list = append(list, m.Address.String())
		}
	}
	return list
}

// urls returns those of the servers' HTTP API.
func (c *cluster) urls() []string {
	var list []string
	for _, a := range c.addresses() {
		list = append(list, "https://"+net.JoinHostPort(a, fmt.Sprint(httpsPort)))
	}
	return list
}

// include adds the machines of a flag, or replaces those with the same names.
func (c *cluster) include(ctx context.Context, flag string, entries []string, server bool) error {
	for _, entry := range entries {
		m, err := parseMachine(ctx, strings.TrimSpace(entry))
		if err != nil {
			return cli.Failf("%s: %w", flag, err)
		}
		m.Server, m.added = server, true
		if m.Name == "" {
			m.Name = c.freeName(server)
		}
		if err := certgen.ValidateClientHostname(m.Name); err != nil && !server {
			return cli.Failf("%s: %w: give another name, NAME=%s", flag, err, m.Host)
		}
		same := slices.IndexFunc(c.Machines, func(o machine) bool { return o.Name == m.Name })
		if i := slices.IndexFunc(c.Machines, func(o machine) bool { return o.Address == m.Address }); i >= 0 && i != same {
			return cli.Failf("%s: %s and %s have the same address, %s: each machine runs one agent", flag, c.Machines[i].Name, m.Name, m.Address)
		}
		switch {
		case same < 0:
			c.Machines = append(c.Machines, m)
		case c.Machines[same].added:
			return cli.Failf("%s: two machines have the name %s: give them names, NAME=HOST", flag, m.Name)
		case c.Machines[same].Server != server:
			return cli.Failf("%s: the cluster has a machine %s with the other role: give another name, NAME=%s", flag, m.Name, m.Host)
		default:
			c.Machines[same] = m
		}
	}
	if len(c.Machines) > 1 {
		for _, m := range c.Machines {
			if m.Address.IsLoopback() {
				return cli.Failf("%s has the address %s, at which other machines cannot reach it: give its address in their network. `ctl demo` starts a cluster on this machine", m.Name, m.Address)
			}
		}
	}
	return nil
}

// freeName returns the first unused name of a role, such as server1.
func (c *cluster) freeName(server bool) string {
	role := certgen.Client
	if server {
		role = certgen.Server
	}
	for n := 1; ; n++ {
		name := fmt.Sprint(role, n)
		if !slices.ContainsFunc(c.Machines, func(m machine) bool { return m.Name == name }) {
			return name
		}
	}
}

// parseMachine parses [NAME=][USER@]HOST. The name is "" if HOST is an IP address and has none.
func parseMachine(ctx context.Context, entry string) (m machine, err error) {
	name, host, named := strings.Cut(entry, "=")
	if !named {
		name, host = "", entry
	}
	if !hostName().MatchString(host) {
		return m, fmt.Errorf("%q is not a machine: write [NAME=][USER@]HOST, with an IP address or a host name", entry)
	}
	m.Host = host
	_, at, hasUser := strings.Cut(host, "@")
	if !hasUser {
		at = host
	}
	if m.Address, err = netip.ParseAddr(at); err != nil {
		if m.Address, err = lookUp(ctx, at); err != nil {
			return m, err
		}
		if !named {
			name, _, _ = strings.Cut(strings.ToLower(at), ".")
		}
	}
	if m.Address = m.Address.Unmap(); m.Address.IsUnspecified() || m.Address.IsMulticast() {
		return m, fmt.Errorf("%s is not the address of a machine", m.Address)
	}
	if (named || name != "") && !machineName().MatchString(name) {
		return m, fmt.Errorf("%q cannot be the name of a machine: write NAME=%s, with a name of lower-case letters, digits and -", name, host)
	}
	m.Name = name
	return m, nil
}

// lookUp returns the address of a host that other machines use, IPv4 if it has one.
func lookUp(ctx context.Context, host string) (netip.Addr, error) {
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
