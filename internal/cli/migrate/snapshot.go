package migrate

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// Snapshot is a decoded Consul snapshot. It responds to requests as an agent of that cluster would, as far as a
// Migration needs. It is safe for concurrent use.
//
// Consul's documentation names the line types but not their fields. They are read both in the HTTP API's form and in
// that of Consul 1.16 snapshots. An object with a value in an unknown field is omitted, because its copy would be
// incomplete.
type Snapshot struct {
	keys []storedKey
	// responses holds the bodies of all other responses by path. Binding rules are keyed by the list path and the auth
	// method.
	responses map[string]any
	omitted   []manifest.Omitted
	unknown   map[string]int // numbers of objects by type
}

// storedKey is a key in a snapshot and in responses. Large clusters have millions of them, so it has no other members.
type storedKey struct {
	Key   string
	Value []byte
	Flags uint64
}

// recomputedTypes are the types of objects that each cluster computes itself, or whose owners create them again.
var recomputedTypes = []string{
	"SnapshotHeader", "Index", "Autopilot", "Session", "CoordinateBatchUpdate", "Tombstone", "FederationState", "ChunkingState",
	"SystemMetadata", "ServiceVirtualIP", "FreeVirtualIP", "ConnectCA", "ConnectCAConfig", "ConnectCAProviderState",
}

// ReadSnapshot reads the output of "consul snapshot decode". It keeps the keys in memory, and the other objects that
// are copied.
func ReadSnapshot(from io.Reader) (*Snapshot, error) {
	in := bufio.NewReaderSize(from, 1<<16)
	if begin, _ := in.Peek(2); string(begin) == "\x1f\x8b" { // a short input is reported below
		return nil, errors.New(`the snapshot must be decoded first; use the output of "consul snapshot decode FILE"`)
	}
	r := newSnapshotReader()
	lines := json.NewDecoder(in)
	for n := 1; ; n++ {
		var line struct {
			Type string
			Data json.RawMessage
		}
		err := lines.Decode(&line)
		switch {
		case errors.Is(err, io.EOF) && n == 1:
			return nil, errors.New(`the input is empty; use the output of "consul snapshot decode FILE" (Consul 1.19 or later)`)
		case errors.Is(err, io.EOF):
			return r.buildSnapshot(), nil
		case errors.Is(err, io.ErrUnexpectedEOF):
			return nil, fmt.Errorf("the input is truncated at object %d; decode the snapshot again", n)
		case err == nil && (line.Type == "" || len(line.Data) == 0):
			err = errors.New("missing Type or Data")
		}
		if err != nil {
			return nil, fmt.Errorf("cannot parse object %d: %w; use the output of `consul snapshot decode` (Consul 1.19 or later)", n, err)
		}
		r.addObject(n, line.Type, line.Data)
	}
}

// UnknownTypes returns the types of the objects that were left out, each with their number.
//
// Objects that each cluster computes itself, such as sessions and coordinates, are not among them.
func (s *Snapshot) UnknownTypes() []string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(s.unknown)) {
		all = append(all, fmt.Sprintf("%d of type %s", s.unknown[name], name))
	}
	return all
}

// Do implements manifest.Agent.
func (s *Snapshot) Do(_ context.Context, method, path string, query url.Values, _ []byte) (*http.Response, error) {
	if method != http.MethodGet {
		return nil, fmt.Errorf("%s %s: snapshots are read-only", method, path)
	}
	if path == "/v1/kv/" {
		return newResponse(http.StatusOK, &keyListReader{remaining: s.keys}), nil
	}
	if method := query.Get("authmethod"); method != "" {
		path += "?" + method
	}
	out, exists := s.responses[path]
	if !exists {
		return newResponse(http.StatusNotFound, strings.NewReader("")), nil
	}
	text, err := json.Marshal(out)
	if err != nil {
		return nil, fmt.Errorf("encode %s from the snapshot: %w", path, err)
	}
	return newResponse(http.StatusOK, bytes.NewReader(text)), nil
}

func newResponse(status int, body io.Reader) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(body)}
}

// keyListReader streams the keys as a JSON array. It encodes them one by one to save memory.
type keyListReader struct {
	remaining []storedKey
	text      []byte // encoded and not yet read
	started   bool
	done      bool
}

// Read implements io.Reader.
func (l *keyListReader) Read(p []byte) (int, error) {
	if len(l.text) == 0 {
		switch {
		case l.done:
			return 0, io.EOF
		case len(l.remaining) == 0:
			l.text, l.done = []byte("]"), true
			if !l.started {
				l.text = []byte("[]")
			}
		default:
			text, err := json.Marshal(l.remaining[0])
			if err != nil {
				return 0, fmt.Errorf("encode key %s: %w", l.remaining[0].Key, err)
			}
			separator := byte(',')
			if !l.started {
				separator = '['
			}
			l.text, l.remaining, l.started = append([]byte{separator}, text...), l.remaining[1:], true
		}
	}
	n := copy(p, l.text)
	l.text = l.text[n:]
	return n, nil
}

// omittedSnapshotObjects returns the objects of a kind that a snapshot contains but omits from its responses, or nil if
// a is not a snapshot. The kind "" means all kinds except KV keys.
func omittedSnapshotObjects(a manifest.Agent, kind string) (found []manifest.Omitted) {
	if c, ok := a.(unfilteredAgent); ok {
		a = c.Agent
	}
	s, ok := a.(*Snapshot)
	if !ok {
		return nil
	}
	for _, o := range s.omitted {
		if (o.Kind == manifest.KindKey) == (kind == manifest.KindKey) {
			found = append(found, o)
		}
	}
	return found
}
