package sessionapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	defaultLockDelay = 15 * time.Second
	maxTTL           = 24 * time.Hour
	// maxChecks limits the checks of a session, which servers search whenever a check on its node fails.
	maxChecks = 1024
)

// createSessionBody is the body of a request to create a session. All fields are optional.
type createSessionBody struct {
	Name, Node    string
	NodeChecks    optional[[]string]
	Checks        optional[[]string] // the older field for checks of any kind
	ServiceChecks []session.ServiceCheck
	LockDelay     lockDelay
	Behavior, TTL string

	// These are ignored.
	ID                       string
	CreateIndex, ModifyIndex uint64
}

// optional is a JSON field that can be missing, which differs from null.
type optional[T any] struct {
	value   T
	present bool
}

// UnmarshalJSON implements json.Unmarshaler.
func (g *optional[T]) UnmarshalJSON(b []byte) error {
	g.present = true
	return json.Unmarshal(b, &g.value)
}

// lockDelay is a duration as text or a number of nanoseconds. As in Consul, a duration below 1000 nanoseconds counts as
// that many seconds, and a value of another type as zero.
type lockDelay time.Duration

// UnmarshalJSON implements json.Unmarshaler. Null does not change the value.
func (d *lockDelay) UnmarshalJSON(b []byte) error {
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	var delay time.Duration
	var err error
	switch v := v.(type) {
	case string:
		delay, err = time.ParseDuration(v)
	case float64:
		delay = time.Duration(v)
	case nil:
		return nil
	}
	if delay < 1000 {
		delay *= time.Second
	}
	*d = lockDelay(delay)
	return err
}

// parseCreateRequest returns the session that a request describes, without an ID.
func (a *sessionAPI) parseCreateRequest(r *httpapi.Request) (*session.Session, error) {
	c := createSessionBody{Node: r.Agent, LockDelay: lockDelay(defaultLockDelay)}
	if len(r.Body) > 0 {
		if err := r.DecodeBody(&c, true); err != nil {
			return nil, err
		}
	}
	if c.Node == "" {
		return nil, failure.New(failure.Invalid, "Must provide Node")
	}
	s := &session.Session{
		Name: c.Name, Node: c.Node, LockDelay: time.Duration(c.LockDelay),
		Behavior: cmp.Or(c.Behavior, session.Release), TTL: c.TTL, ServiceChecks: c.ServiceChecks, NodeChecks: []string{api.SerfHealthCheckID},
	}
	switch {
	case c.Checks.present && len(c.Checks.value) == 0:
		// Null or an empty list opts out of serfHealth. Consul also drops the NodeChecks of the request, which leaves a
		// lock held after one of them fails.
		s.NodeChecks = append([]string{}, c.NodeChecks.value...)
	case c.NodeChecks.present:
		s.NodeChecks = c.NodeChecks.value
	}
	if len(s.NodeChecks)+len(c.Checks.value)+len(s.ServiceChecks) > maxChecks {
		return nil, failure.Newf(failure.TooLarge, "NodeChecks, Checks and ServiceChecks contain more than %d checks in total", maxChecks)
	}
	for _, id := range c.Checks.value {
		if !slices.Contains(s.NodeChecks, id) {
			s.NodeChecks = append(s.NodeChecks, id)
		}
	}
	if s.Behavior != session.Release && s.Behavior != session.Delete {
		return nil, failure.Newf(failure.Invalid, "Invalid Behavior setting '%s'", s.Behavior)
	}
	ttl, err := parseSessionTTL(s)
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "Session TTL '%s' invalid: %w", s.TTL, err)
	}
	if ttl != 0 && (ttl < a.MinTTL || ttl > maxTTL) {
		return nil, failure.Newf(failure.Invalid, "Invalid Session TTL '%d', must be between [%v=%v]", ttl, a.MinTTL, maxTTL)
	}
	return s, nil
}

// authorizeCreate fails with failure.PermissionDenied unless the token is allowed to create a session and read its
// checks, whose state the session reveals. serfHealth, the default, needs no permission of its own. It sets
// UpdatesChecks only with node:write, because such a session changes the health of the node and its services.
func (a *sessionAPI) authorizeCreate(ctx context.Context, r *httpapi.Request, s *session.Session) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return err
	}
	if !auth.Allow(authz.Session, s.Node, authz.Write) {
		return authz.DeniedError(auth, authz.Session, s.Node, authz.Write)
	}
	_, permissive := auth.(authz.Lenient) // it would record a denial for every session
	s.UpdatesChecks = permissive || auth.Allow(authz.Node, s.Node, authz.Write)
	_, err = a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(_ store.WatchSet, tx *store.Txn) (query.Result, error) {
		for id := range s.CheckIDs {
			if id == api.SerfHealthCheckID {
				continue
			}
			check, err := catalog.CheckByID(tx, s.Node, id)
			if err != nil {
				return query.Result{}, err
			}
			if !canReadCheck(auth, s.Node, check) {
				return query.Result{}, newCheckDeniedError(auth, s, id)
			}
		}
		return query.Result{}, nil
	})
	return err
}

// canReadCheck reports whether the token is allowed to read a node's check or, if check is nil, to learn that it does
// not exist.
func canReadCheck(auth authz.Authorizer, node string, check *catalog.Check) bool {
	switch {
	case check == nil:
		return auth.Allow(authz.Node, node, authz.Read) && auth.AllowPrefix(authz.Service, "", authz.Read)
	case check.ServiceID == "":
		return auth.Allow(authz.Node, node, authz.Read)
	default:
		return auth.Allow(authz.Service, check.ServiceName, authz.Read)
	}
}

// newCheckDeniedError returns the error for a check that is missing or unreadable. It depends only on the request.
func newCheckDeniedError(auth authz.Authorizer, s *session.Session, checkID string) error {
	resource, name := authz.Service, ""
	if slices.Contains(s.NodeChecks, checkID) && !auth.Allow(authz.Node, s.Node, authz.Read) {
		resource, name = authz.Node, s.Node
	}
	return fmt.Errorf("%w (required for check %q, if it exists)", authz.DeniedError(auth, resource, name, authz.Read), checkID)
}

// parseSessionTTL returns a session's TTL, or 0 if it has none.
func parseSessionTTL(s *session.Session) (time.Duration, error) {
	if s.TTL == "" {
		return 0, nil
	}
	return time.ParseDuration(s.TTL)
}
