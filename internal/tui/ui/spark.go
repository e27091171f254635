package ui

import "strings"

// Sparkline draws the last n values as a row of blocks between zero and the maximum. Missing values
// at the start, and negative ones, which mean unknown, are blank.
func Sparkline(g *Glyphs, values []float64, n int) string {
	if n <= 0 {
		return ""
	}
	if len(values) > n {
		values = values[len(values)-n:]
	}
	top := 0.0
	for _, v := range values {
		top = max(top, v)
	}
	var b strings.Builder
	b.WriteString(Spaces(n - len(values)))
	for _, v := range values {
		switch {
		case v < 0:
			b.WriteByte(' ')
		case top == 0:
			b.WriteString(g.Spark[0])
		default:
			i := int(v / top * float64(len(g.Spark)-1))
			if i == 0 && v > 0 {
				i = 1 // values above zero are always visible
			}
			b.WriteString(g.Spark[i])
		}
	}
	return b.String()
}
