package maint

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

// dnsService is a service and the SRV targets of its instances on one node.
type dnsService struct {
	name, datacenter string
	targets          []dnsTarget
}

// dnsTarget is the lowercase prefix of an SRV record's target, and its port.
type dnsTarget struct {
	host string
	port int
}

// srvTargetFor returns an instance's SRV target: its own address if it has one, otherwise its node.
func srvTargetFor(e *api.ServiceEntry) dnsTarget {
	host := e.Node.Node + ".node."
	if e.Service.Address != "" {
		host = e.Service.Address + "."
		if ip, err := netip.ParseAddr(e.Service.Address); err == nil {
			host = hex.EncodeToString(ip.AsSlice()) + ".addr."
		}
	}
	return dnsTarget{strings.ToLower(host), e.Service.Port}
}

// waitForDNSRemoval waits until the agent's DNS server returns none of the services' targets. On timeout it returns the
// name of a service that is still listed. An error means that the server cannot be queried.
func (d *drainOptions) waitForDNSRemoval(ctx context.Context, agent *agentconn.Agent, services []dnsService) (stillListedService string, err error) {
	if agent.DNSPort <= 0 {
		return "", cli.Failf("DNS is disabled on agent %s", agent.Node)
	}
	host := "127.0.0.1"
	if u, err := url.Parse(agent.Address); err == nil && u.Hostname() != "" {
		host = u.Hostname()
	}
	server := net.JoinHostPort(host, strconv.Itoa(agent.DNSPort))
	// Over UDP a response contains only some of the instances.
	resolver := &net.Resolver{PreferGo: true, StrictErrors: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", server)
	}}
	domain := strings.TrimSuffix(cmp.Or(agent.DNSDomain, "consul"), ".")
	deadline := time.Now().Add(d.timeout)
	for _, s := range services {
		for ; ; backoff.Sleep(ctx, pollInterval) {
			_, records, err := resolver.LookupSRV(ctx, "", "", s.name+".service."+s.datacenter+"."+domain+".")
			if missing, ok := errors.AsType[*net.DNSError](err); ok && missing.IsNotFound {
				break
			}
			if err != nil {
				return "", err
			}
			if !slices.ContainsFunc(records, s.hasTarget) {
				break
			}
			if time.Now().After(deadline) {
				return s.name, nil
			}
		}
	}
	return "", nil
}

func (s *dnsService) hasTarget(r *net.SRV) bool {
	return slices.ContainsFunc(s.targets, func(t dnsTarget) bool {
		return int(r.Port) == t.port && strings.HasPrefix(strings.ToLower(r.Target), t.host)
	})
}
