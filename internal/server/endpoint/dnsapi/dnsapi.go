// Package dnsapi serves an HTTP route that queries the agent's DNS server, for web pages, which cannot use DNS
// themselves.
//
// The query has the same permissions, limits and result as over TCP: it uses the agent's DNS token, not the client's.
// The route may be reachable by clients that cannot reach the DNS port, so the client's token needs agent:read and must
// be allowed to read whatever the DNS token could reveal.
package dnsapi

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Server answers queries; [dnsserver.Server] implements it.
type Server interface {
	// HandleQuery returns the response to a query, both in wire format, or nil if there is none.
	HandleQuery(ctx context.Context, packet []byte, client netip.Addr) []byte
}

// API contains the dependencies of the route.
type API struct {
	// Server is nil if DNS is disabled.
	Server Server
	Authz  authz.Resolver
	// DNSToken returns the token that the DNS server uses, or "" for the anonymous token. nil is the same as "".
	DNSToken func() string
	// NodeName is the agent's name in ACL rules.
	NodeName string
	// Domains are the agent's DNS domains, without a trailing dot.
	Domains []string
	// Address is where the DNS server listens, such as 127.0.0.1:8600, for clients on the agent's host.
	Address string
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/ctl/dns", Where: httpapi.Local, Handle: a.handleDNSProbe},
		{Method: http.MethodGet, Pattern: "/v1/ctl/dns/hidden", Where: httpapi.Local, Handle: a.handleExplainHiddenNodes},
	}
}

// handleExplainHiddenNodes returns, for each ?node= on which the DNS token cannot read ?service=, the reason. It reads
// no catalog data, so the client needs only read permission for these names; other nodes are omitted.
func (a *API) handleExplainHiddenNodes(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	client, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	token := ""
	if a.DNSToken != nil {
		token = a.DNSToken()
	}
	server, err := a.Authz.Resolve(authz.WithTrace(ctx, nil), token)
	if err != nil && !failure.Is(err, failure.PermissionDenied) {
		return nil, err
	}
	service, reasons := r.Query.Get("service"), map[string]string{}
	for _, node := range r.Query["node"] {
		switch {
		case !client.Allow(authz.Service, service, authz.Read) || !client.Allow(authz.Node, node, authz.Read):
		case err != nil:
			reasons[node] = "does not exist"
		case !server.Allow(authz.Service, service, authz.Read):
			reasons[node] = "lacks service:read"
		case !server.Allow(authz.Node, node, authz.Read):
			reasons[node] = "lacks node:read"
		}
	}
	return &httpapi.Response{Body: reasons}, nil
}

// authorizeDNSProbe requires agent:read and, if the server has permissions that the client cannot use itself, read
// permission for all services and nodes.
func (a *API) authorizeDNSProbe(ctx context.Context, token string) error {
	if err := authz.Require(ctx, a.Authz, token, authz.Agent, a.NodeName, authz.Read); err != nil {
		return err
	}
	if a.DNSToken == nil || a.DNSToken() == "" || a.DNSToken() == token {
		return nil
	}
	for _, r := range []authz.Resource{authz.Service, authz.Node} {
		if err := authz.RequirePrefix(ctx, a.Authz, token, r, "", authz.Read); err != nil {
			return fmt.Errorf("%w; because this query runs with the agent's DNS token, your own token must have read access to %s_prefix \"\"", err, r)
		}
	}
	return nil
}

// queryResponse is the response body.
type queryResponse struct {
	Name, Type string
	// Server is the address of the DNS server.
	Server string
	// Domains are the agent's DNS domains.
	Domains []string
	// Code is the response code, such as NOERROR or NXDOMAIN.
	Code string
	// Seconds is the duration of the query, and Size the length of the DNS response in bytes.
	Seconds                        float64
	Size                           int
	Answers, Authority, Additional []record
}

type record struct {
	Name, Type string
	// TTL is in seconds.
	TTL uint32
	// Data is the record data in zone file format.
	Data string
}

// defaultTypes are queried in order until one has an answer, if the client specifies no type.
var defaultTypes = []uint16{dns.TypeSRV, dns.TypeA, dns.TypeAAAA}

func (a *API) handleDNSProbe(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.authorizeDNSProbe(ctx, r.Options.Token); err != nil {
		return nil, err
	}
	if a.Server == nil {
		return nil, failure.New(failure.NotFound, "DNS is disabled on this agent; set ports.dns to enable it")
	}
	name := r.Query.Get("name")
	if _, ok := dns.IsDomainName(name); !ok || name == "" {
		return nil, failure.Newf(failure.BadRequest, "name=%s is not a valid DNS name, such as web.service.%s", name, a.Domains[0])
	}
	types := defaultTypes
	if text := r.Query.Get("type"); text != "" {
		t, ok := dns.StringToType[strings.ToUpper(text)]
		if !ok {
			return nil, failure.Newf(failure.BadRequest, "type=%s is not a valid record type, such as A, AAAA, SRV, TXT or ANY", text)
		}
		types = []uint16{t}
	}
	client, _ := netip.ParseAddrPort(r.RemoteAddr)
	var found *queryResponse
	for _, t := range types {
		var err error
		if found, err = a.queryLocalDNSServer(ctx, name, t, client.Addr().Unmap()); err != nil {
			return nil, err
		}
		if len(found.Answers) > 0 {
			break
		}
	}
	return &httpapi.Response{Body: found}, nil
}

func (a *API) queryLocalDNSServer(ctx context.Context, name string, qtype uint16, client netip.Addr) (*queryResponse, error) {
	m := new(dns.Msg).SetQuestion(dns.Fqdn(name), qtype)
	m.Id = uint16(rand.Uint32())
	packet, err := m.Pack()
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "name=%s is not a valid DNS name: %w", name, err)
	}
	start := time.Now()
	response := a.Server.HandleQuery(ctx, packet, client)
	took := time.Since(start)
	var in dns.Msg
	if response == nil {
		return nil, failure.Newf(failure.Unavailable, "the DNS server did not answer the query for %s", name)
	}
	if err := in.Unpack(response); err != nil {
		return nil, failure.Newf(failure.Internal, "decode the DNS response for %s: %w", name, err)
	}
	return &queryResponse{
		Name: name, Type: dns.TypeToString[qtype], Server: a.Address, Domains: a.Domains,
		Code: dns.RcodeToString[in.Rcode], Seconds: took.Seconds(), Size: len(response),
		Answers: convertRecords(in.Answer), Authority: convertRecords(in.Ns), Additional: convertRecords(in.Extra),
	}, nil
}

func convertRecords(rrs []dns.RR) []record {
	out := []record{}
	for _, rr := range rrs {
		h := rr.Header()
		if h.Rrtype != dns.TypeOPT {
			out = append(out, record{Name: h.Name, Type: dns.TypeToString[h.Rrtype], TTL: h.Ttl, Data: strings.TrimPrefix(rr.String(), h.String())})
		}
	}
	return out
}
