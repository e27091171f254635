package schema

import (
	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// rejectUnsafeToIgnore reports settings that would be unsafe to ignore: an agent that is configured to use certificates
// must not run without them. settings are all values that were set, as returned by dropOverriddenAliases. Warnings that
// such a setting has no effect are removed.
func rejectUnsafeToIgnore(settings []Setting, out *hclfile.Report) {
	last := map[string]Setting{}
	for _, s := range settings {
		last[s.Key.Path] = s
	}
	for _, s := range settings {
		if last[s.Key.Path].At != s.At { // overridden by a later source
			continue
		}
		if missing, advice := unsupportedSecurityFeature(s.Key.Path); missing != "" && !isZero(s.Data) {
			out.RemoveWarnings(s.Key.Path)
			out.AddProblem(s.At, s.Key.Path, advice, "this version of ctl does not support %s, and starting without it would be insecure", missing)
		}
	}
}

// unsupportedSecurityFeature returns the protection that a key requests, and the advice to run without it.
// Both are empty for other keys.
func unsupportedSecurityFeature(path string) (missing, advice string) {
	const removeIt = "remove this setting to run without TLS (for example, on a private network)"
	switch {
	case path == "auto_config.enabled", path == "auto_config.authorization.enabled":
		return "automatic configuration with certificates (auto_config)", removeIt
	}
	return "", ""
}

// isZero reports whether the value of a setting enables nothing.
func isZero(data any) bool {
	switch d := data.(type) {
	case nil:
		return true
	case bool:
		return !d
	case string:
		return d == ""
	}
	return false
}
