// Package debug implements `ctl debug`, which archives an agent's diagnostic data without its secrets.
//
// A capture is written to a directory as data arrives and is archived at the end. Secrets are removed before anything
// reaches the disk. If the capture stops early, the data so far is kept. An item that cannot be captured is recorded
// and does not stop the rest.
package debug

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/spf13/cobra"
)

const (
	minDuration = 10 * time.Second
	minInterval = 5 * time.Second
	// requestTimeout is the timeout of one request, on top of the time that the request takes by design.
	requestTimeout = 30 * time.Second
	// maxProfileDuration is short, because a running CPU profile is lost if the capture stops early.
	maxProfileDuration = 30 * time.Second
	traceDuration      = time.Second
)

// captureTargets are the values of -capture, in the order in which they are captured.
var captureTargets = []string{"agent", "host", "members", "raft", "metrics", "logs", "pprof"}

// staticDocuments lists the documents that are read once. The Raft documents use stale reads, so that they can be
// captured without a leader.
var staticDocuments = []struct {
	target, file, path string
	query              url.Values
}{
	{"agent", "agent.json", selfPath, nil},
	{"host", "host.json", "/v1/agent/host", nil},
	{"members", "members.json", "/v1/agent/members", nil},
	{"raft", "raft.json", "/v1/operator/raft/configuration", url.Values{"stale": {""}}},
	{"raft", "autopilot.json", "/v1/operator/autopilot/state", url.Values{"stale": {""}}},
}

const selfPath = "/v1/agent/self"

type options struct {
	f    *cli.Factory
	conn *cli.Conn
	// progress shows the elapsed time, then the progress of archiving.
	progress *cli.Progress

	capture            []string
	duration, interval time.Duration
	since              time.Duration
	output             string
	archive            bool
	maxSize            string

	// Seams for tests.

	now   func() time.Time
	sleep func(context.Context, time.Duration)
	// logDone is closed when the log stream stops.
	logDone chan struct{}
}

// NewCommand returns `ctl debug`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return newCommand(f, &options{now: time.Now, sleep: func(ctx context.Context, d time.Duration) { backoff.Sleep(ctx, d) }})
}

func newCommand(f *cli.Factory, o *options) *cobra.Command {
	o.f, o.logDone = f, make(chan struct{})
	cmd := &cobra.Command{
		Use:   "debug [options]",
		Short: "Capture a debug archive from an agent",
		Long: `Save an agent's configuration, members, Raft state, metrics, logs and profiles
to an archive. The capture runs for the time set by --duration. Press Ctrl-C to
stop early and keep the data captured so far.

Secrets are removed from the archive. The file scrubbed.json lists where they
were found, and index.json lists anything that could not be captured. The
archive still contains names and addresses, so review it before you share it.`,
		Example: `ctl debug
ctl debug -duration 1m -interval 10s -output slow-agent
ctl debug -capture metrics,logs -archive=false`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			defer context.AfterFunc(ctx, stop)() // a second Ctrl-C kills the process immediately
			return o.run(ctx)
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&o.capture, "capture", nil, "`TARGET` to capture (repeatable): "+strings.Join(captureTargets, ", ")+" (default all)")
	flags.DurationVar(&o.duration, "duration", 5*time.Minute, "`DURATION` of the capture, at least 10s")
	flags.DurationVar(&o.interval, "interval", 30*time.Second, "`DURATION` between metrics and profile captures, at least 5s")
	flags.DurationVar(&o.since, "since", 0, "accepted for compatibility; `DURATION` has no effect because agents do not retain past logs")
	flags.StringVar(&o.output, "output", "", "`PATH` of the archive, without the .tar.gz extension (default consul-debug-TIME)")
	flags.BoolVar(&o.archive, "archive", true, "create a compressed archive; if false, write a directory instead")
	flags.StringVar(&o.maxSize, "max-size", "512MiB", "stop the capture when it reaches this uncompressed `SIZE`")
	o.conn = f.Connect(cmd)
	o.progress = f.Progress(cmd)
	return cmd
}

