package intentionapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// intentionBody is an intention in requests. Response-only fields are ignored, because clients send them back.
type intentionBody struct {
	ID, Description                       string
	SourceNS, SourceName                  string
	DestinationNS, DestinationName        string
	SourcePartition, DestinationPartition string
	SourcePeer, SourceSamenessGroup       string
	SourceType, Action                    string
	Permissions                           []*entry.Permission
	JWT                                   *entry.IntentionJWT
	Meta                                  map[string]string

	Precedence, DefaultPort                 int
	CreatedAt, UpdatedAt, DefaultAddr, Hash string
	CreateIndex, ModifyIndex                uint64
}

// checkSource rejects a source in a peer.
func (b *intentionBody) checkSource() error {
	if b.SourcePeer != "" {
		return failure.New(failure.Invalid, "SourcePeer field is not supported on this endpoint. Use config entries instead")
	}
	return nil
}

// checkPartitions rejects partitions other than the default.
func (b *intentionBody) checkPartitions() error {
	for _, p := range [][2]string{{"source", b.SourcePartition}, {"destination", b.DestinationPartition}} {
		if p[1] != "" && p[1] != intention.Namespace {
			return failure.Newf(failure.BadRequest, "Cannot specify a %s partition with this endpoint", p[0])
		}
	}
	return nil
}

// checkNamespaces rejects namespaces other than the default in a new intention.
func (b *intentionBody) checkNamespaces() error {
	for _, n := range [][2]string{{"SourceNS", b.SourceNS}, {"DestinationNS", b.DestinationNS}} {
		if !isDefault(n[1]) {
			return failure.Newf(failure.BadRequest, "Invalid %s(%s): Namespaces is a Consul Enterprise feature", n[0], n[1])
		}
	}
	return nil
}

// resolveLegacyNames removes the default namespace from the names in the body. It rejects other namespaces.
func (b *intentionBody) resolveLegacyNames() (err error) {
	from, to := serviceName{namespace: b.SourceNS}, serviceName{namespace: b.DestinationNS}
	if err := cmp.Or(from.checkNamespace("source namespace"), to.checkNamespace("destination namespace")); err != nil {
		return err
	}
	if b.SourceName, err = parseNameToWrite("SourceName", b.SourceName); err != nil {
		return err
	}
	b.DestinationName, err = parseNameToWrite("DestinationName", b.DestinationName)
	return err
}

// checkJWT rejects a JWT requirement that e does not already have: ignoring it would allow requests without a JWT.
func (b *intentionBody) checkJWT(e *entry.ServiceIntentions) error {
	if intention.RequiresJWT(b.JWT) && !reflect.DeepEqual(b.JWT, e.JWT) {
		return failure.New(failure.BadRequest, "JWT cannot be set on this endpoint; set it in the service-intentions config entry")
	}
	return nil
}

// toSource converts b to a config entry source.
func (b *intentionBody) toSource(name string) *entry.Source {
	return &entry.Source{
		Name:          name,
		SamenessGroup: b.SourceSamenessGroup,
		Type:          b.SourceType,
		Action:        b.Action,
		Permissions:   b.Permissions,
		Description:   b.Description,
	}
}

// editIntentions replaces the intentions for a destination. edit receives the existing entry, or one without sources,
// and can modify it. An entry left without sources is deleted. After a conflicting write, edit is called again.
//
// The caller must have checked the token's permissions for destination. If the entry is stored with different letter
// case, the token needs them for that name too.
func (a *intentionAPI) editIntentions(ctx context.Context, token, destination string, edit func(e *entry.ServiceIntentions) error) error {
	for {
		var row *configentry.Row
		_, err := a.Reader.Read(ctx, query.Options{}, func(_ store.WatchSet, tx *store.Txn) (res query.Result, err error) {
			row, res, err = configentry.Get(nil, tx, entry.KindServiceIntentions, destination)
			return res, err
		})
		if err != nil {
			return err
		}
		p := configentry.Proposal{Kind: entry.KindServiceIntentions, Name: destination, Index: new(uint64)}
		e := &entry.ServiceIntentions{Head: entry.Head{Kind: p.Kind, Name: p.Name}}
		if row != nil {
			if row.Name != destination {
				if err := authz.Require(ctx, a.Authz, token, authz.Intention, row.Name, authz.Write); err != nil {
					return err
				}
			}
			if e, err = cloneIntentionsEntry(row); err != nil {
				return err
			}
			p.Name, *p.Index = row.Name, row.ModifyIndex
		}
		if err := edit(e); err != nil {
			return err
		}
		if len(e.Sources) > 0 {
			if err := entry.NormalizeAndValidate(e); err != nil {
				return err
			}
			p.Entry = e
		}
		if written, err := a.Writer.Write(ctx, &p); written || err != nil {
			return err
		}
	}
}

// cloneIntentionsEntry returns a mutable copy of the entry in row.
func cloneIntentionsEntry(row *configentry.Row) (*entry.ServiceIntentions, error) {
	e, err := entry.Restore(row.Kind, row.JSON)
	if err != nil {
		return nil, fmt.Errorf("read intentions for %q: %w", row.Name, err)
	}
	return e.(*entry.ServiceIntentions), nil
}

