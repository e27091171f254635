package manifest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Key is the spec of a key.
type Key struct {
	// Value is the value, if it is text.
	Value string
	// Base64 is the value in base64, if it is not text.
	Base64 []byte
	// Flags is a number that clients attach to a key. Agents do not interpret it.
	Flags uint64
}

// keys is the Kind of keys. Keys that are locked or expire are omitted: a program maintains them.
type keys struct {
	below string // the prefix of the keys to list
}

func (keys) Kind() string { return KindKey }
func (keys) Spec() any    { return Key{} }

func (keys) Check(name string, spec json.RawMessage) (json.RawMessage, error) {
	var k Key
	if err := strict(spec, &k); err != nil {
		return nil, err
	}
	switch {
	case !writable(name):
		return nil, errors.New("the name of a key must not be empty, begin with a slash or contain unprintable characters")
	case k.Value != "" && len(k.Base64) > 0:
		return nil, errors.New("Value and Base64 exclude each other: use Base64 only for a value that is not text")
	}
	return keySpec(append([]byte(k.Value), k.Base64...), k.Flags), nil
}

// writable reports whether clients can write a key, whose name is a part of the address.
func writable(name string) bool {
	return name != "" && name[0] != '/' && !strings.ContainsFunc(name, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) })
}

// keySpec returns the canonical form of a key.
func keySpec(value []byte, flags uint64) json.RawMessage {
	k := Key{Flags: flags}
	if isText(value) {
		k.Value = string(value)
	} else {
		k.Base64 = value
	}
	return encode(k)
}

// isText reports whether a value is UTF-8 that files can contain without escapes.
func isText(value []byte) bool {
	return utf8.Valid(value) && !bytes.ContainsFunc(value, func(r rune) bool {
		return r != '\n' && r != '\t' && (unicode.IsControl(r) || r == '\ufeff')
	})
}

// keyJSON is a key in responses.
type keyJSON struct {
	Key         string
	Value       []byte
	Flags       uint64
	Session     string
	Expires     int64
	ModifyIndex uint64
}

func (k keyJSON) document() Document {
	return Document{Kind: KindKey, Name: k.Key, Spec: keySpec(k.Value, k.Flags), Index: k.ModifyIndex}
}

func (k keys) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	var all []keyJSON
	err = call(ctx, a, http.MethodGet, "/v1/kv/"+k.below, url.Values{"recurse": {""}}, nil, &all)
	if isNotFound(err) {
		return nil, nil, nil
	}
	for _, key := range all {
		reason := ""
		switch {
		case key.Session != "":
			reason = "a session holds it as a lock"
		case key.Expires != 0:
			reason = "it expires"
		case !writable(key.Key):
			reason = "clients cannot write a key with this name one by one"
		}
		if reason == "" {
			found = append(found, key.document())
		} else {
			omitted = append(omitted, Omitted{KindKey, key.Key, reason})
		}
	}
	return found, omitted, err
}

func (keys) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	return each(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		if NeedsTransaction(name) {
			return readPath(ctx, a, name)
		}
		var found []keyJSON
		if ok, err := get(ctx, a, "/v1/kv/"+name, &found); !ok || len(found) == 0 {
			return nil, err
		}
		d := found[0].document()
		return &d, nil
	})
}

func (keys) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	var k Key
	if err := json.Unmarshal(want.Spec, &k); err != nil {
		return fmt.Errorf("decode the spec of %s: %w", want.Title(), err)
	}
	value := append([]byte(k.Value), k.Base64...)
	if NeedsTransaction(want.Name) {
		return changePath(ctx, a, "cas", map[string]any{"Value": value, "Flags": k.Flags}, want, have)
	}
	query := ifIndex(have)
	query.Set("flags", strconv.FormatUint(k.Flags, 10))
	return checkAndSet(ctx, a, http.MethodPut, "/v1/kv/"+want.Name, query, value, want)
}

func (keys) Delete(ctx context.Context, a Agent, have Document) error {
	if NeedsTransaction(have.Name) {
		return changePath(ctx, a, "delete-cas", map[string]any{}, have, &have)
	}
	return checkAndSet(ctx, a, http.MethodDelete, "/v1/kv/"+have.Name, ifIndex(&have), nil, have)
}

// NeedsTransaction reports whether only transactions can read and write a key. Agents of Consul shorten the path of a request
// whose name contains elements such as "..", or empty ones, and respond with another key. Clients refuse unprintable characters.
func NeedsTransaction(name string) bool {
	return path.Clean("/"+name) != "/"+strings.TrimSuffix(name, "/") || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
}

const pathTransaction = "/v1/txn"

func keyOperation(verb, name string, members map[string]any) any {
	members["Verb"], members["Key"] = verb, name
	return []any{map[string]any{"KV": members}}
}

// readPath reads a key by a transaction. It returns nil if there is none.
func readPath(ctx context.Context, a Agent, name string) (*Document, error) {
	var found struct{ Results []struct{ KV keyJSON } }
	// The verb get would fail for a missing key.
	if err := call(ctx, a, http.MethodPut, pathTransaction, nil, keyOperation("get-tree", name, map[string]any{}), &found); err != nil {
		return nil, err
	}
	for _, r := range found.Results {
		if r.KV.Key == name {
			d := r.KV.document()
			return &d, nil
		}
	}
	return nil, nil
}

// changePath writes or deletes a key by a transaction, if it is still as have describes it.
func changePath(ctx context.Context, a Agent, verb string, members map[string]any, d Document, have *Document) error {
	if have != nil {
		members["Index"] = have.Index
	}
	return changed(call(ctx, a, http.MethodPut, pathTransaction, nil, keyOperation(verb, d.Name, members), nil), d)
}
