package manifest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// The objects of an identified Kind have no check-and-set in Consul, which ignores the parameter cas. There, a change of
// another client can be overwritten if it arrives between the last read and the write.

// identified is a Kind whose objects have an ID, which the cluster chooses. Documents do not contain it.
type identified struct {
	kind string
	// path is that of all objects: a request without an ID creates one, with method create.
	path, create string
	spec         any
	// check returns the canonical form of a spec.
	check func(name string, spec json.RawMessage) (json.RawMessage, error)
	// all returns all objects.
	all func(ctx context.Context, a Agent) ([]object, error)
	// find returns the object at a path below path, or nil: at its ID or at name/NAME.
	find func(ctx context.Context, a Agent, path string) (*object, error)
	// unnamed is true if agents have no path for names. All objects are read then to find some of them.
	unnamed bool
}

// object is an object of a cluster.
type object struct {
	Document
	// omitted is the reason why no document can describe the object, or "". Built-in objects have the reason builtIn.
	omitted string
}

// builtIn is the reason to omit objects that every cluster has.
const builtIn = "every cluster has it"

// nameless is the reason to omit objects that only have an ID.
const nameless = "it has no name"

func (k identified) Kind() string { return k.kind }
func (k identified) Spec() any    { return k.spec }

func (k identified) Check(name string, spec json.RawMessage) (json.RawMessage, error) {
	return k.check(name, spec)
}

func (k identified) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	all, err := k.all(ctx, a)
	if err != nil && !disabled(err) {
		return nil, nil, err
	}
	for _, o := range all {
		switch o.omitted {
		case "":
			found = append(found, o.Document)
		case builtIn:
		default:
			omitted = append(omitted, Omitted{k.kind, o.Name, o.omitted})
		}
	}
	slices.SortFunc(found, byName)
	return found, omitted, nil
}

func (k identified) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	if k.unnamed {
		return k.search(ctx, a, names)
	}
	return each(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		found, err := k.find(ctx, a, "name/"+name)
		if found == nil || err != nil {
			return nil, err
		}
		return &found.Document, nil
	})
}

// search returns the objects with these names from the list of all objects.
func (k identified) search(ctx context.Context, a Agent, names []string) ([]Document, error) {
	wanted := make(map[string]bool, len(names))
	for _, name := range names {
		wanted[strings.ToLower(name)] = true
	}
	all, err := k.all(ctx, a)
	if err != nil {
		return nil, err
	}
	var found []Document
	for _, o := range all {
		name := strings.ToLower(o.Name)
		switch {
		case !wanted[name] || o.omitted == nameless:
		case o.omitted != "":
			return nil, fmt.Errorf("the existing %s cannot be compared: %s", o.Title(), o.omitted)
		default:
			found = append(found, o.Document)
			delete(wanted, name)
		}
	}
	return found, nil
}

// unchanged fails with failure.Conflict if an object has changed since it was read. Agents of Consul do not check this
// themselves.
func (k identified) unchanged(ctx context.Context, a Agent, have Document) error {
	found, err := k.find(ctx, a, have.id)
	if err == nil && (found == nil || found.Index != have.Index) {
		err = conflict(have)
	}
	return err
}

func (k identified) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	body, err := fields(want.Spec)
	if err != nil {
		return err
	}
	body["Name"] = want.Name
	if have != nil {
		if err := k.unchanged(ctx, a, *have); err != nil {
			return err
		}
		return changed(call(ctx, a, http.MethodPut, k.path+"/"+have.id, ifIndex(have), body, nil), want)
	}
	err = call(ctx, a, k.create, k.path, nil, body, nil) // which agents refuse if the name is in use
	if err != nil {
		if found, _ := k.Read(ctx, a, []string{want.Name}); len(found) > 0 { // created by another client
			return conflict(want)
		}
	}
	return err
}

func (k identified) Delete(ctx context.Context, a Agent, have Document) error {
	if err := k.unchanged(ctx, a, have); err != nil {
		return err
	}
	return changed(call(ctx, a, http.MethodDelete, k.path+"/"+have.id, ifIndex(&have), nil, nil), have)
}
