package compare

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench"
)

// metric is one number of a measurement.
type metric struct {
	unit  string
	value float64
}

func comparableMetrics(m bench.Measurement) []metric {
	millis := func(d time.Duration) float64 { return d.Seconds() * 1e3 }
	switch cpu := (metric{"µs CPU", m.CPU.Seconds() * 1e6}); {
	case m.Clients > 0 && m.Ops == 0:
		return nil
	case m.Clients == 1:
		return []metric{{"ms", millis(m.P50)}, cpu}
	case m.Clients > 1:
		return []metric{{"ops/s", m.Rate}, cpu}
	case len(m.Times) > 0:
		var all []float64
		for _, d := range m.Times {
			all = append(all, millis(d))
		}
		return []metric{{"ms", median(all)}}
	case m.Bytes != 0 && m.Each:
		return []metric{{"KiB", float64(m.Bytes) / (1 << 10)}}
	case m.Bytes != 0:
		return []metric{{"MiB", float64(m.Bytes) / (1 << 20)}}
	case m.Share != 0:
		return []metric{{"% CPU", 100 * m.Share}}
	default:
		return []metric{{"", float64(m.Count)}}
	}
}

const legend = `
Values are medians across rounds. Higher is better for ops/s; lower is better for all other units. c is the number of clients.
µs CPU is the CPU time per operation, summed over all servers and agents. "-" means that the case is unsupported or did not finish.
`

// row identifies a line of the table.
type row struct{ scenario, work, unit string }

// roundValues holds one target's values in a row, by round.
type roundValues map[int]float64

// WriteTable writes a Markdown table for each scenario, with each target's medians and the ratio of the first target to
// each other one. Measurements with failed requests are listed below the tables.
func WriteTable(w io.Writer, targets []Target, results []Result) error {
	var order []row
	var problems []string
	values := map[row]map[string]roundValues{}
	for _, r := range results {
		work := r.Case
		if r.Clients > 0 {
			work += ", c=" + strconv.Itoa(r.Clients)
		}
		if r.Errors > 0 {
			problems = append(problems, fmt.Sprintf("\n%s, %s: %d errors, such as: %s\n", r.Binary, work, r.Errors, r.Problem))
		}
		if r.Clients > 0 && r.Ops == 0 {
			problems = append(problems, fmt.Sprintf("\n%s, %s: %s\n", r.Binary, work, bench.NothingMeasured))
		}
		for _, f := range comparableMetrics(r.Measurement) {
			at := row{r.Scenario, work, f.unit}
			if values[at] == nil {
				values[at], order = map[string]roundValues{}, append(order, at)
			}
			if values[at][r.Binary] == nil {
				values[at][r.Binary] = roundValues{}
			}
			values[at][r.Binary][r.Round] = f.value
		}
	}
	t := tabwriter.NewWriter(w, 0, 0, 1, ' ', 0)
	line := func(cells []string) { fmt.Fprintf(t, "| %s\t|\n", strings.Join(cells, "\t| ")) }
	first := targets[0].Name
	for i, at := range order {
		if i == 0 || at.scenario != order[i-1].scenario {
			titles := []string{"case", "unit", first}
			for _, p := range targets[1:] {
				titles = append(titles, p.Name, first+"/"+p.Name)
			}
			fmt.Fprintf(t, "\n%s\n\n", at.scenario)
			line(titles)
			line(slices.Repeat([]string{"---"}, len(titles)))
		}
		baseline := values[at][first]
		cells := []string{at.work, at.unit, baseline.formatMedian()}
		for _, p := range targets[1:] {
			cells = append(cells, values[at][p.Name].formatMedian(), baseline.formatRatio(values[at][p.Name]))
		}
		line(cells)
	}
	fmt.Fprint(t, legend, strings.Join(problems, ""))
	return t.Flush()
}

// formatMedian returns the median with at least three significant digits, or "-" without values.
func (r roundValues) formatMedian() string {
	if len(r) == 0 {
		return "-"
	}
	value := median(slices.Collect(maps.Values(r)))
	if value == 0 {
		return "0"
	}
	return strconv.FormatFloat(value, 'f', max(0, 2-int(math.Floor(math.Log10(math.Abs(value))))), 64)
}

// formatRatio returns the median ratio over the rounds that both targets have, or "-" without such rounds.
func (r roundValues) formatRatio(other roundValues) string {
	var ratios []float64
	for round, value := range r {
		if other[round] != 0 {
			ratios = append(ratios, value/other[round])
		}
	}
	if len(ratios) == 0 {
		return "-"
	}
	return fmt.Sprintf("×%.2f", median(ratios))
}

// median sorts the values, of which there must be at least one, and returns their median.
func median(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}
