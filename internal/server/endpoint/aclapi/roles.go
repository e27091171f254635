package aclapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// roleHandlers serves the role routes.
type roleHandlers struct{ *aclAPI }

// roleJSON is a role in responses.
type roleJSON struct {
	ID, Name, Description string
	acl.Grants
	Hash                     []byte
	CreateIndex, ModifyIndex uint64
}

func newRoleJSON(tx *store.Txn, r *acl.Role) (roleJSON, error) {
	g, err := refreshAndPruneLinks(tx, r.Grants)
	return roleJSON{r.ID, r.Name, r.Description, g, r.Hash(), r.CreateIndex, r.ModifyIndex}, err
}

// refreshAndPruneLinks returns the grants with the current names of policies and roles, and without links to deleted
// ones.
func refreshAndPruneLinks(tx *store.Txn, g acl.Grants) (acl.Grants, error) {
	policies, roles := g.Policies, g.Roles
	g.Policies, g.Roles = nil, nil
	for _, l := range policies {
		p, _, err := acl.PolicyByID(nil, tx, l.ID)
		if err != nil {
			return g, err
		}
		if p != nil {
			g.Policies = append(g.Policies, acl.Link{ID: p.ID, Name: p.Name})
		}
	}
	for _, l := range roles {
		r, _, err := acl.RoleByID(nil, tx, l.ID)
		if err != nil {
			return g, err
		}
		if r != nil {
			g.Roles = append(g.Roles, acl.Link{ID: r.ID, Name: r.Name})
		}
	}
	return g, nil
}

func (a roleHandlers) handleListRoles(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	policy, err := parseIDParam(r, "policy", "role")
	if err != nil {
		return nil, err
	}
	all := []roleJSON{}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = all[:0]
		rows, res, err := acl.Roles(ws, tx)
		for _, row := range rows {
			out, err := newRoleJSON(tx, row)
			if err != nil {
				return res, err
			}
			if policy == "" || containsLink(row.Grants.Policies, policy) {
				all = append(all, out)
			}
		}
		return res, err
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func containsLink(links []acl.Link, id string) bool {
	for _, l := range links {
		if l.ID == id {
			return true
		}
	}
	return false
}

func (a roleHandlers) handleGetRoleByID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := parsePathID(r, "role")
	if err != nil {
		return nil, err
	}
	return a.readRoleResponse(ctx, r.Options, acl.RoleByID, id)
}

func (a roleHandlers) handleGetRoleByName(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name, err := requirePathValue(r, "name", "role Name")
	if err != nil {
		return nil, err
	}
	return a.readRoleResponse(ctx, r.Options, acl.RoleByName, name)
}

func (a roleHandlers) readRoleResponse(ctx context.Context, o query.Options, get func(store.WatchSet, *store.Txn, string) (*acl.Role, query.Result, error), idOrName string) (*httpapi.Response, error) {
	var out *roleJSON
	meta, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		row, res, err := get(ws, tx, idOrName)
		out = nil
		if row != nil && err == nil {
			var found roleJSON
			found, err = newRoleJSON(tx, row)
			out = &found
		}
		return res, err
	})
	if out == nil && err == nil {
		err = notExistError(failure.NotFound, "Requested role")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: out}, nil
}

// roleBody is the body of a request to write a role.
type roleBody struct {
	ID, Name, Description string
	Policies              []acl.Link
	ServiceIdentities     []acl.ServiceIdentity
	NodeIdentities        []acl.NodeIdentity
	TemplatedPolicies     []acl.TemplatedPolicy
	ignoredFields
}

func (a roleHandlers) handlePutRole(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b roleBody
	if err := r.DecodeStrict("Role decoding failed", &b); err != nil {
		return nil, err
	}
	op, id, err := resolveWriteTarget(r, "Role", b.ID)
	if err != nil {
		return nil, err
	}
	tx, _ := a.DB.Read()
	switch same, _, err := acl.RoleByName(nil, tx, b.Name); {
	case err != nil:
		return nil, err
	case same != nil && op == acl.Update && (same.ID != id || same.Name != b.Name):
		return nil, failure.Newf(failure.Invalid, "Invalid Role: A role with name %q already exists", b.Name)
	}
	role := acl.Role{ID: id, Name: b.Name, Description: b.Description}
	role.Grants = normalizeGrants(acl.Grants{
		Policies:          b.Policies,
		ServiceIdentities: b.ServiceIdentities,
		NodeIdentities:    b.NodeIdentities,
		TemplatedPolicies: b.TemplatedPolicies,
	})
	change := &acl.RoleChange{Op: op, Role: role}
	if err := a.applyWithOptionalCAS(ctx, r, acl.TypeRole, change, acl.CASChange{Role: change}); err != nil {
		return nil, err
	}
	return stripQueryMeta(a.readRoleResponse(ctx, query.Options{}, acl.RoleByID, id))
}

func (a roleHandlers) handleDeleteRole(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := parsePathID(r, "role")
	if err != nil {
		return nil, err
	}
	row, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.RoleByID, id))
	if row == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find role to delete")
	}
	if err != nil {
		return nil, err
	}
	change := &acl.RoleChange{Op: acl.Delete, Role: acl.Role{ID: id}}
	return successResponse, a.applyWithOptionalCAS(ctx, r, acl.TypeRole, change, acl.CASChange{Role: change})
}
