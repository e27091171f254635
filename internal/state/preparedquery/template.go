package preparedquery

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// variables are the values of the variables in a template for a requested name.
type variables struct {
	full, prefix string
	match        []string // groups of the regular expression; nil if it does not match
}

// value returns the value of an expression such as "name.full" or "match(1)".
func (v *variables) value(expression string) (string, error) {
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
			return "", fmt.Errorf("match needs the number of a group, as in match(1), not %q", expression)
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

// replace replaces the expressions in a text, which have the form ${name.full}. $${ stands for ${.
func (v *variables) replace(text string) (string, error) {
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
		value, err := v.value(strings.TrimSpace(rest[i+2 : i+end]))
		if err != nil {
			return "", fmt.Errorf("1:%d: %w", len(text)-len(rest)+i+3, err)
		}
		out.WriteString(value)
		rest = rest[i+end+1:]
	}
}

// fill replaces the expressions in all texts below "Service", also in lists and in the values of maps.
func (v *variables) fill(at string, value any) (any, error) {
	var err error
	switch value := value.(type) {
	case string:
		text, err := v.replace(value)
		if err != nil {
			return nil, fmt.Errorf("Bad evaluation for '%s' in %s: %w", value, at, err) //nolint:staticcheck // text of the public API
		}
		return text, nil
	case []any:
		for i := range value {
			if value[i], err = v.fill(fmt.Sprintf("%s[%d]", at, i), value[i]); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key := range value {
			if value[key], err = v.fill(at+"."+key, value[key]); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}

// Fill returns the definition for a requested name: that of a template with its variables replaced,
// and any other one unchanged. It fails as Invalid if the template contains mistakes, which do not
// depend on the name.
func (d *Definition) Fill(name string) (*Definition, error) {
	if d.Template.Type == "" {
		return d, nil
	}
	refuse := func(err error) error {
		return failure.Newf(failure.Invalid, "failed compiling template: %w", err)
	}
	if d.Template.Type != NamePrefixMatch {
		return nil, refuse(fmt.Errorf("Bad Template.Type '%s'", d.Template.Type)) //nolint:staticcheck // text of the public API
	}
	v := variables{full: name, prefix: d.Name}
	if d.Template.Regexp != "" {
		r, err := regexp.Compile(d.Template.Regexp)
		if err != nil {
			return nil, refuse(fmt.Errorf("Bad Regexp: %w", err)) //nolint:staticcheck // text of the public API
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
	if texts, err = v.fill("Service", texts); err != nil {
		return nil, refuse(err)
	}
	if b, err = json.Marshal(texts); err != nil {
		return nil, fmt.Errorf("encode prepared query: %w", err)
	}
	filled := *d
	filled.Service = Service{}
	if err := json.Unmarshal(b, &filled.Service); err != nil {
		return nil, fmt.Errorf("decode prepared query: %w", err)
	}
	if d.Template.RemoveEmptyTags {
		kept := filled.Service.Tags[:0]
		for _, tag := range filled.Service.Tags {
			if tag != "" {
				kept = append(kept, tag)
			}
		}
		filled.Service.Tags = kept
	}
	return &filled, nil
}
