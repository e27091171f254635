package proxydefaults

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Restricted describes the settings for which permission to write the service is not enough.
type Restricted struct {
	// EscapeHatch is true if a setting contains raw Envoy configuration, such as envoy_bootstrap_json_tpl. That can run
	// code and read files on the proxy's host, so it needs mesh:write.
	EscapeHatch bool
	// Unenforced is the error for a protection that no proxy applies, or nil.
	Unenforced error
}

// FindRestricted inspects the JSON of a proxy or a configuration entry. Settings that have the same value in one of the
// approved documents are not reported. Invalid JSON counts as an escape hatch.
func FindRestricted(document []byte, approved ...[]byte) (r Restricted) {
	if len(document) == 0 {
		return r
	}
	found, err := collectRestrictedSettings(document)
	if err != nil {
		return Restricted{EscapeHatch: true}
	}
	for _, other := range approved {
		known, _ := collectRestrictedSettings(other) // an invalid document approves nothing
		for s := range known {
			delete(found, s)
		}
	}
	for s := range found {
		r.EscapeHatch = r.EscapeHatch || s.name != keyExtensions
	}
	for _, x := range requiredEnvoyExtensions(document) {
		if _, isNew := found[setting{keyExtensions, x.Name}]; isNew {
			r.Unenforced = entry.CheckExtensionsEnforced([]entry.EnvoyExtension{x})
			break
		}
	}
	return r
}

// InheritedDocuments returns the JSON of the entries that Merge copies settings from, as approved documents for
// FindRestricted. Agents register the merged settings in the catalog with the token of the service.
//
// It omits the parts of service-defaults that accept arbitrary keys without mesh:write, such as Meta and extension
// arguments. Otherwise, a service could approve its own escape hatches.
func InheritedDocuments(service string, source Source) (documents [][]byte) {
	d := defaultsFor(service, source)
	guarded := &entry.ServiceDefaults{UpstreamConfig: d.service.UpstreamConfig}
	for _, x := range d.service.EnvoyExtensions {
		guarded.EnvoyExtensions = append(guarded.EnvoyExtensions, entry.EnvoyExtension{Name: x.Name, Required: x.Required})
	}
	for _, e := range []entry.Entry{d.proxy, guarded} {
		if text, err := entry.Encode(e); err == nil {
			documents = append(documents, text)
		}
	}
	return documents
}

// setting is an escape hatch with its normalized name, or keyExtensions with the name of a required extension.
type setting struct{ name, value string }

const keyExtensions = "envoyextensions"

func collectRestrictedSettings(document []byte) (map[setting]struct{}, error) {
	found := map[setting]struct{}{}
	if err := scanEscapeHatches(document, found); err != nil {
		return nil, err
	}
	for _, x := range requiredEnvoyExtensions(document) {
		found[setting{keyExtensions, x.Name}] = struct{}{}
	}
	return found, nil
}

func requiredEnvoyExtensions(document []byte) []entry.EnvoyExtension {
	var p struct{ EnvoyExtensions []entry.EnvoyExtension }
	_ = json.Unmarshal(document, &p) // values of other types are skipped, and proxies cannot use them either
	return slices.DeleteFunc(p.EnvoyExtensions, func(x entry.EnvoyExtension) bool { return !x.Required })
}

// scanEscapeHatches adds the escape hatches at any depth to found. It reads tokens instead of decoding the document,
// because decoders disagree about duplicate keys and about keys that differ only in case.
func scanEscapeHatches(document []byte, found map[setting]struct{}) error {
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	var (
		inObject []bool // for each open object or array
		key      string // of the next value
		wantKey  bool
	)
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) && len(inObject) == 0 {
			return nil
		}
		if err != nil {
			return err
		}
		text, isText := token.(string)
		if wantKey && isText {
			key, wantKey = normalizeKey(text), false
			continue
		}
		if isEscapeHatch(key) && token != nil && token != "" {
			found[setting{key, text}] = struct{}{}
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			inObject = append(inObject, token == json.Delim('{'))
		case json.Delim('}'), json.Delim(']'):
			inObject = inObject[:len(inObject)-1]
		}
		key, wantKey = "", len(inObject) > 0 && inObject[len(inObject)-1]
	}
}

// normalizeKey maps all spellings that proxies accept to one. The conversion to upper case covers letters such as
// U+017F, which strings.EqualFold treats as "s".
func normalizeKey(key string) string {
	return strings.ToLower(strings.ToUpper(strings.ReplaceAll(key, "_", "")))
}

func isEscapeHatch(key string) bool {
	return strings.HasPrefix(key, "envoy") && (strings.HasSuffix(key, "json") || strings.HasSuffix(key, "jsontpl"))
}
