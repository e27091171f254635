// Package auth is an agent's side of ACLs: it resolves the tokens of requests, and stores the tokens that the agent
// itself uses.
//
// [Resolver] is the only place that turns a secret into permissions. It tries, in this order: the [Grant] of the
// request, the agent's recovery token, the state of a server, and another agent (a server for a client agent, the
// primary datacenter for a secondary one).
package auth

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// PhaseFile is the file in the data directory with the last ACL phase that the agent knew. After a restart that phase
// applies until the agent reaches its cluster.
const PhaseFile = "acl-phase"

// maxCached is the number of tokens whose rules are cached. When there are more, the cache is emptied.
const maxCached = 10_000

// unknownTokenDelay is the time before an unknown token is rejected. Each one costs a request to the leader, and the
// delay slows down clients that guess tokens, or repeat a wrong one as fast as they can.
const unknownTokenDelay = 100 * time.Millisecond

// Config contains the settings of a Resolver.
type Config struct {
	// Enabled is whether the configuration enables ACLs. Then the phase is always acl.Enforcing.
	Enabled bool
	// Dir is the directory of PhaseFile; "" does not store the phase.
	Dir string
	// Node and Datacenter identify the agent. Primary is the primary datacenter; "" means Datacenter.
	Node, Datacenter, Primary string
	// Allow is the result for requests without a matching rule.
	Allow bool
	// ReplicateTokens is whether this datacenter replicates the tokens of the primary one.
	ReplicateTokens bool
	// Tokens contains the recovery token; nil if there is none.
	Tokens *Store

	// DB and Reader are the state from which a server resolves tokens; nil on a client agent.
	DB     *store.DB
	Reader endpoint.Reader
	// RecordUse, if set, is called when a token in DB is resolved, at most about once a minute for each. It must not
	// block.
	RecordUse func(accessor string, at time.Time)

	// API reaches the agents that know the tokens that this one does not.
	API *client.Client
	// TTL is the time for which their response is cached, and DownPolicy the behavior while they are unreachable.
	TTL        time.Duration
	DownPolicy string

	// Invalidate, if set, is called when the permissions of some tokens may have changed; changed selects them.
	// Whatever was read with these tokens must be dropped.
	Invalidate func(changed func(token string) bool)
	// ObserveResolve, if set, is called with the start time after each token lookup of Resolve.
	ObserveResolve func(start time.Time)
}

func (c *Config) invalidateToken(token string) {
	c.Invalidate(func(t string) bool { return t == token })
}
func (c *Config) invalidateAll() { c.Invalidate(func(string) bool { return true }) }

// Resolver implements authz.Resolver for an agent. It may be used concurrently.
type Resolver struct {
	cfg      Config
	path     string // of PhaseFile; "" if the phase is not stored
	phase    atomic.Uint32
	denials  denialLog
	recovery *subject
	state    *stateStoreTokens // nil on a client agent
	remote   *remoteTokens     // nil on a server of the primary datacenter
}

// subject is a token with its compiled rules. It is immutable.
type subject struct {
	*rules.Set
	accessor    string // "" for requests without a token
	description string
	expires     time.Time // zero for never
}

// Subject implements authz.Subject.
func (s *subject) Subject() string { return s.accessor }

// Description implements authz.Describer.
func (s *subject) Description() string { return s.description }

func (s *subject) isExpired(now time.Time) bool { return !s.expires.IsZero() && !now.Before(s.expires) }

// NewResolver returns a Resolver. It fails as Invalid if PhaseFile is corrupt.
func NewResolver(cfg Config) (*Resolver, error) {
	cfg.Primary = cmp.Or(cfg.Primary, cfg.Datacenter)
	if cfg.Invalidate == nil {
		cfg.Invalidate = func(func(string) bool) {}
	}
	r := &Resolver{cfg: cfg, recovery: &subject{
		accessor: "agent-recovery:" + cfg.Node,
		Set: rules.NewSet([]rules.Policy{{Name: "agent recovery", Rules: []rules.Rule{
			{Resource: authz.Agent, Name: cfg.Node, Level: rules.Write},
			{Resource: authz.Node, Prefix: true, Level: rules.Read},
		}}}, false),
	}}
	if cfg.DB == nil {
		r.remote = newRemoteTokens(&r.cfg, "")
	} else {
		r.state = &stateStoreTokens{cfg: &r.cfg, db: cfg.DB, reader: cfg.Reader}
		if cfg.Enabled && cfg.Primary != cfg.Datacenter {
			r.remote = newRemoteTokens(&r.cfg, cfg.Primary)
		}
	}
	if cfg.Enabled {
		r.phase.Store(uint32(acl.Enforcing))
		return r, nil
	}
	if cfg.Dir == "" {
		return r, nil
	}
	r.path = filepath.Join(cfg.Dir, PhaseFile)
	text, err := durable.Read(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	var p acl.Phase
	if err == nil {
		err = p.UnmarshalText(text)
	}
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "read the ACL phase from %s: %w; fix or remove the file", r.path, err)
	}
	r.phase.Store(uint32(p))
	return r, nil
}

