package agentconn

import (
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"
)

// ExplainedSetting is a setting with its value and the source of the value.
type ExplainedSetting struct {
	Setting string
	Value   string // secrets are masked
	Source  string // empty if the setting has no value
	Note    string `json:",omitempty"`
}

// Explain returns the source of every setting of the connection. It does not connect and runs no token
// command.
func (c *Conn) Explain() ([]ExplainedSetting, error) {
	context, err := selectContext(c.flags, c.env.LookupEnv)
	if err != nil {
		return nil, err
	}
	_, path, err := LoadContexts(c.env.LookupEnv)
	if err != nil {
		return nil, err
	}
	c.settings = readSettings(c.flags, c.env.LookupEnv, context)
	context = c.settings.context
	rows := []ExplainedSetting{{Setting: "contexts-file", Value: path, Source: "default"}, {Setting: ContextFlag}}
	if path == "" {
		rows[0].Source, rows[0].Note = "", "neither HOME nor XDG_CONFIG_HOME is set"
	}
	if context.Context != nil {
		rows[1] = ExplainedSetting{Setting: ContextFlag, Value: context.name, Source: context.describeSource(), Note: formatContextNotes(context)}
	}
	for _, s := range Settings() {
		if s.Hidden && c.settings.originOf(s.Name) == fromDefault {
			continue
		}
		rows = append(rows, c.settings.explainSetting(s))
	}
	return rows, nil
}

func formatContextNotes(c selectedContext) string {
	var notes []string
	if c.ignoreReason != "" {
		notes = append(notes, "ignored: "+c.ignoreReason)
	}
	if c.ReadOnly {
		notes = append(notes, "read-only")
	}
	if c.Protected {
		notes = append(notes, "protected")
	}
	return strings.Join(notes, ", ")
}

func (s *resolvedSettings) explainSetting(set Setting) ExplainedSetting {
	e := ExplainedSetting{Setting: set.Name, Value: s.getString(set.Name), Source: s.describeSource(set.Name)}
	switch {
	case e.Value == "" && s.originOf(set.Name) == fromDefault:
		e.Source = ""
	case set.Secret && e.Value != "":
		e.Value = fmt.Sprintf("(secret, %d characters)", utf8.RuneCountInString(e.Value))
	case set.Name == "http-addr":
		e.Value = strings.Join(s.agentAddresses(), ", ")
	}
	if strings.HasPrefix(set.Name, "token") && e.Source != "" && set.Name != s.effectiveTokenSettingName() {
		e.Note = "not used: --" + s.effectiveTokenSettingName() + " from " + s.describeSource(s.effectiveTokenSettingName()) + " takes precedence"
	}
	return e
}

// EnvSettings returns the settings given by environment variables, by name: CTL_* first, then
// CONSUL_*.
func EnvSettings(lookupEnv func(string) (string, bool)) map[string]string {
	all := settingsFromEnv(consulPrefix, lookupEnv)
	maps.Copy(all, settingsFromEnv(ctlPrefix, lookupEnv))
	return all
}
