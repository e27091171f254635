package intention

// Paths of the routes at which agents and proxies read what decides about calls. The name of a service follows. Like the
// certificate of the service, the responses are for tokens that may write it.
const (
	// RulesPath leads to the Rules for calls to the service.
	RulesPath = "/v1/ctl/intentions/"
	// CallablePath leads to the services that the service may call, by virtual address. Transparent proxies read them.
	CallablePath = "/v1/ctl/callable/"
)
