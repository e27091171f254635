package endpoint

import (
	"strconv"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// CASIndex returns the cas query parameter of a write: the ModifyIndex that the object must have. It returns nil if the
// parameter is absent.
func CASIndex(r *httpapi.Request) (*uint64, error) {
	if !r.Has("cas") {
		return nil, nil
	}
	index, err := strconv.ParseUint(r.Query.Get("cas"), 10, 64)
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "invalid cas parameter %q: must be the object's ModifyIndex", r.Query.Get("cas"))
	}
	return &index, nil
}
