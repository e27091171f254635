package cli

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

const (
	progressFlag = "progress"

	progressAuto = "auto" // a bar, if standard error is a terminal
	progressJSON = "json" // one JSON object per line, on standard error
	progressNone = "none"
)

const (
	// barInterval is the interval at which a bar is redrawn. barDelay is the time before a bar appears, so that short
	// operations have none.
	barInterval = 200 * time.Millisecond
	barDelay    = 600 * time.Millisecond
	// reportInterval is the interval between lines of JSON.
	reportInterval = time.Second
	// rateWindow is the period over which the rate is measured.
	rateWindow = 10 * time.Second
	// barWidth is the width of the bar in characters.
	barWidth = 20
)

// Progress is the --progress flag of a long-running command.
type Progress struct {
	f    *Factory
	mode string
}

// Progress adds the flag to cmd.
func (f *Factory) Progress(cmd *cobra.Command) *Progress {
	p := &Progress{f: f}
	words := []string{progressAuto, progressJSON, progressNone}
	flag := &enumFlag{value: progressAuto, allowed: words, onSet: func(s string) { p.mode = s }}
	cmd.Flags().Var(flag, progressFlag, "`MODE` for progress output on stderr: auto (a progress bar on terminals), json or none")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(progressFlag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	return p
}

// Work describes a long operation. Its progress is measured by the first total that is known.
type Work struct {
	What string // such as "Importing"
	Unit string // unit of the items, such as "keys"; empty if only bytes are counted

	Items int64         // total; 0 if unknown
	Bytes int64         // total; 0 if unknown
	Time  time.Duration // total duration; 0 if unknown

	// Listed means that the operation prints a line for every item. If these are visible, no bar is
	// shown.
	Listed bool
}

// Bar shows the progress of an operation. Its methods may be called concurrently.
type Bar struct {
	work         Work
	items, bytes atomic.Int64
	line         *iostreams.StatusLine
	start        time.Time
	samples      []progressSample
	stop         chan struct{}
	drawing      sync.WaitGroup
	asJSON       bool
}

// progressSample is the progress at a point in time.
type progressSample struct {
	at           time.Time
	items, bytes int64
}

// Start starts showing the progress of w. Stop must be called on every path. Only one bar may be active at a time.
func (p *Progress) Start(w Work) *Bar {
	b := &Bar{work: w, start: time.Now(), stop: make(chan struct{})}
	b.samples = []progressSample{{at: b.start}}
	streams := p.f.Streams
	interval := barInterval
	switch {
	case p.mode == progressJSON:
		b.asJSON, interval = true, reportInterval
	case p.mode == progressNone, !streams.SupportsStatusLine(), w.Listed && streams.OutTerminal:
		return b
	}
	b.line = streams.OpenStatusLine()
	b.drawing.Go(func() { b.redrawLoop(interval) })
	return b
}

// Add adds completed items and bytes. It may be called on a nil Bar.
func (b *Bar) Add(items, bytes int64) {
	if b == nil {
		return
	}
	b.items.Add(items)
	b.bytes.Add(bytes)
}

// Stop removes the bar. In JSON mode, it writes the final progress report.
func (b *Bar) Stop() {
	if b.line == nil {
		return
	}
	close(b.stop)
	b.drawing.Wait()
	if b.asJSON {
		b.line.Print(b.formatJSON(true))
	}
	b.line.Close()
	b.line = nil
}

func (b *Bar) redrawLoop(interval time.Duration) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-b.stop:
			return
		case <-tick.C:
		}
		switch {
		case b.asJSON:
			b.line.Print(b.formatJSON(false))
		case time.Since(b.start) >= barDelay:
			s := b.sampleProgress()
			b.line.Draw(s.formatLine(b.work, b.line.Width()))
		}
	}
}

// progressState is the current progress and rate.
type progressState struct {
	items, bytes       int64
	itemRate, byteRate float64 // per second
	percent            int     // negative if unknown
	elapsed, remaining time.Duration
	hasEstimate        bool
}

func (b *Bar) sampleProgress() progressState {
	now := progressSample{time.Now(), b.items.Load(), b.bytes.Load()}
	b.samples = append(b.samples, now)
	for len(b.samples) > 2 && now.at.Sub(b.samples[1].at) >= rateWindow {
		b.samples = b.samples[1:]
	}
	return b.measureProgress(b.samples[0], now)
}

