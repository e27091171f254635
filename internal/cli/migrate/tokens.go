package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// KindToken is the kind of ACL tokens, whose documents have the accessor as their name.
const KindToken = "token"

// token is the spec of a token. It refers to policies and roles by name, because their IDs differ between clusters.
type token struct {
	SecretID          string
	Description       string
	Policies          []link                     `json:",omitempty"`
	Roles             []link                     `json:",omitempty"`
	ServiceIdentities []manifest.ServiceIdentity `json:",omitempty"`
	NodeIdentities    []manifest.NodeIdentity    `json:",omitempty"`
	TemplatedPolicies []manifest.TemplatedPolicy `json:",omitempty"`
	Local             bool
	ExpirationTime    *time.Time `json:",omitempty"`
}

// link refers to a policy or role. Built-in ones have the same ID in all clusters.
type link struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

const (
	builtInPrefix = "00000000-0000-0000-0000-"
	// anonymous is the accessor of the token of requests without one. Every cluster has it.
	anonymous = builtInPrefix + "000000000002"
	// hidden replaces the secrets for those who may not write ACLs.
	hidden = "<hidden>"
)

// byName makes links independent of the cluster.
func byName(links []link) []link {
	for i, l := range links {
		if strings.HasPrefix(l.ID, builtInPrefix) {
			links[i].Name = ""
		} else {
			links[i].ID = ""
		}
	}
	slices.SortFunc(links, func(a, b link) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Name, b.Name)) })
	return links
}

// listTokens returns all tokens, and those that cannot be copied; none if the cluster has no access control.
func listTokens(ctx context.Context, a manifest.Agent) (found []manifest.Document, omitted []manifest.Omitted, err error) {
	var all []struct {
		AccessorID string
		Legacy     bool // created before Consul 1.4
		token
	}
	if _, err := get(ctx, a, "/v1/acl/tokens", nil, &all); err != nil {
		if disabled(err) {
			return nil, nil, nil
		}
		return nil, nil, err
	}
	for _, t := range all {
		leave := func(reason string) {
			omitted = append(omitted, manifest.Omitted{Kind: KindToken, Name: t.AccessorID, Reason: reason})
		}
		switch {
		case t.Legacy:
			leave("its rights are rules of its own, as in Consul before 1.4; give it policies in the old cluster (consul acl token update -upgrade-legacy)")
			continue
		case t.ExpirationTime != nil && time.Until(*t.ExpirationTime) <= 0:
			leave("it has expired")
			continue
		}
		if t.SecretID == hidden {
			return nil, nil, failure.New(failure.PermissionDenied, `the secrets of tokens are hidden: the token needs acl = "write"`)
		}
		t.Policies, t.Roles = byName(t.Policies), byName(t.Roles)
		if t.ExpirationTime != nil {
			*t.ExpirationTime = t.ExpirationTime.UTC()
		}
		spec, err := json.Marshal(t.token)
		if err != nil {
			return nil, nil, fmt.Errorf("encode token %s: %w", t.AccessorID, err)
		}
		found = append(found, manifest.Document{Kind: KindToken, Name: t.AccessorID, Spec: spec})
	}
	return found, omitted, nil
}

// unused reports whether a token is the anonymous one and has no rights, as in a new cluster.
func unused(d *manifest.Document) bool {
	var t token
	return d.Kind == KindToken && d.Name == anonymous && json.Unmarshal(d.Spec, &t) == nil &&
		len(t.Policies)+len(t.Roles)+len(t.ServiceIdentities)+len(t.NodeIdentities)+len(t.TemplatedPolicies) == 0
}

// secretOf returns the secret of a token, or "" for other objects.
func secretOf(d *manifest.Document) string {
	var t token
	if d.Kind != KindToken || json.Unmarshal(d.Spec, &t) != nil {
		return ""
	}
	return t.SecretID
}

// referenceTo returns the first policy or role of a list to which an object refers, or "". The list has identities.
func referenceTo(d *manifest.Document, list map[string]bool) string {
	if len(list) == 0 || !slices.Contains([]string{manifest.KindRole, manifest.KindAuthMethod, KindToken}, d.Kind) {
		return ""
	}
	var spec struct {
		Policies, Roles []link
		BindingRules    []struct{ BindType, BindName string }
	}
	if err := json.Unmarshal(d.Spec, &spec); err != nil {
		return "" // all specs were encoded by this program
	}
	for _, l := range spec.Policies {
		spec.BindingRules = append(spec.BindingRules, struct{ BindType, BindName string }{manifest.KindPolicy, l.Name})
	}
	for _, l := range spec.Roles {
		spec.BindingRules = append(spec.BindingRules, struct{ BindType, BindName string }{manifest.KindRole, l.Name})
	}
	for _, r := range spec.BindingRules {
		if list[identity(r.BindType, r.BindName)] {
			return r.BindType + " " + r.BindName
		}
	}
	return ""
}

// changeToken creates, updates or deletes a token.
func changeToken(ctx context.Context, to manifest.Agent, c manifest.Change) error {
	const path = "/v1/acl/token"
	name := c.Document().Name
	if c.Want == nil {
		_, err := request(ctx, to, http.MethodDelete, path+"/"+name, nil, nil, nil)
		if status(err) == http.StatusNotFound {
			return nil
		}
		return err
	}
	var body struct {
		AccessorID string
		token
	}
	if err := json.Unmarshal(c.Want.Spec, &body.token); err != nil {
		return fmt.Errorf("decode token %s: %w", name, err)
	}
	body.AccessorID = name
	at := path
	if c.Have != nil {
		at += "/" + name
	}
	_, err := request(ctx, to, http.MethodPut, at, nil, body, nil)
	return err
}
