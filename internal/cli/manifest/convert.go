package manifest

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// follow returns the value to which a reference refers, or the value itself.
func follow(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

// count counts a reference at n. It reports false if the file has too many, or one that contains itself.
func (r *reader) count(n *yaml.Node) bool {
	if r.followed++; r.followed == maxFollowed {
		r.fail(n, "the references of the file stand for more than %d values", maxFollowed)
	}
	return r.followed < maxFollowed
}

// spec converts the spec of a document to the JSON that Kind.Check takes, and reports fields that its type does not have.
func (r *reader) spec(n *yaml.Node, of any) any {
	t, fields := SpecFields(of)
	return r.object(n, "", t, fields)
}

// value converts a value of a file to one of type t. path leads to it. Scalars for texts keep their spelling: a version 1.10
// need not be in quotes.
func (r *reader) value(n *yaml.Node, path string, t reflect.Type) any {
	if n.Kind == yaml.AliasNode {
		r.count(n)
		n = follow(n)
	}
	if r.followed >= maxFollowed || n.ShortTag() == "!!null" {
		return nil
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch t {
	case reflect.TypeFor[Duration](), reflect.TypeFor[entry.Duration](), reflect.TypeFor[entry.Nanoseconds]():
		if _, err := time.ParseDuration(n.Value); n.Kind != yaml.ScalarNode || err != nil {
			r.fail(n, "%s must be a duration such as 5s", path)
		}
		return n.Value
	case reflect.TypeFor[time.Time]():
		return r.scalar(n, path, reflect.TypeFor[string]())
	case reflect.TypeFor[[]byte]():
		if _, err := base64.StdEncoding.DecodeString(n.Value); n.Kind != yaml.ScalarNode || err != nil {
			r.fail(n, "%s must be in base64", path)
		}
		return n.Value
	}
	switch t.Kind() {
	case reflect.Interface:
		return r.free(n, path)
	case reflect.Struct:
		return r.object(n, path, t, FieldsOf(t))
	case reflect.Map:
		return r.mapping(n, path, t.Elem())
	case reflect.Slice:
		return r.list(n, path, t.Elem())
	default:
		return r.scalar(n, path, t)
	}
}

// object converts an object with known fields.
func (r *reader) object(n *yaml.Node, path string, t reflect.Type, fields []Field) any {
	object := map[string]any{}
	r.members(n, objectName(path), func(key, value *yaml.Node) {
		i := slices.IndexFunc(fields, func(f Field) bool { return fold(key.Value) == fold(f.Name) || fold(key.Value) == f.Alias })
		switch {
		case i < 0:
			names := make([]string, len(fields))
			for i, f := range fields {
				names[i] = f.Name
			}
			hint := suggest.Hint(key.Value, names)
			if hint == "" {
				hint = "; the fields are " + strings.Join(names, ", ")
			}
			r.fail(key, "%s has no field %s%s", objectName(path), key.Value, hint)
		case fields[i].Computed:
		default:
			name := fields[i].Name
			if _, twice := object[name]; twice {
				r.fail(key, "%s is given twice", join(path, name))
			}
			if v := r.value(value, join(path, name), t.FieldByIndex(fields[i].Index).Type); v != nil {
				object[name] = v
			}
		}
	})
	return object
}

// members calls use for each member of an object. Members of the key << are those of other objects, whose values are used
// where the object has none.
func (r *reader) members(n *yaml.Node, path string, use func(key, value *yaml.Node)) {
	if n = follow(n); n.Kind != yaml.MappingNode {
		r.fail(n, "%s must be an object", path)
		return
	}
	own := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		if key := follow(n.Content[i]); key.ShortTag() != "!!merge" {
			own[key.Value] = true
			use(key, n.Content[i+1])
		}
	}
	for i := 0; i < len(n.Content); i += 2 {
		if follow(n.Content[i]).ShortTag() != "!!merge" {
			continue
		}
		merged := []*yaml.Node{follow(n.Content[i+1])}
		if merged[0].Kind == yaml.SequenceNode {
			merged = merged[0].Content
		}
		for _, m := range merged {
			if !r.count(m) {
				return
			}
			r.members(m, path, func(key, value *yaml.Node) {
				if !own[key.Value] {
					own[key.Value] = true
					use(key, value)
				}
			})
		}
	}
}

func (r *reader) mapping(n *yaml.Node, path string, element reflect.Type) any {
	object := map[string]any{}
	r.members(n, path, func(key, value *yaml.Node) {
		if _, twice := object[key.Value]; twice {
			r.fail(key, "%s is given twice", join(path, key.Value))
		}
		object[key.Value] = r.value(value, join(path, key.Value), element)
	})
	return object
}

func (r *reader) list(n *yaml.Node, path string, element reflect.Type) any {
	if n.Kind != yaml.SequenceNode {
		r.fail(n, "%s must be a list", path)
		return nil
	}
	list := make([]any, len(n.Content))
	for i, e := range n.Content {
		list[i] = r.value(e, path+"["+strconv.Itoa(i)+"]", element)
	}
	return list
}

// free converts a value whose type the file determines.
func (r *reader) free(n *yaml.Node, path string) any {
	switch n.Kind {
	case yaml.MappingNode:
		return r.mapping(n, path, reflect.TypeFor[any]())
	case yaml.SequenceNode:
		return r.list(n, path, reflect.TypeFor[any]())
	}
	switch n.ShortTag() {
	case "!!bool":
		return r.scalar(n, path, reflect.TypeFor[bool]())
	case "!!int", "!!float":
		return r.scalar(n, path, reflect.TypeFor[float64]())
	default:
		return r.scalar(n, path, reflect.TypeFor[string]())
	}
}

// scalar converts a text, number or bool.
func (r *reader) scalar(n *yaml.Node, path string, t reflect.Type) any {
	tag := n.ShortTag()
	switch {
	case n.Kind != yaml.ScalarNode:
		r.fail(n, "%s must be a single value, not a list or an object", path)
	case t.Kind() == reflect.String && tag == "!!binary":
		text, err := base64.StdEncoding.DecodeString(n.Value)
		if err == nil && utf8.Valid(text) {
			return string(text)
		}
		r.fail(n, "%s must be text; the value of a key that is not text belongs in Base64, without !!binary", path)
	case t.Kind() == reflect.String:
		return n.Value
	case t.Kind() == reflect.Bool:
		if b, err := strconv.ParseBool(strings.ToLower(n.Value)); err == nil && tag == "!!bool" {
			return b
		}
		r.fail(n, "%s must be true or false", path)
	default:
		number, ok := numberOf(n.Value)
		if !ok || tag != "!!int" && tag != "!!float" {
			r.fail(n, "%s must be a number", path)
			return nil
		}
		if t.Kind() == reflect.Float64 || t.Kind() == reflect.Float32 {
			return number
		}
		if whole, ok := integer(number, t); ok {
			return whole
		}
		least := ""
		if reflect.Zero(t).CanUint() {
			least = ", 0 or more"
		}
		r.fail(n, "%s must be a whole number%s, not %s", path, least, n.Value)
	}
	return nil
}

// integer converts a number, which may be written as 1e3, to one for the integer type t. It reports false if it does not fit.
func integer(number json.Number, t reflect.Type) (json.Number, bool) {
	text := number.String()
	if f, err := number.Float64(); err == nil && strings.ContainsAny(text, ".eE") && f == math.Trunc(f) {
		text = strconv.FormatFloat(f, 'f', 0, 64)
	}
	var err error
	if reflect.Zero(t).CanUint() {
		_, err = strconv.ParseUint(text, 10, t.Bits())
	} else {
		_, err = strconv.ParseInt(text, 10, t.Bits())
	}
	return json.Number(text), err == nil
}

// numberOf converts a number of YAML, such as 0x10, 1_000 or 1.5, to one of JSON.
func numberOf(text string) (json.Number, bool) {
	text = strings.TrimPrefix(text, "+")
	if n, err := strconv.ParseInt(text, 0, 64); err == nil {
		return json.Number(strconv.FormatInt(n, 10)), true
	}
	if n, err := strconv.ParseUint(text, 0, 64); err == nil {
		return json.Number(strconv.FormatUint(n, 10)), true
	}
	if json.Valid([]byte(text)) {
		return json.Number(text), true
	}
	f, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
	return json.Number(strconv.FormatFloat(f, 'g', -1, 64)), err == nil && !math.IsInf(f, 0) && !math.IsNaN(f)
}

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// objectName returns the name of an object in messages.
func objectName(path string) string {
	if path == "" {
		return "spec"
	}
	return path
}
