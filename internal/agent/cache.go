package agent

import (
	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/config"
)

// initCaches builds the cache of query results and the store of the local services' certificates.
func (a *Agent) initCaches(rt *config.Runtime) error {
	a.cache = cache.New(cache.Config{
		Subscribe:        a.ref.subscribe,
		TranslateOutside: addressTranslationDatacenter(rt),
		RetryTimeout:     rt.Performance.RPCHoldTimeout,
		Await:            a.ref.awaitServer,
		Token:            a.tokens.DNSToken,
		API:              client.New(a.apiWithCallerToken()),
		Datacenter:       rt.Datacenter,
		Logger:           a.componentLogger("agent.views"),
		DefaultWait:      rt.DefaultQueryTime,
		MaxWait:          rt.MaxQueryTime,
	})
	a.leafCerts = leafcert.New(leafcert.Config{
		API:        client.New(a.apiWithCallerToken()),
		Datacenter: rt.Datacenter,
		Nodes:      a.lan.Size,
		Logger:     a.componentLogger("agent.certificates"),
	})
	return nil
}
