// Package schema describes the agent's configuration keys: their types, defaults, effect and documentation. It checks
// values from files and flags against them, stores the values in struct fields, and generates the JSON Schema and the
// reference page.
//
// The struct belongs to package config. The tables here list the keys without a field: deprecated names, Consul keys
// that have no effect, and the keys of services, checks and watches. Package config validates values beyond their type.
package schema

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// keySpec describes a key without a field.
type keySpec struct {
	path    string
	kind    Kind
	reload  bool
	def     string
	comment string
}

// keyGroup is a list of such keys with the same status.
type keyGroup struct {
	status     Status // Supported means Unimplemented here
	capability string
	instead    string // Key.Instead
	rows       []keySpec
}

const (
	reloadYes = true
	reloadNo  = false
)

// Schema is the tree of all keys. It is not modified after New has returned it.
type Schema struct {
	root   *Key
	byPath map[string]*Key
	all    []*Key // in order: keys with a field first, parents before children
	// definitions are the roots of the keys of services, checks, watches and mirrors.
	definitions map[Kind]*Key
	comments    map[string]string
}

// New returns the schema of a configuration: the fields of the struct type settings, whose tags package config
// describes, and the keys in this package's tables. comments holds the field comments, by struct and field name. An
// error in a table or a tag is a programming error, and panics.
func New(settings reflect.Type, comments map[string]string) *Schema {
	s := &Schema{root: &Key{Kind: Object}, byPath: map[string]*Key{}, comments: comments}
	s.definitions = map[Kind]*Key{serviceDefinition: {Kind: Object}, checkDefinition: {Kind: Object}, watchDefinition: {Kind: Object}, mirrorDefinition: {Kind: Object}}
	s.addDefinitionKeys(serviceDefinition, serviceKeySpecs())
	s.addDefinitionKeys(checkDefinition, healthCheckKeySpecs())
	s.addDefinitionKeys(watchDefinition, watchKeySpecs())
	s.addDefinitionKeys(mirrorDefinition, kvMirrorKeySpecs())
	s.addKeysFromStruct(settings, "", nil)
	s.addSingularKey("service", "services", serviceDefinition, "A single service to register, in addition to the services list.")
	s.addSingularKey("check", "checks", checkDefinition, "A single health check to register, in addition to the checks list.")
	for _, g := range unsupportedKeyGroups() {
		s.addUnsupportedKeys(g)
	}
	for _, a := range deprecatedAliases() {
		s.addKey(&Key{Path: a.old, Kind: a.kind, Status: Deprecated, Replaced: a.key, rename: a.value, Comment: deprecatedAliasDoc(a.key)})
	}
	return s
}

// Keys returns all keys, those with a field first, each parent before its children. The keys must
// not be modified.
func (s *Schema) Keys() []*Key { return slices.Clone(s.all) }

// Key returns the key with a path, such as ports.http, or nil if there is none.
func (s *Schema) Key(path string) *Key { return s.byPath[path] }

// deprecatedAliasDoc returns the comment of an old name.
func deprecatedAliasDoc(newName string) string {
	if newName == "" {
		return "Deprecated. Has no effect."
	}
	return "Deprecated alias for " + newName + "."
}

// addKey adds a key to its parent, which must exist.
func (s *Schema) addKey(k *Key) {
	if s.byPath[k.Path] != nil {
		panic("config: key " + k.Path + " is in the tables twice")
	}
	parent := s.root
	if i := lastPathDotIndex(k.Path); i >= 0 {
		if parent = s.byPath[k.Path[:i]]; parent == nil {
			panic("config: key " + k.Path + " has no parent in the tables")
		}
	}
	parent.children = append(parent.children, k)
	s.byPath[k.Path] = k
	s.all = append(s.all, k)
}

// addUnsupportedKeys adds keys without a field.
func (s *Schema) addUnsupportedKeys(g keyGroup) {
	if g.status == Supported {
		g.status = Unimplemented
	}
	for _, r := range g.rows {
		if parent, ok := strings.CutSuffix(r.path, ".*"); ok {
			s.setDefinitionType(s.byPath[parent], r.kind)
			continue
		}
		s.addKey(&Key{
			Path: r.path, Kind: r.kind, Status: g.status, Capability: g.capability, Instead: g.instead, Default: r.def, Reload: r.reload,
			Comment: r.comment, Secret: strings.HasPrefix(r.path, "acl.tokens."),
		})
	}
}

