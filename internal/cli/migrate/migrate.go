// Package migrate moves the state of an old Consul or ctl cluster to a new one.
//
// It copies KV keys, ACLs including token secrets, config entries, prepared queries and external nodes. It can then
// replicate each change from the old cluster and mirror each cluster's services in the other, so that clients find all
// instances while agents move one by one.
//
// The old cluster is the source of truth until the migration finishes, but objects that a client has changed in the new
// cluster are left unchanged. A journal in the new cluster records the copies, so an interrupted migration can resume.
// The old cluster is only read, except that it receives the mirrored services.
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
	// Leave reports an object that is skipped, because it cannot be copied or conflicts with one in the new cluster.
	Leave = "leave"
	// Fail reports a change that the new cluster rejected. The next pass retries it.
	Fail = "fail"
	// Retry reports a failed Sync pass that will be retried, and Recover its later success. Only Reason is set.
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
	// From is the old cluster. Its token must be allowed to read everything and to write ACLs, which reveals secrets.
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
	keys, objects *objectGroup
	health        healthCopier
	// additive is true if objects that the old cluster lacks are never deleted in the new one. A snapshot can be older
	// than an earlier copy, or from another cluster.
	additive bool

	syncMu   sync.Mutex        // held while a group is compared and copied; guards the fields above
	reported map[string]string // last reason by object, so that it is reported once; guarded by syncMu

	reportMu sync.Mutex // held during calls of Report
}

// New returns a Migration. It resumes an earlier migration to the same cluster.
func New(ctx context.Context, c Config) (*Migration, error) {
	_, additive := c.From.(*Snapshot)
	if !additive {
		c.From = retryingAgent{c.From}
	}
	c.From = unfilteredAgent{c.From}
	c.To = retryingAgent{c.To}
	source, err := listServerIDs(ctx, c.From)
	if err != nil {
		return nil, fmt.Errorf("list the servers in the old cluster: %w", err)
	}
	j := &journal{to: c.To, source: source}
	return &Migration{
		Config:   c,
		journal:  j,
		keys:     &objectGroup{list: listKeys, read: readKeys},
		objects:  &objectGroup{list: listNonKVObjects},
		health:   healthCopier{from: c.From, to: c.To},
		additive: additive,
		reported: map[string]string{},
	}, j.load(ctx)
}

// objectGroups returns the object groups in copy order.
func (m *Migration) objectGroups() []*objectGroup { return []*objectGroup{m.objects, m.keys} }

// Plan compares the clusters and returns the changes that Copy would make. It reports the objects that Copy would skip.
func (m *Migration) Plan(ctx context.Context) ([]manifest.Change, error) {
	var all []manifest.Change
	for _, p := range m.objectGroups() {
		c, err := m.diffObjectGroup(ctx, p)
		if err != nil {
			return nil, err
		}
		all = append(all, c.changes...)
	}
	return all, nil
}

// Copy makes the new cluster match the old one. Rejected objects do not block the others. Any other process that is
// copying to the same cluster stops.
func (m *Migration) Copy(ctx context.Context) error {
	if err := m.journal.takeOverAndLoad(ctx); err != nil {
		return err
	}
	for _, p := range m.objectGroups() {
		if err := m.syncObjectGroup(ctx, p); err != nil {
			return err
		}
	}
	return m.health.copyExternalCheckStatuses(ctx)
}

func (m *Migration) reportEvent(e Event) {
	m.reportMu.Lock()
	defer m.reportMu.Unlock()
	m.Report(e)
}

// reportSkippedOnce reports a skipped or rejected object, unless the same reason was already reported.
func (m *Migration) reportSkippedOnce(action, kind, name, reason string) {
	id := objectKey(kind, name)
	if m.reported[id] != reason {
		m.reported[id] = reason
		m.reportEvent(Event{action, kind, name, reason})
	}
}
