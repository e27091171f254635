package aclapi

import (
	"bytes"
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// sharedName is the name of ACLs in requests between datacenters.
const sharedName = "acl"

// shared returns what datacenters share. The information that the cluster has been bootstrapped comes last: with it, the copy
// of the tokens is complete.
func (a *api) shared() endpoint.Shared {
	s := endpoint.Shared{
		Name: sharedName, Tables: []string{acl.TablePolicies, acl.TableRoles},
		Rows: a.sharedRows, Index: acl.SharedIndex, CheckReadable: a.sharedReadable, Write: a.writeCopy,
	}
	if !a.IsSecondary() || a.CopyTokens {
		s.Tables = append(s.Tables, acl.TableAuthMethods, acl.TableTokens)
	}
	s.Tables = append(s.Tables, acl.TableBootstrap)
	return s
}

func (a *api) sharedRows(ws store.WatchSet, tx *store.Txn, table string) ([]endpoint.SharedRow, error) {
	rows, err := acl.SharedRows(ws, tx, table, time.Now())
	if err != nil {
		return nil, err
	}
	shared := make([]endpoint.SharedRow, 0, len(rows))
	for _, r := range rows {
		body, err := codec.Encode(r.Row)
		if err != nil {
			return nil, err
		}
		shared = append(shared, endpoint.SharedRow{Table: table, Key: r.Key, Index: r.Index, Body: body})
	}
	return shared, nil
}

func (a *api) sharedReadable(ctx context.Context, token, table string) error {
	access := authz.Read
	if table == acl.TableTokens { // with their secrets
		access = authz.Write
	}
	return authz.Require(ctx, a.Authz, token, authz.ACL, "", access)
}

// writeCopy changes the copy.
func (a *api) writeCopy(ctx context.Context, rows []endpoint.SharedRow) error {
	tx, _ := a.DB.Read()
	existing := map[string]map[string][]byte{}
	change, empty := &acl.Copy{}, true
	for _, r := range rows {
		if r.Body == nil {
			if removed := (acl.Removed{Table: r.Table, Key: r.Key}); !removed.Permanent() {
				change.Removed = append(change.Removed, removed)
				empty = false
			}
			continue
		}
		if existing[r.Table] == nil {
			own, err := a.sharedRows(nil, tx, r.Table)
			if err != nil {
				return err
			}
			existing[r.Table] = make(map[string][]byte, len(own))
			for _, o := range own {
				existing[r.Table][o.Key] = o.Body
			}
		}
		added, err := addCopied(tx, change, r, existing[r.Table][r.Key])
		if err != nil {
			return err
		}
		empty = empty && !added
	}
	if empty {
		return nil
	}
	err := a.apply(ctx, acl.TypeReplicate, change)
	if failure.Is(err, failure.Unsupported) { // a server has an older version
		err = a.apply(ctx, acl.TypeCopy, change)
	}
	return err
}

// addCopied adds a row to a change, unless the copy has it. A newer version in the primary datacenter may know more fields,
// so that the encoded row differs although this version could not store the difference.
func addCopied(tx *store.Txn, change *acl.Copy, r endpoint.SharedRow, existing []byte) (added bool, err error) {
	switch r.Table {
	case acl.TablePolicies:
		return decodeCopied(&change.Policies, r.Body, existing, nil)
	case acl.TableRoles:
		return decodeCopied(&change.Roles, r.Body, existing, nil)
	case acl.TableAuthMethods:
		// A method of this datacenter alone keeps its name. The one of the primary datacenter is copied after its deletion.
		if own, _, err := acl.AuthMethodByName(nil, tx, r.Key); err != nil || own != nil && !own.Global() {
			return false, err
		}
		return decodeCopied(&change.Methods, r.Body, existing, nil)
	case acl.TableTokens:
		// The clocks of the datacenters differ. A token that has expired here would be deleted and copied again and again.
		return decodeCopied(&change.Tokens, r.Body, existing, func(t *acl.Token) bool { return t.Expired(time.Now()) })
	case acl.TableBootstrap:
		change.Bootstrapped = existing == nil
		return change.Bootstrapped, nil
	default:
		return false, nil
	}
}

func decodeCopied[Row any, Encoded interface {
	*Row
	codec.Message
}](rows *[]Row, body, existing []byte, ignored func(*Row) bool) (added bool, err error) {
	row := new(Row)
	if err := codec.Decode(body, Encoded(row)); err != nil {
		return false, err
	}
	if ignored != nil && ignored(row) {
		return false, nil
	}
	known, err := codec.Encode(Encoded(row))
	if err != nil || bytes.Equal(known, existing) {
		return false, err
	}
	*rows = append(*rows, *row)
	return true, nil
}

// sharing decides whether a request concerns the primary datacenter or only this one. Without access control there is nothing
// to share.
type sharing struct{ *api }

// sharedFunc is the type of Shared of httpapi.Route.
type sharedFunc func(context.Context, *httpapi.Request) (bool, error)

func (a sharing) always(context.Context, *httpapi.Request) (bool, error) { return a.Enabled, nil }

// withoutCopy is for reads of what this datacenter may have no copy of. Their token must exist here, which a local token of
// the primary datacenter does not.
func (a sharing) withoutCopy(ctx context.Context, r *httpapi.Request) (bool, error) {
	if !a.Enabled || a.CopyTokens {
		return false, nil
	}
	_, err := a.Authz.Resolve(ctx, r.Options.Token)
	return true, err
}

// newToken is for requests that create a token.
func (a sharing) newToken(_ context.Context, r *httpapi.Request) (bool, error) {
	var b tokenBody
	return a.Enabled && (r.DecodeBody(&b, true) != nil || !b.Local), nil
}

// token is for requests that change the token with the ID in the path.
func (a sharing) token(ctx context.Context, r *httpapi.Request) (bool, error) {
	return a.existing(ctx, acl.TokenByAccessor, r.PathValue("id"))
}

// ownToken is for requests that change the token with which they are made.
func (a sharing) ownToken(ctx context.Context, r *httpapi.Request) (bool, error) {
	return a.existing(ctx, acl.TokenBySecret, r.Options.Token)
}

func (a sharing) existing(ctx context.Context, get func(store.WatchSet, *store.Txn, string) (*acl.Token, query.Result, error), key string) (bool, error) {
	if !a.Enabled || !a.CopyTokens {
		return a.Enabled, nil
	}
	t, err := a.existingToken(ctx, get, key)
	return t == nil || !t.Local, err
}

// method returns a function for requests about the auth method with a name.
func (a sharing) method(name func(context.Context, *httpapi.Request) (string, error)) sharedFunc {
	return func(ctx context.Context, r *httpapi.Request) (bool, error) {
		if !a.Enabled || !a.CopyTokens {
			return a.Enabled, nil
		}
		key, err := name(ctx, r)
		if err != nil || key == "" {
			return false, err
		}
		m, _, err := find(ctx, a.api, query.Options{}, byKey(acl.AuthMethodByName, key))
		return m != nil && m.Global(), err
	}
}

// withCopy returns a function for requests that this datacenter refuses if it has no copy.
func (a sharing) withCopy(shared sharedFunc) sharedFunc {
	return func(ctx context.Context, r *httpapi.Request) (bool, error) {
		if !a.CopyTokens {
			return false, nil
		}
		return shared(ctx, r)
	}
}

func methodInPath(_ context.Context, r *httpapi.Request) (string, error) {
	return r.PathValue("name"), nil
}

// methodInBody returns the method that a login or a new binding rule names. The handler reports invalid bodies.
func methodInBody(_ context.Context, r *httpapi.Request) (string, error) {
	var b struct{ AuthMethod string }
	_ = r.DecodeBody(&b, true)
	return b.AuthMethod, nil
}

// newMethod returns the name of a new auth method, which may exist.
func newMethod(_ context.Context, r *httpapi.Request) (string, error) {
	var b struct{ Name string }
	_ = r.DecodeBody(&b, true)
	return b.Name, nil
}

func (a sharing) methodOfRule(ctx context.Context, r *httpapi.Request) (string, error) {
	rule, _, err := find(ctx, a.api, query.Options{}, byKey(acl.BindingRuleByID, r.PathValue("id")))
	if rule == nil {
		return "", err
	}
	return rule.AuthMethod, err
}

// errLocalTokens refuses what needs tokens of this datacenter alone.
var errLocalTokens = failure.New(failure.Invalid, "Local tokens are disabled: they need acl.enable_token_replication on the servers of this datacenter")

// requireLocalTokens fails if this datacenter cannot have tokens of its own.
func (a *api) requireLocalTokens() error {
	if a.IsSecondary() && !a.CopyTokens {
		return errLocalTokens
	}
	return nil
}

// replicationJSON is the response of acl/replication.
type replicationJSON struct {
	Enabled, Running                                           bool
	SourceDatacenter, ReplicationType                          string
	ReplicatedIndex, ReplicatedRoleIndex, ReplicatedTokenIndex uint64
	LastSuccess, LastError                                     time.Time
	LastErrorMessage                                           string
}

// replication reports how far the copy of ACLs is. It needs no token.
func (a *api) replication(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	if !a.IsSecondary() || !a.Enabled {
		return &httpapi.Response{Body: replicationJSON{}}, nil
	}
	c, running := a.Copies()[sharedName]
	s := replicationJSON{
		Enabled: true, Running: running, SourceDatacenter: a.Primary, ReplicationType: "policies",
		ReplicatedIndex: c.Tables[acl.TablePolicies], ReplicatedRoleIndex: c.Tables[acl.TableRoles], ReplicatedTokenIndex: c.Tables[acl.TableTokens],
		LastSuccess: c.Succeeded.UTC().Truncate(time.Second), LastError: c.Failed.UTC().Truncate(time.Second), LastErrorMessage: c.Message,
	}
	if a.CopyTokens {
		s.ReplicationType = "tokens"
	}
	return &httpapi.Response{Body: s}, nil
}
