package schema

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// object checks the members of an object whose key is k. prefix is its path. In a quiet object the
// warning about a missing capability was already given; with collect false (definitions in lists)
// no settings are stored. If a member is given twice, the last one is used.
func (r *Reader) object(k *Key, o hclfile.Object, prefix string, quiet, collect bool) {
	last := k.lastOf(o)
	for i, m := range o {
		name := k.nameOf(m.Key)
		path := prefix + name
		if again := o[last[name]]; last[name] != i {
			r.out.Warn(m.KeyAt, path, "given again at %s: this value has no effect", again.KeyAt)
			continue
		}
		child := k.child(m.Key)
		if child == nil {
			if k.under() != nil {
				r.unknown(k, m, path)
			}
			continue
		}
		if m.Value.Data == nil {
			continue // null does not change the setting
		}
		r.member(child, m.KeyAt, m.Value, path, quiet, collect)
	}
}

// unknown reports a key that does not exist, with the most similar one. The settings of a
// certificate authority depend on its provider, so an unknown one there only causes a warning.
func (r *Reader) unknown(parent *Key, m hclfile.Member, path string) {
	if parent.Path == "connect.ca_config" {
		r.out.Warn(m.KeyAt, path, "the built-in certificate authority does not have this setting: it has no effect")
		return
	}
	near := r.schema.nearest(parent, path, m.Key)
	do := "see the configuration reference for valid keys"
	if near != "" {
		do = fmt.Sprintf("did you mean %q?", near)
		r.out.Doubt(near)
	}
	r.out.Problem(m.KeyAt, path, do, "invalid config key")
}

// member checks one key with its value.
func (r *Reader) member(k *Key, keyAt hclfile.Origin, v hclfile.Value, path string, quiet, collect bool) {
	switch k.Status {
	case Works:
		r.typed(k, v, path, false, quiet, collect)
	case Later, Ignored:
		if !quiet && !asksNothing(k, v) {
			r.out.Warn(keyAt, path, "%s", laterText(k, v))
		}
		r.typed(k, v, path, false, true, collect)
	case Deprecated:
		r.deprecated(k, keyAt, v, path, collect)
	case Enterprise:
		if !asksNothing(k, v) {
			r.out.Warn(keyAt, path, "%q is a Consul Enterprise configuration and will have no effect", k.name())
		}
	case Forbidden:
		if !asksNothing(k, v) {
			r.out.Problem(keyAt, path, "remove it", "%s", k.Capability)
		}
	}
}

// laterText returns the warning about a key whose capability is not built.
func laterText(k *Key, v hclfile.Value) string {
	what := ""
	if o, ok := single(v).Data.(hclfile.Object); ok && k.Kind == Object && k.definition == 0 && len(o) > 0 {
		names := make([]string, len(o))
		for i, m := range o {
			names[i] = m.Key
		}
		what = " (" + strings.Join(names, ", ") + ")"
	}
	if k.Status == Ignored {
		return fmt.Sprintf("accepted%s, but it is %s: it has no effect", what, k.Capability)
	}
	text := fmt.Sprintf("accepted%s, but this version of ctl does not have %s yet: it has no effect", what, k.Capability)
	if k.Instead != "" {
		text += ". Instead, " + k.Instead
	}
	return text
}

// deprecated checks an old key and stores its value for the new one.
func (r *Reader) deprecated(k *Key, keyAt hclfile.Origin, v hclfile.Value, path string, collect bool) {
	target := r.schema.byPath[k.Replaced]
	if target == nil {
		r.out.Warn(keyAt, path, "The '%s' field is deprecated and has no effect.", path)
		return
	}
	text := fmt.Sprintf("The '%s' field is deprecated. Use the '%s' field instead.", path, k.Replaced)
	if missing, _ := requestedProtection(target.Path); target.Status == Later && missing == "" && !asksNothing(target, v) {
		text += " This version of ctl does not have " + target.Capability + " yet: it has no effect."
	}
	r.out.Warn(keyAt, path, "%s", text)
	if s, ok := v.Data.(string); ok && k.rename[s] != "" {
		v.Data = k.rename[s]
	}
	if s, ok := r.scalar(k, v, path); ok && collect {
		r.settings = append(r.settings, Setting{Key: target, Old: true, Data: s, At: v.At})
	}
}

