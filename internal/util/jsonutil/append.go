// Package jsonutil complements encoding/json: it iterates over the members of an object in document order, which
// maps do not preserve, and appends JSON strings to a buffer.
//
// The append functions are for the few types that encode themselves because clients read thousands of them at once:
// kv.Entry, stream.Frame and the rows of the services topic. Their output equals that of encoding/json, with which
// reading 10,000 keys takes 29 % longer, and listing 5,000 services 68 % longer. BenchmarkRow compares the two.
package jsonutil

import (
	"encoding/json"
	"fmt"
)

// AppendString appends s as a JSON string.
func AppendString(dst []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			b, err := json.Marshal(s)
			if err != nil {
				panic(fmt.Sprintf("jsonutil: encode %q: %v", s, err)) // encoding a string cannot fail
			}
			return append(dst, b...)
		}
	}
	dst = append(dst, '"')
	dst = append(dst, s...)
	return append(dst, '"')
}

// AppendStrings appends list as a JSON array; nil is null.
func AppendStrings(dst []byte, list []string) []byte {
	if list == nil {
		return append(dst, "null"...)
	}
	dst = append(dst, '[')
	for i, s := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = AppendString(dst, s)
	}
	return append(dst, ']')
}
