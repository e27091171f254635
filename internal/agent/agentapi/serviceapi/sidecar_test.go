package serviceapi_test

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// recordedExchange is a request to a Consul agent with its response.
type recordedExchange struct {
	method, path, body string
	status             int
	response           string
}

// readRecorded reads the pairs of testdata/mesh-sidecars.txt up to the first one of another route.
func readRecorded(t *testing.T) (pairs []recordedExchange) {
	t.Helper()
	text, err := os.ReadFile("testdata/mesh-sidecars.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, text2, _ := strings.Cut(string(text), "\n\n")
	for line := range strings.Lines(text2) {
		resp, isResponse := strings.CutPrefix(line, "  ")
		switch {
		case strings.HasPrefix(line, "PUT /config"):
			return pairs // the tests of the central settings continue here
		case !isResponse && strings.HasPrefix(line, "GET "):
			pairs = append(pairs, recordedExchange{method: "GET", path: "/v1" + strings.TrimSpace(line[4:])})
		case !isResponse:
			pairs = append(pairs, recordedExchange{method: "PUT", path: "/v1/agent/service/register", body: line})
		default:
			last := &pairs[len(pairs)-1]
			if last.status == 0 {
				if _, err := fmt.Sscan(resp, &last.status); err != nil {
					t.Fatalf("%q: %v", line, err)
				}
				resp = strings.TrimPrefix(resp[3:], " ")
			}
			last.response += resp
		}
	}
	return pairs
}

// containsJSON reports whether got has all members of want, which lists the members that the recording
// shows.
func containsJSON(got, want any) bool {
	if list, isList := want.([]any); isList {
		in, isList := got.([]any)
		return isList && slices.EqualFunc(in, list, containsJSON)
	}
	members, isObject := want.(map[string]any)
	if !isObject {
		return reflect.DeepEqual(got, want)
	}
	in, isObject := got.(map[string]any)
	for name, value := range members {
		isObject = isObject && containsJSON(in[name], value)
	}
	return isObject
}

// TestRecordedSidecars replays the requests of a recording in order and compares the responses.
func TestRecordedSidecars(t *testing.T) {
	f := newFixture(t)
	f.buildMux(t)
	for _, r := range readRecorded(t) {
		w := f.do(r.method, r.path, r.body)
		if w.Code != r.status {
			t.Errorf("%s %s%s: got %d %q, want %d %s", r.method, r.path, r.body, w.Code, w.Body, r.status, r.response)
			continue
		}
		if r.method == "PUT" {
			want := strings.Replace(strings.TrimSpace(r.response), "… *", "Validation failed: 1 error occurred:\n\t*", 1)
			if got := strings.TrimSpace(w.Body.String()); got != want {
				t.Errorf("%s: got %q, want %q", r.body, got, want)
			}
			continue
		}
		var got, want any
		if err := json.Unmarshal([]byte(strings.ReplaceAll(r.response, ",…", "")), &want); err != nil {
			t.Fatalf("%s: %v", r.response, err)
		}
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || !containsJSON(got, want) {
			t.Errorf("%s: got %s, %v, want %s", r.path, w.Body, err, r.response)
		}
	}
}

// TestRecordedErrorMessages sends requests that violate the rules whose messages are listed at the end of the
// recording.
func TestRecordedErrorMessages(t *testing.T) {
	recording, err := os.ReadFile("testdata/mesh-sidecars.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, list, _ := strings.Cut(string(recording), "More texts of the same form:\n")
	list, _, _ = strings.Cut(list, "\n\n")
	proxies := []string{
		`"DestinationServiceName":"*"`,
		`"DestinationServiceName":"w","Upstreams":[{"LocalBindPort":1}]`,
		`"DestinationServiceName":"w","Upstreams":[{"DestinationName":"*","LocalBindPort":1}]`,
		`"DestinationServiceName":"w","Upstreams":[{"DestinationName":"a","LocalBindPort":1},{"DestinationName":"b","LocalBindPort":1}]`,
		`"DestinationServiceName":"w","Upstreams":[{"DestinationName":"a","DestinationType":"x","LocalBindPort":1}]`,
	}
	f := newFixture(t)
	f.buildMux(t)
	texts := strings.Split(list, "\n")
	if len(texts) != len(proxies) {
		t.Fatalf("the recording has %d texts, want %d", len(texts), len(proxies))
	}
	for i, text := range texts {
		want := "Validation failed: 1 error occurred:\n\t* " + strings.TrimSpace(text) + "\n\n"
		w := f.do("PUT", "/v1/agent/service/register", `{"Kind":"connect-proxy","Name":"p","Port":1,"Proxy":{`+proxies[i]+`}}`)
		if w.Code != 400 || w.Body.String() != want {
			t.Errorf("%s: got %d %q, want %q", proxies[i], w.Code, w.Body, want)
		}
	}
}
