package entry

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// NormalizeAndValidate converts an entry from Parse to its stored form and validates it in isolation. It is idempotent.
//
// It does not validate subset filters, URLs or whether a certificate matches its key; package formats does.
//
// It fails as Invalid, with the messages that clients expect, and as PermissionDenied for a BoundAPIGateway.
func NormalizeAndValidate(e Entry) error {
	if _, ok := e.(*BoundAPIGateway); ok {
		return failure.New(failure.PermissionDenied, failure.TextPermissionDenied+": only writeable by controller")
	}
	c, ok := e.(interface {
		normalizeAndValidate() error
		validateMeta() error
	})
	if !ok {
		return failure.Newf(failure.Internal, "cannot validate a config entry of type %T", e)
	}
	if err := c.normalizeAndValidate(); err != nil {
		return failure.Wrap(failure.Invalid, err)
	}
	return failure.Wrap(failure.Invalid, c.validateMeta())
}

// Limits of Tail.Meta.
const (
	maxMeta      = 64
	maxMetaKey   = 128
	maxMetaValue = 512
)

func (t *Tail) validateMeta() error { return errorList(ValidateMeta(t.Meta)).err() }

// ValidateMeta returns an error for each limit that the metadata of an entry or intention exceeds.
func ValidateMeta(meta map[string]string) []error {
	var errs errorList
	if len(meta) > maxMeta {
		errs.addf("Meta exceeds maximum element count %d", maxMeta)
	}
	for _, key := range sortedKeys(meta) {
		if len(key) > maxMetaKey {
			errs.addf("Meta key %q exceeds maximum length %d", key, maxMetaKey)
		}
		if len(meta[key]) > maxMetaValue {
			errs.addf("Meta value for key %q exceeds maximum length %d", key, maxMetaValue)
		}
	}
	return errs
}

// errorList is a list of errors, formatted as in the public API.
type errorList []error

func (p *errorList) add(err error) {
	if err != nil {
		*p = append(*p, err)
	}
}

func (p *errorList) addf(format string, args ...any) { p.add(fmt.Errorf(format, args...)) }

// Unwrap returns the errors in the list.
func (p errorList) Unwrap() []error { return p }

func (p errorList) err() error {
	if len(p) == 0 {
		return nil
	}
	return p
}

// Error implements error.
func (p errorList) Error() string {
	texts := make([]string, len(p))
	for i, err := range p {
		texts[i] = err.Error()
	}
	return failure.FormatErrorList(texts...)
}

// validateName rejects entries without a name.
func (h *Head) validateName() error {
	if h.Name == "" {
		return errors.New("Name is required") //nolint:staticcheck // Consul's text
	}
	return nil
}

// IsValidHost reports whether text is a hostname or an address. Only the lengths are checked.
func IsValidHost(text string) bool {
	name := strings.TrimSuffix(text, ".")
	isInvalid := func(label string) bool { return label == "" || len(label) > 63 }
	return text == "." || len(name) <= 254 && !slices.ContainsFunc(strings.Split(name, "."), isInvalid)
}

func countTrue(conditions ...bool) int {
	n := 0
	for _, c := range conditions {
		if c {
			n++
		}
	}
	return n
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
