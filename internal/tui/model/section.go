package model

import (
	"context"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/access"
	"github.com/ctl-sh/ctl/internal/tui/datacenters"
	"github.com/ctl-sh/ctl/internal/tui/mesh"
	"github.com/ctl-sh/ctl/internal/tui/peerings"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// section is a part of the State with its sources and its changes. Each has its own file and a line
// in newSections. part contains default implementations.
type section interface {
	// common returns the common part.
	common() *part
	// want prepares for an interest.
	want(source.Interest)
	// topics returns the required topics of the change stream. Like readers, it is called without
	// the lock.
	topics(source.Interest) []Topic
	// readers returns the readers for data that the change stream does not provide.
	readers(*poll.Agent, source.Interest) []reader
	// build adds the section to a State. last is the previous State, or nil.
	build(s, last *source.State)
	// finish completes an earlier State after changes have been undone: it updates counts, and
	// removes data that is not recorded. It is called without the lock and does not read the
	// section.
	finish(*source.State)
}

// newSections returns all sections.
func newSections(m *Model) []section {
	return []section{
		newConnection(m),
		newMembers(m),
		newRaft(m),
		newServices(m),
		newInstances(m),
		newNodes(m),
		newNodeDetail(m),
		newProblems(m),
		newLevels(m),
		newKey(m),
		newSessions(m),
		newBlocking(m, &access.ACLLoader{}, source.SectionACL, func(s *source.State) *source.ACL { return &s.ACL }),
		newBlocking(m, mesh.NewMeshLoader(), source.SectionMesh, func(s *source.State) *source.Mesh { return &s.Mesh }),
		newLog(m),
		newBlocking(m, &datacenters.DatacenterLoader{}, source.SectionDatacenters, func(s *source.State) *source.Datacenters { return &s.Datacenters }),
		newBlocking(m, &peerings.PeeringLoader{}, source.SectionPeerings, func(s *source.State) *source.Peerings { return &s.Peerings }),
		newEvents(m),
		newTraffic(m),
		newGaps(m),
	}
}

// part is the common part of sections: the status.
type part struct {
	*Model
	status source.Status
	fresh  bool // read since the connection was established
	asked  bool // read since it became visible
	// confirmed means that the leader, if there is one, confirms all reads.
	confirmed bool

	recordedStatus source.Status    // last recorded value of status
	recorded       *undolog.Section // nil for sections that are not recorded
}

func (p *part) common() *part                                 { return p }
func (p *part) want(source.Interest)                          {}
func (p *part) topics(source.Interest) []Topic                { return nil }
func (p *part) readers(*poll.Agent, source.Interest) []reader { return nil }

// touch updates the version after a change.
func (p *part) touch() {
	p.Version++
	p.status.Version = p.Version
	p.recordStatus()
}

// recordStatus records a change of the section's status.
func (p *part) recordStatus() {
	st, noted := &p.status, &p.recordedStatus
	if st.Phase == noted.Phase && st.Problem == noted.Problem && st.Stale == noted.Stale && st.At.IsZero() == noted.At.IsZero() {
		return
	}
	if p.recorded != nil {
		p.Model.undoLog.AddStatus(p.now(), p.recorded, *noted)
	}
	*noted = *st
}

// ready records a successful read. It returns true for the first one since the section became
// visible or the connection was established, whose differences are not new changes. If the section
// is no longer visible, it keeps the data and remains idle.
func (p *part) ready(stale bool) (first bool) {
	st := &p.status
	if st.Phase != source.Idle {
		st.Phase = source.Ready
	}
	st.Problem, st.Stale, st.At = nil, stale, p.now()
	first = !p.asked || !p.fresh
	p.asked, p.fresh = true, true
	p.touch()
	return first
}

// current reports whether the last read since the section became visible and the connection was established succeeded.
func (p *part) current() bool { return p.asked && p.fresh && p.status.Phase == source.Ready }

// fail records that the section could not be read, if it is visible.
func (p *part) fail(err *source.Problem) {
	st := &p.status
	if st.Phase == source.Idle || st.Phase == source.Failed && st.Problem != nil && st.Problem.Text == err.Text {
		return
	}
	st.Phase, st.Problem = source.Failed, err
	p.touch()
}

// unsupported records that the agent does not have the data.
func (p *part) unsupported() {
	if ph := p.status.Phase; ph != source.Idle && ph != source.Unsupported {
		p.status.Phase, p.status.Problem = source.Unsupported, nil
		p.touch()
	}
}

// setVisible records whether the section is visible.
func (p *part) setVisible(wanted bool) {
	st := &p.status
	switch {
	case !wanted && st.Phase != source.Idle:
		st.Phase, st.Problem, p.asked = source.Idle, nil, false
	case wanted && st.Phase == source.Idle && !st.At.IsZero():
		st.Phase = source.Ready
	case wanted && st.Phase == source.Idle:
		st.Phase = source.Loading
	default:
		return
	}
	p.touch()
}

// forget resets the status before the section contains another object.
func (p *part) forget() {
	p.status = source.Status{}
	p.asked = false
	p.touch()
}

// reader reads data repeatedly until ctx ends. At most one reader per name is running.
type reader struct {
	name string
	Run  func(ctx context.Context)
}

// Topic is a topic of the change stream.
type Topic struct {
	Name string // such as service:web
	// Open returns a receiver for the topic, beginning with all rows.
	Open func() Receiver
	// Fail records that the topic could not be read.
	Fail func(*source.Problem)
}

// Receiver receives the rows of a topic. All methods except Decode are called under the lock.
type Receiver interface {
	// Decode decodes the row of a frame. It returns nil if it is invalid, for example from a newer
	// agent.
	Decode(key string, row []byte) any
	// Replace replaces all rows. keys are their names in the stream.
	Replace(keys []string, rows []any)
	Put(key string, row any)
	Remove(key string)
}

// Committer is a Receiver with an operation after each batch of changes.
type Committer interface{ Commit() }

// listReceiver receives a topic whose rows belong to a list.
type listReceiver[R any] struct {
	read    func(row []byte) *R
	key     func(*R) string
	all     func([]*R)
	one     func(*R)
	removed func(key string)

	keys map[string]string // keys of rows in the list, by their names in the stream
}

func (t *listReceiver[R]) Decode(_ string, b []byte) any {
	if r := t.read(b); r != nil {
		return r
	}
	return nil
}

func (t *listReceiver[R]) Replace(keys []string, rows []any) {
	t.keys = make(map[string]string, len(rows))
	all := make([]*R, 0, len(rows))
	for i, row := range rows {
		if r, ok := row.(*R); ok {
			t.remember(keys[i], r)
			all = append(all, r)
		}
	}
	t.all(all)
}

func (t *listReceiver[R]) Put(key string, row any) {
	if r, ok := row.(*R); ok {
		t.remember(key, r)
		t.one(r)
	}
}

func (t *listReceiver[R]) Remove(key string) {
	if listed, ok := t.keys[key]; ok {
		delete(t.keys, key)
		t.removed(listed)
	}
}

// remember stores the list's key of a row. If the name in the stream is equal, both share their
// memory.
func (t *listReceiver[R]) remember(key string, r *R) {
	if t.keys == nil {
		t.keys = map[string]string{}
	}
	listed := t.key(r)
	if listed == key {
		key = listed
	}
	t.keys[key] = listed
}

// Readers returns the readers for an interest, by name.
func (m *Model) Readers(a *poll.Agent, in source.Interest) map[string]reader {
	all := map[string]reader{}
	for _, s := range m.sections {
		for _, r := range s.readers(a, in) {
			all[r.name] = r
		}
	}
	return all
}

// Topics returns the topics for an interest, sorted by name.
func (m *Model) Topics(in source.Interest) []Topic {
	var all []Topic
	for _, s := range m.sections {
		all = append(all, s.topics(in)...)
	}
	slices.SortFunc(all, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	return slices.CompactFunc(all, SameTopic)
}

// SameTopic reports whether two topics have the same name.
func SameTopic(a, b Topic) bool { return a.Name == b.Name }

// notes returns a function that records a problem for sections.
func notes(parts ...*part) func(*source.Problem) {
	return func(p *source.Problem) {
		for _, in := range parts {
			if p.UnknownPath() {
				in.unsupported()
			} else {
				in.fail(p)
			}
		}
	}
}
