package consensus

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// recordingTransport records the entries of each message.
type recordingTransport struct {
	Transport
	entries     [][]uint64
	prevIndexes []uint64
}

func (m *recordingTransport) recordRequest(req *raft.AppendEntriesRequest) {
	var indexes []uint64
	for _, l := range req.Entries {
		indexes = append(indexes, l.Index)
	}
	m.entries = append(m.entries, indexes)
	m.prevIndexes = append(m.prevIndexes, req.PrevLogEntry)
}

func (m *recordingTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return recordingPipeline{to: m}, nil
}

func (m *recordingTransport) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) error {
	m.recordRequest(req)
	return nil
}

type recordingPipeline struct {
	raft.AppendPipeline
	to *recordingTransport
}

func (p recordingPipeline) AppendEntries(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.to.recordRequest(req)
	return nil, nil
}

func TestLargeEntriesAreSentInBatches(t *testing.T) {
	t.Parallel()
	request := func() *raft.AppendEntriesRequest {
		req := &raft.AppendEntriesRequest{PrevLogEntry: 4, PrevLogTerm: 1}
		for i, size := range []int{100, maxMessageBytes, maxMessageBytes / 2, maxMessageBytes / 2, 100, 2 * maxMessageBytes} {
			req.Entries = append(req.Entries, &raft.Log{Index: 5 + uint64(i), Term: 1, Data: make([]byte, size)})
		}
		return req
	}
	all := [][]uint64{{5}, {6}, {7, 8}, {9}, {10}}
	m := &recordingTransport{}
	g := newGuardedTransport(m, nil, func() bool { return false }, slog.New(slog.DiscardHandler))

	req := request()
	if err := g.AppendEntries("b", "b:8300", req, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	if len(req.Entries) != 1 || !slices.EqualFunc(m.entries, all[:1], slices.Equal[[]uint64]) {
		t.Errorf("one message took %v, and %d entries are left in the request", m.entries, len(req.Entries))
	}

	m.entries, m.prevIndexes = nil, nil
	p, err := g.AppendEntriesPipeline("b", "b:8300")
	if err != nil {
		t.Fatal(err)
	}
	req = request()
	if _, err := p.AppendEntries(req, nil); err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(m.entries, all, slices.Equal[[]uint64]) || !slices.Equal(m.prevIndexes, []uint64{4, 5, 6, 8, 9}) {
		t.Errorf("messages with %v after %v", m.entries, m.prevIndexes)
	}
	if last := req.Entries[len(req.Entries)-1].Index; last != 10 {
		t.Errorf("request ends with %d, after which raft continues; want 10", last)
	}
}
