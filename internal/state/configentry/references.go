package configentry

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// indexReference finds the entries that reference a service or a JWT provider. A change is validated only against the
// entries that it can affect, however many others there are.
const indexReference = "reference"

// The kinds of references.
const (
	toService     = "service"
	toJWTProvider = "jwt-provider"
)

// reference names a service or a JWT provider.
type reference struct{ kind, name string }

// indexKey returns the reference's key in the index. The name is terminated, because the store does a prefix search.
func (r reference) indexKey() []byte {
	return []byte(r.kind + "\x00" + strings.ToLower(r.name) + "\x00")
}

// referencesOf returns what an entry references, besides its own service.
func referencesOf(e entry.Entry) []reference {
	var all []reference
	switch e := e.(type) {
	case *entry.IngressGateway:
		for _, l := range e.Listeners {
			for _, s := range l.Services {
				all = append(all, reference{toService, s.Name})
			}
		}
	case *entry.ServiceIntentions:
		for _, name := range jwtProviderNames(e) {
			all = append(all, reference{toJWTProvider, name})
		}
	default:
		for _, name := range discochain.References(e) {
			all = append(all, reference{toService, name})
		}
	}
	return all
}

// NamedServices returns the other services to which an entry directs traffic, or that it exposes or exports. The list
// can contain entry.Wildcard and duplicates.
func NamedServices(e entry.Entry) []string {
	var names []string
	switch e := e.(type) {
	case *entry.IngressGateway:
		for _, r := range referencesOf(e) {
			names = append(names, r.name)
		}
	case *entry.TerminatingGateway:
		for _, s := range e.Services {
			names = append(names, s.Name)
		}
	case *entry.ExportedServices:
		for _, s := range e.Services {
			names = append(names, s.Name)
		}
	case *entry.TCPRoute:
		for _, s := range e.Services {
			names = append(names, s.Name)
		}
	case *entry.HTTPRoute:
		for _, rule := range e.Rules {
			for _, s := range rule.Services {
				names = append(names, s.Name)
			}
		}
	default:
		return discochain.References(e)
	}
	return names
}

// jwtProviderNames returns the names of the JWT providers that intentions require, in order.
func jwtProviderNames(e *entry.ServiceIntentions) []string {
	required := []*entry.IntentionJWT{e.JWT}
	for _, s := range e.Sources {
		for _, p := range s.Permissions {
			required = append(required, p.JWT)
		}
	}
	var names []string
	for _, jwt := range required {
		if jwt == nil {
			continue
		}
		for _, p := range jwt.Providers {
			if !slices.Contains(names, p.Name) {
				names = append(names, p.Name)
			}
		}
	}
	return names
}

// referenceIndexer implements tables.MultiIndexer for indexReference.
type referenceIndexer struct{}

// FromObject implements tables.MultiIndexer.
func (referenceIndexer) FromObject(raw any) (bool, [][]byte, error) {
	row, ok := raw.(*Row)
	if !ok {
		return false, nil, fmt.Errorf("row is a %T, not a %T", raw, row)
	}
	e, err := row.Entry()
	if err != nil {
		return false, nil, nil // a newer version wrote it, whose references are unknown here
	}
	all := referencesOf(e)
	keys := make([][]byte, 0, len(all))
	for _, r := range all {
		keys = append(keys, r.indexKey())
	}
	return len(keys) > 0, keys, nil
}

// FromArgs implements tables.Indexer; it takes one reference.
func (referenceIndexer) FromArgs(args ...any) ([]byte, error) {
	if len(args) == 1 {
		if r, ok := args[0].(reference); ok {
			return r.indexKey(), nil
		}
	}
	return nil, fmt.Errorf("the index takes one reference, got %v", args)
}

// referringEntries returns the entries that contain a reference, by kind and name.
func referringEntries(tx *store.Txn, r reference) ([]*Row, error) {
	it, err := tx.Get(TableEntries, indexReference, r)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", TableEntries, err)
	}
	return store.Collect[Row](it), nil
}

// ServicesRoutingTo returns service and all services whose routers, splitters and resolvers can lead to it.
func ServicesRoutingTo(tx *store.Txn, service string) ([]string, error) {
	names := []string{service}
	seen := map[string]bool{strings.ToLower(service): true}
	for i := 0; i < len(names); i++ {
		rows, err := referringEntries(tx, reference{toService, names[i]})
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			if name := strings.ToLower(r.Name); r.Kind != entry.KindIngressGateway && !seen[name] {
				seen[name] = true
				names = append(names, r.Name)
			}
		}
	}
	return names, nil
}