// validateAndParseMaxSize checks the flags and returns the size limit.
func (o *options) validateAndParseMaxSize() (int64, error) {
	invalid := func(format string, args ...any) (int64, error) {
		return 0, cli.Failf("Capture validation failed: "+format, args...)
	}
	switch {
	case o.duration < minDuration:
		return invalid("-duration %v is too short; the minimum is %v", o.duration, minDuration)
	case o.interval < minInterval:
		return invalid("-interval %v is too short; the minimum is %v", o.interval, minInterval)
	case o.interval > o.duration:
		return invalid("-interval %v is longer than -duration %v", o.interval, o.duration)
	case o.since < 0:
		return invalid("-since %v is negative", o.since)
	}
	for i, name := range o.capture {
		if name == "cluster" { // Consul's former name
			o.capture[i] = "members"
		} else if !slices.Contains(captureTargets, name) {
			return invalid("unknown capture target %q: use %s", name, strings.Join(captureTargets, ", "))
		}
	}
	size, err := parseSize(o.maxSize)
	if err != nil {
		return invalid("-max-size %q: %w", o.maxSize, err)
	}
	if len(o.capture) == 0 {
		o.capture = captureTargets
	}
	return size, nil
}

// parseSize parses sizes such as "64MiB", "1g" or "1000000".
func parseSize(text string) (int64, error) {
	digits := strings.TrimRight(text, "kKmMgGiIbB")
	n, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 64)
	shift, ok := map[string]uint{"": 0, "b": 0, "k": 10, "kib": 10, "m": 20, "mib": 20, "g": 30, "gib": 30}[strings.ToLower(text[len(digits):])]
	if err != nil || !ok || n <= 0 || n > 1<<62>>shift {
		return 0, errors.New("expected a size in bytes, KiB, MiB or GiB, such as 64MiB")
	}
	return n << shift, nil
}

func (o *options) shouldCapture(target string) bool { return slices.Contains(o.capture, target) }

