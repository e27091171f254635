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

// keyKind is the Kind of KV keys. Locked and expiring keys are omitted, because an application maintains them.
type keyKind struct {
	prefix string // the prefix of the keys to list
}

func (keyKind) Kind() string { return KindKey }
func (keyKind) Spec() any    { return Key{} }

func (keyKind) Canonicalize(name string, spec json.RawMessage) (json.RawMessage, error) {
	var k Key
	if err := decodeStrict(spec, &k); err != nil {
		return nil, err
	}
	switch {
	case !isWritableKeyName(name):
		return nil, errors.New("a key name must not be empty, start with a slash or contain unprintable characters")
	case k.Value != "" && len(k.Base64) > 0:
		return nil, errors.New("Value and Base64 are mutually exclusive; use Base64 only for binary values") //nolint:staticcheck // field names
	}
	return encodeKVSpec(append([]byte(k.Value), k.Base64...), k.Flags), nil
}

// isWritableKeyName reports whether clients can write the key, whose name is part of the URL.
func isWritableKeyName(name string) bool {
	return name != "" && name[0] != '/' && !strings.ContainsFunc(name, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) })
}

// encodeKVSpec returns the canonical form of a key.
func encodeKVSpec(value []byte, flags uint64) json.RawMessage {
	k := Key{Flags: flags}
	if isText(value) {
		k.Value = string(value)
	} else {
		k.Base64 = value
	}
	return encodeCanonical(k)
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

func (k keyJSON) toDocument() Document {
	return Document{Kind: KindKey, Name: k.Key, Spec: encodeKVSpec(k.Value, k.Flags), Index: k.ModifyIndex}
}

func (k keyKind) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	var all []keyJSON
	err = sendJSON(ctx, a, http.MethodGet, "/v1/kv/"+k.prefix, url.Values{"recurse": {""}}, nil, &all)
	if isNotFound(err) {
		return nil, nil, nil
	}
	for _, key := range all {
		reason := ""
		switch {
		case key.Session != "":
			reason = "it is locked by a session"
		case key.Expires != 0:
			reason = "it has a TTL"
		case !isWritableKeyName(key.Key):
			reason = "a key with this name can be written only in a transaction"
		}
		if reason == "" {
			found = append(found, key.toDocument())
		} else {
			omitted = append(omitted, Omitted{KindKey, key.Key, reason})
		}
	}
	return found, omitted, err
}

func (keyKind) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	return mapConcurrently(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		if NeedsTransaction(name) {
			return readKeyInTxn(ctx, a, name)
		}
		var found []keyJSON
		if ok, err := getJSONIfExists(ctx, a, "/v1/kv/"+name, &found); !ok || len(found) == 0 {
			return nil, err
		}
		d := found[0].toDocument()
		return &d, nil
	})
}

func (keyKind) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	var k Key
	if err := json.Unmarshal(want.Spec, &k); err != nil {
		return fmt.Errorf("decode the spec of %s: %w", want.Title(), err)
	}
	value := append([]byte(k.Value), k.Base64...)
	if NeedsTransaction(want.Name) {
		return changeKeyInTxn(ctx, a, "cas", map[string]any{"Value": value, "Flags": k.Flags}, want, have)
	}
	query := casQueryParams(have)
	query.Set("flags", strconv.FormatUint(k.Flags, 10))
	return sendCASRequest(ctx, a, http.MethodPut, "/v1/kv/"+want.Name, query, value, want)
}

func (keyKind) Delete(ctx context.Context, a Agent, have Document) error {
	if NeedsTransaction(have.Name) {
		return changeKeyInTxn(ctx, a, "delete-cas", map[string]any{}, have, &have)
	}
	return sendCASRequest(ctx, a, http.MethodDelete, "/v1/kv/"+have.Name, casQueryParams(&have), nil, have)
}

// NeedsTransaction reports whether a key can be read and written only in a transaction. Consul agents clean request
// paths that contain ".." or empty elements, and so respond with another key. Clients reject unprintable characters.
func NeedsTransaction(name string) bool {
	return path.Clean("/"+name) != "/"+strings.TrimSuffix(name, "/") || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
}

const pathTransaction = "/v1/txn"

func newSingleOpKVTxn(verb, name string, members map[string]any) any {
	members["Verb"], members["Key"] = verb, name
	return []any{map[string]any{"KV": members}}
}

// readKeyInTxn reads a key in a transaction. It returns nil if the key does not exist.
func readKeyInTxn(ctx context.Context, a Agent, name string) (*Document, error) {
	var found struct{ Results []struct{ KV keyJSON } }
	// The verb get would fail for a missing key.
	if err := sendJSON(ctx, a, http.MethodPut, pathTransaction, nil, newSingleOpKVTxn("get-tree", name, map[string]any{}), &found); err != nil {
		return nil, err
	}
	for _, r := range found.Results {
		if r.KV.Key == name {
			d := r.KV.toDocument()
			return &d, nil
		}
	}
	return nil, nil
}

// changeKeyInTxn writes or deletes a key in a transaction, if it still matches have.
func changeKeyInTxn(ctx context.Context, a Agent, verb string, members map[string]any, d Document, have *Document) error {
	if have != nil {
		members["Index"] = have.Index
	}
	return convertCASError(sendJSON(ctx, a, http.MethodPut, pathTransaction, nil, newSingleOpKVTxn(verb, d.Name, members), nil), d)
}
