package intention

// Paths of the routes from which agents and proxies read intentions. A service name is appended. Like the service's
// certificate, they require write permission on the service.
const (
	// RulesPath serves the Rules for traffic to the service.
	RulesPath = "/v1/ctl/intentions/"
	// CallablePath serves the upstreams that the service is allowed to reach, by virtual IP. Transparent proxies read
	// them.
	CallablePath = "/v1/ctl/callable/"
)
