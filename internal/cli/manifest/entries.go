package manifest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/entry/formats"
)

// configEntryKind is the Kind for one kind of config entry. Intentions are config entries too.
type configEntryKind struct{ kind string }

func (e configEntryKind) Kind() string { return e.kind }

func (e configEntryKind) Spec() any {
	spec, err := entry.New(e.kind)
	if err != nil {
		panic("manifest: " + err.Error()) // Kinds only returns known kinds
	}
	return spec
}

func (e configEntryKind) Canonicalize(name string, spec json.RawMessage) (json.RawMessage, error) {
	wanted, err := e.decodeEntry(name, spec)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(entry.NormalizeAndValidate(wanted), formats.Validate(wanted)); err != nil {
		return nil, err
	}
	if _, required := wanted.Key(); required != name {
		return nil, fmt.Errorf("the name must be %q", required)
	}
	return encodeCanonical(wanted), nil
}

// Warnings describes the values of a checked document that agents store but do not know.
func (d Document) Warnings() []string {
	if !slices.Contains(entry.Kinds(), d.Kind) {
		return nil
	}
	e, err := configEntryKind{d.Kind}.decodeEntry(d.Name, d.Spec)
	if err != nil { // Canonicalize reports it
		return nil
	}
	return entry.Warnings(e)
}

// CheckEnforced fails if the document is a config entry that requests a protection that ctl does not enforce.
func (d Document) CheckEnforced() error {
	if !slices.Contains(entry.Kinds(), d.Kind) {
		return nil
	}
	e, err := configEntryKind{d.Kind}.decodeEntry(d.Name, d.Spec)
	if err != nil {
		return err
	}
	return entry.CheckEnforced(e)
}

// decodeEntry returns the entry with a name and a spec.
func (e configEntryKind) decodeEntry(name string, spec json.RawMessage) (entry.Entry, error) {
	members, err := decodeObject(spec)
	if err != nil {
		return nil, err
	}
	members["Kind"] = e.kind
	if e.kind != entry.KindMesh { // a mesh entry has no name field
		members["Name"] = name
	}
	return entry.Decode(members)
}

// decodeObject decodes a JSON object, preserving number precision.
func decodeObject(text json.RawMessage) (map[string]any, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var members map[string]any
	if err := d.Decode(&members); err != nil {
		return nil, err
	}
	if members == nil {
		return nil, errors.New("expected an object")
	}
	return members, nil
}

// toDocument returns the document of an entry in a response. It fails if this version does not know a field of the
// entry.
func (e configEntryKind) toDocument(members map[string]any) (*Document, error) {
	name, _ := members["Name"].(string)
	stripDefaultTenancy(members)
	delete(members, "Status") // documents omit it, and it can have fields that this version does not know
	found, err := entry.Decode(members)
	if intentions, ok := found.(*entry.ServiceIntentions); ok {
		for _, s := range intentions.Sources {
			s.LegacyMeta = nil // only the API with IDs can write it
		}
	}
	if err == nil {
		err = entry.NormalizeAndValidate(found) // the agent may store it in another form
	}
	if err != nil {
		return nil, fmt.Errorf("read %s %s: %w", e.kind, name, err)
	}
	_, name = found.Key()
	index, _ := strconv.ParseUint(fmt.Sprint(members["ModifyIndex"]), 10, 64)
	return &Document{Kind: e.kind, Name: name, Spec: encodeCanonical(found), Index: index}, nil
}

// stripDefaultTenancy removes the default namespace and partition names, which Consul Enterprise adds to entries.
// User-defined maps are left unchanged, and so are routes and splits, which store these names as written.
func stripDefaultTenancy(value any) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			stripDefaultTenancy(element)
		}
	case map[string]any:
		for _, key := range []string{"Namespace", "Partition"} {
			if name, ok := v[key].(string); ok && (name == "" || name == "default") {
				delete(v, key)
			}
		}
		for key, member := range v {
			if !slices.Contains([]string{"Meta", "Config", "Arguments", "Add", "Set", "Routes", "Splits"}, key) {
				stripDefaultTenancy(member)
			}
		}
	}
}

// unknownKind is the prefix of an agent's error for an unknown config entry kind.
const unknownKind = "invalid config entry kind"

func (e configEntryKind) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	var all []map[string]any
	err = sendJSON(ctx, a, http.MethodGet, "/v1/config/"+e.kind, nil, nil, &all)
	if statusErr, ok := errors.AsType[api.StatusError](err); ok && strings.Contains(statusErr.Body, unknownKind) {
		return nil, nil, nil // the agent is an older version
	}
	if err != nil {
		return nil, nil, err
	}
	for _, members := range all {
		d, err := e.toDocument(members)
		if err != nil {
			omitted = append(omitted, Omitted{e.kind, fmt.Sprint(members["Name"]), "not supported by this version of ctl: " + err.Error()})
			continue
		}
		found = append(found, *d)
	}
	slices.SortFunc(found, compareByName)
	return found, omitted, nil
}

func (e configEntryKind) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	return mapConcurrently(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		var members map[string]any
		if ok, err := getJSONIfExists(ctx, a, "/v1/config/"+e.kind+"/"+name, &members); !ok {
			return nil, err
		}
		return e.toDocument(members)
	})
}

func (e configEntryKind) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	wanted, err := e.decodeEntry(want.Name, want.Spec)
	if err != nil {
		return err
	}
	body, err := entry.Encode(wanted)
	if err != nil {
		return err
	}
	return sendCASRequest(ctx, a, http.MethodPut, "/v1/config", casQueryParams(have), body, want)
}

func (e configEntryKind) Delete(ctx context.Context, a Agent, have Document) error {
	return sendCASRequest(ctx, a, http.MethodDelete, "/v1/config/"+e.kind+"/"+have.Name, casQueryParams(&have), nil, have)
}
