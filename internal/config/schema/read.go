package schema

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// Setting is a value from one source, checked against the type of its key.
type Setting struct {
	Key  *Key
	Old  bool // set by an old name: a new name overrides it
	Data any  // bool, int, float64, string, time.Duration, []string or map[string]string
	At   hclfile.Origin
}

// dropOverriddenAliases removes settings made with deprecated names if the new name is also set, in any source. Lists
// are concatenated, so their settings are kept.
func dropOverriddenAliases(settings []Setting) []Setting {
	byNewName := map[*Key]bool{}
	for _, s := range settings {
		byNewName[s.Key] = byNewName[s.Key] || !s.Old
	}
	return slices.DeleteFunc(settings, func(s Setting) bool {
		return s.Old && byNewName[s.Key] && s.Key.Kind != Strings
	})
}

// Reader reads the settings of files and flags, in ascending precedence, and checks them against the
// schema. Problems and warnings are added to a report.
type Reader struct {
	schema   *Schema
	out      *hclfile.Report
	settings []Setting
}

// NewReader returns a reader without settings, which adds its problems and warnings to out.
func (s *Schema) NewReader(out *hclfile.Report) *Reader { return &Reader{schema: s, out: out} }

// Settings returns the valid values of all sources in the order in which they were read. It reports
// settings that would be unsafe to ignore.
func (r *Reader) Settings() []Setting {
	settings := dropOverriddenAliases(r.settings)
	rejectUnsafeToIgnore(settings, r.out)
	return settings
}

// ReadDefaults reads a built-in file, without reporting problems or warnings.
func (r *Reader) ReadDefaults(f hclfile.File) {
	out := r.out
	r.out = &hclfile.Report{}
	r.ReadFile(f)
	r.out = out
}

// ReadFile reads a file. An empty one is skipped.
func (r *Reader) ReadFile(f hclfile.File) {
	v, ok := f.Parse(r.out)
	if !ok || v.Data == nil {
		return
	}
	o, ok := v.Data.(hclfile.Object)
	if !ok {
		r.out.AddProblem(v.At, "", `use { "key": value, … }`, "configuration must be an object, got %s", v.Describe())
		return
	}
	if f.Found && r.hasNoConfigKeys(o) {
		r.out.Warn(v.At, "", "ignoring this file because it contains no configuration keys")
		return
	}
	r.validateAndStoreObject(r.schema.root, o, "", false, true)
}

// hasNoConfigKeys reports whether none of the object's keys is a configuration key, or similar to one.
func (r *Reader) hasNoConfigKeys(o hclfile.Object) bool {
	root := r.schema.root
	return len(o) > 0 && !slices.ContainsFunc(o, func(m hclfile.Member) bool {
		return root.findChild(m.Key) != nil || r.schema.suggestSimilarKey(root, m.Key, m.Key) != ""
	})
}

// Flag is a command-line flag with its values, in order. Scalar flags have one.
type Flag struct {
	Name   string // without dashes
	Key    string // path of the key that it sets, with dots
	Values []string
}

// ReadFlags reads the list-valued flags or, if lists is false, all others.
func (r *Reader) ReadFlags(flags []Flag, lists bool) {
	for _, f := range flags {
		k := r.schema.byPath[f.Key]
		if k == nil {
			r.out.AddProblem(hclfile.Origin{Source: "flag -" + f.Name}, f.Key, "", "invalid config key")
			continue
		}
		if (k.Kind == Strings) != lists || len(f.Values) == 0 {
			continue
		}
		at := hclfile.Origin{Source: "flag -" + f.Name}
		v, err := convertFlagValue(k, f, at)
		if err != nil {
			r.out.AddProblem(at, f.Key, "", "%s", err.Error())
			continue
		}
		r.validateAndStoreMember(k, at, v, f.Key, false, true)
	}
}

// convertFlagValue converts the values of a flag to the value that a file would have.
func convertFlagValue(k *Key, f Flag, at hclfile.Origin) (hclfile.Value, error) {
	last := f.Values[len(f.Values)-1]
	v := hclfile.Value{At: at}
	switch k.Kind {
	case Bool:
		if last != "true" && last != "false" {
			return v, fmt.Errorf("expected true or false, got %q", last)
		}
		v.Data = last == "true"
	case Int, Float:
		v.Data = hclfile.Number(last)
	case Strings:
		list := make([]hclfile.Value, len(f.Values))
		for i, text := range f.Values {
			list[i] = hclfile.Value{At: at, Data: text}
		}
		v.Data = list
	case StringMap:
		o := hclfile.Object{}
		for _, text := range f.Values {
			key, val, _ := strings.Cut(text, ":") // the value is optional
			o = append(o, hclfile.Member{Key: key, KeyAt: at, Value: hclfile.Value{At: at, Data: val}})
		}
		v.Data = o
	default:
		v.Data = last
	}
	return v, nil
}
