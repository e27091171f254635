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

// figure is one number of a measurement.
type figure struct {
	unit  string
	value float64
}

// figures returns the numbers of a measurement that are worth a comparison.
func figures(m bench.Measurement) []figure {
	millis := func(d time.Duration) float64 { return d.Seconds() * 1e3 }
	switch cpu := (figure{"µs CPU", m.CPU.Seconds() * 1e6}); {
	case m.Clients > 0 && m.Ops == 0:
		return nil
	case m.Clients == 1:
		return []figure{{"ms", millis(m.P50)}, cpu}
	case m.Clients > 1:
		return []figure{{"ops/s", m.Rate}, cpu}
	case len(m.Times) > 0:
		var all []float64
		for _, d := range m.Times {
			all = append(all, millis(d))
		}
		return []figure{{"ms", median(all)}}
	case m.Bytes != 0 && m.Each:
		return []figure{{"KiB", float64(m.Bytes) / (1 << 10)}}
	case m.Bytes != 0:
		return []figure{{"MiB", float64(m.Bytes) / (1 << 20)}}
	case m.Share != 0:
		return []figure{{"% CPU", 100 * m.Share}}
	default:
		return []figure{{"", float64(m.Count)}}
	}
}

const legend = `
Values are medians of the rounds. More is better for ops/s, less for all other units. c is the number of clients, µs CPU the
processor time of all servers and agents for one operation. "-" marks a case that a program does not have or has not finished.
`

// row identifies a line of the table.
type row struct{ scenario, work, unit string }

// rounds has the values of one program in a row, by round.
type rounds map[int]float64

// WriteTable writes a table in Markdown for each scenario, with the medians of each program. The ratios are those of the first
// program to each other one. Measurements with failed requests are listed below the tables.
func WriteTable(w io.Writer, programs []Program, results []Result) error {
	var order []row
	var problems []string
	values := map[row]map[string]rounds{}
	for _, r := range results {
		work := r.Case
		if r.Clients > 0 {
			work += ", c=" + strconv.Itoa(r.Clients)
		}
		if r.Errors > 0 {
			problems = append(problems, fmt.Sprintf("\n%s, %s: %d errors, such as: %s\n", r.Program, work, r.Errors, r.Problem))
		}
		if r.Clients > 0 && r.Ops == 0 {
			problems = append(problems, fmt.Sprintf("\n%s, %s: %s\n", r.Program, work, bench.NothingMeasured))
		}
		for _, f := range figures(r.Measurement) {
			at := row{r.Scenario, work, f.unit}
			if values[at] == nil {
				values[at], order = map[string]rounds{}, append(order, at)
			}
			if values[at][r.Program] == nil {
				values[at][r.Program] = rounds{}
			}
			values[at][r.Program][r.Round] = f.value
		}
	}
	t := tabwriter.NewWriter(w, 0, 0, 1, ' ', 0)
	line := func(cells []string) { fmt.Fprintf(t, "| %s\t|\n", strings.Join(cells, "\t| ")) }
	first := programs[0].Name
	for i, at := range order {
		if i == 0 || at.scenario != order[i-1].scenario {
			titles := []string{"case", "unit", first}
			for _, p := range programs[1:] {
				titles = append(titles, p.Name, first+"/"+p.Name)
			}
			fmt.Fprintf(t, "\n%s\n\n", at.scenario)
			line(titles)
			line(slices.Repeat([]string{"---"}, len(titles)))
		}
		own := values[at][first]
		cells := []string{at.work, at.unit, own.median()}
		for _, p := range programs[1:] {
			cells = append(cells, values[at][p.Name].median(), own.ratio(values[at][p.Name]))
		}
		line(cells)
	}
	fmt.Fprint(t, legend, strings.Join(problems, ""))
	return t.Flush()
}

// median returns the median with at least three significant digits, or "-" without values.
func (r rounds) median() string {
	if len(r) == 0 {
		return "-"
	}
	value := median(slices.Collect(maps.Values(r)))
	if value == 0 {
		return "0"
	}
	return strconv.FormatFloat(value, 'f', max(0, 2-int(math.Floor(math.Log10(math.Abs(value))))), 64)
}

// ratio returns the median of the ratios in the rounds that both programs have, or "-" without such rounds.
func (r rounds) ratio(other rounds) string {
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
