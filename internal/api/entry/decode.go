package entry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// MaxLevels is the largest number of objects and lists in an entry that contain each other, the entry included. Readers of
// JSON have a limit, too, and responses contain entries inside of other values.
const MaxLevels = 64

// Parse decodes an entry that a client sends as JSON. Its result is complete after Check.
//
// Keys match without letter case and underscores. Durations are texts ("5s") or nanoseconds; texts and numbers
// replace each other where the value permits it, and a single value replaces a list with one element. Unknown keys are
// refused unless their value is null, because newer clients send them. Lists never contain nil. An entry has at most
// MaxLevels nested values.
//
// It fails as BadRequest, with the texts that clients know.
func Parse(body []byte) (Entry, error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	var value any
	err := d.Decode(&value)
	if err == nil {
		if _, err = d.Token(); errors.Is(err, io.EOF) {
			err = nil
		} else {
			err = errors.New("there is text after the JSON object")
		}
	}
	var e Entry
	if err == nil {
		e, err = Decode(value)
	}
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "Request decoding failed: %w", err)
	}
	return e, nil
}

// Decode is Parse for a decoded value: an object is a map[string]any or a list with one, and a number a json.Number,
// int, int64, uint64 or float64.
func Decode(value any) (Entry, error) {
	members, ok := single(value).(map[string]any)
	if !ok && value != nil {
		return nil, fmt.Errorf("'' expected a map, got '%s'", typeName(value))
	}
	var kind any
	for _, key := range []string{"Kind", "kind"} {
		if v, ok := members[key]; ok {
			kind = v
		}
	}
	if kind == nil {
		return nil, errors.New("Payload does not contain a kind/Kind key at the top level") //nolint:staticcheck // Consul's text
	}
	name, ok := kind.(string)
	if !ok {
		return nil, errors.New("Kind value in payload is not a string") //nolint:staticcheck // Consul's text
	}
	e, err := New(name)
	if err != nil {
		return nil, err
	}
	d := decoder{level: 1}
	d.members("", members, reflect.ValueOf(e).Elem())
	return e, d.err()
}

// decoder collects all errors of a value.
type decoder struct {
	invalid []string // values
	unknown []error  // keys
	level   int      // number of decoded objects and lists that contain the current value
}

func (d *decoder) err() error {
	if len(d.invalid) > 0 {
		slices.Sort(d.invalid)
		return fmt.Errorf("%d error(s) decoding:\n\n* %s", len(d.invalid), strings.Join(d.invalid, "\n* "))
	}
	var all problems
	for _, err := range d.unknown {
		all.add(err)
	}
	return all.err()
}

func (d *decoder) fail(format string, args ...any) {
	d.invalid = append(d.invalid, fmt.Sprintf(format, args...))
}

// value decodes a value other than nil. path leads to it.
func (d *decoder) value(path string, from any, into reflect.Value) {
	switch into.Interface().(type) {
	case Duration, Nanoseconds:
		d.duration(path, from, into)
		return
	case Time:
		at, err := time.Parse(time.RFC3339Nano, fmt.Sprint(from))
		if err != nil {
			d.fail("error decoding '%s': %v", path, err)
		}
		into.Set(reflect.ValueOf(at))
		return
	case []byte:
		if err := json.Unmarshal(strconv.AppendQuote(nil, fmt.Sprint(from)), into.Addr().Interface()); err != nil {
			d.fail("error decoding '%s': it is not base64", path)
		}
		return
	}
	if into.Kind() == reflect.Pointer {
		into.Set(reflect.New(into.Type().Elem()))
		d.value(path, from, into.Elem())
		return
	}
	d.level++
	defer func() { d.level-- }()
	switch into.Kind() {
	case reflect.Struct:
		members, ok := single(from).(map[string]any)
		if !ok {
			d.fail("'%s' expected a map, got '%s'", path, typeName(from))
			return
		}
		d.members(path, members, into)
	case reflect.Map:
		d.mapping(path, from, into)
	case reflect.Slice:
		d.list(path, from, into)
	case reflect.Interface:
		if Deeper(from, MaxLevels-d.level+1) {
			d.fail("error decoding '%s': the entry has more than %d levels of nested objects and lists", path, MaxLevels)
			return
		}
		v, err := plain(from)
		if err != nil {
			d.fail("error decoding '%s': %v", path, err)
			return
		}
		into.Set(reflect.ValueOf(v))
	default:
		d.scalar(path, from, into)
	}
}

