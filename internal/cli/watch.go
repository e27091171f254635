package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"reflect"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

const (
	watchFlag   = "watch"
	timeoutFlag = "timeout"
	onceFlag    = "once"
)

// Watch intervals. A read that cannot block is repeated every pollInterval. After a failure, a watch backs off
// exponentially from minRetryDelay to maxRetryDelay.
const (
	pollInterval  = time.Second
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

// RereadDelay returns how long to wait before a result with this many rows is read again. Each change returns all rows,
// so without a delay a long list that changes constantly would keep the client and a server busy.
func RereadDelay(rows int) time.Duration {
	const perRow = 100 * time.Microsecond
	return min(time.Duration(rows)*perRow, pollInterval)
}

// Watch holds the --watch, --once and --timeout flags of a read command.
type Watch struct {
	f       *Factory
	out     *Output
	conn    *Conn
	enabled bool
	once    bool
	timeout time.Duration
}

// Watch adds the flags to cmd. Read evaluates them.
func (f *Factory) Watch(cmd *cobra.Command, out *Output, conn *Conn) *Watch {
	w := &Watch{f: f, out: out, conn: conn}
	cmd.Flags().BoolVar(&w.enabled, watchFlag, false, "keep running and show changes until interrupted")
	cmd.Flags().BoolVar(&w.once, onceFlag, false, "with --watch, exit after the first change")
	cmd.Flags().DurationVar(&w.timeout, timeoutFlag, 0, "maximum `DURATION` to wait; 0 means no timeout")
	return w
}

// Enabled reports whether --watch was given.
func (w *Watch) Enabled() bool { return w.enabled }

// Source performs one read of a watch. It must use q, which contains the index to wait for, and
// return the response's metadata with the new index. If the metadata is nil or has no index, the
// read cannot block and is repeated every second. It is called from one goroutine.
type Source[T any] func(q *api.QueryOptions) ([]T, *api.QueryMeta, error)

// Document is a result that has more data than its rows.
type Document[T any] struct {
	// JSON is the document as in the HTTP API; nil uses the rows.
	JSON any
	Rows []T
	// Text writes the pretty format; nil writes the rows.
	Text func(io.Writer) error
	// Head is the JSON data other than the rows; nil if there is none. A watch reports its changes like those of a row
	// with an empty key.
	Head any
	// OtherRows is the number of rows that were read only to compute Head.
	OtherRows int
}

// DocumentSource is a Source of documents.
type DocumentSource[T any] func(q *api.QueryOptions) (Document[T], *api.QueryMeta, error)

// Read shows the rows that source reads: once or, with --watch, whenever they change. A watch
// redraws a terminal; otherwise it writes a line of JSON for every row that was added, changed or
// removed. key returns the key that identifies a row. Read returns the rows shown first.
//
// A watch continues after failures, except a failure of the first read. The first successful read
// after a failure does not block, and its result is compared with the rows shown last, so no change
// is lost. It does not wait for the last known index, because an agent that lost its state would
// reach that index much later or never.
func Read[T any](ctx context.Context, w *Watch, v View[T], key func(T) string, source Source[T]) ([]T, error) {
	first, err := ReadDocument(ctx, w, v, key, func(q *api.QueryOptions) (Document[T], *api.QueryMeta, error) {
		rows, meta, err := source(q)
		return Document[T]{Rows: rows}, meta, err
	})
	return first.Rows, err
}

// ReadDocument is Read for documents.
func ReadDocument[T any](ctx context.Context, w *Watch, v View[T], key func(T) string, source DocumentSource[T]) (Document[T], error) {
	ctx, cancel, err := w.WithTimeout(ctx)
	if err != nil {
		return Document[T]{}, err
	}
	defer cancel()
	w.out.filter.context = func() context.Context { return ctx }
	first, meta, err := source(w.conn.QueryOptions(ctx))
	if err != nil {
		return Document[T]{}, w.wrapTimeout(ctx, err)
	}
	if !w.enabled {
		return first, w.wrapTimeout(ctx, first.show(w.out, v))
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	s := &watcher[T]{Watch: w, view: v, key: key, source: source, emitEvents: w.printsRowEvents()}
	return first, s.run(ctx, first, meta)
}

// printsRowEvents reports whether each changed row is written as a separate event. This is the machine-readable format,
// unless --jq transforms the whole result.
func (w *Watch) printsRowEvents() bool {
	return w.out.format == formatJSONL || !w.f.Streams.OutTerminal && w.out.effectiveFormat() != formatJQ
}

func (d Document[T]) show(o *Output, v View[T]) error {
	if d.JSON == nil {
		return Show(o, v, d.Rows)
	}
	return ShowDocument(o, v, d.JSON, d.Rows, d.Text)
}

// WithTimeout returns a context with the deadline of --timeout, for reads that do not use Read. cancel
// must be called. It fails if the flags are invalid.
func (w *Watch) WithTimeout(ctx context.Context) (timeoutCtx context.Context, cancel context.CancelFunc, err error) {
	switch {
	case w.once && !w.enabled:
		return nil, nil, Failf("--once requires --watch")
	case w.timeout < 0:
		return nil, nil, Failf("--timeout %v is negative", w.timeout)
	case w.timeout == 0:
		return ctx, func() {}, nil
	}
	timeoutCtx, cancel = context.WithTimeout(ctx, w.timeout)
	return timeoutCtx, cancel, nil
}

// wrapTimeout returns a timeout error if err was caused by --timeout, and err otherwise.
func (w *Watch) wrapTimeout(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return FailKindf(failure.Timeout, "no response within %v (--%s): %w", w.timeout, timeoutFlag, err)
	}
	return err
}

// watcher is a running watch.
type watcher[T any] struct {
	*Watch
	view       View[T]
	key        func(T) string
	source     DocumentSource[T]
	emitEvents bool
	shown      map[string]any
	order      []string
}

func (s *watcher[T]) run(ctx context.Context, first Document[T], meta *api.QueryMeta) error {
	index := lastIndex(meta)
	if _, err := s.showIfChanged(first, index); err != nil {
		return s.exitReasonIfCanceled(ctx, err)
	}
	if index == 0 {
		backoff.Sleep(ctx, pollInterval)
	}
	// After a restore, the watch continues from the lower index, whose state it has just shown.
	fetch := func(ctx context.Context, _ uint64) (Document[T], uint64, error) {
		q := s.conn.QueryOptions(ctx)
		q.WaitIndex = index
		current, meta, err := s.source(q)
		index = lastIndex(meta)
		return current, index, err
	}
	pacer := &client.Pacer{
		PollInterval:  pollInterval,
		MinRetryDelay: minRetryDelay,
		MaxRetryDelay: maxRetryDelay,
	}
	for current, err := range client.Watch(ctx, index, pacer, fetch) {
		if pacer.Record(err); err != nil {
			index = 0
			fmt.Fprintf(s.f.Streams.Err, "%v; retrying in %v\n", err, pacer.Next())
			continue
		}
		changed, err := s.showIfChanged(current, index)
		if err != nil {
			return s.exitReasonIfCanceled(ctx, err)
		}
		if changed && s.once {
			return nil
		}
		if index > 0 {
			backoff.Sleep(ctx, RereadDelay(len(current.Rows)+current.OtherRows))
		}
	}
	return s.exitReason(ctx)
}

// exitReason returns the error for a watch whose context is done. Ctrl-C is the normal way to exit; --timeout is a
// failure only if the command was waiting for a change.
func (s *watcher[T]) exitReason(ctx context.Context) error {
	if !errors.Is(context.Cause(ctx), context.DeadlineExceeded) && !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrInterrupted
	}
	if s.once {
		return FailKindf(failure.Timeout, "Nothing changed within %v.", s.timeout)
	}
	return nil
}

