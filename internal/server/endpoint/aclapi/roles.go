package aclapi

import (
	"context"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// roles has the routes of roles.
type roles struct{ *api }

// roleJSON is a role in responses.
type roleJSON struct {
	ID, Name, Description string
	acl.Grants
	Hash                     []byte
	CreateIndex, ModifyIndex uint64
}

func showRole(tx *store.Txn, r *acl.Role) (roleJSON, error) {
	g, err := nameLinks(tx, r.Grants)
	return roleJSON{r.ID, r.Name, r.Description, g, r.Hash(), r.CreateIndex, r.ModifyIndex}, err
}

// nameLinks returns the grants with the current names of policies and roles, and without links to deleted ones.
func nameLinks(tx *store.Txn, g acl.Grants) (acl.Grants, error) {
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

func (a roles) list(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	all := []roleJSON{}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = all[:0]
		rows, res, err := acl.Roles(ws, tx)
		for _, row := range rows {
			shown, err := showRole(tx, row)
			if err != nil {
				return res, err
			}
			if policy := r.Query.Get("policy"); policy == "" || linked(row.Grants.Policies, policy) {
				all = append(all, shown)
			}
		}
		return res, err
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func linked(links []acl.Link, id string) bool {
	for _, l := range links {
		if l.ID == id {
			return true
		}
	}
	return false
}

func (a roles) byID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := validID("role", r.PathValue("id")); err != nil {
		return nil, err
	}
	return a.show(ctx, r.Options, acl.RoleByID, r.PathValue("id"))
}

func (a roles) byName(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.show(ctx, r.Options, acl.RoleByName, r.PathValue("name"))
}

func (a roles) show(ctx context.Context, o query.Options, get func(store.WatchSet, *store.Txn, string) (*acl.Role, query.Result, error), key string) (*httpapi.Response, error) {
	var shown *roleJSON
	meta, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		row, res, err := get(ws, tx, key)
		shown = nil
		if row != nil && err == nil {
			var found roleJSON
			found, err = showRole(tx, row)
			shown = &found
		}
		return res, err
	})
	if shown == nil && err == nil {
		err = unknown(failure.NotFound, "Requested role")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: shown}, nil
}

// roleBody is the body of a request to write a role. Other members have no effect.
type roleBody struct {
	ID, Name, Description string
	acl.Grants
}

func (a roles) create(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b roleBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	if b.ID != "" {
		return nil, failure.New(failure.BadRequest, "Cannot specify the ID when creating a new role")
	}
	b.ID = uuid.NewString()
	return a.write(ctx, r, acl.Create, b)
}

func (a roles) update(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b roleBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	id := r.PathValue("id")
	if b.ID != "" && b.ID != id {
		return nil, failure.New(failure.BadRequest, "Role ID in URL and payload do not match")
	}
	b.ID = id
	return a.write(ctx, r, acl.Update, b)
}

func (a roles) write(ctx context.Context, r *httpapi.Request, op acl.Op, b roleBody) (*httpapi.Response, error) {
	b.Roles = nil // a role has no roles
	role := acl.Role{ID: b.ID, Name: b.Name, Description: b.Description, Grants: b.Grants}
	change := &acl.RoleChange{Op: op, Role: role}
	if err := a.applyChecked(ctx, r, acl.TypeRole, change, acl.Checked{Role: change}); err != nil {
		return nil, err
	}
	return written(a.show(ctx, query.Options{}, acl.RoleByID, b.ID))
}

func (a roles) remove(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id := r.PathValue("id")
	row, _, err := find(ctx, a.api, query.Options{}, byKey(acl.RoleByID, id))
	if row == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find role to delete")
	}
	if err != nil {
		return nil, err
	}
	change := &acl.RoleChange{Op: acl.Delete, Role: acl.Role{ID: id}}
	return succeeded, a.applyChecked(ctx, r, acl.TypeRole, change, acl.Checked{Role: change})
}

// unixTime converts a stored time; nil stands for 0.
func unixTime(ns int64) *time.Time {
	if ns == 0 {
		return nil
	}
	t := time.Unix(0, ns).UTC()
	return &t
}