// measureProgress returns the state at now, with rates measured since prev.
func (b *Bar) measureProgress(prev, now progressSample) progressState {
	s := progressState{items: now.items, bytes: now.bytes, percent: -1, elapsed: now.at.Sub(b.start)}
	if seconds := now.at.Sub(prev.at).Seconds(); seconds > 0 {
		s.itemRate = float64(now.items-prev.items) / seconds
		s.byteRate = float64(now.bytes-prev.bytes) / seconds
	}
	done, total, rate := float64(s.elapsed), float64(b.work.Time), float64(time.Second)
	switch {
	case b.work.Items > 0:
		done, total, rate = float64(s.items), float64(b.work.Items), s.itemRate
	case b.work.Bytes > 0:
		done, total, rate = float64(s.bytes), float64(b.work.Bytes), s.byteRate
	}
	if total <= 0 {
		return s
	}
	done = min(done, total)
	s.percent = int(100 * done / total)
	if rate > 0 {
		s.remaining, s.hasEstimate = time.Duration((total-done)/rate*float64(time.Second)), true
	}
	return s
}

// formatLine returns the state as one line of at most width characters, omitting the bar if it does not fit.
func (s progressState) formatLine(w Work, width int) string {
	var parts []string
	count := func(done, total int64, unit func(int64) string) {
		if total > 0 {
			parts = append(parts, unit(done)+" of "+unit(total))
		} else {
			parts = append(parts, unit(done))
		}
	}
	if w.Unit != "" {
		count(s.items, w.Items, formatThousands)
		parts[0] += " " + w.Unit
	}
	if s.bytes > 0 || w.Bytes > 0 {
		count(s.bytes, w.Bytes, formatBytes)
	}
	switch {
	case w.Unit != "" && s.items > 0:
		parts = append(parts, formatThousands(int64(s.itemRate))+"/s")
	case s.bytes > 0:
		parts = append(parts, formatBytes(int64(s.byteRate))+"/s")
	}
	if s.hasEstimate {
		parts = append(parts, formatSeconds(s.remaining)+" left")
	} else {
		parts = append(parts, formatSeconds(s.elapsed))
	}
	text := strings.Join(parts, ", ")
	if s.percent < 0 {
		return w.What + ": " + text
	}
	full := s.percent * barWidth / 100
	bar := fmt.Sprintf("%s [%s%s] %3d%%  %s", w.What, strings.Repeat("#", full), strings.Repeat("-", barWidth-full), s.percent, text)
	if len(bar) > width {
		return fmt.Sprintf("%s %d%%, %s", w.What, s.percent, text)
	}
	return bar
}

// progressReport is the JSON form of a progressState.
type progressReport struct {
	What           string
	Unit           string `json:",omitempty"`
	Items          int64
	TotalItems     int64 `json:",omitempty"`
	Bytes          int64
	TotalBytes     int64 `json:",omitempty"`
	ItemsPerSecond float64
	BytesPerSecond float64
	Percent        *int `json:",omitempty"` // omitted if unknown
	ElapsedSeconds float64
	SecondsLeft    *float64 `json:",omitempty"`
	Ended          bool     // true in the last report
}

// formatJSON returns the state as a line of JSON. The last one has the average rates of the whole
// operation.
func (b *Bar) formatJSON(isFinal bool) string {
	s := b.sampleProgress()
	if isFinal {
		s = b.measureProgress(progressSample{at: b.start}, b.samples[len(b.samples)-1])
	}
	r := progressReport{What: b.work.What, Unit: b.work.Unit, Items: s.items, TotalItems: b.work.Items, Bytes: s.bytes, TotalBytes: b.work.Bytes,
		ItemsPerSecond: s.itemRate, BytesPerSecond: s.byteRate, ElapsedSeconds: s.elapsed.Seconds(), Ended: isFinal}
	if s.percent >= 0 {
		r.Percent = &s.percent
	}
	if left := s.remaining.Seconds(); s.hasEstimate && !isFinal {
		r.SecondsLeft = &left
	}
	data, err := json.Marshal(struct{ Progress progressReport }{r})
	if err != nil {
		return "" // cannot fail for numbers and strings
	}
	return string(data)
}

// formatSeconds formats a duration in whole seconds.
func formatSeconds(d time.Duration) string { return d.Round(time.Second).String() }

// formatThousands formats n with separators between thousands.
func formatThousands(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// formatBytes formats a number of bytes in a suitable unit.
func formatBytes(n int64) string {
	if n < 1<<10 {
		return strconv.FormatInt(n, 10) + " B"
	}
	size, units := float64(n)/(1<<10), []string{"KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && size >= 1<<10 {
		size, units = size/(1<<10), units[1:]
	}
	return fmt.Sprintf("%.1f %s", size, units[0])
}
