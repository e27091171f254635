package endpoint

import (
	"encoding/hex"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ParseLookupID returns a UUID from a request in lower case. It fails with failure.Invalid and Consul's message if id
// is malformed; what names the kind of object.
func ParseLookupID(what, id string) (string, error) {
	if len(id) != 36 {
		return "", failure.Newf(failure.Invalid, "failed %s lookup: index error: UUID must be 36 characters", what)
	}
	if _, err := hex.DecodeString(strings.Replace(id, "-", "", 4)); err != nil {
		return "", failure.Newf(failure.Invalid, "failed %s lookup: index error: Invalid UUID: %w", what, err)
	}
	return strings.ToLower(id), nil
}