func (o *options) run(ctx context.Context) error {
	size, err := o.validateAndParseMaxSize()
	if err != nil {
		return err
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	b := &bundle{scrubber: &scrubber{}, remaining: size}
	for _, secret := range o.conn.Secrets() {
		b.scrubber.addKnownSecret(secret)
	}
	// Fail before anything is written if the agent cannot be reached.
	self, err := o.fetchWithTimeout(ctx, size, selfPath, nil)
	if err != nil && !agentconn.IsStatusError(err) {
		return cli.Failf("Error querying the agent: %w", err)
	}
	o.initBundleIndex(b, self)
	target, err := o.createOutputDir(b)
	if err != nil {
		return err
	}
	if err := o.printBanner(b, target); err != nil {
		return errors.Join(err, os.RemoveAll(b.dir))
	}
	b.bar = o.progress.Start(cli.Work{What: "Capturing", Time: o.duration})
	o.captureAll(ctx, b)
	b.bar.Stop()
	return o.saveBundle(b, target)
}

// initBundleIndex fills in the index with data about the agent and the capture.
func (o *options) initBundleIndex(b *bundle, agentSelfJSON []byte) {
	var agent struct {
		Config struct{ Version, NodeName, Datacenter string }
	}
	_ = json.Unmarshal(agentSelfJSON, &agent) // missing data is shown as unknown
	b.index = bundleIndex{
		AgentVersion: agent.Config.Version, Node: agent.Config.NodeName, Datacenter: agent.Config.Datacenter,
		ToolVersion: o.f.Build.Version, Interval: o.interval.String(), Duration: o.duration.String(),
		Targets: o.capture, Started: o.now().UTC(), Problems: []captureProblem{},
	}
}

// createOutputDir creates the bundle's directory and returns the path of the result: that directory or the archive.
func (o *options) createOutputDir(b *bundle) (string, error) {
	b.dir = strings.TrimSuffix(o.output, ".tar.gz")
	if b.dir == "" {
		b.dir = "consul-debug-" + b.index.Started.Format("2006-01-02T15-04-05Z")
	}
	target := b.dir
	if o.archive {
		target += ".tar.gz"
		if _, err := os.Lstat(target); err == nil {
			return "", cli.Failf("Capture validation failed: %s already exists; use -output to choose a different path", target)
		}
	}
	if err := os.Mkdir(b.dir, 0o700); err != nil {
		return "", cli.Failf("Capture validation failed: cannot create the capture directory: %w; use -output to choose a different path", err)
	}
	return target, nil
}

func (o *options) printBanner(b *bundle, target string) error {
	version := b.index.AgentVersion
	if version == "" {
		version = "unknown"
	}
	_, err := fmt.Fprintf(o.f.Streams.Out, `==> Starting debugger and capturing static information...
     Agent Version: '%s'
          Interval: '%v'
          Duration: '%v'
            Output: '%s'
           Capture: '%s'
`, version, o.interval, o.duration, target, strings.Join(o.capture, ", "))
	return err
}

// captureAll captures until the duration has elapsed, outer is canceled or the bundle is full.
func (o *options) captureAll(outer context.Context, b *bundle) {
	ctx, cancel := context.WithCancelCause(outer)
	var running, profiling sync.WaitGroup
	defer func() {
		cancel(nil)
		running.Wait()
		b.index.Interrupted = outer.Err() != nil
		b.index.Ended = o.now().UTC()
	}()
	// recordError records a failure, unless stopping the capture caused it.
	recordError := func(what string, err error) {
		switch {
		case err == nil:
		case errors.Is(err, errBundleFull):
			cancel(errBundleFull)
		case ctx.Err() == nil:
			b.recordProblem(what, err, adviceForError(what, err))
		}
	}
	for _, doc := range staticDocuments {
		if o.shouldCapture(doc.target) && ctx.Err() == nil {
			recordError(doc.file, o.captureJSON(ctx, b, doc.file, doc.path, doc.query))
		}
	}
	if o.shouldCapture("logs") {
		if o.since > 0 {
			b.recordProblem("logs", fmt.Errorf("cannot include the last %v: the agent does not retain past logs", o.since), "Check the agent's log file instead, if one is configured.")
		}
		running.Go(func() {
			defer close(o.logDone)
			recordError("logs", o.captureLog(ctx, b))
		})
	}
	profiles := o.shouldCapture("pprof")
	if profiles {
		// One profile shows whether profiling is enabled.
		if _, err := o.fetchWithTimeout(ctx, 1<<20, "/debug/pprof/", nil); err != nil {
			profiles = false
			recordError("pprof", err)
		}
	}
	if profiles {
		for _, p := range []struct {
			name, file string
			time       time.Duration
		}{{"profile", "profile.prof", min(o.interval, maxProfileDuration)}, {"trace", "trace.out", traceDuration}} {
			profiling.Go(func() {
				query := url.Values{"seconds": {strconv.FormatFloat(p.time.Seconds(), 'f', -1, 64)}}
				recordError(p.file, o.captureProfile(ctx, b, p.file, "/debug/pprof/"+p.name, query, p.time))
			})
		}
	}
	o.captureMetricsAndProfiles(ctx, b, profiles, recordError)
	profiling.Wait() // they started with the capture and are about to finish
}

// captureMetricsAndProfiles captures metrics and profiles once per interval.
func (o *options) captureMetricsAndProfiles(ctx context.Context, b *bundle, profiles bool, recordError func(string, error)) {
	var metrics *fileWriter
	if o.shouldCapture("metrics") {
		w, err := b.createFile("metrics.json")
		if err != nil {
			recordError("metrics.json", err)
		} else {
			metrics = w
			defer func() { recordError("metrics.json", w.Close()) }()
		}
	}
	start := o.now()
	for i := 0; ctx.Err() == nil; i++ {
		o.printf("==> Beginning capture interval %s (%d)", o.now().UTC().Format(time.RFC3339), i)
		if metrics != nil {
			data, err := o.fetchWithTimeout(ctx, b.remainingBytes(), "/v1/agent/metrics", nil)
			if err == nil {
				_, err = metrics.Write(compactJSONLine(b.scrubber.scrubJSON("metrics.json", data)))
			}
			recordError("metrics.json", err)
		}
		if profiles {
			for _, name := range []string{"heap", "goroutine"} {
				file := path.Join(strconv.Itoa(i), name+".prof")
				recordError(file, o.captureProfile(ctx, b, file, "/debug/pprof/"+name, nil, 0))
			}
		}
		if ctx.Err() == nil {
			o.printf("==> Capture successful %s (%d)", o.now().UTC().Format(time.RFC3339), i)
			b.index.Intervals = i + 1
		}
		next := min(time.Duration(i+1)*o.interval, o.duration)
		if wait := next - o.now().Sub(start); wait > 0 {
			o.sleep(ctx, wait)
		}
		if next == o.duration {
			return
		}
	}
}

// printf writes a progress line. A closed output does not stop the capture; the error is reported at the end.
func (o *options) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(o.f.Streams.Out, format+"\n", args...)
}