// Phase returns the phase that was set last.
func (r *Resolver) Phase() acl.Phase { return acl.Phase(r.phase.Load()) }

// effectivePhase is like Phase, but a stricter phase in the state of a server applies before SetPhase is called.
// Otherwise a new server would serve the data that it has just received without ACLs.
func (r *Resolver) effectivePhase() acl.Phase {
	p := r.Phase()
	if p == acl.Enforcing || r.state == nil {
		return p
	}
	return max(p, r.state.currentPhase())
}

// Enabled reports whether ACLs are in any phase but acl.Off.
func (r *Resolver) Enabled() bool { return r.effectivePhase() != acl.Off }

// ExpireCache makes the next request with each cached token fetch its rules again. While that fails, the down policy
// applies.
func (r *Resolver) ExpireCache() {
	if r.remote != nil {
		r.remote.expireAll()
	}
}

// SetPhase sets the phase and stores it. It changes the permissions of all tokens. An error means that the phase is in
// effect but is not stored.
func (r *Resolver) SetPhase(p acl.Phase) error {
	if r.Phase() == p {
		return nil
	}
	r.ExpireCache() // permissions that were granted a moment ago count now
	r.phase.Store(uint32(p))
	r.cfg.invalidateAll()
	if p != acl.Permissive {
		r.denials.clearForClient("")
	}
	if r.path == "" {
		return nil
	}
	return durable.Write(r.path, []byte(p.String()))
}

// lookupSubject returns the subject for a secret, regardless of the phase. It fails as PermissionDenied if there is
// none.
func (r *Resolver) lookupSubject(ctx context.Context, token string) (*subject, error) {
	if g := grantFromContext(ctx, token); g != nil {
		return g.subject, g.err
	}
	if r.IsRecoveryToken(token) {
		return r.recovery, nil
	}
	switch fromState, err := r.resolvesFromStateStore(token); {
	case err != nil:
		return nil, err
	case fromState:
		return r.state.lookupSubject(ctx, token)
	default:
		return r.remote.lookupSubject(ctx, token)
	}
}

// Identify returns the AccessorID and description of the token with a secret, as far as this server knows it without a
// request to another. It returns [api.UnknownToken] for other secrets, and "" if ACLs are disabled.
func (r *Resolver) Identify(secret string) (accessorID, description string) {
	switch {
	case !r.Enabled():
		return "", ""
	case r.IsRecoveryToken(secret):
		return r.recovery.accessor, ""
	}
	tx, _ := r.cfg.DB.Read()
	if t, _, err := acl.TokenBySecret(nil, tx, secret); t != nil && err == nil {
		return t.AccessorID, t.Description
	}
	if r.remote != nil {
		r.remote.mu.Lock()
		defer r.remote.mu.Unlock()
		if e := r.remote.cached[secret]; e != nil {
			return e.accessor, e.description
		}
	}
	return api.UnknownToken, ""
}

// IsRecoveryToken reports whether token is this agent's recovery token.
func (r *Resolver) IsRecoveryToken(token string) bool {
	if token == "" || r.cfg.Tokens == nil {
		return false
	}
	return subtle.ConstantTimeCompare([]byte(token), []byte(r.cfg.Tokens.Get().AgentRecovery)) == 1
}

// resolvesFromStateStore reports whether this agent's state is authoritative for a token. In a secondary datacenter it
// is for local tokens, and for all tokens once they have been replicated.
func (r *Resolver) resolvesFromStateStore(token string) (bool, error) {
	if r.state == nil || r.remote == nil {
		return r.state != nil, nil
	}
	if r.cfg.ReplicateTokens {
		if done, err := r.state.isBootstrapped(); done || err != nil {
			return done, err
		}
	}
	return r.state.isDatacenterLocalToken(token)
}

// ResolvesInPrimary reports whether this server resolves a token in the primary datacenter rather than in its own
// state.
func (r *Resolver) ResolvesInPrimary(token string) bool {
	fromState, err := r.resolvesFromStateStore(token)
	return r.state != nil && err == nil && !fromState
}

// Resolve implements authz.Resolver. It records its decisions in the authz.Trace of ctx.
func (r *Resolver) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	return r.resolveInPhase(ctx, token, r.effectivePhase())
}

func (r *Resolver) resolveInPhase(ctx context.Context, token string, phase acl.Phase) (authz.Authorizer, error) {
	if phase == acl.Off {
		return authz.Open{}.Resolve(ctx, token)
	}
	start := time.Now()
	s, err := r.lookupSubject(ctx, token)
	if r.cfg.ObserveResolve != nil {
		r.cfg.ObserveResolve(start)
	}
	if phase == acl.Permissive && failure.Is(err, failure.PermissionDenied) {
		s = &subject{Set: rules.NewSet(nil, false), accessor: "an unknown token"}
	} else if err != nil {
		return nil, sleepIfDenied(ctx, err)
	}
	trace := authz.TraceFromContext(ctx)
	trace.RecordResolve()
	auth := &tracedAuthorizer{s, trace}
	if phase == acl.Permissive {
		from, _ := ctx.Value(clientKey{}).(string)
		return &permissiveAuthorizer{auth, trace, &r.denials, from}, nil
	}
	return auth, nil
}