// members decodes the members of an object into a struct.
func (d *decoder) members(path string, members map[string]any, into reflect.Value) {
	fields := fieldsOf(into.Type())
	given := make([]string, len(fields.list)) // the key of each field, or ""
	var unknown []error
	for _, key := range slices.Sorted(maps.Keys(members)) {
		if members[key] == nil {
			continue
		}
		field, ok := fields.byName[fold(key)]
		switch {
		case field == ignored:
		case ok && given[field] == "":
			given[field] = key
		case ok:
			unknown = append(unknown, fmt.Errorf("invalid config key %q: it is also given as %q", join(path, key), given[field]))
		case path != "" || !computed(fold(key)):
			unknown = append(unknown, &UnknownKeyError{Path: join(path, key), Known: fields.names()})
		}
	}
	for i, f := range fields.list {
		if given[i] != "" {
			d.value(join(path, f.Name), members[given[i]], into.FieldByIndex(f.Index))
		}
	}
	d.unknown = append(d.unknown, unknown...)
}

func (d *decoder) mapping(path string, from any, into reflect.Value) {
	list, ok := from.([]any) // the form of repeated blocks
	if !ok {
		list = []any{from}
	}
	objects := make([]map[string]any, 0, len(list))
	for _, one := range list {
		if object, ok := one.(map[string]any); ok {
			objects = append(objects, object)
		}
	}
	if len(objects) < len(list) {
		d.fail("'%s' expected a map, got '%s'", path, typeName(from))
		return
	}
	into.Set(reflect.MakeMap(into.Type()))
	for _, object := range objects {
		for _, key := range slices.Sorted(maps.Keys(object)) {
			element := reflect.New(into.Type().Elem()).Elem()
			if object[key] != nil {
				d.value(path+"["+key+"]", object[key], element)
			}
			into.SetMapIndex(reflect.ValueOf(key), element)
		}
	}
}

func (d *decoder) list(path string, from any, into reflect.Value) {
	elements, ok := from.([]any)
	if !ok {
		elements = []any{from}
	}
	into.Set(reflect.MakeSlice(into.Type(), len(elements), len(elements)))
	for i, element := range elements {
		switch to := into.Index(i); {
		case element != nil:
			d.value(fmt.Sprintf("%s[%d]", path, i), element, to)
		case to.Kind() == reflect.Pointer:
			to.Set(reflect.New(to.Type().Elem()))
		}
	}
}

func (d *decoder) duration(path string, from any, into reflect.Value) {
	text, ok := from.(string)
	if !ok {
		d.scalar(path, from, into)
		return
	}
	parsed, err := time.ParseDuration(text)
	if err != nil {
		d.fail("error decoding '%s': %v", path, err)
		return
	}
	into.SetInt(int64(parsed))
}

// scalar decodes a text, number or bool.
func (d *decoder) scalar(path string, from any, into reflect.Value) {
	var text string
	number := math.NaN()
	switch from := from.(type) {
	case string:
		text = from
	case bool:
		if text, number = "0", 0; from {
			text, number = "1", 1
		}
	case json.Number, int, int64, uint64, float64:
		text = fmt.Sprint(from)
		number, _ = strconv.ParseFloat(text, 64)
	default:
		d.fail("'%s' expected type '%s', got unconvertible type '%T'", path, typeOf(into), from)
		return
	}
	var err error
	switch into.Kind() {
	case reflect.String:
		if !math.IsNaN(number) {
			text = strconv.FormatFloat(number, 'f', -1, 64)
		}
		into.SetString(text)
		return
	case reflect.Bool:
		b := number != 0
		if math.IsNaN(number) {
			b, err = false, nil
			if text != "" {
				b, err = strconv.ParseBool(text)
			}
		}
		into.SetBool(b)
	case reflect.Float32:
		var f float64
		if f, err = strconv.ParseFloat(text, 32); err == nil && (math.IsNaN(f) || math.IsInf(f, 0)) {
			err = errors.New("it is not a number")
		}
		into.SetFloat(f)
	default:
		var n int64
		n, err = integer(text, number)
		if err == nil {
			err = setInteger(into, n)
		}
	}
	if err != nil {
		d.fail("cannot parse '%s' as %s: %v", path, typeOf(into), err)
	}
}

