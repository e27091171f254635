package consensus

import (
	"errors"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestInvalidMessages(t *testing.T) {
	entry := func(index, term uint64) *raft.Log { return &raft.Log{Index: index, Term: term} }
	for _, c := range []struct {
		name     string
		message  any
		rejected bool
	}{
		{"the next term", &raft.RequestVoteRequest{Term: 8}, false},
		{"a term after a month away", &raft.RequestVoteRequest{Term: 3_000_000}, false},
		{"nearly the highest term", &raft.RequestVoteRequest{Term: math.MaxUint64 - 1}, true},
		{"a pre-vote with that term", &raft.RequestPreVoteRequest{Term: math.MaxUint64 - 1}, true},
		{"a heartbeat with that term", &raft.AppendEntriesRequest{Term: math.MaxUint64 - 1}, true},
		{"a snapshot with that term", &raft.InstallSnapshotRequest{Term: math.MaxUint64 - 1}, true},
		{"entries in a row", &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 4, Entries: []*raft.Log{entry(5, 6), entry(6, 7)}}, false},
		{"entries with a gap", &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 4, Entries: []*raft.Log{entry(5, 6), entry(7, 7)}}, true},
		{"an entry of a later term", &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 4, Entries: []*raft.Log{entry(5, 8)}}, true},
		{"a snapshot", &raft.InstallSnapshotRequest{Term: 7, LastLogIndex: 1 << 30, LastLogTerm: 6}, false},
		{"a snapshot with the highest index", &raft.InstallSnapshotRequest{Term: 7, LastLogIndex: math.MaxUint64, LastLogTerm: 6}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if reason := invalidMessageReason(c.message, 7, 100); (reason != "") != c.rejected {
				t.Errorf("invalidReason(%+v) = %q, want refused %v", c.message, reason, c.rejected)
			}
		})
	}
}

func TestMessagesFromClonedServerAreRejected(t *testing.T) {
	g := &guardedTransport{knownAddress: func(id string) string {
		return map[string]string{"b": "10.0.0.2:8300", "c": "[fe80::3]:8300"}[id]
	}}
	for _, c := range []struct {
		name, id, at string
		rejected     bool
	}{
		{"the server itself", "b", "10.0.0.2:8300", false},
		{"a copy on another machine", "b", "10.0.0.5:8300", true},
		{"a copy at another port", "b", "10.0.0.2:9300", true},
		{"a server that is not known yet", "d", "10.0.0.5:8300", false},
		{"an address written with its zone", "c", "[fe80::3%eth0]:8300", false},
		{"a version that sends no id", "", "10.0.0.5:8300", false},
	} {
		if reason := g.clonedServerReason(raft.RPCHeader{ID: []byte(c.id), Addr: []byte(c.at)}); (reason != "") != c.rejected {
			t.Errorf("%s: %q, want refused %v", c.name, reason, c.rejected)
		}
	}
}

type deletedLog struct {
	raft.LogStore
	deleted bool
}

func (d *deletedLog) DeleteRange(uint64, uint64) error { d.deleted = true; return nil }

func (*deletedLog) FirstIndex() (uint64, error) { return 1, nil }

type snapshotsTo uint64

func (s snapshotsTo) List() ([]*raft.SnapshotMeta, error) {
	if s == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{{Index: uint64(s)}}, nil
}

func TestCommittedEntriesAreNotDeleted(t *testing.T) {
	for _, c := range []struct {
		name              string
		from, to          uint64
		committed, covers uint64
		stopped           bool
	}{
		{"the uncommitted end", 11, 20, 10, 0, false},
		{"the last committed entry", 10, 20, 10, 0, true},
		{"entries that a snapshot covers", 1, 8, 10, 9, false},
		{"a committed end that a snapshot covers", 8, 20, 10, 10, true},
		{"the whole log after a snapshot was installed", 1, 10, 10, 40, false},
		{"the whole log beyond the snapshot", 1, 10, 10, 9, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			stopped := errors.New("stopped")
			log := &deletedLog{}
			g := &truncationGuard{
				LogStore: log, snapshots: snapshotsTo(c.covers), committed: func() uint64 { return c.committed },
				stopNode: func(err error) error { return errors.Join(stopped, err) },
			}
			err := g.DeleteRange(c.from, c.to)
			if errors.Is(err, stopped) != c.stopped || log.deleted == c.stopped {
				t.Errorf("DeleteRange(%d, %d) with %d committed: %v, deleted %v; want stopped %v", c.from, c.to, c.committed, err, log.deleted, c.stopped)
			}
		})
	}
}

// TestRejectionLogsAreRateLimited rejects as many messages as a leader sends in half a minute.
func TestRejectionLogsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		g := &guardedTransport{log: slog.New(slog.NewTextHandler(&out, nil))}
		for range 300 {
			if err := g.logAndReject([]byte("10.0.0.5:8300"), "a copy"); !failure.Is(err, failure.Conflict) {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if n := strings.Count(out.String(), "a copy"); n != 3 {
			t.Errorf("%d lines in 30 s, want 3", n)
		}
	})
}
