package ui

import (
	"image/color"
	"strconv"

	"github.com/charmbracelet/x/ansi"
)

// ColorDepth is the number of colors that a terminal supports.
type ColorDepth uint8

// The color depths.
const (
	// Depth16 uses the terminal's 16-color palette, which differs between terminals.
	Depth16 ColorDepth = iota
	// Depth256 uses 256 colors, of which 240 are the same in all terminals.
	Depth256
	// DepthTrueColor uses 24-bit colors.
	DepthTrueColor
)

// palette holds a theme's colored styles. Styles without a background use the terminal's.
type palette struct {
	passing, warning, critical, maintenance, accent, faint Style
	bar                                                    Style // the selected row
	notice, alarm, readOnly, protected                     Style
	context                                                Style // name of the context, or "" for accent
}

// hexColors holds the text colors and the selected row's text and background, in hexadecimal. gray replaces that
// background in the 256-color palette, which has no similar blue.
type hexColors struct{ passing, warning, critical, maintenance, accent, faint, text, bar, gray string }

// The text colors are also readable on the selected row.
var (
	darkColors = hexColors{passing: "56d364", warning: "e3b341", critical: "ff8279", maintenance: "d2a8ff", accent: "79c0ff", faint: "a3adb8",
		text: "f0f6fc", bar: "2a3a52", gray: "3a3a3a"}
	lightColors = hexColors{passing: "116329", warning: "7d4e00", critical: "b3182a", maintenance: "6639ba", accent: "0550ae", faint: "57606a",
		text: "1f2328", bar: "dde5f0", gray: "e4e4e4"}
)

func (l *ThemeOptions) buildPalette() *palette {
	if l.Depth == Depth16 {
		return l.build16ColorPalette()
	}
	s := darkColors
	if l.Light {
		s = lightColors
	}
	if l.Depth == Depth256 {
		s.bar = s.gray
	}
	c := &palette{notice: l.styleFromHex("000000", "f2cc60"), alarm: l.styleFromHex("ffffff", "a01818"), readOnly: l.styleFromHex("000000", "76e3ea"), protected: l.styleFromHex("ffffff", "7a2596")}
	switch l.Name {
	case "high-contrast":
		s.passing, s.warning, s.maintenance, s.accent = "7ee787", "ffe873", "e2c5ff", "a5d6ff"
		if l.Light {
			s.passing, s.warning, s.maintenance, s.accent = "0a4d1c", "5c3a00", "4a2494", "0a3a8a"
		}
	case "color-blind":
		// These differ in blue content and lightness, which people with any common kind of color blindness can
		// distinguish.
		s.passing, s.warning, s.critical, s.maintenance = "79c0ff", "f0e442", "ff8c42", "ffffff"
		if l.Light {
			s.passing, s.warning, s.critical, s.maintenance = "1a56db", "7a5500", "5c0011", "5a3a8a"
		}
	}
	c.passing, c.warning, c.critical, c.maintenance = l.styleFromHex(s.passing, ""), l.styleFromHex(s.warning, ""), l.styleFromHex(s.critical, ""), l.styleFromHex(s.maintenance, "")
	c.accent, c.faint, c.bar = l.styleFromHex(s.accent, ""), l.styleFromHex(s.faint, ""), l.styleFromHex(s.text, s.bar)
	if l.Name == "high-contrast" {
		c.critical, c.faint, c.bar = l.styleFromHex("ffffff", "a00000"), "", "7"
	}
	if a, ok := accents[l.Accent]; ok {
		c.context = l.styleFromHex(a.text, a.background)
	}
	return c
}

// accents are the colors for context names: for 256 colors or more, and for 16.
var accents = map[string]struct {
	text, background string
	sixteen          Style
}{
	"red": {"ffffff", "a01818", "97;41"}, "green": {"ffffff", "0f5c2a", "30;42"}, "yellow": {"000000", "f2cc60", "93;40"}, "blue": {"ffffff", "1a2fa0", "97;44"},
	"magenta": {"ffffff", "7a2596", "97;45"}, "cyan": {"000000", "76e3ea", "30;46"}, "white": {"000000", "d0d7de", "30;47"},
}

// build16ColorPalette uses only colors that are readable in common terminal palettes: bright blue is too dark on black,
// and green, yellow and cyan are too light on white.
func (l *ThemeOptions) build16ColorPalette() *palette {
	c := &palette{passing: "92", warning: "93", critical: "91", maintenance: "96", accent: "96", faint: "37",
		bar: "7", notice: "7", alarm: "97;41", readOnly: "30;46", protected: "97;45"}
	if l.Light {
		c.passing, c.warning, c.critical, c.maintenance, c.accent, c.faint = "", "35", "31", "34", "34", ""
	}
	switch l.Name {
	case "high-contrast":
		c.critical, c.faint = c.alarm, ""
	case "color-blind":
		c.critical = c.alarm
		if !l.Light {
			c.passing, c.maintenance = "96", ""
		}
	}
	c.context = accents[l.Accent].sixteen
	return c
}

// canColorSelectedRow reports whether status colors are readable in the selected row.
func (l *ThemeOptions) canColorSelectedRow() bool {
	return l.Depth != Depth16 && !l.Plain && l.Name != "high-contrast"
}

// styleFromHex returns the style for two six-digit hex colors. An empty background means the terminal's.
func (l *ThemeOptions) styleFromHex(text, background string) Style {
	s := "38;" + l.sgrColorParams(text)
	if background != "" {
		s += ";48;" + l.sgrColorParams(background)
	}
	return Style(s)
}

func (l *ThemeOptions) sgrColorParams(hex string) string {
	n, _ := strconv.ParseUint(hex, 16, 24) // they are constants
	r, g, b := uint8(n>>16), uint8(n>>8), uint8(n)
	if l.Depth == Depth256 {
		return "5;" + strconv.Itoa(int(ansi.Convert256(color.RGBA{R: r, G: g, B: b, A: 255})))
	}
	return "2;" + strconv.Itoa(int(r)) + ";" + strconv.Itoa(int(g)) + ";" + strconv.Itoa(int(b))
}
