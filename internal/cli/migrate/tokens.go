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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// KindToken is the kind of ACL tokens, whose documents have the accessor as their name.
const KindToken = "token"

// tokenSpec is the spec of a token. It refers to policies and roles by name, because their IDs differ between clusters.
type tokenSpec struct {
	SecretID          string
	Description       string
	Policies          []aclLink                  `json:",omitempty"`
	Roles             []aclLink                  `json:",omitempty"`
	ServiceIdentities []manifest.ServiceIdentity `json:",omitempty"`
	NodeIdentities    []manifest.NodeIdentity    `json:",omitempty"`
	TemplatedPolicies []manifest.TemplatedPolicy `json:",omitempty"`
	Local             bool
	ExpirationTime    *time.Time `json:",omitempty"`
}

// aclLink refers to a policy or role. Built-in ones have the same ID in all clusters.
type aclLink struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

const (
	builtInPrefix = "00000000-0000-0000-0000-"
)

// makeLinksPortable makes links independent of the cluster.
func makeLinksPortable(links []aclLink) []aclLink {
	for i, l := range links {
		if strings.HasPrefix(l.ID, builtInPrefix) {
			links[i].Name = ""
		} else {
			links[i].ID = ""
		}
	}
	slices.SortFunc(links, func(a, b aclLink) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Name, b.Name)) })
	return links
}

// listTokens returns all tokens and those that cannot be copied, or nothing if ACLs are disabled.
func listTokens(ctx context.Context, a manifest.Agent) (found []manifest.Document, omitted []manifest.Omitted, err error) {
	var all []struct {
		AccessorID string
		Legacy     bool // created before Consul 1.4
		tokenSpec
	}
	if _, err := getJSON(ctx, a, "/v1/acl/tokens", nil, &all); err != nil {
		if isACLDisabled(err) {
			return nil, nil, nil
		}
		return nil, nil, err
	}
	for _, t := range all {
		skip := func(reason string) {
			omitted = append(omitted, manifest.Omitted{Kind: KindToken, Name: t.AccessorID, Reason: reason})
		}
		switch {
		case t.Legacy:
			skip("it is a legacy token with embedded rules (before Consul 1.4); attach policies to it in the old cluster with " +
				"`consul acl token update -upgrade-legacy`")
			continue
		case t.ExpirationTime != nil && time.Until(*t.ExpirationTime) <= 0:
			skip("it has expired")
			continue
		}
		if t.SecretID == api.HiddenSecret {
			return nil, nil, failure.New(failure.PermissionDenied, `token SecretIDs are hidden; use a token with acl = "write"`)
		}
		t.Policies, t.Roles = makeLinksPortable(t.Policies), makeLinksPortable(t.Roles)
		if t.ExpirationTime != nil {
			*t.ExpirationTime = t.ExpirationTime.UTC()
		}
		spec, err := json.Marshal(t.tokenSpec)
		if err != nil {
			return nil, nil, fmt.Errorf("encode token %s: %w", t.AccessorID, err)
		}
		found = append(found, manifest.Document{Kind: KindToken, Name: t.AccessorID, Spec: spec})
	}
	return found, omitted, nil
}

// isDefaultAnonymousToken reports whether d is the anonymous token without permissions, as in a new cluster.
func isDefaultAnonymousToken(d *manifest.Document) bool {
	var t tokenSpec
	return d.Kind == KindToken && d.Name == api.AnonymousAccessorID && json.Unmarshal(d.Spec, &t) == nil &&
		len(t.Policies)+len(t.Roles)+len(t.ServiceIdentities)+len(t.NodeIdentities)+len(t.TemplatedPolicies) == 0
}

// tokenSecret returns the secret of a token, or "" for other objects.
func tokenSecret(d *manifest.Document) string {
	var t tokenSpec
	if d.Kind != KindToken || json.Unmarshal(d.Spec, &t) != nil {
		return ""
	}
	return t.SecretID
}

// findACLReference returns the first policy or role in objectKeys that d refers to, or "".
func findACLReference(d *manifest.Document, objectKeys map[string]bool) string {
	if len(objectKeys) == 0 || !slices.Contains([]string{manifest.KindRole, manifest.KindAuthMethod, KindToken}, d.Kind) {
		return ""
	}
	var spec struct {
		Policies, Roles []aclLink
		BindingRules    []struct{ BindType, BindName string }
	}
	if err := json.Unmarshal(d.Spec, &spec); err != nil {
		return "" // unreachable: ctl encoded all specs itself
	}
	for _, l := range spec.Policies {
		spec.BindingRules = append(spec.BindingRules, struct{ BindType, BindName string }{manifest.KindPolicy, l.Name})
	}
	for _, l := range spec.Roles {
		spec.BindingRules = append(spec.BindingRules, struct{ BindType, BindName string }{manifest.KindRole, l.Name})
	}
	for _, r := range spec.BindingRules {
		if objectKeys[objectKey(r.BindType, r.BindName)] {
			return r.BindType + " " + r.BindName
		}
	}
	return ""
}

// applyTokenChange creates, updates or deletes a token.
func applyTokenChange(ctx context.Context, to manifest.Agent, c manifest.Change) error {
	const path = "/v1/acl/token"
	name := c.Document().Name
	if c.Want == nil {
		_, err := sendJSON(ctx, to, http.MethodDelete, path+"/"+name, nil, nil, nil)
		if client.StatusCode(err) == http.StatusNotFound {
			return nil
		}
		return err
	}
	var body struct {
		AccessorID string
		tokenSpec
	}
	if err := json.Unmarshal(c.Want.Spec, &body.tokenSpec); err != nil {
		return fmt.Errorf("decode token %s: %w", name, err)
	}
	body.AccessorID = name
	at := path
	if c.Have != nil {
		at += "/" + name
	}
	_, err := sendJSON(ctx, to, http.MethodPut, at, nil, body, nil)
	return err
}