// addKeysFromStruct adds the typed keys for the fields of a struct.
func (s *Schema) addKeysFromStruct(t reflect.Type, prefix string, parentFieldIndex []int) {
	for i := range t.NumField() {
		f := t.Field(i)
		name := f.Tag.Get("key")
		if !f.IsExported() || name == "-" {
			continue
		}
		k := &Key{
			Path: prefix + name, Kind: kindOf(f.Type), Capability: f.Tag.Get("later"), Default: f.Tag.Get("default"),
			Derived: f.Tag.Get("derived"), Flag: f.Tag.Get("flag"), Reload: f.Tag.Get("reload") == "yes",
			Secret: f.Tag.Get("secret") == "yes", off: strings.Fields(f.Tag.Get("off")),
			named: f.Tag.Get("named") == "yes",
			field: append(slices.Clone(parentFieldIndex), i), Debug: f.Tag.Get("debug"), Comment: s.comments[t.Name()+"."+f.Name],
		}
		if name := f.Tag.Get("definition"); name != "" {
			s.setDefinitionType(k, map[string]Kind{"service": serviceDefinition, "check": checkDefinition, "watch": watchDefinition, "mirror": mirrorDefinition, "entry": FreeForm}[name])
		}
		if f.Tag.Get("list") == "yes" {
			k.Kind = StringOrStrings
		}
		if k.Capability != "" {
			k.Status = Unimplemented
		}
		if k.Debug == "" {
			k.Debug = f.Name
			if t.Name() != "Config" {
				k.Debug = debugConfigPrefix(t.Name()) + f.Name
			}
		}
		s.addKey(k)
		if k.Kind == Object {
			s.addKeysFromStruct(f.Type, k.Path+".", k.field)
		}
	}
}

// debugConfigPrefix returns the prefix of the field's name in DebugConfig.
func debugConfigPrefix(typeName string) string {
	if typeName == "Telemetry" {
		return "Telemetry."
	}
	return typeName
}

// addSingularKey adds a key whose object is appended to a list of definitions.
func (s *Schema) addSingularKey(path, list string, definition Kind, comment string) {
	k := &Key{Path: path, Kind: Object, appendTo: list, Reload: true, Comment: comment}
	s.setDefinitionType(k, definition)
	s.addKey(k)
}

// setDefinitionType sets the type of the definitions that an object or a list of objects contains.
func (s *Schema) setDefinitionType(k *Key, definition Kind) {
	k.definition, k.definitionRoot = definition, s.definitions[definition]
}

// addDefinitionKeys adds the keys of a definition type.
func (s *Schema) addDefinitionKeys(definition Kind, rows []keySpec) {
	keys := &Schema{root: s.definitions[definition], byPath: map[string]*Key{}, definitions: s.definitions}
	for _, r := range rows {
		if parent, ok := strings.CutSuffix(r.path, ".*"); ok {
			keys.setDefinitionType(keys.byPath[parent], r.kind)
			continue
		}
		k := &Key{Path: r.path, Kind: r.kind, Default: r.def, Reload: r.reload, Comment: r.comment, Secret: r.path == "token"}
		keys.addKey(k)
	}
}

// kindOf returns the type of values that a field of type t has.
func kindOf(t reflect.Type) Kind {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		return Duration
	case t.Kind() == reflect.Bool:
		return Bool
	case t.Kind() == reflect.Int:
		return Int
	case t.Kind() == reflect.Float64:
		return Float
	case t.Kind() == reflect.String:
		return String
	case t == reflect.TypeFor[[]string]():
		return Strings
	case t == reflect.TypeFor[map[string]string]():
		return StringMap
	case t == reflect.TypeFor[[]Definition]():
		return Objects
	case t.Kind() == reflect.Struct:
		return Object
	}
	panic(fmt.Sprintf("config: no kind for the field type %v", t))
}
