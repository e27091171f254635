package main

import (
	"fmt"
	"html"
	"image/color"
	"strings"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// The size of a cell and of the border around the screen, and the position of the text in its cell.
const (
	cellWidth  = 8
	cellHeight = 16
	border     = 12
	baseline   = 12
)

// renderSVG draws a screen, given as styled text. Each screen line is one line of the file, so that a similar
// screenshot produces a small diff. Text is stretched to the width of its cells, because the reader's font is unknown.
func renderSVG(title, screen string, s size, th theme) string {
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="ui-monospace,SFMono-Regular,Menlo,Consolas,'DejaVu Sans Mono',monospace" font-size="13.3">`+"\n",
		s.columns*cellWidth+2*border, s.lines*cellHeight+2*border)
	fmt.Fprintf(&b, "<title>%s</title>\n<rect width=\"100%%\" height=\"100%%\" rx=\"8\" fill=\"%s\"/>\n", html.EscapeString(title), th.background)
	for y, line := range uv.NewStyledString(strings.TrimRight(screen, "\n")).Lines(ansi.GraphemeWidth) {
		if drawn := drawLine(line, border+y*cellHeight, th); drawn != "" {
			b.WriteString(drawn + "\n")
		}
	}
	b.WriteString("</svg>\n")
	return b.String()
}

// drawLine draws the line whose upper edge is at y: its backgrounds, then its texts.
func drawLine(line uv.Line, y int, th theme) string {
	var under, over strings.Builder
	backFrom, back := 0, th.background // the current background
	fill := func(to int) {
		if back != th.background {
			fmt.Fprintf(&under, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`, border+backFrom*cellWidth, y, (to-backFrom)*cellWidth, cellHeight, back)
		}
	}
	for x := 0; x < len(line); {
		style, from, run := line[x].Style, x, ""
		for ; x < len(line) && line[x].Style == style; x += max(1, line[x].Width) {
			run += line[x].Content
		}
		text, background := svgColor(style.Fg, th.text), svgColor(style.Bg, th.background)
		if style.Attrs&uv.AttrReverse != 0 {
			text, background = background, text
		}
		if background != back {
			fill(from)
			backFrom, back = from, background
		}
		from += len(run) - len(strings.TrimLeft(run, " "))
		if run = strings.TrimSpace(run); run == "" {
			continue
		}
		bold := ""
		if style.Attrs&uv.AttrBold != 0 {
			bold = ` font-weight="bold"`
		}
		fmt.Fprintf(&over, `<text x="%d" y="%d" textLength="%d" fill="%s"%s xml:space="preserve">%s</text>`,
			border+from*cellWidth, y+baseline, ansi.StringWidth(run)*cellWidth, text, bold, html.EscapeString(run))
	}
	fill(len(line))
	return under.String() + over.String()
}

// svgColor returns c in SVG notation, or fallback if c is nil.
func svgColor(c color.Color, fallback string) string {
	if c == nil {
		return fallback
	}
	r, g, b, _ := c.RGBA()
	return fmt.Sprintf("#%02x%02x%02x", r>>8, g>>8, b>>8)
}
