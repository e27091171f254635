package schema

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// Kind is the type of a setting's value.
type Kind uint8

// The types of values. Durations are texts such as "30s".
const (
	Bool Kind = iota
	Int
	Float
	String
	Duration
	Strings   // a list of strings
	Words     // a string or a list of strings
	StringMap // an object whose values are strings
	Object    // an object with its own keys
	Objects   // a list of such objects
	Free      // an object whose keys are not checked here

	serviceDefinition // replaced by the keys of a service definition
	checkDefinition   // replaced by the keys of a check definition
	watchDefinition   // replaced by the keys of a watch
	mirrorDefinition  // replaced by the keys of a mirror of keys
)

// String returns the name of the type for error messages and the reference page.
func (k Kind) String() string {
	names := [...]string{
		Bool: "true or false", Int: "a number without fraction", Float: "a number", String: "a string",
		Duration: "a duration such as \"30s\"", Strings: "a list of strings", Words: "a string or a list of strings", StringMap: "an object of strings",
		Object: "an object", Objects: "a list of objects", Free: "an object",
	}
	if int(k) < len(names) {
		return names[k]
	}
	return "unknown"
}

// Status is the effect of setting a key.
type Status uint8

// The statuses.
const (
	Works      Status = iota // has effect
	Later                    // warning: the capability is not built yet
	Deprecated               // an old name: warning, and sets the new key
	Ignored                  // warning: will never have an effect
	Enterprise               // warning: a setting of Consul Enterprise
	Forbidden                // rejected: a setting of Consul Enterprise that requests a protection; Capability is the reason
)

// String returns the status as in the reference page.
func (s Status) String() string {
	names := [...]string{Works: "works", Later: "later", Deprecated: "deprecated", Ignored: "ignored", Enterprise: "enterprise", Forbidden: "refused"}
	if int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// Key describes one key of the configuration.
type Key struct {
	Path       string // dotted, such as ports.http
	Kind       Kind
	Status     Status
	Capability string // missing capability that a Later or Ignored key needs
	Instead    string // what to do without the capability, as an imperative; may be empty
	Default    string // text form; empty if there is none
	Derived    string // how the default is determined if it is not constant
	Flag       string // equivalent command-line flag, without dashes
	Replaced   string // the new name of a Deprecated key
	Reload     bool   // a reload applies a change
	Secret     bool   // never shown
	Comment    string
	Debug      string // name in DebugConfig of /v1/agent/self, with dots; empty if the key has no field

	off            []string          // values of a Later key that need no warning
	rename         map[string]string // old values of a Deprecated key with their new names
	field          []int             // index in the struct of settings; nil if the key has no field
	children       []*Key
	definition     Kind   // type of the definitions that the key contains; Free if their keys are not checked
	definitionRoot *Key   // root of the keys of that type
	into           string // list to which a single definition is added
	named          bool   // the object may be in an object with any name
}

// HasField reports whether the key is a field of the struct of settings.
func (k *Key) HasField() bool { return k.field != nil }

// under returns the valid keys of an object with this key, or nil if they are not checked.
func (k *Key) under() []*Key {
	if k.definition == Free || k.Kind == Free {
		return nil
	}
	if k.definitionRoot != nil {
		return slices.Concat(k.definitionRoot.children, k.children)
	}
	return k.children
}

// child returns the key with that name in an object of this key, or nil. Case and underscores are
// ignored, so that definitions in the spelling of the HTTP API (EnableTagOverride) are also
// accepted.
func (k *Key) child(name string) *Key {
	under := k.under()
	for _, c := range under {
		if c.name() == name {
			return c
		}
	}
	folded := fold(name)
	for _, c := range under {
		if fold(c.name()) == folded {
			return c
		}
	}
	return nil
}

func fold(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }

// nameOf returns the name of the key that a member of an object of this key sets, or the member's
// own name if there is no such key.
func (k *Key) nameOf(member string) string {
	if c := k.child(member); c != nil {
		return c.name()
	}
	return member
}

// lastOf returns, for every name in o, an object of this key, the index of the last member that
// sets it.
func (k *Key) lastOf(o hclfile.Object) map[string]int {
	last := make(map[string]int, len(o))
	for i, m := range o {
		last[k.nameOf(m.Key)] = i
	}
	return last
}

// name returns the last part of the path.
func (k *Key) name() string { return k.Path[lastDot(k.Path)+1:] }

// lastDot returns the index of the dot before the last name of a path, or -1. A dot before a digit
// is part of the name: disable_compat_1.9.
func lastDot(path string) int {
	for i := len(path) - 2; i >= 0; i-- {
		if path[i] == '.' && (path[i+1] < '0' || path[i+1] > '9') {
			return i
		}
	}
	return -1
}
