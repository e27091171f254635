package preparedqueryapi

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/interpolate"
)

// newChange is like preparedquery.NewChange, but also validates a template by rendering it for its own name.
func (a *preparedQueryAPI) newChange(d *preparedquery.Definition) (*preparedquery.Change, error) {
	tx, _ := a.DB.Read()
	change, err := preparedquery.NewChange(tx, d)
	if err != nil {
		return nil, err
	}
	if _, err := renderTemplate(d, d.Name); err != nil {
		return nil, wrapApplyError(failure.Newf(failure.Invalid, "failed compiling template: %w", err))
	}
	return change, nil
}

// renderTemplate returns the definition for a requested name: a template with its expressions replaced, or any other
// definition unchanged. It fails with Invalid if the template has errors, which may depend on the name.
func renderTemplate(d *preparedquery.Definition, name string) (*preparedquery.Definition, error) {
	if d.Template.Type == "" {
		return d, nil
	}
	pattern, err := d.Template.Compile()
	if err != nil {
		return nil, err
	}
	scope := interpolate.NewScope(map[string]string{
		"name.full":     name,
		"name.prefix":   d.Name,
		"name.suffix":   strings.TrimPrefix(name, d.Name), // case-sensitive, as in Consul
		"agent.segment": "",                               // the only segment has no name
	})
	scope.DefineLookup("match", pattern.FindStringSubmatch(name))
	rendered := *d
	if rendered.Service, err = d.Service.ReplaceStrings(scope.Eval); err != nil {
		return nil, err
	}
	if d.Template.RemoveEmptyTags {
		tags := append([]string{}, rendered.Service.Tags...) // never null
		rendered.Service.Tags = slices.DeleteFunc(tags, func(tag string) bool { return tag == "" })
	}
	return &rendered, nil
}