// clearLegacyFields removes the intentions' IDs and times. It keeps their metadata, which then fails validation
// instead of being lost.
func clearLegacyFields(e *entry.ServiceIntentions) {
	for _, s := range e.Sources {
		s.LegacyID, s.LegacyCreateTime, s.LegacyUpdateTime = "", nil, nil
	}
}

// trueOrErrorResponse returns the response to a write.
func trueOrErrorResponse(err error) (*httpapi.Response, error) {
	return &httpapi.Response{Body: true}, err
}

func (a *intentionAPI) handlePutIntention(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	source, destination, err := parseParamsToWrite(r)
	if err != nil {
		return nil, err
	}
	b := &intentionBody{} // the parameters replace its names
	if err := cmp.Or(r.DecodeBody(b, false), b.checkSource()); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, destination, authz.Write); err != nil {
		return nil, err
	}
	s := b.toSource(source)
	return trueOrErrorResponse(a.editIntentions(ctx, r.Options.Token, destination, func(e *entry.ServiceIntentions) error {
		switch { // clients send back the Meta that they have read
		case len(b.Meta) == 0:
		case len(e.Sources) == 0:
			return failure.New(failure.Invalid, "Meta must not be specified")
		case !maps.Equal(b.Meta, e.Meta):
			return failure.New(failure.Invalid, "Meta must not be specified, or should be unchanged during an update.")
		}
		clearLegacyFields(e)
		if at := indexOfSource(e, source); at >= 0 {
			e.Sources[at] = s
		} else {
			e.Sources = append(e.Sources, s)
		}
		return b.checkJWT(e)
	}))
}

// indexOfSource returns the index of source in e.Sources, or -1.
func indexOfSource(e *entry.ServiceIntentions, source string) int {
	return slices.IndexFunc(e.Sources, func(s *entry.Source) bool { return s.Name == source && s.Peer == "" })
}

func (a *intentionAPI) handleDeleteIntention(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	source, destination, err := parseParamsToWrite(r)
	if err = cmp.Or(err, checkNamesSet("Intention lookup failed: ", source, destination)); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, destination, authz.Write); err != nil {
		return nil, err
	}
	return trueOrErrorResponse(a.editIntentions(ctx, r.Options.Token, destination, func(e *entry.ServiceIntentions) error {
		if at := indexOfSource(e, source); at >= 0 {
			clearLegacyFields(e)
			e.Sources = slices.Delete(e.Sources, at, at+1)
		}
		return nil
	}))
}

// The routes below identify an intention by its ID.

// denyMissingDestination returns the error for a write without a destination on which to check permissions.
func (a *intentionAPI) denyMissingDestination(ctx context.Context, r *httpapi.Request) error {
	_, err := a.Authz.Resolve(ctx, r.Options.Token)
	return cmp.Or(err, failure.New(failure.PermissionDenied, failure.TextPermissionDenied))
}

func (a *intentionAPI) handleCreateLegacyIntention(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	b := &intentionBody{}
	if err := r.DecodeBody(b, false); err != nil {
		return nil, failure.Newf(failure.Invalid, "Failed to decode request body: %v", err) // Consul returns 500
	}
	if err := cmp.Or(b.checkPartitions(), b.checkNamespaces(), b.resolveLegacyNames(), b.checkSource()); err != nil {
		return nil, err
	}
	if b.ID != "" {
		return nil, failure.New(failure.Invalid, "ID must be empty when creating a new intention")
	}
	if b.DestinationName == "" {
		return nil, a.denyMissingDestination(ctx, r)
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, b.DestinationName, authz.Write); err != nil {
		return nil, err
	}
	if err := b.validateLegacy(); err != nil {
		return nil, err
	}
	now := time.Now().UTC()
	id := uuid.NewString()
	err := a.editIntentions(ctx, r.Options.Token, b.DestinationName, func(e *entry.ServiceIntentions) error {
		if slices.ContainsFunc(e.Sources, func(s *entry.Source) bool { return s.LegacyID == "" }) {
			return failure.Newf(failure.Invalid, "cannot use legacy intention API to edit intentions with a destination of %q after editing them via a service-intentions config entry", e.Name)
		}
		e.Sources = append(e.Sources, b.toLegacySource(id, now, now))
		return b.checkJWT(e)
	})
	return &httpapi.Response{Body: struct{ ID string }{id}}, err
}

