package watcher

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/model"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// opened is an open stream.
type opened struct {
	topics []model.Topic
	body   io.ReadCloser
	// cut closes it.
	cut context.CancelFunc
}

// openEarly requests the change stream for the current interest immediately. The channel returns
// it, or nil if the agent has none; blocking queries report other errors then. It ends with ctx.
func (v *connection) openEarly(ctx context.Context) <-chan *opened {
	out := make(chan *opened, 1)
	if v.s.cfg.NoStream {
		out <- nil
		return out
	}
	v.Spawn(func() {
		topics := v.s.model.Topics(v.s.wish())
		open, cut := context.WithCancel(ctx)
		late := time.AfterFunc(selfTimeout, cut)
		resp, err := v.Request(open, "GET", api.StreamPath, url.Values{"topic": names(topics)}, nil)
		if late.Stop(); err != nil {
			cut()
			out <- nil
			return
		}
		out <- &opened{topics, resp.Body, cut}
	})
	return out
}

func names(topics []model.Topic) []string {
	out := make([]string, len(topics))
	for i, t := range topics {
		out[i] = t.Name
	}
	return out
}

// follower reads the stream of a connection. Except for its results, it is only used by one
// goroutine.
type follower struct {
	v      *connection
	pos    string
	held   map[string]bool // topics that are complete as of pos
	topics map[string]*streamed
}

// streamed is the state of a topic of the stream.
type streamed struct {
	model.Topic
	model.Receiver
	filling bool // between reset and ready
	ready   bool
	rows    []any    // rows since the reset
	names   []string // names of rows in the stream
}

func begun(t model.Topic) *streamed { return &streamed{Topic: t, Receiver: t.Open()} }

// streamTimeout is the maximum time without data: three heartbeats of the agent.
const streamTimeout = 15 * time.Second

// follow keeps a stream for the current interest open until ctx ends, beginning with first. topics
// returns the new topics when they change.
func (v *connection) follow(ctx context.Context, first *opened, topics <-chan []model.Topic) {
	f := &follower{v: v, held: map[string]bool{}, topics: map[string]*streamed{}}
	want := first.topics
	pause := time.Duration(0)
	for ctx.Err() == nil {
		began := time.Now()
		open, cut := context.WithCancel(ctx)
		given := first
		first = nil
		ended := make(chan error, 1)
		v.Spawn(func() {
			defer close(ended)
			ended <- f.read(open, want, given)
		})
		var err error
		over := false
		select {
		case want = <-topics:
			cut()
			<-ended //nolint:errcheck // cut off
		case err = <-ended:
			over = true
		}
		cut()
		if !over || ctx.Err() != nil {
			continue
		}
		if err != nil {
			v.HandleError(ctx, err, func(p *source.Problem) {
				for _, t := range want {
					t.Fail(p)
				}
			})
		}
		if pause = min(max(2*pause, 20*time.Millisecond), poll.ErrorDelay); time.Since(began) > poll.ErrorDelay {
			pause = 0
		}
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case want = <-topics:
		case <-ctx.Done():
		}
		t.Stop()
	}
}

// ask returns the query for topics: only changes for complete topics, all rows for the others.
func (f *follower) ask(topics []model.Topic) url.Values {
	q := url.Values{}
	for _, t := range topics {
		name := "topic"
		if f.held[t.Name] && f.pos != "" {
			name = "have"
		} else {
			f.topics[t.Name] = begun(t)
		}
		q.Add(name, t.Name)
	}
	for t := range f.topics {
		if !slices.ContainsFunc(topics, func(want model.Topic) bool { return want.Name == t }) {
			delete(f.topics, t)
			delete(f.held, t)
		}
	}
	if f.pos != "" {
		q.Set("from", f.pos)
	}
	return q
}

