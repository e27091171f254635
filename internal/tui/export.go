package tui

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// promptSavePage prompts for a file name and writes the page to that file.
func promptSavePage(p page.Page, env *page.Env) page.Effect {
	prompt := &ui.InputDialog{Question: "Save this view", Hint: "Name of a new file. The extension sets the format: .csv, " +
		".json, .yaml or .txt", Validate: func(s string) string {
		switch filepath.Ext(s) {
		case ".csv", ".json", ".yaml", ".txt":
			return ""
		}
		return "The file name must end in .csv, .json, .yaml or .txt."
	}}
	prompt.Input.Set(strings.ReplaceAll(strings.Trim(p.Path(), "/"), "/", "-") + ".csv")
	return page.Effect{Dialog: prompt, Then: func(result ui.DialogResult) page.Effect {
		if !result.OK {
			return page.Effect{}
		}
		text, err := encodePage(filepath.Ext(result.Text), p, env)
		if err != nil {
			return page.Effect{Message: "Save failed: " + err.Error(), Level: ui.Critical}
		}
		return page.Effect{File: &page.File{Name: result.Text, Text: append([]byte{}, text...), Then: func(_ []byte, err error) page.Effect {
			if err != nil {
				return page.Effect{Message: "Save failed: " + err.Error(), Level: ui.Critical}
			}
			return page.Effect{Message: "Saved to " + result.Text, Level: ui.Passing}
		}}}
	}}
}

// encodePage encodes a page in the format that the file extension ext implies.
func encodePage(ext string, p page.Page, env *page.Env) ([]byte, error) {
	var b bytes.Buffer
	switch ext {
	case ".json":
		return marshalIndentedJSON(p.Data(env))
	case ".yaml":
		return []byte(page.FormatYAML(p.Data(env))), nil
	case ".csv":
		s := p.Sheet(env)
		rows := s.Rows
		if len(s.Titles) > 0 {
			rows = append([][]string{s.Titles}, rows...)
		}
		w := csv.NewWriter(&b)
		for _, row := range rows {
			cells := make([]string, len(row))
			for i, text := range row {
				cells[i] = escapeCSVFormula(text)
			}
			if err := w.Write(cells); err != nil {
				return nil, fmt.Errorf("write csv: %w", err)
			}
		}
		if w.Flush(); w.Error() != nil {
			return nil, fmt.Errorf("write csv: %w", w.Error())
		}
	default:
		for _, l := range formatSheet(p.Sheet(env)) {
			b.WriteString(l + "\n")
		}
	}
	return b.Bytes(), nil
}

// escapeCSVFormula guards against CSV formula injection. Anyone allowed to register a service chooses its name, and
// spreadsheets evaluate a name such as "=cmd()"; a leading apostrophe makes it plain text. The web UI does the same.
func escapeCSVFormula(text string) string {
	number, negative := strings.CutPrefix(text, "-")
	if text != "" && strings.Contains("=+@\t\r", text[:1]) || negative && (number == "" || strings.Trim(number, "0123456789.") != "") {
		return "'" + text
	}
	return text
}

func marshalIndentedJSON(v any) ([]byte, error) {
	b, err := iostreams.MarshalJSON(v, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode output: %w", err)
	}
	return append(b, '\n'), nil
}

// formatSheet returns the sheet as lines with padded columns.
func formatSheet(s page.Sheet) []string {
	out := append([]string(nil), s.Facts...)
	if s.Note != "" {
		return append(out, s.Note)
	}
	if len(s.Rows) == 0 {
		return out
	}
	widths := make([]int, len(s.Titles))
	for _, row := range append([][]string{s.Titles}, s.Rows...) {
		for i, c := range row {
			widths[i] = max(widths[i], ui.Width(ui.Sanitize(c)))
		}
	}
	for _, row := range append([][]string{s.Titles}, s.Rows...) {
		var b strings.Builder
		for i, c := range row {
			b.WriteString(ui.Pad(ui.Sanitize(c), widths[i], "") + "  ")
		}
		out = append(out, strings.TrimRight(b.String(), " "))
	}
	return out
}
