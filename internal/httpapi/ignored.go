package httpapi

import "strings"

// optionSet is a set of the options that the engine parses.
type optionSet uint8

const (
	namespaceOption optionSet = 1 << iota
	partitionOption
	datacenterOption
	consistencyOptions // stale, consistent, max_stale and cached
	cacheControlOption
	blockingOptions // index and wait

	tenancyOptions = namespaceOption | partitionOption
	readOptions    = consistencyOptions | cacheControlOption | blockingOptions
)

// ignoredOptions lists, by the start of their patterns, the routes on which Consul does not read some options. Clients
// send their defaults with every request, so these routes must accept any value.
var ignoredOptions = []struct {
	prefix  string
	options optionSet
}{
	{"/v1/acl/logout", tenancyOptions},
	{"/v1/acl/replication", tenancyOptions},
	{"/v1/acl/token/self", tenancyOptions},
	{"/v1/agent/checks", readOptions},
	{"/v1/agent/connect/ca/roots", tenancyOptions},
	{"/v1/agent/health/", readOptions},
	{"/v1/agent/maintenance", tenancyOptions},
	{"/v1/agent/members", readOptions},
	{"/v1/agent/metrics", tenancyOptions | readOptions},
	{"/v1/agent/self", tenancyOptions | readOptions},
	{"/v1/agent/service/{", consistencyOptions | cacheControlOption},
	{"/v1/agent/services", readOptions},
	{"/v1/agent/version", tenancyOptions | readOptions},
	{"/v1/catalog/datacenters", tenancyOptions | datacenterOption | blockingOptions},
	{"/v1/connect/ca/", tenancyOptions},
	{"/v1/coordinate/datacenters", tenancyOptions | datacenterOption | readOptions},
	{"/v1/event/", tenancyOptions | consistencyOptions | cacheControlOption},
	{"/v1/operator/autopilot/", tenancyOptions},
	{"/v1/operator/raft/", tenancyOptions},
	{"/v1/query", tenancyOptions},
	{"/v1/status/", tenancyOptions},
	{"/v1/txn", tenancyOptions | consistencyOptions}, // see Request.ValidateReadOptions
}

// ignores reports whether the route ignores an option. Call it only for a request that has the option.
func (r *Route) ignores(option optionSet) bool {
	for _, ignored := range ignoredOptions {
		if ignored.options&option != 0 && strings.HasPrefix(r.Pattern, ignored.prefix) {
			return true
		}
	}
	return option == namespaceOption && r.Unscoped
}