// fetchWithTimeout reads at most maxBytes+1 bytes of a response, so that an oversized one does not fit into the bundle.
func (o *options) fetchWithTimeout(ctx context.Context, maxBytes int64, path string, query url.Values) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, requestTimeout, fmt.Errorf("no response within %v", requestTimeout))
	defer cancel()
	return o.fetchBody(ctx, maxBytes, path, query)
}

func (o *options) fetchBody(ctx context.Context, maxBytes int64, path string, query url.Values) ([]byte, error) {
	resp, err := o.conn.API().Open(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(io.LimitReader(resp.Body, maxBytes+1))
}

func (o *options) captureJSON(ctx context.Context, b *bundle, file, path string, query url.Values) error {
	remaining := b.remainingBytes()
	data, err := o.fetchWithTimeout(ctx, remaining, path, query)
	if err != nil {
		return err
	}
	if int64(len(data)) > remaining {
		return b.markFull()
	}
	return b.writeFile(file, b.scrubber.scrubJSON(file, data))
}

// captureProfile captures a profile that takes d to collect. Profiles contain function names but no data, so they are
// not scrubbed.
func (o *options) captureProfile(ctx context.Context, b *bundle, file, path string, query url.Values, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d+requestTimeout)
	defer cancel()
	data, err := o.fetchBody(ctx, b.remainingBytes(), path, query)
	if err != nil {
		return err
	}
	return b.writeFile(file, data)
}

// captureLog streams the agent's log into the bundle until ctx is done.
func (o *options) captureLog(ctx context.Context, b *bundle) error {
	resp, err := o.conn.API().Open(ctx, http.MethodGet, "/v1/agent/monitor", url.Values{"loglevel": {"TRACE"}}, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := b.writeScrubbedLog("consul.log", resp.Body); err != nil {
		return err
	}
	return errors.New("the log stream was closed: the agent stopped or the connection was lost")
}

// adviceForError returns a suggestion for known failures.
func adviceForError(what string, err error) string {
	switch {
	case what == "pprof" && agentconn.IsNotFound(err):
		return "Profiling is disabled. Set enable_debug to true in the agent configuration, run `ctl reload`, and try again."
	case agentconn.IsNotFound(err):
		return "This agent does not support this capture target."
	default:
		return ""
	}
}

// saveBundle finalizes the bundle and prints its path.
func (o *options) saveBundle(b *bundle, target string) error {
	if len(b.files) == 0 || allFilesEmpty(b.files) {
		err := errors.New("the capture stopped before any data was collected")
		if len(b.index.Problems) > 0 {
			err = errors.New(b.index.Problems[0].What + ": " + b.index.Problems[0].Error)
		}
		return errors.Join(cli.Failf("Nothing could be captured: %w", err), os.RemoveAll(b.dir))
	}
	if err := b.writeIndexAndScrubReport(); err != nil {
		return cli.Failf("Error completing the capture: %w; the captured data is in %s", err, b.dir)
	}
	if o.archive {
		if err := o.archiveWithProgress(b, target); err != nil {
			return cli.Failf("Error writing %s: %w; the capture is in %s", target, err, b.dir)
		}
	}
	for _, p := range b.index.Problems {
		fmt.Fprintf(o.f.Streams.Err, "Not captured: %s: %s\n", p.What, p.Error)
		if p.Advice != "" {
			fmt.Fprintln(o.f.Streams.Err, p.Advice)
		}
	}
	switch {
	case b.index.Full:
		fmt.Fprintf(o.f.Streams.Err, "The capture stopped early because it reached the -max-size limit of %s.\n", o.maxSize)
	case b.index.Interrupted:
		fmt.Fprintln(o.f.Streams.Err, "The capture was interrupted. The data captured so far has been saved.")
	}
	o.printf("Removed secrets in %s; see scrubbed.json", cli.Pluralize(b.index.Scrubbed, "place", "places"))
	o.printf("    Saved debug archive: %s", target)
	return nil
}

func (o *options) archiveWithProgress(b *bundle, target string) error {
	work := cli.Work{What: "Packing"}
	for _, f := range b.index.Files {
		work.Bytes += f.Bytes
	}
	b.bar = o.progress.Start(work)
	defer b.bar.Stop()
	return b.archiveAndRemoveDir(target)
}

func allFilesEmpty(files []bundleFile) bool {
	return !slices.ContainsFunc(files, func(f bundleFile) bool { return f.Bytes > 0 })
}
