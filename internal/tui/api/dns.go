package api

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

const dnsTimeout = 3 * time.Second

// QueryDNS sends a DNS query over UDP, and again over TCP if the response is truncated. It matches the records to the
// instances in st.
func QueryDNS(ctx context.Context, q source.DNSQuestion, st *source.State, now func() time.Time) (source.DNSResponse, error) {
	q.Server = cmp.Or(q.Server, st.Connection.Agent.DNS)
	if q.Server == "" {
		return source.DNSResponse{Question: q}, &source.Problem{Kind: source.Rejected, Text: "the agent did not report its DNS address", Hint: "specify a server as @host:port", At: now()}
	}
	if _, _, err := net.SplitHostPort(q.Server); err != nil {
		q.Server = net.JoinHostPort(q.Server, "53")
	}
	if _, ok := dns.IsDomainName(q.Name); !ok || q.Name == "" {
		return source.DNSResponse{Question: q}, &source.Problem{Kind: source.Rejected, Text: fmt.Sprintf("%q is not a valid DNS name", q.Name), At: now()}
	}
	types := []uint16{dns.TypeSRV, dns.TypeA, dns.TypeAAAA}
	if q.Type != "" {
		t, ok := dns.StringToType[strings.ToUpper(q.Type)]
		if !ok {
			return source.DNSResponse{Question: q}, &source.Problem{Kind: source.Rejected, Text: fmt.Sprintf("unknown record type %q", q.Type), Hint: "use a type such as A, AAAA, SRV, TXT or ANY", At: now()}
		}
		types = []uint16{t}
	}
	var a source.DNSResponse
	for _, t := range types {
		var err error
		if a, err = exchangeDNS(ctx, q, t, st, now); err != nil || len(a.Answers) > 0 {
			return a, err
		}
	}
	return a, nil
}

func exchangeDNS(ctx context.Context, q source.DNSQuestion, recordType uint16, st *source.State, now func() time.Time) (source.DNSResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	q.Type = dns.TypeToString[recordType]
	m := new(dns.Msg).SetQuestion(dns.Fqdn(q.Name), recordType)
	m.SetEdns0(4096, false)
	a := source.DNSResponse{Question: q, Server: q.Server}
	start := now()
	in, _, err := (&dns.Client{Net: "udp", Timeout: dnsTimeout}).ExchangeContext(ctx, m, q.Server)
	if err == nil && in.Truncated {
		a.Truncated = true
		in, _, err = (&dns.Client{Net: "tcp", Timeout: dnsTimeout}).ExchangeContext(ctx, m, q.Server)
	}
	a.Took = now().Sub(start)
	if err != nil {
		return a, &source.Problem{Kind: source.Unreachable, Text: fmt.Sprintf("no response from the DNS server at %s: %v", q.Server, err), Hint: "check that ports.dns is enabled and UDP traffic is allowed", At: now()}
	}
	a.Code, a.Size = dns.RcodeToString[in.Rcode], in.Len()
	a.Answers, a.Extra, a.Authority = convertDNSRecords(in.Answer, st), convertDNSRecords(in.Extra, st), convertDNSRecords(in.Ns, st)
	return a, nil
}

func convertDNSRecords(rrs []dns.RR, st *source.State) []source.DNSRecord {
	var out []source.DNSRecord
	for _, rr := range rrs {
		h := rr.Header()
		if h.Rrtype == dns.TypeOPT {
			continue
		}
		r := source.DNSRecord{
			Name: h.Name, Type: dns.TypeToString[h.Rrtype], TTL: time.Duration(h.Ttl) * time.Second,
			Data: strings.TrimPrefix(rr.String(), h.String()),
		}
		r.Instance = instanceForRecord(rr, st)
		out = append(out, r)
	}
	return out
}

// instanceForRecord returns the visible instance to which a record belongs, or "".
func instanceForRecord(rr dns.RR, st *source.State) string {
	var match func(i *source.Instance) bool
	switch rr := rr.(type) {
	case *dns.A:
		match = func(i *source.Instance) bool { return i.Address == rr.A.String() }
	case *dns.AAAA:
		match = func(i *source.Instance) bool { return i.Address == rr.AAAA.String() }
	case *dns.SRV:
		match = func(i *source.Instance) bool {
			return i.Port == int(rr.Port) && strings.HasPrefix(strings.ToLower(rr.Target), strings.ToLower(i.Node)+".")
		}
	default:
		return ""
	}
	for _, rows := range [][]*source.Instance{st.Service.Rows, st.Node.Services} {
		if i := slices.IndexFunc(rows, match); i >= 0 {
			return rows[i].Node + "/" + rows[i].ID
		}
	}
	return ""
}
