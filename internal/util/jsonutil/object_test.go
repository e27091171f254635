package jsonutil_test

import (
	"encoding/json"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

func TestEdit(t *testing.T) {
	for _, c := range []struct{ name, object, want, err string }{
		{"order, nested values and names with quotes", `{"z": {"b":1,"a":[2]}, "secret": 1, "a\"b": 18446744073709551615}`, `{"z":{"b":1,"a":[2]},"a\"b":18446744073709551615}`, ""},
		{"only left out members", `{"secret":1}`, `{}`, ""},
		{"null", `null`, `{}`, ""},
		{"a list", `[1]`, `{}`, "[ is not an object"},
		{"an incomplete object", `{"a":1,"b":`, `{"a":1}`, "EOF"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := jsonutil.EditMembers(json.RawMessage(c.object), func(name string, value json.RawMessage) json.RawMessage {
				if name == "secret" {
					return nil
				}
				return value
			})
			text := ""
			if err != nil {
				text = err.Error()
			}
			if string(got) != c.want || text != c.err {
				t.Errorf("%s: got %s, error %q; want %s, error %q", c.object, got, text, c.want, c.err)
			}
		})
	}
}
