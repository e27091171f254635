package manifest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Consul has no check-and-set for idKind objects and ignores the cas parameter. There, another client's change can be
// overwritten if it arrives between the last read and the write.

// idKind is a Kind whose objects have a cluster-assigned ID. Documents do not contain the ID.
type idKind struct {
	kind string
	// path is the collection path; a createMethod request without an ID creates an object.
	path, createMethod string
	spec               any
	// canonicalize returns the canonical form of a spec.
	canonicalize func(name string, spec json.RawMessage) (json.RawMessage, error)
	// listAll returns all objects.
	listAll func(ctx context.Context, a Agent) ([]clusterObject, error)
	// find returns the object at a path below path, or nil: at its ID or at name/NAME.
	find func(ctx context.Context, a Agent, path string) (*clusterObject, error)
	// noLookupByName is true if agents cannot look up an object by name, so that all objects must be listed.
	noLookupByName bool
}

// clusterObject is an object of a cluster.
type clusterObject struct {
	Document
	// omitReason is why no document can describe the object, or "". Built-in objects have reasonBuiltIn.
	omitReason string
}

// reasonBuiltIn is the reason to omit objects that every cluster has.
const reasonBuiltIn = "it is built in"

// reasonUnnamed is the reason to omit objects that only have an ID.
const reasonUnnamed = "it has no name"

func (k idKind) Kind() string { return k.kind }
func (k idKind) Spec() any    { return k.spec }

func (k idKind) Canonicalize(name string, spec json.RawMessage) (json.RawMessage, error) {
	return k.canonicalize(name, spec)
}

func (k idKind) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	all, err := k.listAll(ctx, a)
	if err != nil && !isACLDisabled(err) {
		return nil, nil, err
	}
	for _, o := range all {
		switch o.omitReason {
		case "":
			found = append(found, o.Document)
		case reasonBuiltIn:
		default:
			omitted = append(omitted, Omitted{k.kind, o.Name, o.omitReason})
		}
	}
	slices.SortFunc(found, compareByName)
	return found, omitted, nil
}

func (k idKind) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	if k.noLookupByName {
		return k.findByNames(ctx, a, names)
	}
	return mapConcurrently(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		found, err := k.find(ctx, a, "name/"+name)
		if found == nil || err != nil {
			return nil, err
		}
		return &found.Document, nil
	})
}

// findByNames returns the objects with these names from the list of all objects.
func (k idKind) findByNames(ctx context.Context, a Agent, names []string) ([]Document, error) {
	wanted := make(map[string]bool, len(names))
	for _, name := range names {
		wanted[strings.ToLower(name)] = true
	}
	all, err := k.listAll(ctx, a)
	if err != nil {
		return nil, err
	}
	var found []Document
	for _, o := range all {
		name := strings.ToLower(o.Name)
		switch {
		case !wanted[name] || o.omitReason == reasonUnnamed:
		case o.omitReason != "":
			return nil, fmt.Errorf("the existing %s cannot be compared: %s", o.Title(), o.omitReason)
		default:
			found = append(found, o.Document)
			delete(wanted, name)
		}
	}
	return found, nil
}

// checkUnchanged fails with failure.Conflict if an object has changed since it was read. Consul agents do not check
// this themselves.
func (k idKind) checkUnchanged(ctx context.Context, a Agent, have Document) error {
	found, err := k.find(ctx, a, have.id)
	if err == nil && (found == nil || found.Index != have.Index) {
		err = conflictError(have)
	}
	return err
}

func (k idKind) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	body, err := decodeObject(want.Spec)
	if err != nil {
		return err
	}
	body["Name"] = want.Name
	if have != nil {
		if err := k.checkUnchanged(ctx, a, *have); err != nil {
			return err
		}
		return convertCASError(sendJSON(ctx, a, http.MethodPut, k.path+"/"+have.id, casQueryParams(have), body, nil), want)
	}
	err = sendJSON(ctx, a, k.createMethod, k.path, nil, body, nil) // agents reject this if the name is in use
	if err != nil {
		if found, _ := k.Read(ctx, a, []string{want.Name}); len(found) > 0 { // created by another client
			return conflictError(want)
		}
	}
	return err
}

func (k idKind) Delete(ctx context.Context, a Agent, have Document) error {
	if err := k.checkUnchanged(ctx, a, have); err != nil {
		return err
	}
	return convertCASError(sendJSON(ctx, a, http.MethodDelete, k.path+"/"+have.id, casQueryParams(&have), nil, nil), have)
}
