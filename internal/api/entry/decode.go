package entry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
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

// MaxDepth is the maximum nesting depth of objects and lists in an entry, including the entry itself. JSON parsers have
// a limit too, and responses embed entries in other values.
const MaxDepth = 64

// Parse decodes an entry that a client sends as JSON. The result is complete after NormalizeAndValidate.
//
// Keys are matched ignoring case and underscores. Durations are strings ("5s") or nanoseconds; strings and numbers are
// interchangeable where the value permits it, and so are a single value and a one-element list. Unknown keys are
// rejected unless their value is null, because newer clients send them. Lists never contain nil. An entry is at most
// MaxDepth levels deep.
//
// It fails as BadRequest, with the messages that clients expect.
func Parse(body []byte) (Entry, error) {
	var value any
	var e Entry
	err := decodeFirstValue(body, &value)
	if _, isList := value.([]any); isList {
		err = errors.New("'' expected a map, got 'slice'")
	}
	if err == nil {
		e, err = Decode(value)
	}
	return e, wrapDecodingError(err)
}

// ParseInto decodes a JSON object into the struct that dst points to. It is like Parse, but ignores unknown keys.
func ParseInto(body []byte, dst any) error {
	var members map[string]any
	if err := decodeFirstValue(body, &members); err != nil {
		return wrapDecodingError(err)
	}
	d := decoder{depth: 1}
	d.decodeStruct("", members, reflect.ValueOf(dst).Elem())
	d.unknown = nil
	return wrapDecodingError(d.err())
}

// decodeFirstValue decodes the JSON value at the start of body without rounding its numbers.
func decodeFirstValue(body []byte, dst any) error {
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	return d.Decode(dst)
}

func wrapDecodingError(err error) error {
	if err == nil {
		return nil
	}
	return failure.Newf(failure.BadRequest, "Request decoding failed: %w", err)
}

