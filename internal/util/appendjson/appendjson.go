// Package appendjson appends JSON strings to a buffer, for types that encode themselves because
// clients read thousands of them at once. The output equals that of encoding/json.
//
//	String(dst, s) --+-- s is plain ASCII ---> copied between quotes
//	                 +-- otherwise ----------> encoded by encoding/json
//
// The types append the rest themselves: names of members as constants, numbers with strconv. They
// are kv.Entry, changes.Frame and the rows of the topic services. With encoding/json, reading 10,000
// keys takes 29 % more time, and the list of 5,000 services 68 %; a single key takes the same, so
// other types use encoding/json. BenchmarkRow compares the two.
package appendjson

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
				panic(fmt.Sprintf("appendjson: encode %q: %v", s, err)) // encoding a string cannot fail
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
