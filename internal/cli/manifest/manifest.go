// Package manifest describes the state of a cluster as documents that can be stored in files: KV keys, config entries,
// ACLs, prepared queries and external nodes.
//
// A document has a kind, a name and a spec. The spec is the public HTTP API object without its name, IDs and computed
// fields, so that documents are portable between clusters. Objects refer to each other by name.
//
// Invariants: a spec is always in canonical form, so two specs describe the same object if their bytes are equal; every
// change is a check-and-set against the object that was read, so other clients' changes are never overwritten. Tokens,
// sessions and agent services are out of scope: their owners create them.
package manifest

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// Document describes one object of a cluster.
type Document struct {
	// Kind is the name of a Kind, such as "key" or "service-defaults".
	Kind string `json:"kind"`
	// Name identifies the object among those of its kind.
	Name string `json:"name"`
	// Spec is a JSON object in the canonical form that Kind.Canonicalize returns.
	Spec json.RawMessage `json:"spec,omitempty"`

	// Index is the ModifyIndex of the object in the cluster that the document was read from. It is 0 for a document of
	// a file.
	Index uint64 `json:"-"`
	// Position is the location in a file, such as "web.yaml:12", or "" for a document read from a cluster.
	Position string `json:"-"`

	// id is the ID that the cluster has given to the object, for kinds that have one.
	id string
}

// Title returns the kind and the name, such as "key config/a".
func (d Document) Title() string { return d.Kind + " " + d.Name }

// Omitted is an object that no document can describe.
type Omitted struct {
	Kind, Name string
	// Reason completes the sentence "... was left out because ...".
	Reason string
}

// Agent sends requests to an agent of a cluster.
type Agent interface {
	// Do sends a request with the path, such as /v1/kv/a, and returns the response, whose body the caller closes. It
	// adds the token and the datacenter. Every status is returned as a response.
	Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error)
}

// Kind reads and writes the objects of one kind. Its methods may be called concurrently.
type Kind interface {
	// Kind returns the name of the kind in documents.
	Kind() string

	// Spec returns a value of the Go type of specs. The exported fields of the type are the fields of specs.
	Spec() any

	// Canonicalize validates a user-written spec and returns its canonical form. Its error names the invalid field.
	Canonicalize(name string, spec json.RawMessage) (json.RawMessage, error)

	// List returns all objects, sorted by name, and those that documents cannot describe. Both are empty if the cluster
	// lacks the feature, for example because ACLs are disabled.
	List(ctx context.Context, a Agent) ([]Document, []Omitted, error)

	// Read returns the objects with these names, in any order. Missing ones are left out.
	Read(ctx context.Context, a Agent, names []string) ([]Document, error)

	// Write creates or replaces an object if its ModifyIndex is still have.Index; nil requires that there is none.
	// Otherwise it fails with failure.Conflict and changes nothing.
	Write(ctx context.Context, a Agent, want Document, have *Document) error

	// Delete deletes an object on the same condition. It succeeds if the object does not exist.
	Delete(ctx context.Context, a Agent, have Document) error
}