// typed checks the value against the type of the key.
func (r *Reader) typed(k *Key, v hclfile.Value, path string, old, quiet, collect bool) {
	switch k.Kind {
	case Object, Free:
		v = single(v)
		if k.named {
			v = unnamed(v)
		}
		o, ok := v.Data.(hclfile.Object)
		switch {
		case v.Blocks:
			do := "merge them into one"
			if k.into != "" {
				do = fmt.Sprintf("write `%s { … }` for each", k.into)
			}
			r.out.Problem(v.KeyAt[1], path, do, "given %d times in one file, first at %s", len(v.KeyAt), v.KeyAt[0])
		case !ok:
			r.wrongType(k, v, path)
		default:
			r.object(k, o, path+".", quiet, collect && k.definition == 0)
			if collect && k.into != "" {
				r.settings = append(r.settings, Setting{Key: r.schema.byPath[k.into], Data: []Definition{define(k, v)}, At: v.At})
			}
		}
	case Objects:
		r.objects(k, v, path, quiet)
		if list, ok := v.Data.([]hclfile.Value); ok && collect && k.field != nil {
			data := []Definition{}
			for _, e := range list {
				if e.Data != nil {
					data = append(data, define(k, e))
				}
			}
			r.settings = append(r.settings, Setting{Key: k, Data: data, At: v.At})
		}
	default:
		if data, ok := r.scalar(k, v, path); ok && collect {
			r.settings = append(r.settings, Setting{Key: k, Old: old, Data: data, At: v.At})
		}
	}
}

// objects checks a list of definitions.
func (r *Reader) objects(k *Key, v hclfile.Value, path string, quiet bool) {
	list, ok := v.Data.([]hclfile.Value)
	if !ok {
		r.wrongType(k, v, path)
		return
	}
	for i, e := range list {
		at := fmt.Sprintf("%s[%d]", path, i)
		if o, ok := e.Data.(hclfile.Object); ok {
			r.object(k, o, at+".", quiet, false)
		} else if e.Data != nil {
			r.out.Problem(e.At, at, "", "expected an object, got %s", e.Describe())
		}
	}
}

// single returns the only element of a list of one, which is the form of a block in HCL, and of
// some JSON generated from HCL.
func single(v hclfile.Value) hclfile.Value {
	if list, ok := v.Data.([]hclfile.Value); ok && len(list) == 1 {
		return list[0]
	}
	return v
}

// unnamed returns the object inside of an object that has only a name for it.
func unnamed(v hclfile.Value) hclfile.Value {
	if o, ok := v.Data.(hclfile.Object); ok && len(o) == 1 {
		if inner := single(o[0].Value); isObject(inner) {
			return inner
		}
	}
	return v
}

func isObject(v hclfile.Value) bool { _, ok := v.Data.(hclfile.Object); return ok }

// scalar converts a value to the type of the key, or reports a problem.
func (r *Reader) scalar(k *Key, v hclfile.Value, path string) (any, bool) {
	switch k.Kind {
	case Bool:
		if b, ok := v.Data.(bool); ok {
			return b, true
		}
	case Int:
		if n, ok := v.Data.(hclfile.Number); ok {
			return r.integer(n, v.At, path)
		}
	case Float:
		if n, ok := v.Data.(hclfile.Number); ok {
			if f, err := strconv.ParseFloat(string(n), 64); err == nil {
				return f, true
			}
		}
	case String:
		if s, ok := v.Data.(string); ok {
			return s, true
		}
	case Duration:
		if s, ok := v.Data.(string); ok {
			return r.duration(s, v.At, path)
		}
	case Words:
		if s, ok := v.Data.(string); ok {
			return s, true
		}
		return r.stringList(k, v, path)
	case Strings:
		return r.stringList(k, v, path)
	case StringMap:
		return r.stringMap(k, v, path)
	default: // objects are checked elsewhere
	}
	r.wrongType(k, v, path)
	return nil, false
}

func (r *Reader) integer(n hclfile.Number, at hclfile.Origin, path string) (any, bool) {
	if i, err := strconv.Atoi(string(n)); err == nil {
		return i, true
	}
	f, err := strconv.ParseFloat(string(n), 64)
	if err == nil && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
		return int(f), true
	}
	r.out.Problem(at, path, "", "expected a number without fraction, got %s", n)
	return nil, false
}

