package manifest

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Names of the kinds that are no configuration entries. Configuration entries have the kinds of package entry.
const (
	KindKey           = "key"
	KindPolicy        = "policy"
	KindRole          = "role"
	KindAuthMethod    = "auth-method"
	KindPreparedQuery = "prepared-query"
	KindExternalNode  = "external-node"
)

// Kinds returns one value per kind. Objects refer only to those of their own kind and of kinds before it.
func Kinds() []Kind {
	kinds := []Kind{keys{}, policies(), roles(), authMethods{}}
	for _, kind := range entry.Kinds() {
		if kind != entry.KindBoundAPIGateway { // the servers write it
			kinds = append(kinds, entries{kind})
		}
	}
	return append(kinds, queries(), nodes{})
}

// Find returns the kind with a name, or nil.
func Find(name string) Kind {
	for _, k := range Kinds() {
		if k.Kind() == name {
			return k
		}
	}
	return nil
}

// id identifies an object.
type id struct{ kind, name string }

// idOf returns the identity of an object. All names but those of keys are compared without letter case, as agents do.
func idOf(d Document) id {
	if d.Kind == KindKey {
		return id{d.Kind, d.Name}
	}
	return id{d.Kind, strings.ToLower(d.Name)}
}
