package agentapi

import (
	"bytes"
	"context"
	"io"
	"mime"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Metrics writes the metrics of the agent.
type Metrics interface {
	// WriteJSON writes the JSON of /v1/agent/metrics.
	WriteJSON(w io.Writer) error
	// WritePrometheus writes the metrics in one of the Prometheus formats.
	WritePrometheus(w io.Writer, format expfmt.Format) error
}

const plainText = "text/plain; charset=utf-8"

// scrapeTokenWait is how long a scrape waits for a server to resolve its token. Metrics matter most during an outage,
// and Prometheus gives up after 10 seconds by default.
const scrapeTokenWait = 2 * time.Second

func (a *API) handleGetMetrics(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if r.Query.Get("format") == "prometheus" || wantsPrometheus(r.Header["Accept"]) {
		return a.handleGetPrometheusMetrics(ctx, r)
	}
	return a.authorizeAndRenderMetrics(ctx, r, "", a.Metrics.WriteJSON)
}

func (a *API) handleGetPrometheusMetrics(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	ctx = auth.WithMaxWait(ctx, scrapeTokenWait)
	format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
	return a.authorizeAndRenderMetrics(ctx, r, string(format), func(w io.Writer) error {
		return a.Metrics.WritePrometheus(w, format)
	})
}

func (a *API) authorizeAndRenderMetrics(ctx context.Context, r *httpapi.Request, contentType string, write func(io.Writer) error) (*httpapi.Response, error) {
	if err := a.requireAgentAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := write(&out); err != nil {
		return nil, err
	}
	body := out.Bytes()
	if contentType == "" {
		body = bytes.TrimSuffix(body, []byte("\n"))
	}
	return &httpapi.Response{ContentType: contentType, Raw: body}, nil
}

// wantsPrometheus reports whether an Accept header requests a Prometheus format, as its scraper does.
func wantsPrometheus(accept []string) bool {
	for _, header := range accept {
		for part := range strings.SplitSeq(header, ",") {
			kind, params, err := mime.ParseMediaType(part)
			if err != nil {
				continue
			}
			if kind == expfmt.OpenMetricsType || kind == expfmt.ProtoType ||
				kind == "text/plain" && params["version"] == expfmt.TextVersion {
				return true
			}
		}
	}
	return false
}

func (a *API) handleStreamLogs(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireAgentAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	level := r.Query.Get("loglevel")
	if level == "" {
		level = "INFO"
	}
	if _, err := logging.ParseLevel(level); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Unknown log level: %s", level)
	}
	lines, err := a.Logs.Subscribe(level, r.Has("logjson"))
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{ContentType: plainText, Stream: func(ctx context.Context, w io.Writer) error {
		return copyLogLines(ctx, w, lines)
	}}, nil
}

// copyLogLines copies lines to w until ctx is canceled or the log is closed, and then closes lines.
func copyLogLines(ctx context.Context, w io.Writer, lines *logging.Subscription) error {
	defer lines.Close()
	for {
		select {
		case line, ok := <-lines.Lines():
			if !ok {
				return nil
			}
			if _, err := w.Write(line); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}
