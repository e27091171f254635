// Package jq filters the JSON output of commands with jq expressions.
//
// It uses gojq, which differs from jq in details: object keys are sorted, and integers keep their full precision. An
// expression can only access its input: env and $ENV are empty, and it cannot read further input, modules or files. It
// may run forever, as `repeat(1)` does; canceling the context stops it.
package jq

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/itchyny/gojq"
)

// Filter is a compiled expression. It may be used concurrently.
type Filter struct {
	text string
	code *gojq.Code
}

// New compiles the expression text. The error includes the 1-based column, counted in characters.
func New(text string) (*Filter, error) {
	code, err := compileQuery(text)
	if err == nil {
		return &Filter{text, code}, nil
	}
	at := -1
	if parse, ok := errors.AsType[*gojq.ParseError](err); ok {
		at = parse.Offset - len(parse.Token)
	} else if name := undefinedNameFromError(err); name != "" {
		at = undefinedNameOffset(text, name)
	}
	if at < 0 || at > len(text) {
		return nil, err
	}
	return nil, fmt.Errorf("column %d: %w", 1+utf8.RuneCountInString(text[:at]), err)
}

func compileQuery(text string) (*gojq.Code, error) {
	q, err := gojq.Parse(text)
	if err != nil {
		return nil, err
	}
	// The compiler only reads the environment if the expression uses it.
	environment := false
	code, err := gojq.Compile(q, gojq.WithEnvironLoader(func() []string {
		environment = true
		return nil
	}))
	if err == nil && environment {
		err = errors.New("env and $ENV are not available; put the value directly in the expression")
	}
	return code, err
}

// undefinedNameFromError returns the name that err reports as undefined, or "" if err has another cause.
func undefinedNameFromError(err error) string {
	if err == nil {
		return ""
	}
	_, name, _ := strings.Cut(err.Error(), " not defined: ")
	name, _, _ = strings.Cut(name, "/")
	return name
}

// undefinedNameOffset returns the offset in text of the undefined name, or -1 if it cannot be determined. The compiler
// reports no position, so each occurrence is replaced in turn by another name until the compiler reports that name.
func undefinedNameOffset(text, name string) int {
	other := name + "_elsewhere"
	for at := 0; at < len(text); at++ {
		if !strings.HasPrefix(text[at:], name) {
			continue
		}
		if _, err := compileQuery(text[:at] + other + text[at+len(name):]); undefinedNameFromError(err) == other {
			return at
		}
	}
	return -1
}

// String returns the expression.
func (f *Filter) String() string { return f.text }

// Error is a run-time failure of an expression: it cannot be applied to its input. The text
// contains the value and its type.
type Error struct{ err error }

// Error implements error.
func (e *Error) Error() string { return e.err.Error() }

// Unwrap returns the error of gojq.
func (e *Error) Unwrap() error { return e.err }

// Write applies f to the JSON form of v and writes the results, one per line or, if indent is not empty, indented.
// Strings are written without quotes. Results that precede a failure are written. It returns an *Error, the error of
// ctx if it is done, or the error of w.
func (f *Filter) Write(ctx context.Context, w io.Writer, v any, indent string) error {
	in, err := toJSONValue(v)
	if err != nil {
		return err
	}
	results := f.code.RunWithContext(ctx, in)
	for {
		out, ok := results.Next()
		if !ok {
			return nil
		}
		if err, failed := out.(error); failed {
			return convertRunError(ctx, err)
		}
		if err := writeResult(w, out, indent); err != nil {
			return err
		}
	}
}

// convertRunError converts an error from running a filter. It returns nil if the expression halted normally.
func convertRunError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if halt, ok := errors.AsType[*gojq.HaltError](err); ok {
		switch v := halt.Value().(type) {
		case nil:
			return nil // the expression halted without an error
		case string:
			err = errors.New(v) // the expression halted with a message
		}
	}
	return &Error{err}
}

// toJSONValue converts v to generic JSON values, preserving number precision.
func toJSONValue(v any) (any, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode output: %w", err)
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	var out any
	if err := dec.Decode(&out); err != nil {
		return nil, fmt.Errorf("encode output: %w", err)
	}
	return out, nil
}

func writeResult(w io.Writer, v any, indent string) error {
	if text, ok := v.(string); ok {
		_, err := io.WriteString(w, text+"\n")
		return err
	}
	b, err := gojq.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	if indent != "" {
		var indented bytes.Buffer
		if err := json.Indent(&indented, b, "", indent); err != nil {
			return fmt.Errorf("encode output: %w", err)
		}
		b = indented.Bytes()
	}
	_, err = w.Write(append(b, '\n'))
	return err
}
