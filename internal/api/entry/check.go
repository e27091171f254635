package entry

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Check brings an entry from Parse to the form in which it is stored, and checks the rules that it must meet by itself.
// Checking the result again changes nothing.
//
// It does not check the filters of subsets, nor whether a certificate belongs to its key: package formats does.
//
// It fails as Invalid, with the texts that clients know, and as PermissionDenied for a BoundAPIGateway.
func Check(e Entry) error {
	if _, ok := e.(*BoundAPIGateway); ok {
		return failure.New(failure.PermissionDenied, failure.TextPermissionDenied+": only writeable by controller")
	}
	c, ok := e.(interface {
		check() error
		checkMeta() error
	})
	if !ok {
		return failure.Newf(failure.Internal, "no rules for an entry of type %T", e)
	}
	if err := c.check(); err != nil {
		return failure.Wrap(failure.Invalid, err)
	}
	return failure.Wrap(failure.Invalid, c.checkMeta())
}

// Limits of Tail.Meta.
const (
	maxMeta      = 64
	maxMetaKey   = 128
	maxMetaValue = 512
)

func (t *Tail) checkMeta() error {
	var found problems
	if len(t.Meta) > maxMeta {
		found.addf("Meta exceeds maximum element count %d", maxMeta)
	}
	for _, key := range sorted(t.Meta) {
		if len(key) > maxMetaKey {
			found.addf("Meta key %q exceeds maximum length %d", key, maxMetaKey)
		}
		if len(t.Meta[key]) > maxMetaValue {
			found.addf("Meta value for key %q exceeds maximum length %d", key, maxMetaValue)
		}
	}
	return found.err()
}

// problems is a list of errors whose text is that of the public API.
type problems []error

func (p *problems) add(err error) {
	if err != nil {
		*p = append(*p, err)
	}
}

func (p *problems) addf(format string, args ...any) { p.add(fmt.Errorf(format, args...)) }

// Unwrap returns the errors in the list.
func (p problems) Unwrap() []error { return p }

func (p problems) err() error {
	if len(p) == 0 {
		return nil
	}
	return p
}

// Error implements error.
func (p problems) Error() string {
	texts := make([]string, len(p))
	for i, err := range p {
		texts[i] = err.Error()
	}
	return failure.FormatErrorList(texts...)
}

// checkName refuses entries without a name.
func (h *Head) checkName() error {
	if h.Name == "" {
		return errors.New("Name is required") //nolint:staticcheck // Consul's text
	}
	return nil
}

// isHost reports whether a text is a host name or an address.
func isHost(text string) bool {
	if text == "" || len(text) > 253 {
		return false
	}
	for label := range strings.SplitSeq(strings.TrimSuffix(text, "."), ".") {
		if label == "" || len(label) > 63 {
			return false
		}
	}
	return true
}

// count returns how many of the conditions are true.
func count(conditions ...bool) int {
	n := 0
	for _, c := range conditions {
		if c {
			n++
		}
	}
	return n
}

// sorted returns the keys of a map in order.
func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
