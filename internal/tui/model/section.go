package model

import (
	"context"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// section is a part of the State, with its data sources and its changes. Each has its own file and a line in
// newSections. sectionBase provides default implementations.
type section interface {
	// base returns the embedded sectionBase.
	base() *sectionBase
	// applyInterest tells the section what is visible.
	applyInterest(source.Interest)
	// streamTopics returns the change stream topics that the section needs. Like readers, it is called without the
	// lock.
	streamTopics(source.Interest) []Topic
	// readLoops returns the readers for data that the change stream does not provide.
	readLoops(*poll.Agent, source.Interest) []readLoop
	// buildState adds the section to a State. last is the previous State, or nil.
	buildState(s, last *source.State)
	// finishHistoricalState completes a State after changes have been undone: it updates counts and removes data that
	// is not recorded. It is called without the lock and does not read the section.
	finishHistoricalState(*source.State)
}

// newSections returns all sections.
func newSections(m *Model) []section {
	return []section{
		newConnectionSection(m),
		newMembersSection(m),
		newRaftSection(m),
		newServicesSection(m),
		newInstancesSection(m),
		newNodesSection(m),
		newNodeDetailSection(m),
		newProblemsSection(m),
		newKVLevelsSection(m),
		newKeySection(m),
		newSessionsSection(m),
		newLoaderSection(m, &aclLoader{}, source.SectionACL, func(s *source.State) *source.ACL { return &s.ACL }),
		newLoaderSection(m, newMeshLoader(), source.SectionMesh, func(s *source.State) *source.Mesh { return &s.Mesh }),
		newLogSection(m),
		newLoaderSection(m, &datacenterLoader{}, source.SectionDatacenters, func(s *source.State) *source.Datacenters { return &s.Datacenters }),
		newLoaderSection(m, &peeringLoader{}, source.SectionPeerings, func(s *source.State) *source.Peerings { return &s.Peerings }),
		newLoaderSection(m, &topLoader{}, source.SectionTop, func(s *source.State) *source.Top { return &s.Top }),
		newEventsSection(m),
		newTrafficSection(m),
		newGapsSection(m),
	}
}

// sectionBase holds the load status that all sections share.
type sectionBase struct {
	*Model
	status           source.Status
	readSinceConnect bool
	readSinceVisible bool
	// leaderConfirmed means that the leader, if there is one, confirms all reads.
	leaderConfirmed bool

	recordedStatus source.Status    // last recorded value of status
	recorded       *undolog.Section // nil for sections that are not recorded
}

func (p *sectionBase) base() *sectionBase                                { return p }
func (p *sectionBase) applyInterest(source.Interest)                     {}
func (p *sectionBase) streamTopics(source.Interest) []Topic              { return nil }
func (p *sectionBase) readLoops(*poll.Agent, source.Interest) []readLoop { return nil }

// markChanged increments the version.
func (p *sectionBase) markChanged() {
	p.Version++
	p.status.Version = p.Version
	p.recordStatusForUndo()
}

// recordStatusForUndo records a change of the section's status.
func (p *sectionBase) recordStatusForUndo() {
	st, recorded := &p.status, &p.recordedStatus
	if st.Phase == recorded.Phase && st.Problem == recorded.Problem && st.Stale == recorded.Stale && st.At.IsZero() == recorded.At.IsZero() {
		return
	}
	if p.recorded != nil {
		p.Model.undoLog.AddStatus(p.now(), p.recorded, *recorded)
	}
	*recorded = *st
}

// markReady records a successful read. It returns true for the first read since the section became visible or the
// connection was established, whose differences are not reported as events. If the section is no longer visible, it
// keeps the data and remains idle.
func (p *sectionBase) markReady(stale bool) (initialLoad bool) {
	st := &p.status
	if st.Phase != source.Idle {
		st.Phase = source.Ready
	}
	st.Problem, st.Stale, st.At = nil, stale, p.now()
	initialLoad = !p.readSinceVisible || !p.readSinceConnect
	p.readSinceVisible, p.readSinceConnect = true, true
	p.markChanged()
	return initialLoad
}

// lastReadSucceeded reports whether the last read since the section became visible and the connection was established
// succeeded.
func (p *sectionBase) lastReadSucceeded() bool {
	return p.readSinceVisible && p.readSinceConnect && p.status.Phase == source.Ready
}

// markFailed records that the section could not be read, if it is visible.
func (p *sectionBase) markFailed(err *source.Problem) {
	st := &p.status
	if st.Phase == source.Idle || st.Phase == source.Failed && st.Problem != nil && st.Problem.Text == err.Text {
		return
	}
	st.Phase, st.Problem = source.Failed, err
	p.markChanged()
}

// markUnsupported records that the agent does not have the data.
func (p *sectionBase) markUnsupported() {
	if ph := p.status.Phase; ph != source.Idle && ph != source.Unsupported {
		p.status.Phase, p.status.Problem = source.Unsupported, nil
		p.markChanged()
	}
}

// setVisible records whether the section is visible.
func (p *sectionBase) setVisible(visible bool) {
	st := &p.status
	switch {
	case !visible && st.Phase != source.Idle:
		st.Phase, st.Problem, p.readSinceVisible = source.Idle, nil, false
	case visible && st.Phase == source.Idle && !st.At.IsZero():
		st.Phase = source.Ready
	case visible && st.Phase == source.Idle:
		st.Phase = source.Loading
	default:
		return
	}
	p.markChanged()
}

// resetLoadStatus resets the status before the section switches to another object.
func (p *sectionBase) resetLoadStatus() {
	p.status = source.Status{}
	p.readSinceVisible = false
	p.markChanged()
}

// readLoop reads data repeatedly until ctx is canceled. At most one loop per name is running.
type readLoop struct {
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

// Committer is a Receiver that is notified after each batch of changes.
type Committer interface{ Commit() }

// listReceiver receives a topic whose rows belong to a list.
type listReceiver[R any] struct {
	decode     func(row []byte) *R
	key        func(*R) string
	replaceAll func([]*R)
	put        func(*R)
	remove     func(key string)

	keys map[string]string // keys of rows in the list, by their names in the stream
}

func (t *listReceiver[R]) Decode(_ string, b []byte) any {
	if r := t.decode(b); r != nil {
		return r
	}
	return nil
}

func (t *listReceiver[R]) Replace(keys []string, rows []any) {
	t.keys = make(map[string]string, len(rows))
	all := make([]*R, 0, len(rows))
	for i, row := range rows {
		if r, ok := row.(*R); ok {
			t.mapStreamKey(keys[i], r)
			all = append(all, r)
		}
	}
	t.replaceAll(all)
}

func (t *listReceiver[R]) Put(key string, row any) {
	if r, ok := row.(*R); ok {
		t.mapStreamKey(key, r)
		t.put(r)
	}
}

func (t *listReceiver[R]) Remove(key string) {
	if listed, ok := t.keys[key]; ok {
		delete(t.keys, key)
		t.remove(listed)
	}
}

// mapStreamKey maps a row's stream key to its list key. If they are equal, both share one string.
func (t *listReceiver[R]) mapStreamKey(streamKey string, r *R) {
	if t.keys == nil {
		t.keys = map[string]string{}
	}
	listed := t.key(r)
	if listed == streamKey {
		streamKey = listed
	}
	t.keys[streamKey] = listed
}

// Readers returns the readers for an interest, by name.
func (m *Model) Readers(a *poll.Agent, in source.Interest) map[string]readLoop {
	all := map[string]readLoop{}
	for _, s := range m.sections {
		for _, r := range s.readLoops(a, in) {
			all[r.name] = r
		}
	}
	return all
}

// Topics returns the topics for an interest, sorted by name.
func (m *Model) Topics(in source.Interest) []Topic {
	var all []Topic
	for _, s := range m.sections {
		all = append(all, s.streamTopics(in)...)
	}
	slices.SortFunc(all, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	return slices.CompactFunc(all, SameTopic)
}

// SameTopic reports whether two topics have the same name.
func SameTopic(a, b Topic) bool { return a.Name == b.Name }

// failSectionsFunc returns a function that marks sections as failed or unsupported.
func failSectionsFunc(sections ...*sectionBase) func(*source.Problem) {
	return func(p *source.Problem) {
		for _, in := range sections {
			if p.IsUnknownPath() {
				in.markUnsupported()
			} else {
				in.markFailed(p)
			}
		}
	}
}
