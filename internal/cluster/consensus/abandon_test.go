package consensus_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
)

// startSingleServer starts a single-server cluster with its log in dir.
func startSingleServer(t *testing.T, dir string) (*server, error) {
	t.Helper()
	s, err := newCluster(t).tryStartServer("s1", func(c *consensus.Config) { c.Dir, c.SegmentBytes = dir, 1<<20 })
	if err != nil || s.HasState() {
		return s, err
	}
	return s, s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}})
}

func applyWhenLeader(t *testing.T, s *server, command string) error {
	t.Helper()
	for {
		l, changed := s.Leadership().Watch()
		if l.IsLeader && l.Ready {
			break
		}
		<-changed
	}
	_, _, err := s.Apply(t.Context(), []byte(command))
	return err
}

func TestUnknownCommandStopsTheServer(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	s, err := startSingleServer(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := applyWhenLeader(t, s, "known"); err != nil {
		t.Fatal(err)
	}
	if err := applyWhenLeader(t, s, "?"); err == nil {
		t.Error("a command that this version does not know was acknowledged")
	}
	if err := s.stop(); err == nil || !strings.Contains(err.Error(), "upgrade this server") {
		t.Errorf("Run = %v, want an error with the next step", err)
	}
	s, err = startSingleServer(t, dir)
	if err == nil { // the entry is applied again once the server leads
		err = s.wait()
	}
	if err == nil || !strings.Contains(err.Error(), "upgrade this server") {
		t.Errorf("after a restart Run = %v, want an error with the next step", err)
	}
}

func TestAbandonArchivesTheLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	s, err := startSingleServer(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := applyWhenLeader(t, s, "one"); err != nil {
		t.Fatal(err)
	}
	needed := errors.New("the log is needed")
	if err := s.Abandon(t.Context(), "abandoned", func() error { return needed }); !errors.Is(err, needed) {
		t.Errorf("Abandon = %v, want the reason to keep the log", err)
	}
	if err := applyWhenLeader(t, s, "two"); err != nil {
		t.Errorf("a write after the log was kept: %v", err)
	}
	if err := s.Abandon(t.Context(), "abandoned", func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if err := s.stop(); !errors.Is(err, consensus.ErrAbandoned) {
		t.Errorf("Run = %v, want ErrAbandoned", err)
	}
	archived, err := filepath.Glob(dir + ".abandoned-*")
	if _, missing := os.Stat(dir); err != nil || len(archived) != 1 || !errors.Is(missing, os.ErrNotExist) {
		t.Errorf("moved to %v, %v; the old directory: %v", archived, err, missing)
	}
}
