package model

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// aclLoader loads the dashboard's own token, and all tokens, roles and policies if that token is allowed to list them.
// All methods except Readers are called under the poll.Agent's lock.
type aclLoader struct {
	status poll.StatusReporter

	lists         [3][]*source.ACLObject // indexed like aclLists; nil until read
	selfToken     *source.ACLObject      // the dashboard's token, or nil
	selfTokenRead bool                   // the request for selfToken has completed
	denied        *source.Problem        // set if the token is not allowed to list the objects
	disabled      bool
	rulesPath     string // object whose rules are visible
	rules         source.ACLRules
}

// aclLists holds the kind and API path of each list, in display order.
var aclLists = [...]struct{ kind, path string }{
	{source.Token, "/v1/acl/tokens"}, {source.Role, "/v1/acl/roles"}, {source.Policy, "/v1/acl/policies"},
}

// SetReporter sets where read results are reported.
func (s *aclLoader) SetReporter(st poll.StatusReporter) { s.status = st }

// SetInterest selects the object whose rules are visible.
func (s *aclLoader) SetInterest(in source.Interest) { s.rulesPath = in.ACL }

// Readers returns the read loops by name. Each runs until its context is canceled.
func (s *aclLoader) Readers(a *poll.Agent, in source.Interest) map[string]func(context.Context) {
	all := map[string]func(context.Context){api.SelfTokenPath: func(ctx context.Context) {
		poll.Watch(ctx, a, api.SelfTokenPath, nil, poll.MinWatchInterval, func(p *source.Problem) { s.setSelfToken(p, nil) }, func(t api.ACLObject, _ bool) {
			if t.AccessorID == "" {
				s.setSelfToken(nil, nil)
				return
			}
			s.setSelfToken(nil, t.ToRow(source.Token))
		})
	}}
	for i, l := range aclLists {
		all[l.path] = func(ctx context.Context) {
			poll.Watch(ctx, a, l.path, nil, poll.MinWatchInterval, s.handleListError, func(objects []*api.ACLObject, stale bool) {
				rows := make([]*source.ACLObject, 0, len(objects))
				for _, o := range objects {
					rows = append(rows, o.ToRow(l.kind))
				}
				slices.SortFunc(rows, func(a, b *source.ACLObject) int {
					return cmp.Or(strings.Compare(a.Title(), b.Title()), strings.Compare(a.ID, b.ID))
				})
				s.lists[i], s.denied, s.disabled = rows, nil, false
				s.reportIfComplete(stale)
			})
		}
	}
	if objectPath := in.ACL; objectPath != "" {
		all["rules of "+objectPath] = func(ctx context.Context) { s.pollRules(ctx, a, objectPath) }
	}
	return all
}

// pollRules polls the rules of an ACL object.
func (s *aclLoader) pollRules(ctx context.Context, a *poll.Agent, objectPath string) {
	for {
		policies, err := a.ReadACLRules(ctx, objectPath)
		read := func(p *source.Problem) {
			next := source.ACLRules{Of: objectPath, Policies: policies, Problem: p}
			repeated := p != nil && s.rules.Problem != nil && s.rules.Of == objectPath
			if s.rulesPath == objectPath && !repeated && !reflect.DeepEqual(next, s.rules) {
				s.rules = next
				s.status.Changed()
			}
		}
		if err != nil {
			a.HandleError(ctx, err, read)
		} else if ctx.Err() == nil {
			a.Update(func() { read(nil) })
		}
		if !poll.Sleep(ctx, poll.SlowInterval) {
			return
		}
	}
}

// setSelfToken records the dashboard's own token, or the failure to read it.
func (s *aclLoader) setSelfToken(p *source.Problem, token *source.ACLObject) {
	if s.selfTokenRead && reflect.DeepEqual(token, s.selfToken) {
		return
	}
	s.selfTokenRead, s.selfToken = true, token
	if p != nil && p.HTTP == http.StatusUnauthorized {
		s.handleListError(p)
		return
	}
	s.reportIfComplete(false)
}

// handleListError records a failed list request. It is called again for every retry that fails.
func (s *aclLoader) handleListError(p *source.Problem) {
	switch {
	case p.IsUnknownPath():
		s.status.Fail(p)
	case p.HTTP == http.StatusUnauthorized: // ACLs are disabled
		if !s.disabled {
			s.disabled, s.denied, s.lists = true, nil, [3][]*source.ACLObject{}
			s.status.Ready(false)
		}
	case p.Kind != source.Denied:
		s.disabled, s.denied = false, nil // the next response sets them again
		s.status.Fail(p)
	case s.denied == nil || s.selfToken == nil: // without a token to show, the page shows the error on every visit
		s.disabled, s.denied = false, p
		s.reportIfComplete(false)
	}
}

// reportIfComplete marks the section ready once everything the token is allowed to read has been read.
func (s *aclLoader) reportIfComplete(stale bool) {
	complete := !slices.ContainsFunc(s.lists[:], func(l []*source.ACLObject) bool { return l == nil })
	switch {
	case !s.selfTokenRead: // wait for the next response
	case s.denied != nil && s.selfToken == nil:
		s.status.Fail(s.denied)
	case s.denied != nil || complete:
		s.status.Ready(stale)
	}
}

// State returns the ACL objects for display.
func (s *aclLoader) State(st source.Status) source.ACL {
	out := source.ACL{Status: st, Off: s.disabled, Rules: s.rules}
	if s.selfToken != nil {
		out.OwnAccessorID = s.selfToken.ID
	}
	switch {
	case s.disabled:
	case s.denied != nil:
		out.MissingPermission = cmp.Or(s.denied.Rule, "acl:read")
		if s.selfToken != nil {
			out.Rows = []*source.ACLObject{s.selfToken}
		}
	default:
		out.Rows = slices.Concat(s.lists[:]...)
	}
	return out
}