// tracedAuthorizer is a subject that records in the request's trace that it has granted a permission.
type tracedAuthorizer struct {
	*subject
	trace *authz.Trace
}

// Allow implements authz.Authorizer.
func (t *tracedAuthorizer) Allow(r authz.Resource, name string, a authz.Access) bool {
	return t.trace.RecordDecision(t.Set.Allow(r, name, a))
}

// AllowPrefix implements authz.Authorizer.
func (t *tracedAuthorizer) AllowPrefix(r authz.Resource, prefix string, a authz.Access) bool {
	return t.trace.RecordDecision(t.Set.AllowPrefix(r, prefix, a))
}

// RequireAny implements httpapi.ACLs. It authorizes nothing, and so leaves the authz.Trace of ctx alone.
func (r *Resolver) RequireAny(ctx context.Context, token string, permissions []authz.Permission) error {
	if r.effectivePhase() != acl.Enforcing {
		return nil
	}
	s, err := r.lookupSubject(ctx, token)
	if err != nil {
		return sleepIfDenied(ctx, err)
	}
	for _, p := range permissions {
		if s.AllowAny(p.Resource, p.Access) {
			return nil
		}
	}
	return authz.DeniedError(s, permissions[0].Resource, "", permissions[0].Access)
}

// CanReadAny implements httpapi.ACLs. Like RequireAny, it authorizes nothing.
func (r *Resolver) CanReadAny(ctx context.Context, token string) bool {
	if r.effectivePhase() != acl.Enforcing {
		return true
	}
	s, err := r.lookupSubject(ctx, token)
	return err == nil && s.AllowAny("", authz.Read)
}

// sleepIfDenied returns the error of a lookup, after unknownTokenDelay if the token is unknown.
func sleepIfDenied(ctx context.Context, err error) error {
	if failure.Is(err, failure.PermissionDenied) {
		backoff.Sleep(ctx, unknownTokenDelay)
	}
	return err
}

// Strict returns a resolver that enforces rules even in the permissive phase, for operations whose effects outlast it.
func (r *Resolver) Strict() authz.Resolver { return strictResolver{r} }

type strictResolver struct{ r *Resolver }

// Resolve implements authz.Resolver.
func (s strictResolver) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	if !s.r.Enabled() {
		return s.r.resolveInPhase(ctx, token, acl.Off)
	}
	return s.r.resolveInPhase(ctx, token, acl.Enforcing)
}

// permissionsVersion identifies a token's permissions: equal values mean unchanged permissions.
type permissionsVersion struct {
	phase acl.Phase
	set   *rules.Set
}

// PermissionsVersion returns a value that changes when a token's permissions change, and fails for an unknown token. If
// fresh is true, a client agent queries a server unless it did so within the last few seconds.
func (r *Resolver) PermissionsVersion(ctx context.Context, token string, fresh bool) (any, error) {
	current := permissionsVersion{phase: r.effectivePhase()}
	if current.phase == acl.Off {
		return current, nil
	}
	if fresh {
		ctx = context.WithValue(ctx, freshKey{}, true)
	}
	s, err := r.lookupSubject(ctx, token)
	if err == nil {
		current.set = s.Set
	} else if current.phase == acl.Permissive {
		err = nil
	}
	return current, err
}

// freshKey is the context key that requests fresh permissions.
type freshKey struct{}

// RulesFor returns the rules that a token has in a datacenter, for the agents that resolve it there. Only servers may
// call it. It fails as PermissionDenied if the token does not exist, which a local token does only in its own
// datacenter, and as NoServer if the rules are unknown because the primary datacenter is unreachable.
func (r *Resolver) RulesFor(ctx context.Context, token, datacenter string) (*aclapi.Rules, error) {
	if _, err := r.Resolve(ctx, token); err != nil {
		return nil, err // unknown or expired; on success, the state is current enough to contain the token
	}
	switch fromState, err := r.resolvesFromStateStore(token); {
	case err != nil:
		return nil, err
	case fromState:
		return r.state.rulesForToken(ctx, token, cmp.Or(datacenter, r.cfg.Datacenter))
	default:
		return r.remote.rulesForToken(ctx, token)
	}
}

// TokenForRemoteDC returns the token with which a client is known in other datacenters. Local tokens do not leave
// theirs, so the client is anonymous there.
func (r *Resolver) TokenForRemoteDC(token string) string {
	if r.state == nil || token == "" {
		return token
	}
	if local, err := r.state.isDatacenterLocalToken(token); local || err != nil {
		return ""
	}
	return token
}
