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

	lastOffset int
	lastPos    Origin // position of lastOffset
}

// errAlreadyReported aborts parsing of a file whose problem is already reported.
var errAlreadyReported = errors.New("broken file")

// parseJSON parses a file. If it returns false, it has added a problem to out.
func parseJSON(source string, data []byte, out *Report) (Value, bool) {
	r := &jsonReader{source: source, data: data, dec: json.NewDecoder(bytes.NewReader(data)), out: out}
	r.dec.UseNumber()
	v, err := r.readValue(0)
	if err != nil {
		return Value{}, false
	}
	end := r.dec.InputOffset()
	if rest := bytes.TrimSpace(data[end:]); len(rest) > 0 {
		at := r.nextTokenOrigin()
		out.AddProblem(at, "", "remove everything after the top-level object", "not valid JSON: unexpected %s after the end of the configuration", quoteTruncated(rest))
		return Value{}, false
	}
	return v, true
}

// nextTokenOrigin returns the position of the next token.
func (r *jsonReader) nextTokenOrigin() Origin {
	i := int(r.dec.InputOffset())
	for i < len(r.data) && strings.IndexByte(" \t\r\n,:", r.data[i]) >= 0 {
		i++
	}
	return r.originAtOffset(i)
}

// originAtOffset converts a byte offset to line and column, counting characters. It continues from the previous
// offset, because files may contain thousands of services.
func (r *jsonReader) originAtOffset(offset int) Origin {
	offset = min(max(offset, 0), len(r.data))
	if offset < r.lastOffset || r.lastPos.Line == 0 {
		r.lastOffset, r.lastPos = 0, Origin{Source: r.source, Line: 1, Col: 1}
	}
	passed := r.data[r.lastOffset:offset]
	if end := bytes.LastIndexByte(passed, '\n'); end >= 0 {
		r.lastPos.Line += bytes.Count(passed, []byte("\n"))
		r.lastPos.Col = 1
		passed = passed[end+1:]
	}
	r.lastPos.Col += utf8.RuneCount(passed)
	r.lastOffset = offset
	return r.lastPos
}

func (r *jsonReader) readValue(depth int) (Value, error) {
	v := Value{At: r.nextTokenOrigin()}
	tok, err := r.dec.Token()
	if err != nil {
		return v, r.reportSyntaxError(err)
	}
	switch t := tok.(type) {
	case json.Delim:
		if depth == maxDepth {
			r.out.AddProblem(v.At, "", "reduce the nesting", "nested more than %d levels deep", maxDepth)
			return v, errAlreadyReported
		}
		switch t {
		case '{':
			v.Data, err = r.readObject(depth + 1)
		case '[':
			v.Data, err = r.readList(depth + 1)
		default:
			err = r.reportSyntaxError(fmt.Errorf("unexpected %q", rune(t)))
		}
	case json.Number:
		v.Data = Number(t)
	case nil, bool, string:
		v.Data = t
	}
	return v, err
}

func (r *jsonReader) readObject(depth int) (Object, error) {
	o := Object{}
	for r.dec.More() {
		m := Member{KeyAt: r.nextTokenOrigin()}
		tok, err := r.dec.Token()
		if err != nil {
			return nil, r.reportSyntaxError(err)
		}
		m.Key, _ = tok.(string)
		if m.Value, err = r.readValue(depth); err != nil {
			return nil, err
		}
		o = append(o, m)
	}
	if _, err := r.dec.Token(); err != nil {
		return nil, r.reportSyntaxError(err)
	}
	return o, nil
}

func (r *jsonReader) readList(depth int) ([]Value, error) {
	list := []Value{}
	for r.dec.More() {
		v, err := r.readValue(depth)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	if _, err := r.dec.Token(); err != nil {
		return nil, r.reportSyntaxError(err)
	}
	return list, nil
}

// reportSyntaxError reports a syntax error with its position and, for common mistakes, a fix.
func (r *jsonReader) reportSyntaxError(err error) error {
	at := r.nextTokenOrigin()
	rest := r.data[min(offsetOfOrigin(r.data, at), len(r.data)):]
	var syntax *json.SyntaxError
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		r.out.AddProblem(r.originAtOffset(len(bytes.TrimRight(r.data, " \t\r\n"))), "", "close every { and [, or check whether the file was truncated", "not valid JSON: unexpected end of file")
	case bytes.HasPrefix(rest, []byte("//")) || bytes.HasPrefix(rest, []byte("#")) || bytes.HasPrefix(rest, []byte("/*")):
		r.out.AddProblem(at, "", "remove the comment, or convert the file to HCL and rename it to .hcl", "not valid JSON: comments are not allowed")
	case errors.As(err, &syntax) && (bytes.HasPrefix(rest, []byte("}")) || bytes.HasPrefix(rest, []byte("]"))):
		r.out.AddProblem(at, "", "remove the trailing comma or add the missing value", "not valid JSON: %s", syntax.Error())
	default:
		r.out.addFormatProblem(at, "fix the syntax; if the file is HCL, rename it to .hcl", "or pass -config-format hcl", "not valid JSON: %s", err.Error())
	}
	return errAlreadyReported
}

// offsetOfOrigin is the inverse of jsonReader.originAtOffset.
func offsetOfOrigin(data []byte, at Origin) int {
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

func quoteTruncated(b []byte) string {
	if len(b) > 20 {
		b = b[:20]
	}
	return fmt.Sprintf("%q", b)
}