// Decode is Parse for a decoded value: an object is a map[string]any or a list with one, and a number a json.Number,
// int, int64, uint64 or float64.
func Decode(value any) (Entry, error) {
	members, ok := unwrapSingleBlock(value).(map[string]any)
	if !ok && value != nil {
		return nil, fmt.Errorf("'' expected a map, got '%s'", valueTypeName(value))
	}
	var kind any
	for _, key := range []string{"kind", "Kind"} {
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
	d := decoder{depth: 1}
	d.decodeStruct("", members, reflect.ValueOf(e).Elem())
	return e, d.err()
}

// decoder collects all errors of a value.
type decoder struct {
	invalid []string // values
	unknown []error  // keys
	depth   int      // number of decoded objects and lists that contain the current value
}

func (d *decoder) err() error {
	if len(d.invalid) > 0 {
		slices.Sort(d.invalid)
		return fmt.Errorf("%d error(s) decoding:\n\n* %s", len(d.invalid), strings.Join(d.invalid, "\n* "))
	}
	var all errorList
	for _, err := range d.unknown {
		all.add(err)
	}
	return all.err()
}

func (d *decoder) addErrorf(format string, args ...any) {
	d.invalid = append(d.invalid, fmt.Sprintf(format, args...))
}

// decodeValue decodes the non-nil value at path.
func (d *decoder) decodeValue(path string, src any, dst reflect.Value) {
	if k := dst.Kind(); k != reflect.Slice && k != reflect.Pointer && k != reflect.Interface {
		if list, _ := src.([]any); len(list) == 1 && list[0] != nil {
			src = list[0]
		}
	}
	switch dst.Interface().(type) {
	case Duration, Nanoseconds:
		d.decodeDuration(path, src, dst)
		return
	case Time:
		at, err := time.Parse(time.RFC3339Nano, fmt.Sprint(src))
		if err != nil {
			d.addErrorf("error decoding '%s': %v", path, err)
		}
		dst.Set(reflect.ValueOf(at))
		return
	case []byte:
		if err := json.Unmarshal(strconv.AppendQuote(nil, fmt.Sprint(src)), dst.Addr().Interface()); err != nil {
			d.addErrorf("error decoding '%s': not valid base64", path)
		}
		return
	}
	if dst.Kind() == reflect.Pointer {
		dst.Set(reflect.New(dst.Type().Elem()))
		d.decodeValue(path, src, dst.Elem())
		return
	}
	d.depth++
	defer func() { d.depth-- }()
	switch dst.Kind() {
	case reflect.Struct:
		members, ok := src.(map[string]any)
		if !ok {
			d.addErrorf("'%s' expected a map, got '%s'", path, valueTypeName(src))
			return
		}
		d.decodeStruct(path, members, dst)
	case reflect.Map:
		d.decodeMap(path, src, dst)
	case reflect.Slice:
		d.decodeSlice(path, src, dst)
	case reflect.Interface:
		if ExceedsDepth(src, MaxDepth-d.depth+1) {
			d.addErrorf("error decoding '%s': the entry has more than %d levels of nested objects and lists", path, MaxDepth)
			return
		}
		v, err := roundTripJSON(src)
		if err != nil {
			d.addErrorf("error decoding '%s': %v", path, err)
			return
		}
		if _, isList := v.([]any); isList {
			v = unwrapSingletons(v)
		}
		dst.Set(reflect.ValueOf(v))
	default:
		d.decodeScalar(path, src, dst)
	}
}

func (d *decoder) decodeStruct(path string, members map[string]any, dst reflect.Value) {
	fields := cachedStructFields(dst.Type())
	given := make([]string, len(fields.list)) // the key of each field, or ""
	var unknown []error
	for _, key := range slices.Sorted(maps.Keys(members)) {
		if members[key] == nil {
			continue
		}
		field, ok := fields.byName[normalizeFieldName(key)]
		switch {
		case ok && given[field] == "":
			given[field] = key
		case ok:
			unknown = append(unknown, fmt.Errorf("invalid config key %q: duplicate of %q", joinFieldPath(path, key), given[field]))
		case path == "" && isResponseOnlyField(normalizeFieldName(key)):
			d.decodeValue(key, members[key], reflect.ValueOf(new(float32)).Elem()) // only to check that it is a number
		default:
			unknown = append(unknown, &UnknownKeyError{Path: joinFieldPath(path, key), Known: fields.fieldNames()})
		}
	}
	for i, f := range fields.list {
		if given[i] == "" {
			continue
		}
		to := dst.FieldByIndex(f.Index)
		if isComputed(f) {
			to = reflect.New(f.Type).Elem() // the value is checked and discarded
		}
		d.decodeValue(joinFieldPath(path, f.Name), members[given[i]], to)
	}
	d.unknown = append(d.unknown, unknown...)
}

func (d *decoder) decodeMap(path string, src any, dst reflect.Value) {
	list, ok := src.([]any) // the form of repeated blocks
	if !ok {
		list = []any{src}
	}
	objects := make([]map[string]any, 0, len(list))
	for _, one := range list {
		if object, ok := one.(map[string]any); ok {
			objects = append(objects, object)
		}
	}
	if len(objects) < len(list) {
		d.addErrorf("'%s' expected a map, got '%s'", path, valueTypeName(src))
		return
	}
	dst.Set(reflect.MakeMap(dst.Type()))
	for _, object := range objects {
		for _, key := range slices.Sorted(maps.Keys(object)) {
			element := reflect.New(dst.Type().Elem()).Elem()
			if object[key] != nil {
				d.decodeValue(path+"["+key+"]", object[key], element)
			}
			dst.SetMapIndex(reflect.ValueOf(key), element)
		}
	}
}

func (d *decoder) decodeSlice(path string, src any, dst reflect.Value) {
	elements, ok := src.([]any)
	if object, isObject := src.(map[string]any); !ok && (!isObject || len(object) > 0) {
		elements = []any{src}
	}
	dst.Set(reflect.MakeSlice(dst.Type(), len(elements), len(elements)))
	for i, element := range elements {
		switch to := dst.Index(i); {
		case element != nil:
			d.decodeValue(fmt.Sprintf("%s[%d]", path, i), element, to)
		case to.Kind() == reflect.Pointer:
			to.Set(reflect.New(to.Type().Elem()))
		}
	}
}

func (d *decoder) decodeDuration(path string, src any, dst reflect.Value) {
	text, ok := src.(string)
	if !ok {
		d.decodeScalar(path, src, dst)
		return
	}
	parsed, err := time.ParseDuration(text)
	if err != nil {
		d.addErrorf("error decoding '%s': %v", path, err)
		return
	}
	dst.SetInt(int64(parsed))
}

// decodeScalar decodes a string, number or bool.
func (d *decoder) decodeScalar(path string, src any, dst reflect.Value) {
	var text string
	number := math.NaN()
	switch src := src.(type) {
	case string:
		text = src
	case bool:
		if text, number = "0", 0; src {
			text, number = "1", 1
		}
	case json.Number, int, int64, uint64, float64:
		text = fmt.Sprint(src)
		number, _ = strconv.ParseFloat(text, 64)
	default:
		d.addErrorf("'%s' expected type '%s', got unconvertible type '%T'", path, fieldTypeName(dst), src)
		return
	}
	var err error
	switch dst.Kind() {
	case reflect.String:
		if !math.IsNaN(number) {
			text = strconv.FormatFloat(number, 'f', -1, 64)
		}
		dst.SetString(text)
		return
	case reflect.Bool:
		b := number != 0
		if math.IsNaN(number) {
			b, err = false, nil
			if text != "" {
				b, err = strconv.ParseBool(text)
			}
		}
		dst.SetBool(b)
	case reflect.Float32:
		var f float64
		if f, err = strconv.ParseFloat(cmp.Or(text, "0"), 32); err == nil && (math.IsNaN(f) || math.IsInf(f, 0)) {
			err = errors.New("not a number")
		}
		dst.SetFloat(f)
	default:
		var n int64
		n, err = parseInteger(text, number)
		if err == nil {
			err = setInteger(dst, n)
		}
	}
	if err != nil {
		d.addErrorf("cannot parse '%s' as %s: %v", path, fieldTypeName(dst), err)
	}
}

// fieldTypeName returns the name of a field's type as clients expect it in error messages.
func fieldTypeName(v reflect.Value) string {
	switch v.Interface().(type) {
	case Duration, Nanoseconds:
		return "time.Duration"
	case float32:
		return "float"
	default:
		return v.Kind().String()
	}
}

// parseInteger converts a string or number to an integer, truncating any fraction.
func parseInteger(text string, number float64) (int64, error) {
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
func setInteger(dst reflect.Value, n int64) error {
	outside := dst.CanInt() && dst.OverflowInt(n) || dst.CanUint() && (n < 0 || dst.OverflowUint(uint64(n)))
	switch {
	case outside:
		return fmt.Errorf("%d is out of range", n)
	case dst.CanInt():
		dst.SetInt(n)
	default:
		dst.SetUint(uint64(n))
	}
	return nil
}

// ExceedsDepth reports whether a decoded JSON value has more than maxDepth levels of nested objects and lists.
func ExceedsDepth(v any, maxDepth int) bool {
	inside := func(v any) bool { return ExceedsDepth(v, maxDepth-1) }
	switch v := v.(type) {
	case map[string]any:
		return maxDepth == 0 || slices.ContainsFunc(slices.Collect(maps.Values(v)), inside)
	case []any:
		return maxDepth == 0 || slices.ContainsFunc(v, inside)
	}
	return false
}

// roundTripJSON returns a free-form value as encoding/json would decode it.
func roundTripJSON(src any) (any, error) {
	text, err := json.Marshal(src)
	if err != nil {
		return nil, err
	}
	var v any
	return v, json.Unmarshal(text, &v)
}

// unwrapSingleBlock unwraps a list with one object, which is how files represent a block. Other values are returned
// unchanged.
func unwrapSingleBlock(v any) any {
	if list, ok := v.([]any); ok && len(list) == 1 {
		if _, ok := list[0].(map[string]any); ok {
			return list[0]
		}
	}
	return v
}

// unwrapSingletons replaces a one-element list in a free-form value with its element, and does the same for the members
// of objects. Files represent a block as such a list. It modifies v.
func unwrapSingletons(v any) any {
	switch v := v.(type) {
	case []any:
		if len(v) == 1 && v[0] != nil {
			return unwrapSingletons(v[0])
		}
	case map[string]any:
		for key, member := range v {
			v[key] = unwrapSingletons(member)
		}
	}
	return v
}

// valueTypeName returns the name of a value's type as clients expect it in error messages.
func valueTypeName(v any) string {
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

// isResponseOnlyField reports whether a normalized key appears in responses but is ignored in requests.
func isResponseOnlyField(name string) bool {
	return name == "hash" || name == "createindex" || name == "modifyindex"
}

// UnknownKeyError reports a key that is not valid in its object. Its message is the one that clients expect.
type UnknownKeyError struct {
	// Path is the key's full path, for example "Splits[0].Wight".
	Path string
	// Known lists the object's valid keys.
	Known []string
}

// Key returns the key without the path to its object.
func (e *UnknownKeyError) Key() string { return e.Path[strings.LastIndex(e.Path, ".")+1:] }

// Error implements error.
func (e *UnknownKeyError) Error() string {
	text := fmt.Sprintf("invalid config key %q", e.Path)
	if normalizeFieldName(e.Key()) == "namespace" {
		text += ", namespaces are a consul enterprise feature"
	}
	return text
}

func joinFieldPath(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

func normalizeFieldName(key string) string { return strings.ToLower(strings.ReplaceAll(key, "_", "")) }

// isComputed reports whether requests can contain a field but cannot set it.
func isComputed(f reflect.StructField) bool { return f.Tag.Get("entry") == "computed" }

// structFields holds the fields of a struct. A field's "entry" tag is "computed" or an alias.
type structFields struct {
	list   []reflect.StructField
	byName map[string]int // index into list by normalized key
}

// fieldNames returns the names of the fields that requests can set.
func (f structFields) fieldNames() (names []string) {
	for _, field := range f.list {
		if !isComputed(field) {
			names = append(names, field.Name)
		}
	}
	return names
}

var structFieldsCache sync.Map

func cachedStructFields(t reflect.Type) structFields {
	if known, ok := structFieldsCache.Load(t); ok {
		return known.(structFields)
	}
	f := structFields{byName: map[string]int{}}
	for _, field := range reflect.VisibleFields(t) {
		if field.Anonymous {
			continue
		}
		f.byName[normalizeFieldName(field.Name)] = len(f.list)
		if alias := field.Tag.Get("entry"); alias != "" && !isComputed(field) {
			f.byName[alias] = len(f.list)
		}
		f.list = append(f.list, field)
	}
	known, _ := structFieldsCache.LoadOrStore(t, f)
	return known.(structFields)
}
