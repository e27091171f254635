package agent

import (
	"github.com/ctl-sh/ctl/internal/agent/dnsserver"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/config"
)

// initDNSServer builds the DNS server, unless it is disabled.
func (a *Agent) initDNSServer(rt *config.Runtime) (err error) {
	if len(rt.DNS) == 0 {
		return nil
	}
	a.dns, err = dnsserver.New(dnsserver.Config{
		Listeners:    a.ports.dnsTCP,
		Packets:      a.ports.dnsUDP,
		Lookup:       a.cache,
		Domain:       rt.Domain,
		AltDomain:    rt.AltDomain,
		Datacenter:   rt.Datacenter,
		TranslateWAN: rt.TranslateWANAddrs,
		Settings:     dnsSettings(rt),
		Logger:       a.componentLogger("agent.dns"),
		Count: func(client, service string, u api.Usage) {
			a.usage.Count(api.UsageKey{
				Node:    rt.NodeName,
				Address: client,
				Route:   api.DNSRoute,
				Service: service,
			}, u)
		},
		Metrics: dnsserver.Metrics{
			Domain:  a.metrics.Sample("dns.domain_query"),
			Reverse: a.metrics.Sample("dns.ptr_query"),
			ByType: func(qtype string) dnsserver.Counter {
				return a.metrics.Counter("dns.query", metrics.Label{Name: "type", Value: qtype})
			},
		},
	})
	return err
}

// dnsSettings returns the settings that a reload can change.
func dnsSettings(rt *config.Runtime) dnsserver.Settings {
	d := rt.Config.DNS
	s := dnsserver.Settings{
		AllowStale:         d.AllowStale,
		MaxStale:           d.MaxStale,
		NodeTTL:            d.NodeTTL,
		EnableTruncate:     d.EnableTruncate,
		OnlyPassing:        d.OnlyPassing,
		DisableCompression: d.DisableCompression,
		UDPAnswerLimit:     d.UDPAnswerLimit,
		ARecordLimit:       d.ARecordLimit,
		NodeMetaTXT:        d.EnableAdditionalNodeMetaTXT,
		Recursors:          rt.Recursors,
		RandomRecursors:    d.RecursorStrategy == "random",
		RecursorTimeout:    d.RecursorTimeout,
		SOA: dnsserver.SOA{
			Refresh: uint32(d.SOA.Refresh),
			Retry:   uint32(d.SOA.Retry),
			Expire:  uint32(d.SOA.Expire),
			MinTTL:  uint32(d.SOA.MinTTL),
		},
	}
	s.ServiceTTL, _ = d.ParseServiceTTLs() // invalid TTLs were rejected when the configuration was loaded
	return s
}
