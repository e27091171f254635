package check

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
)

const (
	formatText       = "text"
	formatNagios     = "nagios"
	formatPrometheus = "prometheus"
	formatJSON       = "json"
)

func outputFormats() []string {
	return []string{formatText, formatNagios, formatPrometheus, formatJSON}
}

func (o *options) printResults(overall health.Level, results []result) error {
	var b strings.Builder
	document := struct {
		Status health.Level
		Code   int
		Checks []result
	}{overall, int(overall), results}
	switch {
	case o.filter.Enabled():
		return o.filter.Write(o.f.Streams.Out, document, "")
	case o.format == formatNagios:
		writeNagios(&b, overall, results)
	case o.format == formatPrometheus:
		writePrometheus(&b, overall, results)
	case o.format == formatJSON:
		return cli.WriteJSON(o.f.Streams.Out, document)
	default:
		for _, r := range results {
			fmt.Fprintf(&b, "%-8s  %s: %s\n", r.Status, r.Check, sanitizeNagiosLine(r.Message))
		}
		fmt.Fprintf(&b, "%s\n", overall)
	}
	_, err := io.WriteString(o.f.Streams.Out, b.String())
	return err
}

// sanitizeNagiosLine replaces the characters that would break the line or start the performance data.
func sanitizeNagiosLine(text string) string {
	return strings.NewReplacer("\n", " ", "\r", " ", "|", "/").Replace(strings.TrimSpace(text))
}

// writeNagios writes plugin output: a summary line with the problems, if any, and the performance data, then one line
// per check.
func writeNagios(w io.Writer, overall health.Level, results []result) {
	var problems, perf []string
	for _, r := range results {
		if r.Status != ok {
			problems = append(problems, r.Check+": "+sanitizeNagiosLine(r.Message))
		}
		if r.Value != nil {
			label := strings.NewReplacer("'", "''", "=", "_").Replace(r.Check)
			perf = append(perf, fmt.Sprintf("'%s'=%s;%s;%s", label, formatFloat(*r.Value), r.Warning, r.Critical))
		}
	}
	text := strings.Join(problems, "; ")
	if text == "" {
		text = cli.Pluralize(len(results), "check", "checks") + " passed"
	}
	fmt.Fprintf(w, "CTL %s - %s | %s\n", overall, text, strings.Join(perf, " "))
	for _, r := range results {
		fmt.Fprintf(w, "%s: %s: %s\n", r.Status, r.Check, sanitizeNagiosLine(r.Message))
	}
}

func formatFloat(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

func writePrometheus(w io.Writer, overall health.Level, results []result) {
	fmt.Fprintln(w, "# HELP ctl_check_status Status of a check: 0 ok, 1 warning, 2 critical, 3 unknown.")
	fmt.Fprintln(w, "# TYPE ctl_check_status gauge")
	for _, r := range results {
		fmt.Fprintf(w, "ctl_check_status{check=\"%s\"} %d\n", escapeLabelValue(r.Check), r.Status)
	}
	fmt.Fprintln(w, "# HELP ctl_check_value Value measured by a check: failure tolerance, Raft log lag in entries, failed "+
		"members, failing checks, passing instances, or seconds since the last snapshot.")
	fmt.Fprintln(w, "# TYPE ctl_check_value gauge")
	for _, r := range results {
		if r.Value != nil {
			fmt.Fprintf(w, "ctl_check_value{check=\"%s\"} %s\n", escapeLabelValue(r.Check), formatFloat(*r.Value))
		}
	}
	fmt.Fprintln(w, "# HELP ctl_check_overall Worst status of all checks. Critical takes precedence over unknown.")
	fmt.Fprintln(w, "# TYPE ctl_check_overall gauge")
	fmt.Fprintf(w, "ctl_check_overall %d\n", overall)
}

// escapeLabelValue escapes a Prometheus label value.
func escapeLabelValue(text string) string {
	return strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(text)
}
