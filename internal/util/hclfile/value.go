package hclfile

import "fmt"

// Value is a value in a file with its position.
type Value struct {
	At     Origin
	Data   any      // nil, bool, string, Number, []Value or Object
	Blocks bool     // a list built from HCL blocks with the same name
	KeyAt  []Origin // positions of the names of these blocks
}

// Number is the text of a number, not parsed yet.
type Number string

// Object contains the members of an object in file order.
type Object []Member

// Member is a name with its value.
type Member struct {
	Key   string
	KeyAt Origin
	Value Value
}

// Describe describes the value for error messages. Strings are shown, truncated to a readable
// length, so it must not be called for values of keys that may be secret.
func (v Value) Describe() string {
	switch d := v.Data.(type) {
	case nil:
		return "null"
	case bool:
		return fmt.Sprintf("%v", d)
	case Number:
		return "the number " + string(d)
	case string:
		if r := []rune(d); len(r) > 40 {
			d = string(r[:40]) + "…"
		}
		return fmt.Sprintf("the string %q", d)
	case []Value:
		return "a list"
	case Object:
		return "an object"
	}
	return "a value of unknown type"
}

// maxDepth limits the nesting of a file, far above that of any real one.
const maxDepth = 64
