package consensus

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
)

// termBand is the distance between the terms before an override, that of its entry, and those after it. It exceeds the
// number of elections by which two servers can differ. DESIGN.md explains why both steps are needed.
const termBand = 1 << 20

// ErrNoLog is the error of [OverrideServers] on a server that has never been part of a cluster, or has lost its log.
var ErrNoLog = errors.New("this server has no Raft data to recover")

// OverrideServers replaces the Raft configuration in c.Dir without a quorum, by appending an entry to the log. No Node
// may use the directory. Of c, it uses only the settings for storage and the logger.
//
// choose gets the configuration so far, and returns the new one. generation is at least 1, and increases with each
// override after which a leader was elected. If choose fails, or if the log is empty, incomplete or corrupt,
// OverrideServers fails and the log keeps its content.
//
// All servers of the new configuration need the same override, and must no longer exchange Raft messages with others.
// Until a leader is elected, another call replaces the override, so that it can be repeated after a crash.
func OverrideServers(c Config, choose func(known []Server, generation uint64) ([]Server, error)) (err error) {
	s, err := openDiskStorage(&c, c.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if s.probation != nil {
		return fmt.Errorf("%w: it has not caught up with the leader since its log was corrupted", ErrNoLog)
	}
	end, known, err := s.logEndIgnoringOverride()
	if err != nil {
		return err
	}
	if end.Index == 0 {
		return ErrNoLog
	}
	servers, err := choose(serversFromRaft(known), end.Term/(2*termBand)+1)
	if err != nil {
		return err
	}
	term, err := s.disk.GetUint64([]byte(raftlog.KeyCurrentTerm))
	if err != nil {
		return err
	}
	if err := s.disk.SetUint64([]byte(raftlog.KeyCurrentTerm), max(term, end.Term+2*termBand)); err != nil {
		return err
	}
	last, err := s.disk.LastIndex()
	if err == nil && last > end.Index {
		err = s.disk.DeleteRange(end.Index+1, last)
	}
	if err != nil {
		return err
	}
	return s.disk.StoreLog(&raft.Log{
		Index:      end.Index + 1,
		Term:       end.Term + termBand,
		Type:       raft.LogConfiguration,
		Data:       raft.EncodeConfiguration(toRaftConfiguration(servers)),
		AppendedAt: time.Now(),
	})
}

// logEndIgnoringOverride returns the last entry of the log or the snapshot, and the configuration at that entry. It
// ignores an override at the end of the log that has not been applied.
func (s *storage) logEndIgnoringOverride() (end raftlog.EntryID, config raft.Configuration, err error) {
	snaps, err := s.snaps.List()
	if err != nil {
		return end, config, err
	}
	if len(snaps) > 0 {
		end, config = raftlog.EntryID{Index: snaps[0].Index, Term: snaps[0].Term}, snaps[0].Configuration
	}
	last, err := s.disk.LastIndex()
	for err == nil && end.Index < last {
		var l raft.Log
		if err = s.disk.GetLog(end.Index+1, &l); err != nil {
			break
		}
		if l.Type == raft.LogConfiguration {
			if l.Index == last && l.Term == end.Term+termBand && l.Index > s.disk.Mark().Applied {
				break
			}
			config = raft.DecodeConfiguration(l.Data)
		}
		end = raftlog.EntryID{Index: l.Index, Term: l.Term}
	}
	return end, config, err
}

func serversFromRaft(c raft.Configuration) (servers []Server) {
	for _, s := range c.Servers {
		servers = append(servers, Server{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return servers
}

func toRaftConfiguration(servers []Server) (c raft.Configuration) {
	for _, s := range servers {
		suffrage := raft.Nonvoter
		if s.Voter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Address)})
	}
	return c
}