// validateLegacy rejects intentions that the legacy ID-based API does not support.
func (b *intentionBody) validateLegacy() error {
	var problems []string
	for _, n := range [][2]string{{"SourceName", b.SourceName}, {"DestinationName", b.DestinationName}} {
		switch field, name := n[0], n[1]; {
		case name == "":
			problems = append(problems, field+" must be set")
		case name != entry.Wildcard && strings.Contains(name, entry.Wildcard):
			problems = append(problems, field+": wildcard character '*' cannot be used with partial values")
		}
	}
	if len(b.Description) > entry.MaxDescription {
		problems = append(problems, fmt.Sprintf("Description exceeds maximum length %d", entry.MaxDescription))
	}
	for _, err := range entry.ValidateMeta(b.Meta) {
		problems = append(problems, err.Error())
	}
	if b.Action != api.IntentionAllow && b.Action != api.IntentionDeny {
		problems = append(problems, "Action must be set to 'allow' or 'deny'")
	}
	if len(b.Permissions) > 0 {
		problems = append(problems, "Permissions must not be set when using the legacy APIs")
	}
	if b.SourceType != "" && b.SourceType != entry.SourceType {
		problems = append(problems, "SourceType must be set to 'consul'")
	}
	if len(problems) == 0 {
		return nil
	}
	return failure.New(failure.Invalid, failure.FormatErrorList(problems...))
}

// toLegacySource converts b to a config entry source with a legacy ID.
func (b *intentionBody) toLegacySource(id string, created, updated time.Time) *entry.Source {
	s := b.toSource(b.SourceName)
	s.LegacyID, s.LegacyMeta, s.LegacyCreateTime, s.LegacyUpdateTime = id, b.Meta, &created, &updated
	return s
}

func parsePathID(r *httpapi.Request, errKind failure.Kind, errPrefix string) (string, error) {
	id := r.PathValue("id")
	errPrefix += "failed config entry lookup: index error: "
	if len(id) != 36 {
		return "", failure.New(errKind, errPrefix+"UUID must be 36 characters")
	}
	if err := uuid.Validate(id); err != nil {
		return "", failure.Newf(errKind, "%sInvalid UUID: %w", errPrefix, err)
	}
	return strings.ToLower(id), nil
}

// findWritableByID returns the intention with an ID if the token may write it. verb names the change in errors.
func (a *intentionAPI) findWritableByID(ctx context.Context, r *httpapi.Request, id, verb string) (*intention.Intention, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	list, _, err := a.queryIntentions(ctx, query.Options{}, listAllIntentions)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(list, func(i intention.Intention) bool { return i.ID == id })
	if at < 0 {
		return nil, failure.Newf(failure.Invalid, "Cannot %s non-existent intention: '%s'", verb, id)
	}
	if destination := list[at].DestinationName; !auth.Allow(authz.Intention, destination, authz.Write) {
		return nil, authz.DeniedErrorRedacted(auth, authz.Intention, destination, authz.Write)
	}
	return &list[at], nil
}

func (a *intentionAPI) handleGetIntentionByID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if r.PathValue("id") == "" {
		return nil, errNotFound
	}
	id, err := parsePathID(r, failure.BadRequest, "")
	if err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var denied error
	resp, err := a.serveMatchingIntention(ctx, r, listAllIntentions, func(i *intention.Intention) bool {
		if i.ID == id && !authz.CanReadIntention(auth, i.SourceName, i.DestinationName) {
			denied = authz.DeniedError(auth, authz.Intention, "", authz.Read)
		}
		return i.ID == id
	})
	if denied != nil {
		return nil, denied
	}
	return resp, err
}

func (a *intentionAPI) handleUpdateIntentionByID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	b := &intentionBody{}
	if err := cmp.Or(r.DecodeBody(b, false), b.checkPartitions(), b.checkSource()); err != nil {
		return nil, err
	}
	id, err := parsePathID(r, failure.Invalid, "Intention lookup failed: ")
	if err != nil {
		return nil, err
	}
	old, err := a.findWritableByID(ctx, r, id, "modify")
	if err != nil {
		return nil, err
	}
	if err := b.resolveLegacyNames(); err != nil {
		return nil, err
	}
	if b.DestinationName != old.DestinationName {
		return nil, failure.New(failure.Invalid, "Cannot modify Destination partition/namespace/name for an intention once it exists.")
	}
	if err := b.validateLegacy(); err != nil {
		return nil, err
	}
	err = a.editIntentions(ctx, r.Options.Token, old.DestinationName, func(e *entry.ServiceIntentions) error {
		at := slices.IndexFunc(e.Sources, func(s *entry.Source) bool { return s.LegacyID == id })
		if at < 0 {
			return failure.Newf(failure.Invalid, "Cannot modify non-existent intention: '%s'", id)
		}
		e.Sources[at] = b.toLegacySource(id, *e.Sources[at].LegacyCreateTime, time.Now().UTC())
		return b.checkJWT(e)
	})
	return &httpapi.Response{Body: struct{ ID string }{id}}, err
}

func (a *intentionAPI) handleDeleteIntentionByID(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if r.PathValue("id") == "" {
		return nil, a.denyMissingDestination(ctx, r)
	}
	id, err := parsePathID(r, failure.Invalid, "Intention lookup failed: ")
	if err != nil {
		return nil, err
	}
	old, err := a.findWritableByID(ctx, r, id, "delete")
	if err != nil {
		return nil, err
	}
	return trueOrErrorResponse(a.editIntentions(ctx, r.Options.Token, old.DestinationName, func(e *entry.ServiceIntentions) error {
		e.Sources = slices.DeleteFunc(e.Sources, func(s *entry.Source) bool { return s.LegacyID == id })
		return nil
	}))
}