// exitReasonIfCanceled returns exitReason if err is the context's error, and err otherwise.
func (s *watcher[T]) exitReasonIfCanceled(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return s.exitReason(ctx)
	}
	return err
}

func lastIndex(meta *api.QueryMeta) uint64 {
	if meta == nil {
		return 0
	}
	return meta.LastIndex
}

// rowEvent is the JSON form of a row change.
type rowEvent struct {
	Event string // current, added, changed or removed
	Index uint64 `json:",omitempty"`
	Key   string
	Row   any // the row, or its last value if it was removed
}

// showIfChanged writes d and reports whether it differs from the document shown before.
func (s *watcher[T]) showIfChanged(d Document[T], index uint64) (changed bool, err error) {
	first := s.shown == nil
	current, order := make(map[string]any, len(d.Rows)+1), make([]string, 0, len(d.Rows)+1)
	var events []rowEvent
	add := func(k string, row any) {
		prev, known := s.shown[k]
		switch {
		case first:
			events = append(events, rowEvent{"current", index, k, row})
		case !known:
			events = append(events, rowEvent{"added", index, k, row})
		case !reflect.DeepEqual(prev, row):
			events = append(events, rowEvent{"changed", index, k, row})
		}
		current[k] = row
		order = append(order, k)
	}
	if d.Head != nil {
		add("", d.Head)
	}
	for _, r := range d.Rows {
		if s.view.JSON != nil {
			add(s.key(r), s.view.JSON(r))
		} else {
			add(s.key(r), r)
		}
	}
	for _, k := range s.order {
		if _, ok := current[k]; !ok {
			events = append(events, rowEvent{"removed", index, k, s.shown[k]})
		}
	}
	s.shown, s.order = current, order
	if len(events) == 0 && !first {
		return false, nil
	}
	if s.emitEvents {
		return true, s.out.writeRowEvents(events)
	}
	return true, s.repaint(d)
}

func (o *Output) writeRowEvents(events []rowEvent) error {
	w := o.f.Streams.Out
	for _, e := range events {
		if o.filter.Enabled() {
			if err := o.writeThroughJQ(w, e, ""); err != nil {
				return err
			}
			continue
		}
		b, err := iostreams.MarshalJSON(e, "", "")
		if err != nil {
			return fmt.Errorf("encode output: %w", err)
		}
		if _, err := w.Write(append(b, '\n')); err != nil {
			return err
		}
	}
	return nil
}

// repaint clears the screen, if the output is a terminal, and shows d with the time of the change.
func (s *watcher[T]) repaint(d Document[T]) error {
	if !s.f.Streams.OutTerminal {
		return d.show(s.out, s.view)
	}
	s.f.Streams.Out.ClearScreen()
	fmt.Fprintf(s.f.Streams.Out, "%s, watching for changes; press Ctrl-C to exit\n\n", time.Now().Format(time.TimeOnly))
	return d.show(s.out, s.view)
}
