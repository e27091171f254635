package health

import (
	"fmt"
	"time"
)

// Snapshots is the state of the scheduled snapshots. The fields are those of the HTTP API; durations are in seconds.
type Snapshots struct {
	// Enabled is false if no snapshots are scheduled.
	Enabled bool
	// Place is where they are stored, and Node the leader, which saves them.
	Place, Node string
	Interval    float64
	// Running is the time since the leader took over the schedule.
	Running float64
	// Age is the age of the newest one; nil if there is none.
	Age *float64
	// Error is the reason why the last attempt failed; empty if it succeeded.
	Error string
}

// isOverdue reports whether the newest snapshot is older than two intervals. A new leader is not overdue: it saves one
// immediately if its destination has none.
func (s *Snapshots) isOverdue() bool {
	age := s.Running
	if s.Age != nil {
		age = min(age, *s.Age)
	}
	return age > 2*s.Interval
}

// Level is Warning if the last attempt failed, or if the newest snapshot is too old.
func (s *Snapshots) Level() Level {
	if s.Enabled && (s.Error != "" || s.isOverdue()) {
		return Warning
	}
	return OK
}

// String returns the state in a few words, such as "the last snapshot was saved 12m0s ago".
func (s *Snapshots) String() string {
	last := "no snapshot has been saved yet"
	if s.Age != nil {
		last = fmt.Sprintf("the last snapshot was saved %v ago", secondsToDuration(*s.Age))
	}
	switch {
	case !s.Enabled:
		return "no snapshots are scheduled"
	case s.Error != "":
		return "the last attempt failed; " + last
	case s.isOverdue():
		return fmt.Sprintf("%s (expected every %v)", last, secondsToDuration(s.Interval))
	default:
		return last
	}
}

func secondsToDuration(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(time.Second)
}
