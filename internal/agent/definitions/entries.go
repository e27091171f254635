package definitions

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/config"
)

const keyEntries = "config_entries.bootstrap"

// Entries returns the config entries in the configuration files, in order. Its error is of type config.Problems and
// contains all problems.
func Entries(c *config.Config) ([]entry.Entry, error) {
	var entries []entry.Entry
	var problems config.Problems
	for _, from := range c.ConfigEntries.Bootstrap {
		e, err := parseAndValidateConfigEntry([]byte(from.JSON))
		if err == nil {
			entries = append(entries, e)
			continue
		}
		all := []error{err}
		if list, ok := errors.AsType[interface {
			error
			Unwrap() []error
		}](err); ok {
			all = list.Unwrap()
		}
		for _, err := range all {
			problems = append(problems, config.Problem{Where: from.At, Key: keyEntries, What: strings.TrimSpace(err.Error())})
		}
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return entries, nil
}

func parseAndValidateConfigEntry(text []byte) (entry.Entry, error) {
	var value any
	if err := json.Unmarshal(text, &value); err != nil {
		return nil, err
	}
	e, err := entry.Decode(value)
	if err != nil {
		return nil, err
	}
	if err := entry.NormalizeAndValidate(e); err != nil {
		return nil, err
	}
	return e, entry.CheckEnforced(e)
}
