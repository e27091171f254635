// Package lazyregexp compiles regular expressions on first use.
//
// Compiling one costs as much as the rest of a command's work, and most commands need none of the package-level ones.
// It is not for user-supplied expressions: an invalid one panics on first use, so each needs a test.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that compiles expr once and returns the result. The function is safe for concurrent use. It
// panics if expr is invalid.
func New(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