// read processes a stream of topics until it ends or ctx ends. If given is nil, it opens one.
func (f *follower) read(ctx context.Context, topics []model.Topic, given *opened) error {
	q := f.ask(topics)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if given == nil {
		resp, err := f.v.Request(ctx, "GET", api.StreamPath, q, nil)
		if err != nil {
			return err
		}
		given = &opened{body: resp.Body, cut: cancel}
	}
	defer given.body.Close()
	defer given.cut()
	defer context.AfterFunc(ctx, given.cut)()
	dog := time.AfterFunc(streamTimeout, given.cut)
	defer dog.Stop()
	in := bufio.NewReaderSize(given.body, 64<<10)
	var frames []api.Frame
	var long []byte
	var taken time.Time // time of the last batch of frames
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			long = append(long, line...)
			continue
		}
		if err != nil {
			f.take(frames)
			return nil // opening the stream again returns the error
		}
		if len(long) > 0 {
			long = append(long, line...)
			line, long = long, nil // its rows are decoded after the buffer has been reused
		}
		frame, err := api.DecodeFrame(line)
		if err != nil {
			return &source.Problem{Kind: source.Other, Text: "unexpected data in the change stream: " + err.Error(), At: f.v.Now()}
		}
		frames = append(frames, frame)
		if len(frames) >= 256 || !lineBuffered(in) {
			dog.Reset(streamTimeout)
			f.take(frames)
			frames = frames[:0]
			if now := time.Now(); now.Sub(taken) < batchTime && f.complete() && !poll.Sleep(ctx, batchTime) {
				return nil
			}
			taken = time.Now()
		}
	}
}

// batchTime is the time for which frequent changes are combined; the screen shows at most sixty
// states per second. A change after a pause is processed immediately, and so are the first rows.
const batchTime = 12 * time.Millisecond

// complete reports whether all rows of all topics have been received once.
func (f *follower) complete() bool {
	for _, t := range f.topics {
		if !t.ready {
			return false
		}
	}
	return true
}

// lineBuffered reports whether the buffer contains another complete line.
func lineBuffered(in *bufio.Reader) bool {
	ahead, _ := in.Peek(in.Buffered()) // the size is that of the buffered data, so there is no error
	return bytes.IndexByte(ahead, '\n') >= 0
}

// take applies frames to the model. It decodes the rows before locking.
func (f *follower) take(frames []api.Frame) {
	f.v.heard.Store(f.v.Now().UnixNano())
	rows := make([]any, len(frames))
	for i := range frames {
		if len(frames[i].Row) > 0 {
			if t := f.topics[frames[i].Topic]; t != nil {
				rows[i] = t.Decode(frames[i].Key, frames[i].Row)
			}
		}
	}
	f.v.Update(func() {
		for i := range frames {
			f.apply(&frames[i], rows[i])
		}
		for _, t := range f.topics {
			if s, ok := t.Receiver.(model.Committer); ok && t.ready {
				s.Commit()
			}
		}
	})
}

// apply applies one frame.
func (f *follower) apply(frame *api.Frame, row any) {
	switch frame.Type {
	case "at":
		f.pos = frame.Position
		for name, t := range f.topics {
			f.held[name] = t.ready
		}
		f.v.once.Do(func() { close(f.v.InitialRowsDone) })
		return
	case "hello", "beat", "end":
		return
	}
	t := f.topics[frame.Topic]
	if t == nil {
		return
	}
	switch frame.Type {
	case "reset":
		*t = streamed{Topic: t.Topic, Receiver: t.Open(), filling: true}
	case "ready":
		t.filling, t.ready = false, true
		t.Replace(t.names, t.rows)
		t.rows, t.names = nil, nil
	case "put":
		if row == nil {
			return
		}
		if t.filling {
			t.rows, t.names = append(t.rows, row), append(t.names, frame.Key)
			return
		}
		t.Put(frame.Key, row)
	case "del":
		t.Remove(frame.Key)
	case "line":
		t.Put("", frame.Text)
	case "error":
		p := &source.Problem{Kind: source.Other, Text: frame.Text, At: f.v.Now()}
		if strings.Contains(strings.ToLower(frame.Kind), "denied") {
			p = f.v.DeniedError(frame.Text)
		}
		t.Fail(p)
	}
}
