package intentionapi_test

import (
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint/intentionapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// exchange is a request and the response of a Consul agent.
type exchange struct {
	request, response string
	// number is the 1-based occurrence of this request.
	number int
}

// readRecordedExchanges reads the exchanges of testdata/consul.txt. Its first lines, up to an empty one, describe the
// format.
func readRecordedExchanges(t *testing.T) (all []exchange) {
	t.Helper()
	text, err := os.ReadFile("testdata/consul.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, body, _ := strings.Cut(string(text), "\n\n")
	seen := map[string]int{}
	for line := range strings.Lines(body) {
		line = strings.TrimSuffix(line, "\n")
		if rest, ok := strings.CutPrefix(line, "  "); ok {
			e := &all[len(all)-1]
			e.response = problems.ReplaceAllString(strings.TrimPrefix(e.response+"\n"+rest, "\n"), "500 ")
			continue
		}
		seen[line]++
		all = append(all, exchange{request: line, number: seen[line]})
	}
	return all
}

// problems matches the number of errors that the recording adds before a list of them.
var problems = regexp.MustCompile(`^500 \d+\n`)

// unrecorded holds the requests that the recording omits, keyed by the next recorded request and its number.
var unrecorded = map[string][]string{
	"GET /c/i#3": {
		`PUT /config {"Kind":"service-intentions","Name":"*","Sources":[{"Name":"web","Action":"deny"},{"Name":"*","Action":"deny"}]}`,
	},
	`PUT /config {"Kind":"service-intentions","Name":"h","Sources":[{"Name":"b","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/"}}]},{"Name":"c","Permissions":[{"Action":"deny","HTTP":{"PathPrefix":"/x"}}]}]}#1`: {
		`PUT /config {"Kind":"service-defaults","Name":"h","Protocol":"http"}`,
	},
	"GET /c/i/check?source=b&destination=free#1": {"DELETE /c/i/exact?source=*&destination=*"},
	"GET /config/service-intentions/db#4":        {"DELETE /config/service-intentions/db"},
}

// differences holds the requests whose response differs from Consul's, with the reason.
var differences = map[string]struct{ reason, response string }{
	"PUT /c/i/exact?source=ns/b&destination=db {\"Action\":\"allow\"}#1": {
		"Consul drops the unknown namespace and writes the intention for another service",
		`400 source "ns/b" is invalid: Namespaces and Partitions are a Consul Enterprise feature`,
	},
}

// ignored matches the fields that the recording omits.
var ignored = regexp.MustCompile(`^(SourceNS|DestinationNS|SourceType|Hash|CreateIndex|ModifyIndex)$`)

// normalizeJSON replaces values that differ between runs, and removes ignored fields.
func normalizeJSON(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			switch {
			case ignored.MatchString(name):
				delete(v, name)
			case name == "ID" || name == "LegacyID":
				v[name] = "<uuid>"
			case regexp.MustCompile(`(At|Time)$`).MatchString(name):
				v[name] = "<time>"
			default:
				v[name] = normalizeJSON(value)
			}
		}
	case []any:
		for i := range v {
			v[i] = normalizeJSON(v[i])
		}
	}
	return v
}

// matchesRecorded compares a response with a recorded one, in which "…" stands for anything.
func matchesRecorded(got, want string) bool {
	if before, after, ok := strings.Cut(want, "…"); ok {
		return strings.HasPrefix(got, before) && strings.HasSuffix(got, after)
	}
	gotStatus, gotBody, _ := strings.Cut(got, " ")
	wantStatus, wantBody, _ := strings.Cut(want, " ")
	var g, w any
	if json.Unmarshal([]byte(gotBody), &g) != nil || json.Unmarshal([]byte(wantBody), &w) != nil {
		return strings.TrimSpace(got) == strings.TrimSpace(want)
	}
	return gotStatus == wantStatus && reflect.DeepEqual(normalizeJSON(g), normalizeJSON(w))
}

// TestResponsesMatchConsul replays the requests that were recorded against a Consul agent.
func TestResponsesMatchConsul(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, intentionapi.Config{DefaultAllow: true})
	id := "" // of the newest intention that has one
	uuid := regexp.MustCompile(`"ID":"([0-9a-f-]{36})"`)
	send := func(request string) string {
		if target, uri, ok := strings.Cut(strings.TrimPrefix(request, "authorize "), " "); ok && strings.HasPrefix(request, "authorize ") {
			uri = strings.ReplaceAll(strings.ReplaceAll(uri, "another trust domain", "other"), "TD.consul", "11111111-2222-3333-4444-555555555555.consul")
			request = `POST /agent/connect/authorize {"Target":"` + target + `","ClientCertURI":"` + uri + `","ClientCertSerial":"09"}`
		}
		request = strings.ReplaceAll(request, "TD.consul", "11111111-2222-3333-4444-555555555555.consul")
		request = strings.Replace(strings.ReplaceAll(request, "<uuid>", id), " /c/i", " /connect/intentions", 1)
		got := s.doRequest(request, "")
		if m := uuid.FindStringSubmatch(got); m != nil && strings.HasPrefix(request, "POST") {
			id = m[1]
		}
		return got
	}
	known := 0
	for _, e := range readRecordedExchanges(t) {
		key := e.request + "#" + string(rune('0'+e.number))
		for _, request := range unrecorded[key] {
			if got := send(request); !strings.HasPrefix(got, "200") {
				t.Fatalf("%s: %s", request, got)
			}
			known++
		}
		want := e.response
		if strings.HasPrefix(e.request, "authorize") {
			want = "200 " + want
		}
		if d, ok := differences[key]; ok {
			want = d.response
			known++
		}
		if got := send(e.request); !matchesRecorded(got, want) {
			t.Errorf("%s (%d)\ngot  %s\nwant %s", e.request, e.number, got, want)
		}
	}
	if want := len(unrecorded) + len(differences); known != want {
		t.Errorf("%d exceptions were used, want %d", known, want)
	}
}
