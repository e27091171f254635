package watcher

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/model"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// Do implements Feed.
func (s *Watcher) Do(ctx context.Context, a source.Action) (source.ActionResult, error) {
	s.mu.Lock()
	c, conn := s.client, s.model.Connection.Connection
	s.mu.Unlock()
	switch {
	case conn.ReadOnly:
		return source.ActionResult{Action: a}, &source.Problem{Kind: source.Rejected, Text: "cannot " + a.Describe() + ": read-only", Hint: conn.ReadOnlyReason, At: s.now()}
	case c == nil || conn.Link != source.Connected:
		return source.ActionResult{Action: a}, &source.Problem{Kind: source.Unreachable, Text: "cannot " + a.Describe() + ": not connected to an agent", At: s.now()}
	}
	if d, ok := a.(source.DeregisterService); ok {
		d.Local = d.Node == conn.Agent.Node
		a = d
	}
	began := s.now()
	s.updateModel(func(m *model.Model) { m.BeginAction(a) })
	nodeClient := func(node string) (*api.Client, error) { return s.clientForNode(c, node) }
	text, err := api.ExecuteAction(ctx, c, conn.Agent, nodeClient, a)
	out := source.ActionResult{Action: a, Text: text, Took: s.now().Sub(began)}
	s.updateModel(func(m *model.Model) { m.FinishAction(a, text, err) })
	if err != nil && ctx.Err() != nil {
		return out, ctx.Err()
	}
	return out, err
}

// ReadKeys implements Feed.
func (s *Watcher) ReadKeys(ctx context.Context, r source.KeyRange) ([]source.Key, error) {
	c, err := s.connectedClient("keys")
	if err != nil {
		return nil, err
	}
	return c.ReadKeys(ctx, r)
}

// CheckPermissions implements Feed.
func (s *Watcher) CheckPermissions(ctx context.Context, perms []source.Permission) ([]bool, error) {
	c, err := s.connectedClient("permissions")
	if err != nil {
		return nil, err
	}
	return c.CheckPermissions(ctx, perms)
}

// FindKeys implements Feed.
func (s *Watcher) FindKeys(ctx context.Context, found func(name string) bool) error {
	c, err := s.connectedClient("keys")
	if err != nil {
		return err
	}
	return c.FindKeys(ctx, found)
}

// FindChecks implements Feed.
func (s *Watcher) FindChecks(ctx context.Context, word string, found func(*source.Check) bool) error {
	c, err := s.connectedClient("checks")
	if err != nil {
		return err
	}
	return c.FindChecks(ctx, word, found)
}

// connectedClient returns the current connection's client. If there is none, the error mentions resourceForError.
func (s *Watcher) connectedClient(resourceForError string) (*api.Client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == nil || s.model.Connection.Link != source.Connected {
		return nil, &source.Problem{Kind: source.Unreachable, Text: "cannot read " + resourceForError + ": not connected to an agent", At: s.now()}
	}
	return s.client, nil
}

// QueryDNS implements Feed.
func (s *Watcher) QueryDNS(ctx context.Context, q source.DNSQuestion) (source.DNSResponse, error) {
	return api.QueryDNS(ctx, q, s.Current(), s.now)
}

// StateAt implements Feed.
func (s *Watcher) StateAt(at time.Time) *source.State { return s.recording().StateAt(at) }

// StepHistory implements Feed.
func (s *Watcher) StepHistory(from time.Time, back bool) (to time.Time, ok bool) {
	return s.recording().Step(from, back)
}

func (s *Watcher) recording() *undolog.Recording {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.model.Recording(s.now())
}
