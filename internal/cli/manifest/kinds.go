package manifest

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Names of the kinds that are not config entries. Config entries use the kinds of package entry.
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
	kinds := []Kind{keyKind{}, newACLPolicyKind(), newACLRoleKind(), authMethodKind{}}
	for _, kind := range entry.Kinds() {
		if kind != entry.KindBoundAPIGateway { // the servers write it
			kinds = append(kinds, configEntryKind{kind})
		}
	}
	return append(kinds, newPreparedQueryKind(), externalNodeKind{})
}

// FindKind returns the kind with a name, or nil.
func FindKind(name string) Kind {
	for _, k := range Kinds() {
		if k.Kind() == name {
			return k
		}
	}
	return nil
}

// objectID identifies an object.
type objectID struct{ kind, name string }

// documentID returns the identity of d's object. As in agents, all names except those of keys are case-insensitive.
func documentID(d Document) objectID {
	if d.Kind == KindKey {
		return objectID{d.Kind, d.Name}
	}
	return objectID{d.Kind, strings.ToLower(d.Name)}
}
