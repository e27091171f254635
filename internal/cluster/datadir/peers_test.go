package datadir_test

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
	"github.com/ctl-sh/ctl/internal/cluster/datadir"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
)

// Node IDs. The Raft configuration has self and other with a suffix, and two logs of replaced.
const (
	self     = "aaaaaaaa-0000-0000-0000-000000000000"
	other    = "bbbbbbbb-0000-0000-0000-000000000000"
	replaced = "cccccccc-0000-0000-0000-000000000000"
	unknown  = "dddddddd-0000-0000-0000-000000000000"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// server is the data directory of a stopped server.
type server struct {
	consensus.Config
	dir, raftID string
}

func emptyServer(t *testing.T) *server {
	s := &server{Config: consensus.DefaultConfig(), dir: t.TempDir()}
	s.Dir, s.SegmentBytes, s.Logger = filepath.Join(s.dir, datadir.RaftDirName), 16<<10, slog.New(slog.DiscardHandler)
	must(t, os.Mkdir(s.Dir, 0o700))
	return s
}

func serverWithLog(t *testing.T) *server {
	s := emptyServer(t)
	s.raftID = s.openIdentity(t).Get().Server
	var c raft.Configuration
	for _, id := range []string{s.raftID, other + ":00000001", replaced + ":00000001", replaced + ":00000002"} {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	log, err := raftlog.Open(raftlog.Config{Dir: s.Dir, SegmentBytes: s.SegmentBytes, Logger: s.Logger})
	must(t, err)
	must(t, log.SetUint64([]byte(raftlog.KeyCurrentTerm), 1))
	must(t, log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}))
	must(t, log.Close())
	return s
}

func (s *server) openIdentity(t *testing.T) *identity.Store {
	_, ids, err := datadir.OpenServerIdentity(s.dir, self, consensus.Resync, s.Logger)
	must(t, err)
	return ids
}

func (s *server) peersPath() string { return filepath.Join(s.Dir, "peers.json") }

func (s *server) recoverFrom(t *testing.T, text string) error {
	must(t, os.WriteFile(s.peersPath(), []byte(text), 0o600))
	return datadir.RecoverPeers(s.Config)
}

func peerJSON(id string, host int, more string) string {
	return fmt.Sprintf(`{"id":%q,"address":"10.0.0.%d:8300"%s}`, id, host, more)
}

func jsonList(peers ...string) string { return "[" + strings.Join(peers, ",") + "]" }

func TestInvalidPeersChangeNothing(t *testing.T) {
	own := peerJSON(self, 1, "")
	s := serverWithLog(t)
	mark, id := raftlog.SalvageMark(s.Dir), s.openIdentity(t).Get()
	for _, c := range []struct{ text, want string }{
		{"", "no servers are listed"},
		{"[]", "no servers are listed"},
		{"null", "no servers are listed"},
		{"[" + own, "the expected format is"},
		{own, "the expected format is"},
		{jsonList(own) + jsonList(own), "text after"},
		{`["10.0.0.1:8300"]`, "Raft protocol 2"},
		{jsonList(own) + strings.Repeat(" ", 64<<10), "larger than"},
		{jsonList(slices.Repeat([]string{own}, 33)...), "more than 32"},
		{jsonList(own, "null"), "entry 2: invalid id"},
		{jsonList(own, peerJSON("server02", 2, "")), "entry 2: invalid id"},
		{`[{"id":"` + self + `","address":"10.0.0.1"}]`, "entry 1: invalid address"},
		{jsonList(peerJSON(self, 1, `,"nonvoter":true`)), "nonvoter"},
		{jsonList(peerJSON(self, 1, `,"non_voter":true`)), "no leader can be elected"},
		{jsonList(own, peerJSON(s.raftID, 2, "")), "entry 2 has the same id or address"},
		{jsonList(own, peerJSON(other, 1, "")), "entry 2 has the same id or address"},
		{jsonList(peerJSON(other, 2, "")), "this server (id " + s.raftID + ") is not listed"},
		{jsonList(peerJSON(self+":00000009", 1, "")), ") is not listed"},
		{jsonList(own, peerJSON(replaced, 2, "")), "entry 2: the node has multiple Raft IDs"},
	} {
		err := s.recoverFrom(t, c.text)
		if err == nil || !strings.Contains(err.Error(), s.peersPath()) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.100q: got %v, want an error with the file and %q", c.text, err, c.want)
		}
		if _, err := os.Stat(s.peersPath()); err != nil || raftlog.SalvageMark(s.Dir) != mark || s.openIdentity(t).Get() != id {
			t.Fatalf("%.100q: the file (%v), the log or the identity has changed", c.text, err)
		}
	}
}

func TestPeersOnAServerWithoutData(t *testing.T) {
	s := emptyServer(t)
	if err := s.recoverFrom(t, jsonList(peerJSON(self, 1, ""))); !errors.Is(err, consensus.ErrNoLog) {
		t.Errorf("got %v, want %v", err, consensus.ErrNoLog)
	}
	if files, _ := os.ReadDir(s.Dir); len(files) != 1 {
		t.Errorf("the directory has %v, want only peers.json", files)
	}
}

func TestPeersAreResolvedAndConsumed(t *testing.T) {
	s := serverWithLog(t)
	text := jsonList(peerJSON(unknown, 4, ""), peerJSON(replaced+":00000002", 3, `,"non_voter":true`), peerJSON(strings.ToUpper(other), 2, ""), peerJSON(self, 1, ""))
	want := identity.Recovery{
		Generation: 1,
		Voters:     s.raftID + " " + other + ":00000001 " + unknown,
		NonVoters:  replaced + ":00000002",
	}
	for range 2 { // the second time as after a crash before the file was deleted
		must(t, s.recoverFrom(t, text))
		_, err := os.Stat(s.peersPath())
		if got, last := s.openIdentity(t).Get().Recovery, raftlog.SalvageMark(s.Dir).Index(); got != want || last != 2 || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %+v, last index %d and file %v, want %+v, 2 and no file", got, last, err, want)
		}
	}
}

func TestInterruptedRecoveryMustBeCompleted(t *testing.T) {
	s := serverWithLog(t)
	must(t, s.openIdentity(t).SetRecovery(identity.Recovery{Generation: 1, Voters: s.raftID}, false))
	if _, _, err := datadir.OpenServerIdentity(s.dir, self, consensus.Resync, s.Logger); err == nil || !strings.Contains(err.Error(), s.peersPath()) {
		t.Errorf("a start without the file: got %v, want an error that names it", err)
	}
	must(t, s.recoverFrom(t, jsonList(peerJSON(self, 1, ""))))
	s.openIdentity(t)
}
