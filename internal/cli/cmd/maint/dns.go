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

// dnsService is a service with its instances on one node, as SRV records name them.
type dnsService struct {
	name, datacenter string
	targets          []dnsTarget
}

// dnsTarget is the beginning of the target of an SRV record, in lower case, and its port.
type dnsTarget struct {
	host string
	port int
}

// targetOf returns the target of an instance: its node or, if it has an address of its own, that.
func targetOf(e *api.ServiceEntry) dnsTarget {
	host := e.Node.Node + ".node."
	if e.Service.Address != "" {
		host = e.Service.Address + "."
		if ip, err := netip.ParseAddr(e.Service.Address); err == nil {
			host = hex.EncodeToString(ip.AsSlice()) + ".addr."
		}
	}
	return dnsTarget{strings.ToLower(host), e.Service.Port}
}

// awaitDNS waits until the DNS server of the agent returns none of the services' targets. If it still
// does after the timeout, the name of that service is returned. An error means that the server cannot
// be queried.
func (d *drain) awaitDNS(ctx context.Context, agent *agentconn.Agent, services []dnsService) (remaining string, err error) {
	if agent.DNSPort <= 0 {
		return "", cli.Failf("agent %s has no DNS server", agent.Node)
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
	end := time.Now().Add(d.timeout)
	for _, s := range services {
		for ; ; backoff.Sleep(ctx, pollTime) {
			_, records, err := resolver.LookupSRV(ctx, "", "", s.name+".service."+s.datacenter+"."+domain+".")
			if missing, ok := errors.AsType[*net.DNSError](err); ok && missing.IsNotFound {
				break
			}
			if err != nil {
				return "", err
			}
			if !slices.ContainsFunc(records, s.contains) {
				break
			}
			if time.Now().After(end) {
				return s.name, nil
			}
		}
	}
	return "", nil
}

func (s *dnsService) contains(r *net.SRV) bool {
	return slices.ContainsFunc(s.targets, func(t dnsTarget) bool {
		return int(r.Port) == t.port && strings.HasPrefix(strings.ToLower(r.Target), t.host)
	})
}
