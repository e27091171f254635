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

// Problem adds a problem that makes the value of key unknown or, if key is empty, the whole file. do
// is the fix; what and args describe the problem.
func (r *Report) Problem(where Origin, key, do, what string, args ...any) {
	r.Problems = append(r.Problems, Problem{Where: where, Key: key, What: fmt.Sprintf(what, args...), Do: do})
	if key == "" {
		r.incomplete = true
	} else {
		r.unknown = append(r.unknown, key)
	}
}

// formatProblem adds a problem of a file that may have another format than its name suggests. option is an alternative to do
// that needs the option -config-format.
func (r *Report) formatProblem(where Origin, do, option, what string, args ...any) {
	r.Problem(where, "", do, what, args...)
	r.Problems[len(r.Problems)-1].Option = option
}

// Doubt marks a key whose value is unknown, so that further problems with it are not reported.
func (r *Report) Doubt(key string) { r.unknown = append(r.unknown, key) }

// Warn adds a warning about a key.
func (r *Report) Warn(where Origin, key, text string, args ...any) {
	r.Warnings = append(r.Warnings, Warning{Where: where, Key: key, Text: fmt.Sprintf(text, args...)})
}

// Unclear reports whether the value of one of the keys is unknown because of an earlier problem.
func (r *Report) Unclear(keys ...string) bool {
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

// Withdraw removes the warnings about a key and the objects that contain it.
func (r *Report) Withdraw(path string) {
	r.Warnings = slices.DeleteFunc(r.Warnings, func(w Warning) bool {
		return w.Key == path || strings.HasPrefix(path, w.Key+".")
	})
}
