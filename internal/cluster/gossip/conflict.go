package gossip

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// maxConflicts limits the number of conflicts, because any host can claim a name.
	maxConflicts = 64
	// conflictTTL is how long a conflict is kept after it last occurred. A rejected agent retries within
	// retry_interval.
	conflictTTL = 2 * time.Minute
)

// NameConflict is the use of one name, in any letter case, by two agents. The first one keeps it.
type NameConflict struct {
	// Name is the rejected agent's name.
	Name string
	// Holder and Rejected are the gossip addresses, host:port.
	Holder, Rejected string
	// SameID is whether both have the same node id. That happens if an agent moved and its old
	// address is still in the list of members, or if a data_dir was copied.
	SameID bool
	// First and Last are the times of the first and the last occurrence.
	First, Last time.Time
}

// Error returns the problem and what to do.
func (c NameConflict) Error() string {
	if c.SameID {
		return fmt.Sprintf("agent at %s rejected: the agent at %s has the same name (%q) and node ID and is marked alive. If "+
			"the agent's address changed, this resolves within seconds. If both are running, one data_dir was cloned: "+
			"stop the clone, empty its entire data_dir, give it a different node_name, and restart it", c.Rejected, c.Holder, c.Name)
	}
	return fmt.Sprintf("agent at %s rejected: node name %q is already used by the agent at %s, which is marked alive; if both "+
		"are running, change node_name on one of them and restart it", c.Rejected, c.Name, c.Holder)
}

// conflictTracker holds the recent name conflicts, and logs each once.
type conflictTracker struct {
	log *slog.Logger

	mu  sync.Mutex
	all map[conflictKey]NameConflict
}

type conflictKey struct{ holder, rejected string }

func newConflictTracker(log *slog.Logger) *conflictTracker {
	return &conflictTracker{log: log, all: make(map[conflictKey]NameConflict)}
}

func (s *conflictTracker) record(c NameConflict) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked()
	delete(s.all, conflictKey{c.Rejected, c.Holder}) // the agents have swapped roles
	key := conflictKey{c.Holder, c.Rejected}
	c.First, c.Last = time.Now(), time.Now()
	if old, ok := s.all[key]; ok {
		c.First = old.First
	} else if len(s.all) >= maxConflicts {
		return
	} else {
		s.log.Warn("node name conflict", logging.KeyError, c)
	}
	s.all[key] = c
}

// clearConflictsOfRejected deletes the conflicts in which the agent at addr was rejected, now that it has been
// admitted.
func (s *conflictTracker) clearConflictsOfRejected(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.all, func(key conflictKey, _ NameConflict) bool { return key.rejected == addr })
}

// recordNameYielded records a conflict, and deletes those in which the newly rejected agent held the name.
func (s *conflictTracker) recordNameYielded(c NameConflict) {
	s.mu.Lock()
	maps.DeleteFunc(s.all, func(key conflictKey, _ NameConflict) bool { return key.holder == c.Rejected })
	s.mu.Unlock()
	s.record(c)
}

func (s *conflictTracker) expireLocked() {
	for key, c := range s.all {
		if time.Since(c.Last) > conflictTTL {
			delete(s.all, key)
		}
	}
}

// list returns the recent conflicts, sorted by name.
func (s *conflictTracker) list() []NameConflict {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expireLocked()
	list := make([]NameConflict, 0, len(s.all))
	for _, c := range s.all {
		list = append(list, c)
	}
	slices.SortFunc(list, func(a, b NameConflict) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Rejected, b.Rejected), cmp.Compare(a.Holder, b.Holder))
	})
	return list
}
