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

// openStream is an open change stream.
type openStream struct {
	topics []model.Topic
	body   io.ReadCloser
	// cancel closes the stream.
	cancel context.CancelFunc
}

// openStreamAsync immediately requests the change stream for the current interest. The channel delivers it, or nil if
// the agent has none; blocking queries then report any other errors. The stream is closed when ctx is canceled.
func (v *connection) openStreamAsync(ctx context.Context) <-chan *openStream {
	out := make(chan *openStream, 1)
	if v.s.cfg.NoStream {
		out <- nil
		return out
	}
	v.Spawn(func() {
		topics := v.s.model.Topics(v.s.effectiveInterest())
		streamCtx, cancelStream := context.WithCancel(ctx)
		timer := time.AfterFunc(responseTimeout, cancelStream)
		resp, err := v.Request(streamCtx, "GET", api.StreamPath, url.Values{"topic": topicNames(topics)}, nil)
		if timer.Stop(); err != nil {
			cancelStream()
			out <- nil
			return
		}
		out <- &openStream{topics, resp.Body, cancelStream}
	})
	return out
}

func topicNames(topics []model.Topic) []string {
	out := make([]string, len(topics))
	for i, t := range topics {
		out[i] = t.Name
	}
	return out
}

// streamReader reads a connection's change stream. Except for its results, it is used by only one goroutine.
type streamReader struct {
	v      *connection
	pos    string
	synced map[string]bool // topics that are complete as of pos
	topics map[string]*topicState
}

// topicState is the state of one stream topic.
type topicState struct {
	model.Topic
	model.Receiver
	filling bool // between reset and ready
	ready   bool
	rows    []any    // rows since the reset
	names   []string // names of rows in the stream
}

func newTopicState(t model.Topic) *topicState { return &topicState{Topic: t, Receiver: t.Open()} }

// streamTimeout is the maximum time without data: three heartbeats of the agent.
const streamTimeout = 15 * time.Second

// runStream keeps a stream for the current interest open until ctx is canceled, beginning with first. topics delivers
// the new topics when they change.
func (v *connection) runStream(ctx context.Context, first *openStream, topics <-chan []model.Topic) {
	f := &streamReader{v: v, synced: map[string]bool{}, topics: map[string]*topicState{}}
	want := first.topics
	delay := time.Duration(0)
	for ctx.Err() == nil {
		began := time.Now()
		streamCtx, cancelStream := context.WithCancel(ctx)
		stream := first
		first = nil
		done := make(chan error, 1)
		v.Spawn(func() {
			defer close(done)
			done <- f.consumeStream(streamCtx, want, stream)
		})
		var err error
		finished := false
		select {
		case want = <-topics:
			cancelStream()
			<-done //nolint:errcheck // cut off
		case err = <-done:
			finished = true
		}
		cancelStream()
		if !finished || ctx.Err() != nil {
			continue
		}
		if err != nil {
			v.HandleError(ctx, err, func(p *source.Problem) {
				for _, t := range want {
					t.Fail(p)
				}
			})
		}
		if delay = min(max(2*delay, 20*time.Millisecond), poll.ErrorDelay); time.Since(began) > poll.ErrorDelay {
			delay = 0
		}
		t := time.NewTimer(delay)
		select {
		case <-t.C:
		case want = <-topics:
		case <-ctx.Done():
		}
		t.Stop()
	}
}

// prepareSubscription returns the query for topics: only changes for synced topics, all rows for the others.
func (f *streamReader) prepareSubscription(topics []model.Topic) url.Values {
	q := url.Values{}
	for _, t := range topics {
		name := "topic"
		if f.synced[t.Name] && f.pos != "" {
			name = "have"
		} else {
			f.topics[t.Name] = newTopicState(t)
		}
		q.Add(name, t.Name)
	}
	for t := range f.topics {
		if !slices.ContainsFunc(topics, func(want model.Topic) bool { return want.Name == t }) {
			delete(f.topics, t)
			delete(f.synced, t)
		}
	}
	if f.pos != "" {
		q.Set("from", f.pos)
	}
	return q
}

// consumeStream processes frames until the stream is closed or ctx is canceled. If stream is nil, it opens one.
func (f *streamReader) consumeStream(ctx context.Context, topics []model.Topic, stream *openStream) error {
	q := f.prepareSubscription(topics)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if stream == nil {
		resp, err := f.v.Request(ctx, "GET", api.StreamPath, q, nil)
		if err != nil {
			return err
		}
		stream = &openStream{body: resp.Body, cancel: cancel}
	}
	defer stream.body.Close()
	defer stream.cancel()
	defer context.AfterFunc(ctx, stream.cancel)()
	watchdog := time.AfterFunc(streamTimeout, stream.cancel)
	defer watchdog.Stop()
	in := bufio.NewReaderSize(stream.body, 64<<10)
	var frames []api.Frame
	var long []byte
	var lastBatch time.Time // time of the last batch of frames
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			long = append(long, line...)
			continue
		}
		if err != nil {
			f.applyFrames(frames)
			return nil // reopening the stream returns the error
		}
		if len(long) > 0 {
			long = append(long, line...)
			line, long = long, nil
		}
		frame, err := api.DecodeFrame(line)
		if err != nil {
			return &source.Problem{Kind: source.Other, Text: "unexpected data in the change stream: " + err.Error(), At: f.v.Now()}
		}
		frames = append(frames, frame)
		if len(frames) >= 256 || !hasBufferedLine(in) {
			watchdog.Reset(streamTimeout)
			f.applyFrames(frames)
			frames = frames[:0]
			if now := time.Now(); now.Sub(lastBatch) < batchWindow && f.allTopicsReady() && !poll.Sleep(ctx, batchWindow) {
				return nil
			}
			lastBatch = time.Now()
		}
	}
}

// batchWindow is how long frequent changes are batched; the screen shows at most sixty states per second. A change
// after an idle period is processed immediately, and so are the first rows.
const batchWindow = 12 * time.Millisecond

// allTopicsReady reports whether all rows of all topics have been received once.
func (f *streamReader) allTopicsReady() bool {
	for _, t := range f.topics {
		if !t.ready {
			return false
		}
	}
	return true
}

// hasBufferedLine reports whether the buffer contains another complete line.
func hasBufferedLine(in *bufio.Reader) bool {
	ahead, _ := in.Peek(in.Buffered()) // the size is that of the buffered data, so there is no error
	return bytes.IndexByte(ahead, '\n') >= 0
}

// applyFrames applies frames to the model. It decodes the rows before locking.
func (f *streamReader) applyFrames(frames []api.Frame) {
	f.v.lastReceived.Store(f.v.Now().UnixNano())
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
			f.applyFrame(&frames[i], rows[i])
		}
		for _, t := range f.topics {
			if s, ok := t.Receiver.(model.Committer); ok && t.ready {
				s.Commit()
			}
		}
	})
}

func (f *streamReader) applyFrame(frame *api.Frame, row any) {
	switch frame.Type {
	case "at":
		f.pos = frame.Position
		for name, t := range f.topics {
			f.synced[name] = t.ready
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
		*t = topicState{Topic: t.Topic, Receiver: t.Open(), filling: true}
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
