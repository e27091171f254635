// Package migrate moves the state of an old cluster, of Consul or of ctl, to a new one.
//
// It copies keys, access control with the secrets of tokens, configuration entries, prepared queries and external nodes. It
// can then repeat each change of the old cluster, and register the services of each cluster in the other one, so that
// clients find all instances while agents move one by one.
//
// Rules: the old cluster determines the state until the move ends, but objects that a client has changed in the new cluster
// are left as they are. A journal in the new cluster records the copies, so that an interrupted migration continues. The old
// cluster is only read, except that it receives the copies of services.
package migrate

import (
	"context"
	"fmt"
	"sync"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// Actions of events.
const (
	Create = "create"
	Update = "update"
	Delete = "delete"
	// Leave is an object that is not copied, because it cannot be or because the new cluster has another one.
	Leave = "leave"
	// Fail is a change that the new cluster has refused. The next pass tries it again.
	Fail = "fail"
	// Retry is a pass of Follow that has failed and is repeated, and Recover its success. Only Reason is set.
	Retry   = "retry"
	Recover = "recover"
)

// Event is a change, or the reason why there is none.
type Event struct {
	Action string
	Kind   string `json:",omitempty"`
	Name   string `json:",omitempty"`
	Reason string `json:",omitempty"`
}

// Config contains the two clusters and the settings of a Migration.
type Config struct {
	// From is the old cluster. Its token must permit to read everything, and to write ACLs, which shows secrets.
	From manifest.Agent
	// To is the new cluster, with a management token.
	To manifest.Agent
	// Overwrite makes the first pass replace objects that differ, even if they were changed in the new cluster.
	Overwrite bool
	// Report receives the events, one call at a time.
	Report func(Event)
}

// Migration copies the state of a cluster. Its methods must not be called concurrently.
type Migration struct {
	Config
	journal       *journal
	keys, objects *part
	health        health
	// additive is true if objects that the old cluster lacks are never deleted in the new one. A snapshot can be older than an
	// earlier copy, or from another cluster.
	additive bool

	passing  sync.Mutex        // held while a part is compared and copied; guards the fields above
	reported map[string]string // the last reason by object, so that it is reported once; guarded by passing

	reporting sync.Mutex // held during calls of Report
}

// New returns a Migration. It continues an earlier one to the same cluster.
func New(ctx context.Context, c Config) (*Migration, error) {
	_, additive := c.From.(*Snapshot)
	if !additive {
		c.From = patient{c.From}
	}
	c.From = complete{c.From}
	c.To = patient{c.To}
	source, err := serverIDs(ctx, c.From)
	if err != nil {
		return nil, fmt.Errorf("read the servers of the old cluster: %w", err)
	}
	j := &journal{to: c.To, source: source}
	return &Migration{
		Config:   c,
		journal:  j,
		keys:     &part{list: listKeys, read: readKeys},
		objects:  &part{list: listObjects},
		health:   health{from: c.From, to: c.To},
		additive: additive,
		reported: map[string]string{},
	}, j.read(ctx)
}

// parts returns the parts in the order in which they are copied.
func (m *Migration) parts() []*part { return []*part{m.objects, m.keys} }

// Plan compares the clusters and returns the changes that Copy would make. It reports the objects that it would leave.
func (m *Migration) Plan(ctx context.Context) ([]manifest.Change, error) {
	var all []manifest.Change
	for _, p := range m.parts() {
		c, err := m.compare(ctx, p)
		if err != nil {
			return nil, err
		}
		all = append(all, c.changes...)
	}
	return all, nil
}

// Copy makes the new cluster equal to the old one. Refused objects do not prevent the others. Another process that copies to
// the same cluster stops.
func (m *Migration) Copy(ctx context.Context) error {
	if err := m.journal.take(ctx); err != nil {
		return err
	}
	for _, p := range m.parts() {
		if err := m.pass(ctx, p); err != nil {
			return err
		}
	}
	return m.health.copy(ctx)
}

func (m *Migration) report(e Event) {
	m.reporting.Lock()
	defer m.reporting.Unlock()
	m.Report(e)
}

// leave reports an object that is not copied, or that was refused, unless the reason is known.
func (m *Migration) leave(action, kind, name, reason string) {
	id := identity(kind, name)
	if m.reported[id] != reason {
		m.reported[id] = reason
		m.report(Event{action, kind, name, reason})
	}
}
