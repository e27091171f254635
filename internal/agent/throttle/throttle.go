// Package throttle enforces the rate limits that operators set on single tokens and nodes. Every agent has one token
// bucket for each limit; package httpapi decides which requests are charged.
//
// Source: docs/decisions/0082-limit-callers-on-every-agent.md.
package throttle

import (
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/limitapi"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
)

// blockedRetryAfter is when a caller with a rate of 0 should try again, because the limit may be lifted early.
const blockedRetryAfter = 30 * time.Second

// Limiter holds an agent's buckets. Create it with New, and keep it current with [Limiter.WatchState] or
// [Limiter.WatchServers]. It is safe for concurrent use.
type Limiter struct {
	log     *slog.Logger
	buckets atomic.Pointer[bucketSet] // nil if there are no limits
}

// bucketSet is immutable.
type bucketSet struct {
	tokens  map[string]bucket // by digest
	nodes   map[string]bucket // by name, in lower case
	expires time.Time         // of the last limit; Charge then drops the set
}

type bucket struct {
	*rate.Limiter
	expires time.Time
}

// New returns a Limiter without limits.
func New(log *slog.Logger) *Limiter { return &Limiter{log: log} }

// setRules replaces the limits. A limit whose rate is unchanged keeps its bucket, so its caller gets no new burst.
func (l *Limiter) setRules(rules []limitapi.Rule) {
	old, now := l.buckets.Load(), time.Now()
	if old == nil {
		if len(rules) == 0 {
			return
		}
		old = &bucketSet{}
	}
	next := &bucketSet{tokens: map[string]bucket{}, nodes: map[string]bucket{}}
	for _, r := range rules {
		key, from, to := r.Digest, old.tokens, next.tokens
		if r.Node != "" {
			key, from, to = strings.ToLower(r.Node), old.nodes, next.nodes
		}
		b := bucket{from[key].Limiter, now.Add(r.TTL)}
		if b.Limiter == nil || b.Limit() != rate.Limit(r.Rate) {
			b.Limiter = rate.NewLimiter(rate.Limit(r.Rate), int(math.Ceil(r.Rate)))
		}
		if to[key] = b; b.expires.After(next.expires) {
			next.expires = b.expires
		}
	}
	l.buckets.Store(next)
	l.log.Info("updated the rate limits on callers", "tokens", len(next.tokens), "nodes", len(next.nodes))
}

// Charge implements httpapi.Config.Charge.
func (l *Limiter) Charge(token, node string) *httpapi.Excess {
	set := l.buckets.Load()
	if set == nil {
		return nil
	}
	now := time.Now()
	if !now.Before(set.expires) {
		l.buckets.CompareAndSwap(set, nil)
		return nil
	}
	// The token comes first, so that its rejected requests do not use up the rate of its node.
	if len(set.tokens) > 0 {
		if excess := set.tokens[ratelimit.Digest(token)].take(now, "token"); excess != nil {
			return excess
		}
	}
	return set.nodes[strings.ToLower(node)].take(now, "node")
}

// take charges one request to b, which may be zero.
func (b bucket) take(now time.Time, kind string) *httpapi.Excess {
	if !now.Before(b.expires) || b.AllowN(now, 1) {
		return nil
	}
	left, wait, perSecond := b.expires.Sub(now), blockedRetryAfter, float64(b.Limit())
	if perSecond > 0 {
		wait = time.Duration((1 - b.TokensAt(now)) / perSecond * float64(time.Second))
	}
	return &httpapi.Excess{
		RetryAfter: min(wait, left),
		Text: fmt.Sprintf("rate limit exceeded: an operator has limited this %s to %g requests per second for another %v; "+
			"see `ctl limit list`", kind, perSecond, max(left.Round(time.Second), time.Second)),
	}
}
