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

// entries is the Kind of the configuration entries of one kind. Intentions are entries, too.
type entries struct{ kind string }

func (e entries) Kind() string { return e.kind }

func (e entries) Spec() any {
	spec, err := entry.New(e.kind)
	if err != nil {
		panic("manifest: " + err.Error()) // Kinds only returns known kinds
	}
	return spec
}

func (e entries) Check(name string, spec json.RawMessage) (json.RawMessage, error) {
	wanted, err := e.decode(name, spec)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(entry.NormalizeAndValidate(wanted), formats.Validate(wanted)); err != nil {
		return nil, err
	}
	if _, required := wanted.Key(); required != name {
		return nil, fmt.Errorf("the name must be %q", required)
	}
	return encode(wanted), nil
}

// Warnings describes the values of a checked document that agents store but do not know.
func (d Document) Warnings() []string {
	if !slices.Contains(entry.Kinds(), d.Kind) {
		return nil
	}
	e, err := entries{d.Kind}.decode(d.Name, d.Spec)
	if err != nil { // Check reports it
		return nil
	}
	return entry.Warnings(e)
}

// CheckEnforced fails if the document is a config entry that requests a protection which ctl does not apply.
func (d Document) CheckEnforced() error {
	if !slices.Contains(entry.Kinds(), d.Kind) {
		return nil
	}
	e, err := entries{d.Kind}.decode(d.Name, d.Spec)
	if err != nil {
		return err
	}
	return entry.CheckEnforced(e)
}

// decode returns the entry with a name and a spec.
func (e entries) decode(name string, spec json.RawMessage) (entry.Entry, error) {
	members, err := fields(spec)
	if err != nil {
		return nil, err
	}
	members["Kind"] = e.kind
	if e.kind != entry.KindMesh { // which has no field for its name
		members["Name"] = name
	}
	return entry.Decode(members)
}

// fields decodes a JSON object. Its numbers keep their digits.
func fields(text json.RawMessage) (map[string]any, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var members map[string]any
	if err := d.Decode(&members); err != nil {
		return nil, err
	}
	if members == nil {
		return nil, errors.New("an object is required")
	}
	return members, nil
}

// document returns the document of an entry in a response. It fails if this version does not know a field of the entry.
func (e entries) document(members map[string]any) (*Document, error) {
	name, _ := members["Name"].(string)
	removeDefaults(members)
	found, err := entry.Decode(members)
	if err == nil {
		err = entry.NormalizeAndValidate(found) // the agent may store it in another form
	}
	if err != nil {
		return nil, fmt.Errorf("read %s %s: %w", e.kind, name, err)
	}
	_, name = found.Key()
	index, _ := strconv.ParseUint(fmt.Sprint(members["ModifyIndex"]), 10, 64)
	return &Document{Kind: e.kind, Name: name, Spec: encode(found), Index: index}, nil
}

// removeDefaults removes the names of the default namespace and partition, which agents of Consul Enterprise add to entries. Maps
// that clients fill stay as they are.
func removeDefaults(value any) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			removeDefaults(element)
		}
	case map[string]any:
		for _, key := range []string{"Namespace", "Partition"} {
			if name, ok := v[key].(string); ok && (name == "" || name == "default") {
				delete(v, key)
			}
		}
		for key, member := range v {
			if !slices.Contains([]string{"Meta", "Config", "Arguments", "Add", "Set"}, key) {
				removeDefaults(member)
			}
		}
	}
}

// unknownKind is the beginning of the response to a request for a kind that an agent does not know.
const unknownKind = "invalid config entry kind"

func (e entries) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	var all []map[string]any
	err = call(ctx, a, http.MethodGet, "/v1/config/"+e.kind, nil, nil, &all)
	if refusal, ok := errors.AsType[api.StatusError](err); ok && strings.Contains(refusal.Body, unknownKind) {
		return nil, nil, nil // the agent has an earlier version
	}
	if err != nil {
		return nil, nil, err
	}
	for _, members := range all {
		d, err := e.document(members)
		if err != nil {
			omitted = append(omitted, Omitted{e.kind, fmt.Sprint(members["Name"]), "this version of ctl does not support it: " + err.Error()})
			continue
		}
		found = append(found, *d)
	}
	slices.SortFunc(found, byName)
	return found, omitted, nil
}

func (e entries) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	return each(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		var members map[string]any
		if ok, err := get(ctx, a, "/v1/config/"+e.kind+"/"+name, &members); !ok {
			return nil, err
		}
		return e.document(members)
	})
}

func (e entries) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	wanted, err := e.decode(want.Name, want.Spec)
	if err != nil {
		return err
	}
	body, err := entry.Encode(wanted)
	if err != nil {
		return err
	}
	return checkAndSet(ctx, a, http.MethodPut, "/v1/config", ifIndex(have), body, want)
}

func (e entries) Delete(ctx context.Context, a Agent, have Document) error {
	return checkAndSet(ctx, a, http.MethodDelete, "/v1/config/"+e.kind+"/"+have.Name, ifIndex(&have), nil, have)
}
