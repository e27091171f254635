package tui

import (
	"fmt"
	"image/color"
	"math"
	"reflect"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"
	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"

	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// minContrast is the contrast of normal text that WCAG 2.2 requires for level AA (1.4.3), and
// enhancedContrast that for level AAA (1.4.6).
const (
	minContrast      = 4.5
	enhancedContrast = 7
)

// palette contains a terminal's colors: text and background, and the first 16 colors if the dashboard uses them.
type palette struct {
	name             string
	text, background string
	colors           []string
}

// The default palettes of terminals that may support only 16 colors.
var (
	xterm = []string{"000000", "cd0000", "00cd00", "cdcd00", "0000ee", "cd00cd", "00cdcd", "e5e5e5",
		"7f7f7f", "ff0000", "00ff00", "ffff00", "5c5cff", "ff00ff", "00ffff", "ffffff"}
	vga = []string{"000000", "aa0000", "00aa00", "aa5500", "0000aa", "aa00aa", "00aaaa", "aaaaaa",
		"555555", "ff5555", "55ff55", "ffff55", "5555ff", "ff55ff", "55ffff", "ffffff"}
	campbell = []string{"0c0c0c", "c50f1f", "13a10e", "c19c00", "0037da", "881798", "3a96dd", "cccccc",
		"767676", "e74856", "16c60c", "f9f1a5", "3b78ff", "b4009e", "61d6d6", "f2f2f2"}
	tango = []string{"000000", "cc0000", "4e9a06", "c4a000", "3465a4", "75507b", "06989a", "d3d7cf",
		"555753", "ef2929", "8ae234", "fce94f", "729fcf", "ad7fa8", "34e2e2", "eeeeec"}
)

// palettesFor returns the terminals on which a theme must be readable.
func palettesFor(l ui.ThemeOptions) []palette {
	switch {
	case l.Depth == ui.Depth16 && l.Light:
		return []palette{{"xterm", "000000", "ffffff", xterm}, {"VGA", "000000", "ffffff", vga}, {"Windows", "0c0c0c", "ffffff", campbell}, {"Tango", "000000", "ffffff", tango}}
	case l.Depth == ui.Depth16:
		return []palette{{"xterm", "e5e5e5", "000000", xterm}, {"VGA", "aaaaaa", "000000", vga}, {"Windows", "cccccc", "0c0c0c", campbell}, {"Tango", "d3d7cf", "000000", tango}}
	case l.Light:
		return []palette{{name: "white", text: "000000", background: "ffffff"}, {name: "Solarized light", text: "586e75", background: "fdf6e3"}, {name: "Gruvbox light", text: "3c3836", background: "fbf1c7"}}
	}
	return []palette{{name: "black", text: "ffffff", background: "000000"}, {name: "VS Code", text: "cccccc", background: "1e1e1e"}, {name: "Dracula", text: "f8f8f2", background: "282a36"},
		{name: "Nord", text: "d8dee9", background: "2e3440"}, {name: "Solarized dark", text: "93a1a1", background: "002b36"}}
}

// linearColor is a color as linear RGB, from 0 to 1.
type linearColor [3]float64

func linearRGB(c color.Color) linearColor {
	r, g, b, _ := c.RGBA()
	var out linearColor
	for i, v := range []uint32{r, g, b} {
		x := float64(v) / 0xffff
		if out[i] = x / 12.92; x > 0.04045 {
			out[i] = math.Pow((x+0.055)/1.055, 2.4)
		}
	}
	return out
}

func hexRGB(hex string) linearColor {
	var c color.RGBA
	if _, err := fmt.Sscanf(hex, "%02x%02x%02x", &c.R, &c.G, &c.B); err != nil {
		panic(err)
	}
	c.A = 255
	return linearRGB(c)
}

func (c linearColor) luminance() float64 { return 0.2126*c[0] + 0.7152*c[1] + 0.0722*c[2] }

// contrastRatio returns the WCAG contrast ratio.
func contrastRatio(a, b linearColor) float64 {
	x, y := a.luminance(), b.luminance()
	return (max(x, y) + 0.05) / (min(x, y) + 0.05)
}

// resolveColor returns the color that the terminal shows for c, or defaultHex if c is nil.
func (p *palette) resolveColor(c color.Color, defaultHex string) linearColor {
	switch c := c.(type) {
	case nil:
		return hexRGB(defaultHex)
	case ansi.BasicColor:
		return hexRGB(p.colors[c])
	case ansi.IndexedColor:
		if int(c) < len(p.colors) {
			return hexRGB(p.colors[c])
		}
	}
	return linearRGB(c)
}

// cellColors returns a cell's text and background colors.
func (p *palette) cellColors(s *uv.Style) (text, background linearColor) {
	text, background = p.resolveColor(s.Fg, p.text), p.resolveColor(s.Bg, p.background)
	if s.Attrs&uv.AttrReverse != 0 {
		return background, text
	}
	return text, background
}

// styleLocations maps each style seen on a screen to one location where it is used.
type styleLocations map[uv.Style]string

// add adds the styles of a screen.
func (p styleLocations) add(name, screen string) {
	for y, line := range uv.NewStyledString(screen).Lines(ansi.GraphemeWidth) {
		for _, c := range line {
			if strings.TrimSpace(c.Content) != "" && p[c.Style] == "" {
				p[c.Style] = fmt.Sprintf("%s, line %d: %q", name, y+1, line.String())
			}
		}
	}
}

// allThemes returns every theme on dark and light backgrounds at every color depth.
func allThemes() map[string]ui.ThemeOptions {
	all := map[string]ui.ThemeOptions{}
	for _, name := range ui.ThemeNames() {
		for _, light := range []bool{false, true} {
			for depth, colors := range map[ui.ColorDepth]string{ui.Depth16: "16", ui.Depth256: "256", ui.DepthTrueColor: "24 bits"} {
				background := "dark"
				if light {
					background = "light"
				}
				all[name+", "+background+", "+colors] = ui.ThemeOptions{Name: name, Light: light, Depth: depth}
			}
		}
	}
	return all
}

// TestContrast draws all pages in all themes and computes the contrast of each character.
func TestContrast(t *testing.T) {
	for name, looks := range allThemes() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			seen, all := styleLocations{}, strings.Builder{}
			add := func(name string, m *Model) {
				content := m.View().Content
				seen.add(name, content)
				all.WriteString(content)
			}
			start := func(s *source.State, path, accent string) *driver {
				d := newDriver(t, s, path)
				d.c.Looks, d.c.Session.Accent = looks, accent
				d.updateTheme()
				return d
			}
			for _, p := range everyPage {
				for _, s := range states {
					add(p.name+"/"+s.name, start(s.state(), p.path, "").Model)
				}
			}
			for _, accent := range contextfile.Colors() {
				d := start(tuitest.ReadOnlyState(), "services", accent)
				d.c.Session.ConfirmText = "prod"
				add("context "+accent, d.Model)
			}
			for _, c := range []struct {
				path string
				keys []string
			}{
				{"services", []string{"space", "space", "space", "up"}}, {"services", []string{"?"}}, {"services", []string{"p"}}, {"services", []string{"/", "w"}},
				{"services/web", []string{"ctrl+d"}}, {"services", []string{"G", "space"}}, {"kv/app/", []string{"space", "up"}}, {"kv/greeting", []string{"ctrl+d"}},
				{"raft", []string{"ctrl+d"}}, {"nodes/client-2", []string{"M"}}, {"kv", []string{"x"}}, {"services", []string{"o"}}, {"services", []string{":"}}, {"services", []string{"ctrl+p", "w", "e"}}, {"services", []string{"?", "s"}}, {"services/web/client-2/web-3", []string{"enter"}},
			} {
				d := start(tuitest.LiveState(), c.path, "")
				for _, k := range c.keys {
					d.press(k)
				}
				add(c.path+" after "+strings.Join(c.keys, " "), d.Model)
			}
			assertAllStylesUsed(t, ui.NewTheme(looks), all.String())
			assertReadable(t, looks, seen)
		})
	}
}

