package page

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// FormatYAML encodes v as YAML, with the same names, values and order as in JSON.
func FormatYAML(v any) string {
	var b strings.Builder
	if err := iostreams.WriteYAML(&b, v); err != nil {
		return "cannot encode as YAML: " + err.Error()
	}
	return b.String()
}
