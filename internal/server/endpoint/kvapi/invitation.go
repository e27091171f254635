package kvapi

import (
	"context"
	"strings"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// invitationPrefix is the prefix of the keys that hold the encrypted files for hosts invited by `ctl init -add`. It is
// followed by the host name, a dot and a UUID.
const invitationPrefix = "ctl/invitations/"

// handleRedeemInvitation returns the value of an invitation's key, and empties the key until it expires. Only one
// request gets the value: if another client has used the invitation, the host cannot join, and the operator notices.
// The request needs no token, because only the invitation contains the UUID.
func (a *kvAPI) handleRedeemInvitation(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	key := invitationPrefix + r.PathValue("id")
	var e *kv.Entry
	if _, id, _ := strings.Cut(key, "."); uuid.Validate(id) == nil { // other keys have names that can be guessed
		_, err := a.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
			e, res, err = kv.Get(ws, tx, key)
			return res, err
		})
		if err != nil {
			return nil, err
		}
	}
	if e != nil && len(e.Value) > 0 {
		// Not DeleteCAS, which also succeeds if another client has deleted the key.
		first, err := a.applyChange(ctx, &kv.Change{Op: kv.SetCAS, Key: key, Index: e.ModifyIndex, Expires: e.Expires})
		if err != nil {
			return nil, err
		}
		if first.Body == true {
			return &httpapi.Response{ContentType: "application/octet-stream", Raw: e.Value}, nil
		}
	}
	return nil, failure.New(failure.NotFound, "Invitation not found: it was already used or has expired")
}
