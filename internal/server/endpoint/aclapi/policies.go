package aclapi

import (
	"context"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// policyHandlers serves the policy and templated policy routes.
type policyHandlers struct{ *aclAPI }

// policyJSON is a policy in responses.
type policyJSON struct {
	ID, Name, Description, Rules string
	Datacenters                  []string `json:",omitempty"`
	Hash                         []byte
	CreateIndex, ModifyIndex     uint64
}

func newPolicyJSON(p *acl.Policy) policyJSON {
	return policyJSON{p.ID, p.Name, p.Description, p.Rules, p.Datacenters, p.Hash(), p.CreateIndex, p.ModifyIndex}
}

// policyListItem is a policy in lists, without its rules.
type policyListItem struct {
	ID, Name, Description    string
	Datacenters              []string
	Hash                     []byte
	CreateIndex, ModifyIndex uint64
}

func (a policyHandlers) handleListPolicies(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	rows, meta, err := readRows(ctx, a.aclAPI, r.Options, acl.Policies)
	if err != nil {
		return nil, err
	}
	all := make([]policyListItem, 0, len(rows))
	for _, p := range rows {
		all = append(all, policyListItem{p.ID, p.Name, p.Description, p.Datacenters, p.Hash(), p.CreateIndex, p.ModifyIndex})
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func (a policyHandlers) handleGetPolicyByID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := parsePathID(r, "policy")
	if err != nil {
		return nil, err
	}
	return a.policyResponse(readRow(ctx, a.aclAPI, r.Options, bindLookupArg(acl.PolicyByID, id)))
}

func (a policyHandlers) handleGetPolicyByName(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name, err := requirePathValue(r, "name", "policy Name")
	if err != nil {
		return nil, err
	}
	if unescaped, err := url.PathUnescape(name); err == nil { // some clients escape the slash twice
		name = unescaped
	}
	return a.policyResponse(readRow(ctx, a.aclAPI, r.Options, bindLookupArg(acl.PolicyByName, name)))
}

func (a policyHandlers) policyResponse(p *acl.Policy, meta query.Meta, err error) (*httpapi.Response, error) {
	if p == nil && err == nil {
		err = notExistError(failure.NotFound, "Requested policy")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: newPolicyJSON(p)}, nil
}

// policyBody is the body of a request to write a policy.
type policyBody struct {
	ID, Name, Description, Rules string
	Datacenters                  []string
	ignoredFields
}

// maxNewPolicyNameBytes is Consul's limit. Policies with longer names, which earlier versions accepted, can keep them.
const maxNewPolicyNameBytes = 128

func (a policyHandlers) handlePutPolicy(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b policyBody
	if err := r.DecodeStrict("Policy decoding failed", &b); err != nil {
		return nil, err
	}
	if b.ID != "" && r.Path == "/v1/acl/policy" {
		return nil, failure.New(failure.BadRequest, "Cannot specify the ID when creating a new policy")
	}
	op, id, err := resolveWriteTarget(r, "Policy", b.ID)
	if err != nil {
		return nil, err
	}
	tx, _ := a.DB.Read()
	switch same, _, err := acl.PolicyByName(nil, tx, b.Name); {
	case err != nil:
		return nil, err
	case same == nil && len(b.Name) > maxNewPolicyNameBytes:
		return nil, failure.New(failure.Invalid, "Invalid Policy: invalid Name. Length must be greater than 0 and less than 128")
	case same != nil && op == acl.Update && (same.ID != id || same.Name != b.Name):
		return nil, failure.Newf(failure.Invalid, "Invalid Policy: A policy with name %q already exists", b.Name)
	}
	if _, err := rules.Parse(b.Rules); err != nil {
		return nil, err
	}
	p := acl.Policy{ID: id, Name: b.Name, Description: b.Description, Rules: b.Rules, Datacenters: b.Datacenters}
	change := &acl.PolicyChange{Op: op, Policy: p, TrailingSlash: strings.HasSuffix(b.Name, "/")}
	if err := a.applyWithOptionalCAS(ctx, r, acl.TypePolicy, change, acl.CASChange{Policy: change}); err != nil {
		return nil, err
	}
	return stripQueryMeta(a.policyResponse(readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.PolicyByID, id))))
}

// stripQueryMeta removes the index headers, which write responses do not have.
func stripQueryMeta(resp *httpapi.Response, err error) (*httpapi.Response, error) {
	if resp != nil {
		resp.Meta = nil
	}
	return resp, err
}

func (a policyHandlers) handleDeletePolicy(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := parsePathID(r, "policy")
	if err != nil {
		return nil, err
	}
	p, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.PolicyByID, id))
	if p == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find policy to delete")
	}
	if err != nil {
		return nil, err
	}
	change := &acl.PolicyChange{Op: acl.Delete, Policy: acl.Policy{ID: id}}
	return successResponse, a.applyWithOptionalCAS(ctx, r, acl.TypePolicy, change, acl.CASChange{Policy: change})
}

func (a policyHandlers) handleListTemplates(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	all := map[string]acl.Template{}
	for _, t := range acl.Templates() {
		all[t.TemplateName] = t
	}
	return &httpapi.Response{Body: all}, nil
}

func (a policyHandlers) handleGetTemplate(_ context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	t, err := acl.FindTemplate(r.PathValue("name"))
	if err != nil {
		return nil, failure.Newf(failure.NotFound, "%w", err)
	}
	return &httpapi.Response{Body: t}, nil
}

func (a policyHandlers) handlePreviewTemplate(_ context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var vars acl.TemplateVariables
	if len(r.Body) > 0 {
		if err := r.DecodeBody(&vars, true); err != nil {
			return nil, err
		}
	}
	p, err := acl.TemplatedPolicy{TemplateName: r.PathValue("name"), TemplateVariables: &vars}.Preview()
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "%w", err)
	}
	return &httpapi.Response{Body: newPolicyJSON(p)}, nil
}
