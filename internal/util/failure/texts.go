package failure

// Error messages that HTTP API clients match on. They must not change. Source: the public HTTP API.
const (
	TextNoLeader            = "No cluster leader"
	TextNoServers           = "No known Consul servers"
	TextNoPath              = "No path to datacenter"
	TextNoRemoteServer      = "Remote DC has no server currently reachable"
	TextMissingKey          = "Missing key name"
	TextMissingService      = "Missing service name"
	TextMissingNode         = "Missing node name"
	TextMissingSession      = "Missing session"
	TextInvalidIndex        = "Invalid index"
	TextInvalidWait         = "Invalid wait time"
	TextInvalidPath         = "Invalid URL path: not a recognized HTTP API endpoint"
	TextPermissionDenied    = "Permission denied"
	TextACLDisabled         = "ACL support disabled"
	TextCoordinatesDisabled = "Coordinate support disabled"
	TextACLNotFound         = "ACL not found"
	TextNotBootstrapped     = "ACL system must be bootstrapped before making any requests that require authorization"
	TextBlockedEndpoint     = "Endpoint is blocked by agent configuration"
	TextRestricted          = "Access is restricted"
	TextStaleConsistent     = "Cannot specify ?stale with ?consistent, conflicting semantics."
	TextCachedConsistent    = "Cannot specify ?cached with ?consistent, conflicting semantics."
)
