package dashboard

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/tui/command"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// settings is the content of dashboard.json, which is next to the contexts file and applies to all of the operator's
// dashboards.
//
// Each field's doc tag is its description in the schema; see settingsSchema.
type settings struct {
	// Schema is used by editors; the dashboard ignores it.
	Schema string `json:"$schema" doc:"JSON Schema for this file, used by editors. Generate it with ctl dash --print-schema."`
	// Theme is a name of ui.ThemeNames.
	Theme string `json:"theme" doc:"Color theme. The --theme flag takes precedence."`
	// ASCII restricts the screen to ASCII characters. NoMouse disables mouse support.
	ASCII   bool `json:"ascii" doc:"Use only ASCII characters."`
	NoMouse bool `json:"no_mouse" doc:"Do not capture the mouse."`
	// Keys maps actions to shortcuts. --print-keys lists the action names.
	Keys map[ui.Action][]string `json:"keys" doc:"Keyboard shortcuts, by action name (see ctl dash --print-keys). A key can be bound to only one action."`
	// Filters are named filters, used as @name in the filter line.
	Filters map[string]string `json:"filters" doc:"Saved filters, by name. Type /@name to apply one."`
	// Columns are the columns of lists, by the names in page.Lists.
	Columns map[string][]column `json:"columns" doc:"Custom columns, by list name."`
	// Commands are custom commands bound to shortcuts, by name.
	Commands map[string]customCommand `json:"commands" doc:"Custom commands, by name. Run one with its shortcut or with :run NAME."`

	file string
	data []byte
}

// column adds a list column if Value is set, and otherwise modifies the existing column with this title.
type column struct {
	Title string `json:"title" doc:"Title of the new column, or of the column to change."`
	Value string `json:"value" doc:"Template for a new column, with fields such as {{.Meta.owner}}."`
	Width int    `json:"width" doc:"Maximum width in characters. Defaults to 40 for a new column."`
	Right bool   `json:"right" doc:"Right-align the column."`
	Wide  bool   `json:"wide" doc:"Show the column in wide mode only."`
	Hide  bool   `json:"hide" doc:"Hide the column."`
	After string `json:"after" doc:"Insert the new column after the column with this title. Defaults to the last position."`
}

// customCommand is an external command bound to a shortcut.
type customCommand struct {
	Key     string   `json:"key" doc:"Shortcut that runs the command. Commands for different object kinds can share a key."`
	Help    string   `json:"help" doc:"Short description."`
	On      []string `json:"on" doc:"Object kinds that the command applies to. Defaults to all kinds."`
	Run     []string `json:"run" doc:"Executable and arguments, with template fields such as {{.Node}}. No shell is used."`
	Confirm bool     `json:"confirm" doc:"Ask for confirmation before the command runs."`
	Writes  bool     `json:"writes" doc:"Whether the command changes the cluster. If true, it is disabled in read-only mode, and a protected context requires you to type its name."`
	Output  string   `json:"output" doc:"Use page (the default) to show the output after the command exits, or terminal to run it interactively."`
	Timeout string   `json:"timeout" doc:"Timeout, such as 5m. Applies only when output is page. Defaults to 1m."`
}

// loadSettings reads dashboard.json. A missing file yields empty settings; an invalid one yields an error with a line
// number.
func (o *options) loadSettings() (*settings, error) {
	s := &settings{}
	_, contexts, err := o.f.Contexts()
	if err != nil {
		return nil, err
	}
	if contexts != "" {
		s.file = filepath.Join(filepath.Dir(contexts), "dashboard.json")
		if err := s.readAndValidate(); err != nil {
			return nil, cli.Failf("Error loading dashboard settings: %w", err)
		}
	}
	o.theme = ui.CanonicalThemeName(o.theme)
	if o.theme != "" && !slices.Contains(ui.ThemeNames(), o.theme) {
		return nil, cli.Failf("unknown theme %q: use one of %s", o.theme, strings.Join(ui.ThemeNames(), ", "))
	}
	return s, nil
}

