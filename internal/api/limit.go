package api

import (
	"cmp"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// LimitsPath is the route that lists, sets and lifts the rate limits of a datacenter.
const LimitsPath = "/v1/ctl/limits"

// The bounds of rate limits.
const (
	// MaxLimits is the number of limits that a datacenter can have.
	MaxLimits = 256
	// MinLimitRate is the lowest rate other than 0, in requests per second.
	MinLimitRate = 0.01
	// MaxLimitRate is the highest rate, in requests per second.
	MaxLimitRate = 1_000_000
	// MinLimitTTL is the shortest time until a limit expires.
	MinLimitTTL = time.Second
	// MaxLimitTTL is the longest time until a limit expires.
	MaxLimitTTL = 30 * 24 * time.Hour
	// DefaultLimitTTL is the time until a limit expires if the request sets none.
	DefaultLimitTTL = time.Hour
)

// LimitTarget is the caller that a rate limit applies to. Exactly one field is set.
type LimitTarget struct {
	// Token is an AccessorID.
	Token string `json:",omitempty"`
	// Node is the name of the agent that receives the requests.
	Node string `json:",omitempty"`
}

// String returns the kind and name of the target, for messages.
func (t LimitTarget) String() string {
	if t.Token != "" {
		return "token " + t.Token
	}
	return "node " + t.Node
}

// Validate returns a BadRequest error unless exactly one field is set.
func (t LimitTarget) Validate() error {
	if (t.Token == "") == (t.Node == "") {
		return failure.New(failure.BadRequest, "specify either a token's AccessorID or a node name")
	}
	return nil
}

// LimitRequest sets a rate limit. It replaces any existing limit on the target.
type LimitRequest struct {
	LimitTarget
	// Rate is the number of requests per second that each agent accepts; 0 rejects all. It is required.
	Rate *float64
	// TTL is the time until the limit expires, such as "15m". "" means [DefaultLimitTTL].
	TTL string `json:",omitempty"`
}

// Validate returns the request's TTL, or a BadRequest error that names the invalid field.
func (r *LimitRequest) Validate() (time.Duration, error) {
	if r.Rate == nil {
		return 0, failure.New(failure.BadRequest, "missing Rate; specify the number of requests per second to allow")
	}
	ttl, err := time.ParseDuration(cmp.Or(r.TTL, DefaultLimitTTL.String()))
	if err != nil {
		return 0, failure.Newf(failure.BadRequest, "invalid TTL %.64q; specify a duration such as 15m or 24h", r.TTL)
	}
	return ttl, cmp.Or(r.LimitTarget.Validate(), CheckLimitRate("Rate", *r.Rate), CheckLimitTTL("TTL", ttl))
}

// CheckLimitRate returns a BadRequest error about the named field or flag if rate is out of bounds.
func CheckLimitRate(name string, rate float64) error {
	if rate == 0 || rate >= MinLimitRate && rate <= MaxLimitRate {
		return nil
	}
	return failure.Newf(failure.BadRequest, "invalid %s %g: must be 0, or from %g to %d requests per second", name, rate,
		MinLimitRate, MaxLimitRate)
}

// CheckLimitTTL returns a BadRequest error about the named field or flag if ttl is out of bounds.
func CheckLimitTTL(name string, ttl time.Duration) error {
	if ttl >= MinLimitTTL && ttl <= MaxLimitTTL {
		return nil
	}
	return failure.Newf(failure.BadRequest, "invalid %s %v: must be from %v to %gh", name, ttl, MinLimitTTL, MaxLimitTTL.Hours())
}

// Limit is a rate limit on one token or node.
type Limit struct {
	LimitTarget
	// Description is the token's description.
	Description string `json:",omitempty"`
	// Hidden is true if the target was removed because the request's token is not allowed to read it.
	Hidden bool `json:",omitempty"`
	// Rate is the number of requests per second that each agent accepts; 0 rejects all.
	Rate float64
	// Expires is when the limit is lifted automatically.
	Expires time.Time
	// Warnings describe side effects of the limit. Only the response to a LimitRequest has them.
	Warnings []string `json:",omitempty"`
}
