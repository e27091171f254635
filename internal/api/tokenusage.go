package api

import "time"

// TokenUsagePath is the route that reports when tokens were last used.
const TokenUsagePath = "/v1/ctl/acl/token-usage"

// TokenUsage reports when tokens were last used.
type TokenUsage struct {
	// Tokens contains the usage by AccessorID.
	Tokens map[string]TokenUse
	// MissingDatacenters did not respond or run an older version. Global tokens may be in use there.
	MissingDatacenters []string `json:",omitempty"`
}

// TokenUse reports when a token was last used, in any datacenter.
type TokenUse struct {
	// LastUsed is the last recorded use, if there is one. It is updated at most once an hour.
	LastUsed time.Time `json:",omitzero"`
	// Complete is false if the token may have been used more than about an hour after LastUsed, or without any record:
	// before tracking began, before a snapshot restore, or in a missing datacenter.
	Complete bool
	// UnusedSince is a time after which the token has not been used so far. It can be in the future, and is absent if no
	// such time is known.
	UnusedSince time.Time `json:",omitzero"`
}
