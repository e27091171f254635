package logging

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// A Subscription is one reader of the log stream, with its own level and format.
type Subscription struct {
	logs  *Logs
	level slog.Level
	json  bool
	queue *queue
	lines chan []byte
	quit  chan struct{}
	once  sync.Once
	wg    sync.WaitGroup
}

// Subscribe starts a stream of future lines at or above level, regardless of the other outputs' level. It fails if the
// level is unknown or l is closed. The caller must Close the subscription.
func (l *Logs) Subscribe(level string, json bool) (*Subscription, error) {
	parsed, err := ParseLevel(level)
	if err != nil {
		return nil, err
	}
	s := &Subscription{
		logs: l, level: parsed, json: json,
		queue: newQueue(maxMonitorBacklog),
		lines: make(chan []byte),
		quit:  make(chan struct{}),
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.done {
		return nil, errors.New("logging is closed")
	}
	subs := append(slices.Clone(*l.subs.Load()), s)
	l.subs.Store(&subs)
	l.updateMinLevel()
	s.wg.Go(s.run)
	return s, nil
}

// Lines returns the stream. Each element is a line with its newline and must not be modified. If
// the reader is too slow, the oldest unread lines are dropped and replaced by a warning with their
// number. The channel is closed after Close.
func (s *Subscription) Lines() <-chan []byte { return s.lines }

// Close closes the stream and drops unread lines. It may be called concurrently and more than once.
func (s *Subscription) Close() {
	s.once.Do(func() {
		l := s.logs
		l.mu.Lock()
		subs := slices.DeleteFunc(slices.Clone(*l.subs.Load()), func(o *Subscription) bool { return o == s })
		l.subs.Store(&subs)
		l.updateMinLevel()
		l.mu.Unlock()
		s.queue.close()
		close(s.quit)
	})
	s.wg.Wait()
}

// run sends the lines of the queue to the reader.
func (s *Subscription) run() {
	defer close(s.lines)
	for {
		lines, dropped, ok := s.queue.waitAndTakeAll()
		if !ok {
			return
		}
		if dropped > 0 && !s.send(s.droppedLinesNotice(dropped)) {
			return
		}
		for _, q := range lines {
			if !s.send(q.line) {
				return
			}
		}
	}
}

func (s *Subscription) send(line []byte) bool {
	select {
	case s.lines <- line:
		return true
	case <-s.quit:
		return false
	}
}

// droppedLinesNotice returns the line that reports missing lines, so that the reader does not mistake the gap
// for a quiet period.
func (s *Subscription) droppedLinesNotice(dropped int) []byte {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, fmt.Sprintf("monitor: %d log lines dropped because the client is reading too slowly", dropped), 0)
	return newEntry(&handler{component: DefaultComponent}, r).formatLine(s.json)
}