func (r *Reader) duration(s string, at hclfile.Origin, path string) (any, bool) {
	d, err := time.ParseDuration(s)
	switch {
	case err != nil:
		r.out.Problem(at, path, `write a number with a unit, such as "30s", "5m" or "72h"`, "invalid duration: %q", s)
	case d < 0:
		r.out.Warn(at, path, "the duration %q is negative: 0s is used", s)
		return time.Duration(0), true
	default:
		return d, true
	}
	return nil, false
}

func (r *Reader) stringList(k *Key, v hclfile.Value, path string) (any, bool) {
	list, ok := v.Data.([]hclfile.Value)
	if !ok {
		r.wrongType(k, v, path)
		return nil, false
	}
	texts := make([]string, 0, len(list))
	for i, e := range list {
		s, ok := e.Data.(string)
		if !ok && e.Data != nil { // null is the empty string: if it were dropped, a list of allowed networks could become empty and allow all
			r.out.Problem(e.At, fmt.Sprintf("%s[%d]", path, i), "", "expected a string, got %s", e.Describe())
			r.out.Doubt(path)
			return nil, false
		}
		texts = append(texts, s)
	}
	return texts, true
}

func (r *Reader) stringMap(k *Key, v hclfile.Value, path string) (any, bool) {
	v = single(v)
	o, ok := v.Data.(hclfile.Object)
	if !ok {
		r.wrongType(k, v, path)
		return nil, false
	}
	m := make(map[string]string, len(o))
	good := true
	for _, e := range o {
		text, ok := e.Value.Data.(string)
		if _, twice := m[e.Key]; twice {
			r.out.Warn(e.KeyAt, path+"."+e.Key, "given twice: this value is used")
		}
		if !ok && e.Value.Data != nil {
			r.out.Problem(e.Value.At, path+"."+e.Key, "put it in quotes", "expected a string, got %s", e.Value.Describe())
			good = false
		}
		m[e.Key] = text
	}
	return m, good
}

// wrongType reports a value of the wrong type, with the correct syntax if it can be guessed.
func (r *Reader) wrongType(k *Key, v hclfile.Value, path string) {
	got := v.Describe()
	if k.Secret {
		got = "something else"
	}
	r.out.Problem(v.At, path, spelling(k.Kind, v), "expected %v, got %s", k.Kind, got)
}

// spelling suggests how to write a value of the wrong type.
func spelling(k Kind, v hclfile.Value) string {
	s, isString := v.Data.(string)
	n, isNumber := v.Data.(hclfile.Number)
	switch {
	case k == Bool && isString && slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(s)):
		return "write true, without quotes"
	case k == Bool && isString:
		return "write true or false, without quotes"
	case k == Bool && isNumber:
		return "write true or false"
	case (k == Int || k == Float) && isString:
		return "write the number without quotes"
	case k == Duration && isNumber:
		return fmt.Sprintf(`write it with its unit, such as "%ss"`, n)
	case k == Strings && isString:
		return fmt.Sprintf("write a list: [%q]", s)
	case k == String && (isNumber || v.Data == true || v.Data == false):
		return "put it in quotes"
	case k == Objects:
		return "write a list: [{…}]"
	}
	return "correct the type"
}

// asksNothing reports whether a value of a key without effect needs no warning, because the value
// requests nothing: false, zero, an empty value, the default of Consul, or a block with enabled =
// false. For an Ignored key with a default of true, true needs no warning either. Typed keys list
// such values themselves.
func asksNothing(k *Key, v hclfile.Value) bool {
	if k.field != nil && len(k.off) > 0 {
		return slices.Contains(k.off, plainText(v)) || v.Data == ""
	}
	switch d := v.Data.(type) {
	case hclfile.Object:
		off := func(m hclfile.Member) bool { return fold(m.Key) == "enabled" && m.Value.Data == false }
		asks := func(m hclfile.Member) bool { return !asksNothing(cmp.Or(k.child(m.Key), &Key{}), m.Value) }
		return slices.ContainsFunc(d, off) || !slices.ContainsFunc(d, asks)
	case []hclfile.Value:
		return len(d) == 0 || len(d) == 1 && asksNothing(k, d[0])
	}
	text := plainText(v)
	return slices.Contains([]string{"", "false", "0", "-1", "0s"}, text) || (k.Kind != Bool || k.Status == Ignored) && text == k.Default
}

// plainText returns a scalar in the form used by the off values of a key.
func plainText(v hclfile.Value) string {
	switch d := v.Data.(type) {
	case nil:
		return ""
	case bool, string, hclfile.Number:
		return fmt.Sprint(d)
	}
	return "?"
}
