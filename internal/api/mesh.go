package api

// Actions of an intention or of one of its permissions.
const (
	IntentionAllow = "allow"
	IntentionDeny  = "deny"
)

// ProxyModeTransparent is the Mode of a proxy that receives all traffic of its service.
const ProxyModeTransparent = "transparent"

// Destination types of upstreams.
const (
	UpstreamTypeService       = "service"
	UpstreamTypePreparedQuery = "prepared_query"
)
