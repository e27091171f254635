package hclfile

import (
	"fmt"
	"slices"
	"strings"
)

// Report collects the problems and warnings about a configuration while it is read and validated.
// The zero value is empty and ready to use. It must not be used concurrently.
type Report struct {
	Problems Problems
	Warnings []Warning

	unknown    []string // keys whose value could not be parsed, so that further errors about them would be misleading
	incomplete bool     // a whole file could not be read
}

// AddProblem adds a problem that makes the value of key unknown or, if key is empty, the whole file. fix is the remedy;
// format and args describe the problem.
func (r *Report) AddProblem(where Origin, key, fix, format string, args ...any) {
	r.Problems = append(r.Problems, Problem{Where: where, Key: key, What: fmt.Sprintf(format, args...), Do: fix})
	if key == "" {
		r.incomplete = true
	} else {
		r.unknown = append(r.unknown, key)
	}
}

// addFormatProblem adds a problem for a file whose format may differ from what its name suggests. option is an
// alternative to fix that needs the -config-format flag.
func (r *Report) addFormatProblem(where Origin, fix, option, format string, args ...any) {
	r.AddProblem(where, "", fix, format, args...)
	r.Problems[len(r.Problems)-1].Option = option
}

// MarkUnknown marks a key whose value is unknown, so that further problems with it are not reported.
func (r *Report) MarkUnknown(key string) { r.unknown = append(r.unknown, key) }

// Warn adds a warning about a key.
func (r *Report) Warn(where Origin, key, text string, args ...any) {
	r.Warnings = append(r.Warnings, Warning{Where: where, Key: key, Text: fmt.Sprintf(text, args...)})
}

// AnyUnknown reports whether the value of one of the keys is unknown because of an earlier problem.
func (r *Report) AnyUnknown(keys ...string) bool {
	return r.incomplete || slices.ContainsFunc(keys, func(k string) bool {
		return slices.ContainsFunc(r.unknown, func(t string) bool {
			return t == k || strings.HasPrefix(t, k+".") || strings.HasPrefix(k, t+".")
		})
	})
}

// Err returns the problems as an error, or nil.
func (r *Report) Err() error {
	if len(r.Problems) == 0 {
		return nil
	}
	return r.Problems
}

// RemoveWarnings removes the warnings about a key and the objects that contain it.
func (r *Report) RemoveWarnings(path string) {
	r.Warnings = slices.DeleteFunc(r.Warnings, func(w Warning) bool {
		return w.Key == path || strings.HasPrefix(path, w.Key+".")
	})
}
