package logging

import (
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Maximum number of bytes queued for each type of reader before the oldest lines are dropped. A megabyte holds about
// ten thousand lines.
const (
	maxFileBacklog    = 4 << 20
	maxSyslogBacklog  = 1 << 20
	maxMonitorBacklog = 256 << 10
)

// closeTimeout is the maximum time that Close waits for one output.
const closeTimeout = 3 * time.Second

// queuedLine is a formatted line and its level.
type queuedLine struct {
	line  []byte
	level slog.Level
}

// queue buffers lines between the callers that log, which must never wait, and one reader, which
// may be slow. If more than max bytes are waiting, the oldest lines are dropped and counted.
type queue struct {
	max  int
	wake chan struct{} // contains one token if there is something for the reader

	mu      sync.Mutex
	lines   []queuedLine
	bytes   int
	dropped int
	closed  bool
}

func newQueue(max int) *queue {
	return &queue{max: max, wake: make(chan struct{}, 1)}
}

// push adds a line and returns the number of lines that it dropped. On a closed queue it does nothing.
func (q *queue) push(l queuedLine) (dropped int) {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return 0
	}
	q.lines = append(q.lines, l)
	q.bytes += len(l.line)
	for q.bytes > q.max && len(q.lines) > 1 {
		q.bytes -= len(q.lines[0].line)
		q.lines[0] = queuedLine{} // the underlying array may stay in use
		q.lines = q.lines[1:]
		dropped++
	}
	q.dropped += dropped
	q.mu.Unlock()
	q.notify()
	return dropped
}

// close stops the reader after it has received the remaining lines.
func (q *queue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.notify()
}

func (q *queue) notify() {
	select {
	case q.wake <- struct{}{}:
	default: // the token is already there
	}
}

// waitAndTakeAll waits for lines and returns all of them, with the number of lines that were dropped before
// the first one. It returns false if the queue is closed and empty. Only one goroutine may call it.
func (q *queue) waitAndTakeAll() (lines []queuedLine, dropped int, ok bool) {
	for {
		q.mu.Lock()
		lines, dropped, closed := q.lines, q.dropped, q.closed
		q.lines, q.bytes, q.dropped = nil, 0, 0
		q.mu.Unlock()
		if len(lines) > 0 {
			return lines, dropped, true
		}
		if closed {
			return nil, 0, false
		}
		<-q.wake
	}
}

// sink writes the lines of one output. Its methods are called by one goroutine.
type sink interface {
	// write writes lines; dropped lines were lost before the first one. Its errors are reported on
	// the other outputs. It must return soon after quit is closed.
	write(lines []queuedLine, dropped int, quit <-chan struct{})
	close() error
}

// output is a sink with its queue and the goroutine that connects them.
type output struct {
	queue *queue
	sink  sink
	quit  chan struct{}
	wg    sync.WaitGroup
	err   error // of sink.close; read after wg.Wait
}

func newOutput(s sink, maxBacklogBytes int) *output {
	return &output{queue: newQueue(maxBacklogBytes), sink: s, quit: make(chan struct{})}
}

func (o *output) start() {
	o.wg.Go(func() {
		for {
			lines, dropped, ok := o.queue.waitAndTakeAll()
			if !ok {
				o.err = o.sink.close()
				return
			}
			o.sink.write(lines, dropped, o.quit)
		}
	})
}

// close lets the sink write the queued lines, and waits for it for at most closeTimeout.
func (o *output) close(name string) error {
	o.queue.close()
	close(o.quit)
	done := make(chan struct{})
	go func() { // exits with the output's goroutine, which a hanging disk may block
		o.wg.Wait()
		close(done)
	}()
	t := time.NewTimer(closeTimeout)
	defer t.Stop()
	select {
	case <-done:
		return o.err
	case <-t.C:
		return fmt.Errorf("%s: still writing after %v; the last lines may be missing", name, closeTimeout)
	}
}