func (s *settings) readAndValidate() error {
	data, err := os.ReadFile(s.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	s.data = data
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(s); err != nil {
		return fmt.Errorf("%s:%d: %w; valid settings are %s", s.file, decodeErrorLine(data, err), err, formatSettingNames())
	}
	s.Theme = ui.CanonicalThemeName(s.Theme)
	if s.Theme != "" && !slices.Contains(ui.ThemeNames(), s.Theme) {
		return fmt.Errorf("%s:%d: theme: unknown theme %q: use one of %s", s.file, s.lineOfJSONKey("theme"), s.Theme, strings.Join(ui.ThemeNames(), ", "))
	}
	for _, name := range slices.Sorted(maps.Keys(s.Filters)) {
		if name == "" || strings.ContainsAny(name, " @") || strings.TrimSpace(s.Filters[name]) == "" {
			return fmt.Errorf("%s:%d: filters: %q: the name must not contain spaces or @, and the filter must not be empty", s.file, s.lineOfJSONKey(name), name)
		}
	}
	for _, list := range slices.Sorted(maps.Keys(s.Columns)) {
		if err := pages.ValidateColumns(list, s.columnsForList(list)); err != nil {
			return fmt.Errorf("%s:%d: columns: %s: %w", s.file, s.lineOfJSONKey(list), list, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Commands)) {
		if _, err := s.buildCustomCommand(name); err != nil {
			return fmt.Errorf("%s:%d: commands: %s: %w", s.file, s.lineOfJSONKey(name), name, err)
		}
	}
	return nil
}

func (s *settings) columnsForList(list string) []pages.Column {
	var out []pages.Column
	for _, c := range s.Columns[list] {
		out = append(out, pages.Column(c))
	}
	return out
}

// allColumns returns the columns of all lists.
func (s *settings) allColumns() map[string][]pages.Column {
	out := map[string][]pages.Column{}
	for list := range s.Columns {
		out[list] = s.columnsForList(list)
	}
	return out
}

// buildCustomCommand returns the named custom command, or an error if it is invalid.
func (s *settings) buildCustomCommand(name string) (command.Command, error) {
	c := s.Commands[name]
	out := command.Command{Name: name, Key: c.Key, Help: c.Help, Kinds: c.On, Confirm: c.Confirm, Writes: c.Writes, Terminal: c.Output == "terminal"}
	switch {
	case name == "" || strings.ContainsAny(name, " :"):
		return out, errors.New("the name must not contain spaces or colons")
	case c.Key == "":
		return out, errors.New("key: a shortcut key is required")
	case c.Output != "" && c.Output != "page" && c.Output != "terminal":
		return out, fmt.Errorf("output: %q must be page or terminal", c.Output)
	case c.Timeout != "" && c.Output == "terminal":
		return out, errors.New("timeout: not supported when output is \"terminal\"")
	}
	if c.Timeout != "" {
		d, err := time.ParseDuration(c.Timeout)
		if err != nil || d <= 0 {
			return out, fmt.Errorf("timeout: invalid duration %q; use a value such as 30s or 5m", c.Timeout)
		}
		out.Timeout = d
	}
	return command.New(out, c.Run)
}

// buildCustomCommands returns all custom commands, sorted by name. They have already been validated.
func (s *settings) buildCustomCommands() []command.Command {
	var out []command.Command
	for _, name := range slices.Sorted(maps.Keys(s.Commands)) {
		if c, err := s.buildCustomCommand(name); err == nil {
			out = append(out, c)
		}
	}
	return out
}

// buildKeyBindings returns the shortcuts for actions and custom commands.
func (s *settings) buildKeyBindings() (*ui.KeyMap, error) {
	k, err := pages.DefaultKeys().Rebind(s.Keys)
	if err != nil {
		return nil, cli.Failf("%s:%d: %w", s.file, s.lineOfJSONKey("keys"), err)
	}
	var commandBindings []ui.Binding
	taken := map[[2]string]string{} // by key and kind
	for _, c := range s.buildCustomCommands() {
		for _, kind := range append(slices.Clone(c.Kinds), "")[:max(1, len(c.Kinds))] {
			for _, other := range []string{taken[[2]string{c.Key, kind}], taken[[2]string{c.Key, ""}]} {
				if other != "" {
					return nil, cli.Failf("%s:%d: commands: %s: key %q already runs %s; commands can share a key only if they "+
						"apply to different object kinds", s.file, s.lineOfJSONKey(c.Name), c.Name, c.Key, other)
				}
			}
			taken[[2]string{c.Key, kind}] = c.Name
		}
		help := c.Help
		if help == "" {
			help = c.Name
		}
		if len(c.Kinds) > 0 {
			help += " (" + strings.Join(c.Kinds, ", ") + ")"
		}
		commandBindings = append(commandBindings, ui.Binding{Action: ui.CommandAction(c.Name), Keys: []string{c.Key}, Help: help, Mutates: c.Writes})
	}
	if k, err = k.WithCommands(commandBindings); err != nil {
		return nil, cli.Failf("%s:%d: commands: %w; choose another key, or rebind the action under \"keys\"", s.file, s.lineOfJSONKey("commands"), err)
	}
	return k, nil
}

// lineOfJSONKey returns the number of the first line that contains name in quotes.
func (s *settings) lineOfJSONKey(name string) int {
	return 1 + bytes.Count(s.data[:max(0, bytes.Index(s.data, []byte(`"`+name+`"`)))], []byte("\n"))
}

// decodeErrorLine returns the line at which decoding failed.
func decodeErrorLine(data []byte, err error) int {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	at := 0
	switch {
	case errors.As(err, &syntax):
		at = int(syntax.Offset)
	case errors.As(err, &kind):
		at = int(kind.Offset)
	default:
		// The error for an unknown field has no offset, only the name in quotes.
		if _, name, ok := strings.Cut(err.Error(), "unknown field "); ok {
			at = bytes.Index(data, []byte(name))
		}
	}
	return 1 + bytes.Count(data[:max(0, min(at, len(data)))], []byte("\n"))
}

// keyBindingRow is an action with its shortcuts.
type keyBindingRow struct {
	Action  ui.Action
	Keys    []string
	Help    string
	Mutates bool
}

var keyBindingsView = cli.View[keyBindingRow]{
	Columns: []cli.Column[keyBindingRow]{
		{Name: "Action", Value: func(b keyBindingRow) string { return string(b.Action) }},
		{Name: "Keys", Value: func(b keyBindingRow) string { return strings.Join(b.Keys, " ") }},
		{Name: "Description", Value: func(b keyBindingRow) string { return b.Help }},
	},
}

func (o *options) printKeyBindings(k *ui.KeyMap) error {
	var rows []keyBindingRow
	for _, b := range k.Bindings() {
		rows = append(rows, keyBindingRow{b.Action, b.Keys, b.Help, b.Mutates})
	}
	return cli.Show(o.format, keyBindingsView, rows)
}