// assertAllStylesUsed fails if a style of the theme appears on no screen.
func assertAllStylesUsed(t *testing.T, th *ui.Theme, screens string) {
	t.Helper()
	for f, v := range reflect.ValueOf(*th).Fields() {
		if !f.IsExported() {
			continue
		}
		if s, ok := reflect.TypeAssert[ui.Style](v); ok && s != "" && !strings.Contains(screens, "\x1b["+string(s)+"m") {
			t.Errorf("no screen has text in the style %s", f.Name)
		}
	}
}

// assertReadable fails if the contrast of a style is too low.
func assertReadable(t *testing.T, looks ui.ThemeOptions, seen styleLocations) {
	t.Helper()
	if len(seen) < 8 {
		t.Errorf("the screens have %d styles, want more", len(seen))
	}
	for _, p := range palettesFor(looks) {
		want := minContrast
		if looks.Name == "high-contrast" && looks.Depth == ui.DepthTrueColor && (p.name == "black" || p.name == "white") {
			want = enhancedContrast
		}
		for style, where := range seen {
			if style.Fg == nil && style.Bg == nil {
				continue // the terminal's default colors
			}
			text, background := p.cellColors(&style)
			if got := contrastRatio(text, background); got < want {
				t.Errorf("%s: contrast of %q = %.1f, want %.1f; %s", p.name, style.String(), got, want, where)
			}
		}
	}
}

