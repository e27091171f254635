package hclfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// jsonReader converts JSON to values with their positions. It uses the tokens of encoding/json,
// which therefore defines the syntax.
type jsonReader struct {
	source string
	data   []byte
	dec    *json.Decoder
	out    *Report

	reached int    // the last offset requested
	place   Origin // position of that offset
}

// errBroken stops the reading of a file whose problem is already reported.
var errBroken = errors.New("broken file")

// parseJSON parses a file. If it returns false, it has added a problem to out.
func parseJSON(source string, data []byte, out *Report) (Value, bool) {
	r := &jsonReader{source: source, data: data, dec: json.NewDecoder(bytes.NewReader(data)), out: out}
	r.dec.UseNumber()
	v, err := r.value(0)
	if err != nil {
		return Value{}, false
	}
	end := r.dec.InputOffset()
	if rest := bytes.TrimSpace(data[end:]); len(rest) > 0 {
		at := r.next()
		out.Problem(at, "", "a file contains one object; remove the text after it", "not valid JSON: %s after the end of the configuration", quoteStart(rest))
		return Value{}, false
	}
	return v, true
}

// next returns the position of the next token.
func (r *jsonReader) next() Origin {
	i := int(r.dec.InputOffset())
	for i < len(r.data) && strings.IndexByte(" \t\r\n,:", r.data[i]) >= 0 {
		i++
	}
	return r.at(i)
}

// at converts a byte offset to line and column, counting characters. It continues from the previous
// offset, because files may contain thousands of services.
func (r *jsonReader) at(offset int) Origin {
	offset = min(max(offset, 0), len(r.data))
	if offset < r.reached || r.place.Line == 0 {
		r.reached, r.place = 0, Origin{Source: r.source, Line: 1, Col: 1}
	}
	passed := r.data[r.reached:offset]
	if end := bytes.LastIndexByte(passed, '\n'); end >= 0 {
		r.place.Line += bytes.Count(passed, []byte("\n"))
		r.place.Col = 1
		passed = passed[end+1:]
	}
	r.place.Col += utf8.RuneCount(passed)
	r.reached = offset
	return r.place
}

func (r *jsonReader) value(depth int) (Value, error) {
	v := Value{At: r.next()}
	tok, err := r.dec.Token()
	if err != nil {
		return v, r.broken(err)
	}
	switch t := tok.(type) {
	case json.Delim:
		if depth == maxDepth {
			r.out.Problem(v.At, "", "reduce the nesting", "nested more than %d levels deep", maxDepth)
			return v, errBroken
		}
		switch t {
		case '{':
			v.Data, err = r.object(depth + 1)
		case '[':
			v.Data, err = r.list(depth + 1)
		default:
			err = r.broken(fmt.Errorf("unexpected %q", rune(t)))
		}
	case json.Number:
		v.Data = Number(t)
	case nil, bool, string:
		v.Data = t
	}
	return v, err
}

func (r *jsonReader) object(depth int) (Object, error) {
	o := Object{}
	for r.dec.More() {
		m := Member{KeyAt: r.next()}
		tok, err := r.dec.Token()
		if err != nil {
			return nil, r.broken(err)
		}
		m.Key, _ = tok.(string)
		if m.Value, err = r.value(depth); err != nil {
			return nil, err
		}
		o = append(o, m)
	}
	if _, err := r.dec.Token(); err != nil {
		return nil, r.broken(err)
	}
	return o, nil
}

func (r *jsonReader) list(depth int) ([]Value, error) {
	list := []Value{}
	for r.dec.More() {
		v, err := r.value(depth)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	if _, err := r.dec.Token(); err != nil {
		return nil, r.broken(err)
	}
	return list, nil
}

// broken reports a syntax error with its position and, for common mistakes, a fix.
func (r *jsonReader) broken(err error) error {
	at := r.next()
	rest := r.data[min(offsetOf(r.data, at), len(r.data)):]
	var syntax *json.SyntaxError
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		r.out.Problem(r.at(len(bytes.TrimRight(r.data, " \t\r\n"))), "", "close every { and [, or restore the rest of the file", "not valid JSON: the file ends in the middle")
	case bytes.HasPrefix(rest, []byte("//")) || bytes.HasPrefix(rest, []byte("#")) || bytes.HasPrefix(rest, []byte("/*")):
		r.out.Problem(at, "", "remove it, or write the file as HCL and name it .hcl", "not valid JSON: JSON has no comments")
	case errors.As(err, &syntax) && (bytes.HasPrefix(rest, []byte("}")) || bytes.HasPrefix(rest, []byte("]"))):
		r.out.Problem(at, "", "remove the comma before it or add what is missing", "not valid JSON: %s", syntax.Error())
	default:
		r.out.formatProblem(at, "correct it; a file in HCL is named .hcl", "or read with -config-format hcl", "not valid JSON: %s", err.Error())
	}
	return errBroken
}

// offsetOf is the inverse of jsonReader.at.
func offsetOf(data []byte, at Origin) int {
	offset := 0
	for range at.Line - 1 {
		offset += bytes.IndexByte(data[offset:], '\n') + 1
	}
	for range at.Col - 1 {
		_, n := utf8.DecodeRune(data[offset:])
		offset += n
	}
	return offset
}

func quoteStart(b []byte) string {
	if len(b) > 20 {
		b = b[:20]
	}
	return fmt.Sprintf("%q", b)
}
