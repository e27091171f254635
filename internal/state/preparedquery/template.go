package preparedquery

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// templateVars are the values of the variables in a template for a requested name.
type templateVars struct {
	full, prefix string
	match        []string // groups of the regular expression; nil if it does not match
}

// evalExpression returns the value of an expression such as "name.full" or "match(1)".
func (v *templateVars) evalExpression(expression string) (string, error) {
	switch expression {
	case "name.full":
		return v.full, nil
	case "name.prefix":
		return v.prefix, nil
	case "name.suffix":
		return v.full[min(len(v.prefix), len(v.full)):], nil
	case "agent.segment":
		return "", nil // the only segment has no name
	}
	if group, ok := strings.CutPrefix(expression, "match("); ok {
		n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(group, ")")))
		if err != nil || !strings.HasSuffix(group, ")") {
			return "", fmt.Errorf("match requires a group number, as in match(1), not %q", expression)
		}
		if n < 0 || n >= len(v.match) {
			return "", nil
		}
		return v.match[n], nil
	}
	if name, _, call := strings.Cut(expression, "("); call {
		return "", fmt.Errorf("unknown function called: %s", name)
	}
	return "", fmt.Errorf("unknown variable accessed: %s", expression)
}

// interpolateString replaces the expressions in text, which have the form ${name.full}. $${ is an escaped ${.
func (v *templateVars) interpolateString(text string) (string, error) {
	var out strings.Builder
	for rest := text; ; {
		i := strings.Index(rest, "${")
		if i < 0 {
			out.WriteString(rest)
			return out.String(), nil
		}
		if i > 0 && rest[i-1] == '$' {
			out.WriteString(rest[:i-1] + "${")
			rest = rest[i+2:]
			continue
		}
		out.WriteString(rest[:i])
		end := strings.IndexByte(rest[i:], '}')
		if end < 0 {
			return "", fmt.Errorf("1:%d: expected \"}\" but found end of string", len(text)+1)
		}
		value, err := v.evalExpression(strings.TrimSpace(rest[i+2 : i+end]))
		if err != nil {
			return "", fmt.Errorf("1:%d: %w", len(text)-len(rest)+i+3, err)
		}
		out.WriteString(value)
		rest = rest[i+end+1:]
	}
}

// interpolateValue replaces the expressions in all strings in value, including in lists and map values.
func (v *templateVars) interpolateValue(fieldPath string, value any) (any, error) {
	var err error
	switch value := value.(type) {
	case string:
		text, err := v.interpolateString(value)
		if err != nil {
			return nil, fmt.Errorf("Bad evaluation for '%s' in %s: %w", value, fieldPath, err) //nolint:staticcheck // text of the public API
		}
		return text, nil
	case []any:
		for i := range value {
			if value[i], err = v.interpolateValue(fmt.Sprintf("%s[%d]", fieldPath, i), value[i]); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key := range value {
			if value[key], err = v.interpolateValue(fieldPath+"."+key, value[key]); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}

// RenderTemplate returns the definition for a requested name: a template with its variables replaced, or any other
// definition unchanged. It fails with Invalid if the template has errors, which do not depend on the name.
func (d *Definition) RenderTemplate(name string) (*Definition, error) {
	if d.Template.Type == "" {
		return d, nil
	}
	invalid := func(err error) error {
		return failure.Newf(failure.Invalid, "failed compiling template: %w", err)
	}
	if d.Template.Type != NamePrefixMatch {
		return nil, invalid(fmt.Errorf("Bad Template.Type '%s'", d.Template.Type)) //nolint:staticcheck // text of the public API
	}
	v := templateVars{full: name, prefix: d.Name}
	if d.Template.Regexp != "" {
		r, err := regexp.Compile(d.Template.Regexp)
		if err != nil {
			return nil, invalid(fmt.Errorf("Bad Regexp: %w", err)) //nolint:staticcheck // text of the public API
		}
		v.match = r.FindStringSubmatch(name)
	}
	b, err := json.Marshal(&d.Service)
	if err != nil {
		return nil, fmt.Errorf("encode prepared query: %w", err)
	}
	var texts any
	if err := json.Unmarshal(b, &texts); err != nil {
		return nil, fmt.Errorf("decode prepared query: %w", err)
	}
	if texts, err = v.interpolateValue("Service", texts); err != nil {
		return nil, invalid(err)
	}
	if b, err = json.Marshal(texts); err != nil {
		return nil, fmt.Errorf("encode prepared query: %w", err)
	}
	rendered := *d
	rendered.Service = Service{}
	if err := json.Unmarshal(b, &rendered.Service); err != nil {
		return nil, fmt.Errorf("decode prepared query: %w", err)
	}
	if d.Template.RemoveEmptyTags {
		kept := rendered.Service.Tags[:0]
		for _, tag := range rendered.Service.Tags {
			if tag != "" {
				kept = append(kept, tag)
			}
		}
		rendered.Service.Tags = kept
	}
	return &rendered, nil
}
