package source

import (
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// Top is the section for the heaviest callers of the datacenter.
type Top struct {
	Status
	// Sample is the latest response for Interest.TopBy. Its By is "" until there is one.
	Sample api.Top
	// Limits are the rate limits, unless LimitsError says why they could not be read.
	Limits      []api.Limit
	LimitsError string
}

// TopUnsupported is the error message for an agent that does not have [api.TopPath].
const TopUnsupported = "the agent or its servers do not count requests; upgrade them to a version that has `ctl top`"

// SetLimit limits a token or node to Rate requests per second until TTL has passed. Each of the servers' warnings is an
// additional line in the result's text.
type SetLimit struct {
	Target api.LimitTarget
	Rate   float64
	TTL    time.Duration
}

// LiftLimit removes the rate limit on a token or node.
type LiftLimit struct{ Target api.LimitTarget }

// FormatLimitRate formats the rate of a limit without rounding.
func FormatLimitRate(rate float64) string { return strconv.FormatFloat(rate, 'f', -1, 64) }

func formatTargetFlag(t api.LimitTarget) string {
	return joinNonEmpty(formatFlag("accessor-id", t.Token), formatFlag("node", t.Node))
}

// Command implements Action.
func (a SetLimit) Command() string {
	return joinNonEmpty("ctl limit set", formatTargetFlag(a.Target), formatFlag("rate", FormatLimitRate(a.Rate)),
		formatFlag("ttl", a.TTL.String()))
}

// Describe implements Action.
func (a SetLimit) Describe() string { return "limit " + a.Target.String() }

// Command implements Action.
func (a LiftLimit) Command() string { return "ctl limit lift " + formatTargetFlag(a.Target) }

// Describe implements Action.
func (a LiftLimit) Describe() string { return "lift the limit on " + a.Target.String() }