// TestSelectedRowIsOneBar checks that the selected row has one background, from its first to its
// last cell, and no other row has one.
func TestSelectedRowIsOneBar(t *testing.T) {
	for name, looks := range allThemes() {
		if looks.Name == "high-contrast" {
			continue // the worst states have a background of their own in other rows
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, p := range everyPage {
				d := newDriver(t, tuitest.LiveState(), p.path)
				d.c.Looks = looks
				d.updateTheme()
				d.Update(tea.WindowSizeMsg{Width: 80, Height: 24})
				for _, line := range uv.NewStyledString(d.View().Content).Lines(ansi.GraphemeWidth) {
					if !strings.HasPrefix(line.String(), d.Model.screen.Theme.Glyphs.Select) {
						continue
					}
					for x := range 80 {
						if got, want := line.At(x), line.At(0); got == nil || got.Style.Bg != want.Style.Bg || got.Style.Attrs&uv.AttrReverse != want.Style.Attrs&uv.AttrReverse {
							t.Errorf("%s: column %d of the selected row has another background: %q", p.name, x, line.Render())
							break
						}
					}
				}
			}
		})
	}
}

// colorVision contains matrices that simulate how people with complete color vision deficiencies see linear RGB.
// Source: Machado, Oliveira, Fernandes: A physiologically-based model for simulation of color vision deficiency, 2009,
// severity 1.0.
var colorVision = map[string][3]linearColor{
	"normal":       {{1, 0, 0}, {0, 1, 0}, {0, 0, 1}},
	"protanopia":   {{0.152286, 1.052583, -0.204868}, {0.114503, 0.786281, 0.099216}, {-0.003882, -0.048116, 1.051998}},
	"deuteranopia": {{0.367322, 0.860646, -0.227968}, {0.280085, 0.672501, 0.047413}, {-0.011820, 0.042940, 0.968881}},
	"tritanopia":   {{1.255528, -0.076749, -0.178779}, {-0.078411, 0.930809, 0.147602}, {0.004733, 0.691367, 0.303900}},
}

func simulateVision(m [3]linearColor, c linearColor) linearColor {
	var out linearColor
	for i, row := range m {
		out[i] = min(1, max(0, row[0]*c[0]+row[1]*c[1]+row[2]*c[2]))
	}
	return out
}

// deltaE76 returns the CIELAB distance between two colors. About 2 is noticeable side by side.
func deltaE76(a, b linearColor) float64 {
	lab := func(c linearColor) [3]float64 {
		f := func(t float64) float64 {
			if t > 0.008856 {
				return math.Cbrt(t)
			}
			return 7.787*t + 16.0/116
		}
		x, y, z := f((0.4124*c[0]+0.3576*c[1]+0.1805*c[2])/0.9505), f(c.luminance()), f((0.0193*c[0]+0.1192*c[1]+0.9505*c[2])/1.089)
		return [3]float64{116*y - 16, 500 * (x - y), 200 * (y - z)}
	}
	p, q := lab(a), lab(b)
	return math.Sqrt((p[0]-q[0])*(p[0]-q[0]) + (p[1]-q[1])*(p[1]-q[1]) + (p[2]-q[2])*(p[2]-q[2]))
}

// TestColorBlindTheme checks that people with any kind of color vision can distinguish this theme's status colors.
// Package ui tests that their symbols differ. Sixteen colors are too few to include maintenance.
func TestColorBlindTheme(t *testing.T) {
	const enough = 20
	levels := map[ui.Level]string{ui.Passing: "passing", ui.Warning: "warning", ui.Critical: "critical", ui.Maintenance: "maintenance"}
	for name, looks := range allThemes() {
		if looks.Name != "color-blind" {
			continue
		}
		th := ui.NewTheme(looks)
		for _, p := range palettesFor(looks) {
			for vision, matrix := range colorVision {
				for a, first := range levels {
					for b, second := range levels {
						if a >= b || looks.Depth == ui.Depth16 && (a == ui.Maintenance || b == ui.Maintenance) {
							continue
						}
						text1, under1 := p.cellColors(styleOf(th.Level(a)))
						text2, under2 := p.cellColors(styleOf(th.Level(b)))
						got := max(deltaE76(simulateVision(matrix, text1), simulateVision(matrix, text2)), deltaE76(simulateVision(matrix, under1), simulateVision(matrix, under2)))
						if got < enough {
							t.Errorf("%s on %s: difference of %s and %s with %s = %.0f, want %d", name, p.name, first, second, vision, got, enough)
						}
					}
				}
			}
		}
	}
}

func styleOf(s ui.Style) *uv.Style {
	return &uv.NewStyledString(s.Render("x")).Lines(ansi.GraphemeWidth)[0][0].Style
}
