package jsonutil

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// DecodeMembers calls visit for each member of the next object in d; visit reads the value from d. null has no members.
// It fails if the next value is not an object, or with the first error from d or visit.
func DecodeMembers(d *json.Decoder, visit func(name string) error) error {
	start, err := d.Token()
	if err != nil || start == nil {
		return err
	}
	if start != json.Delim('{') {
		return fmt.Errorf("%v is not an object", start)
	}
	for d.More() {
		name, err := d.Token()
		if err == nil {
			err = visit(fmt.Sprint(name))
		}
		if err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}

// EachMember calls visit for each member of an object. If the object is invalid, it fails after visiting the members
// before the error.
func EachMember(object json.RawMessage, visit func(name string, value json.RawMessage)) error {
	d := json.NewDecoder(bytes.NewReader(object))
	return DecodeMembers(d, func(name string) error {
		var value json.RawMessage
		err := d.Decode(&value)
		if err == nil {
			visit(name, value)
		}
		return err
	})
}

// EditMembers returns an object with the values that change returns for its members, omitting those for which change
// returns nil. It fails like EachMember.
func EditMembers(object json.RawMessage, change func(name string, value json.RawMessage) json.RawMessage) (json.RawMessage, error) {
	edited := json.RawMessage{'{'}
	err := EachMember(object, func(name string, value json.RawMessage) {
		if value = change(name, value); value == nil {
			return
		}
		if len(edited) > 1 {
			edited = append(edited, ',')
		}
		edited = append(append(AppendString(edited, name), ':'), value...)
	})
	return append(edited, '}'), err
}
