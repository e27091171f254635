package api

// AnonymousAccessorID is the accessor ID of the token that is used for requests without one.
const AnonymousAccessorID = "00000000-0000-0000-0000-000000000002"

// HiddenSecret replaces a token's secret ID in responses to callers that are not allowed to see it.
const HiddenSecret = "<hidden>"

// The token that `ctl init -prometheus` provides, and its only policy. Metrics require agent:read, and service health
// requires node:read and service:read.
const (
	PrometheusTokenDescription = "Prometheus"
	PrometheusPolicyName       = "ctl-prometheus"
	PrometheusPolicyRules      = `agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
`
)