// typeOf returns the name of a field's type in texts that clients know.
func typeOf(v reflect.Value) string {
	switch v.Interface().(type) {
	case Duration, Nanoseconds:
		return "time.Duration"
	case float32:
		return "float"
	default:
		return v.Kind().String()
	}
}

// integer returns the value of a text or number without its fraction.
func integer(text string, number float64) (int64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(text, 0, 64)
	if err != nil && math.Abs(number) < 1<<63 {
		return int64(number), nil
	}
	return n, err
}

// setInteger sets a signed or unsigned integer.
func setInteger(into reflect.Value, n int64) error {
	outside := into.CanInt() && into.OverflowInt(n) || into.CanUint() && (n < 0 || into.OverflowUint(uint64(n)))
	switch {
	case outside:
		return fmt.Errorf("%d is out of range", n)
	case into.CanInt():
		into.SetInt(n)
	default:
		into.SetUint(uint64(n))
	}
	return nil
}

// Deeper reports whether a decoded JSON value has more than so many levels of nested objects and lists.
func Deeper(v any, levels int) bool {
	inside := func(v any) bool { return Deeper(v, levels-1) }
	switch v := v.(type) {
	case map[string]any:
		return levels == 0 || slices.ContainsFunc(slices.Collect(maps.Values(v)), inside)
	case []any:
		return levels == 0 || slices.ContainsFunc(v, inside)
	}
	return false
}

// plain returns a value of free form as encoding/json decodes it.
func plain(from any) (any, error) {
	text, err := json.Marshal(from)
	if err != nil {
		return nil, err
	}
	var v any
	return v, json.Unmarshal(text, &v)
}

// single returns the object of a list with one object, the form of a block in files, and other values as they are.
func single(v any) any {
	if list, ok := v.([]any); ok && len(list) == 1 {
		if _, ok := list[0].(map[string]any); ok {
			return list[0]
		}
	}
	return v
}

// typeName returns the name of a value's type in texts that clients know.
func typeName(v any) string {
	switch v.(type) {
	case nil:
		return "nil"
	case map[string]any:
		return "map"
	case []any:
		return "slice"
	case string:
		return "string"
	case bool:
		return "bool"
	default:
		return "float64"
	}
}

// computed reports whether responses contain a key, in the form of fold, that has no effect in requests.
func computed(name string) bool {
	return name == "hash" || name == "createindex" || name == "modifyindex"
}

// UnknownKeyError is the error of a key that its object cannot have. Its text is the one that clients know.
type UnknownKeyError struct {
	// Path leads to the key, for example "Splits[0].Wight".
	Path string
	// Known contains the keys that the object can have.
	Known []string
}

// Key returns the key without the path to its object.
func (e *UnknownKeyError) Key() string { return e.Path[strings.LastIndex(e.Path, ".")+1:] }

// Error implements error.
func (e *UnknownKeyError) Error() string {
	text := fmt.Sprintf("invalid config key %q", e.Path)
	if fold(e.Key()) == "namespace" {
		text += ", namespaces are a consul enterprise feature"
	}
	return text
}

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

func fold(key string) string { return strings.ToLower(strings.ReplaceAll(key, "_", "")) }

// ignored is the position of a field whose value requests may contain, but do not set.
const ignored = -1

// fields contains the fields of a struct that requests can set. The tag "entry" of a field is "-" if its key is unknown
// in requests, "computed" if its value is ignored, or a second key.
type fields struct {
	list   []reflect.StructField
	byName map[string]int // positions in list by the result of fold
}

func (f fields) names() []string {
	names := make([]string, len(f.list))
	for i := range f.list {
		names[i] = f.list[i].Name
	}
	return names
}

// structs caches the results of fieldsOf.
var structs sync.Map

func fieldsOf(t reflect.Type) fields {
	if known, ok := structs.Load(t); ok {
		return known.(fields)
	}
	f := fields{byName: map[string]int{}}
	for _, field := range reflect.VisibleFields(t) {
		alias := field.Tag.Get("entry")
		if field.Anonymous || alias == "-" {
			continue
		}
		if alias == "computed" {
			f.byName[fold(field.Name)] = ignored
			continue
		}
		f.byName[fold(field.Name)] = len(f.list)
		if alias != "" {
			f.byName[alias] = len(f.list)
		}
		f.list = append(f.list, field)
	}
	known, _ := structs.LoadOrStore(t, f)
	return known.(fields)
}
