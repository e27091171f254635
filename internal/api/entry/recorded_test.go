package entry

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// readRecording returns the lines of a file with requests and responses recorded from Consul 1.16.

func readRecording(t testing.TB, name string) []string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
}

// normalizeEntry decodes and validates an entry, and returns its stored form.
func normalizeEntry(body string) (string, error) {
	e, err := Parse([]byte(body))
	if err == nil {
		err = NormalizeAndValidate(e)
	}
	if err != nil {
		return "", err
	}
	stored, err := Encode(e)
	return string(stored), err
}

var statusRegexp = regexp.MustCompile(`"Status":\{.*\}`)

// TestRecordedEntries writes all entries of the recording, and compares what then reads back.
func TestRecordedEntries(t *testing.T) {
	t.Parallel()
	lines := readRecording(t, "entries.txt")
	compared := 0
	for i, line := range lines {
		body, ok := strings.CutPrefix(line, "> ")
		if !ok {
			continue
		}
		want := strings.TrimPrefix(lines[i+1], "< ")
		// Servers compute the status from other entries.
		want = statusRegexp.ReplaceAllString(want, `"Status":{"Conditions":null}}`)
		got, err := normalizeEntry(body)
		if err != nil {
			t.Errorf("%s: %v", body, err)
			continue
		}
		if got != want {
			t.Errorf("%s\n got %s\nwant %s", body, got, want)
		}
		again, err := normalizeEntry(got)
		if err != nil || again != got {
			t.Errorf("an entry changes if it is written back: %v\nbefore %s\n after %s", err, got, again)
		}
		compared++
	}
	if compared < 30 {
		t.Errorf("only %d entries compared", compared)
	}
}

// TestObservedResponses writes further entries, valid and invalid, and compares all responses.
func TestObservedResponses(t *testing.T) {
	t.Parallel()
	lines := readRecording(t, "observed.txt")
	compared := 0
	for i, line := range lines {
		body, ok := strings.CutPrefix(line, "> ")
		if !ok {
			continue
		}
		got, err := normalizeEntry(body)
		if err != nil {
			text := strings.ReplaceAll(strings.TrimRight(err.Error(), "\n"), "\n", `\n`)
			got = fmt.Sprint(failure.KindOf(err).HTTPStatus(), " ", text)
		}
		if want := strings.TrimPrefix(lines[i+1], "< "); got != want {
			t.Errorf("%s\n got %s\nwant %s", body, got, want)
		}
		compared++
	}
	if compared < 500 {
		t.Errorf("only %d answers compared", compared)
	}
}

// recordedError is a recorded request whose response is an error.
type recordedError struct {
	kind, input, want string
	status            int
}

// parseRecordedErrors parses the recording's per-kind sections. The recording's first lines explain the short forms.
func parseRecordedErrors(lines []string) (all []recordedError, passing map[string][]string) {
	kind, input := "", ""
	passing = map[string][]string{}
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		title, isTitle := strings.CutPrefix(line, "## ")
		text, indented := strings.CutPrefix(line, "  ")
		switch {
		case strings.HasPrefix(title, "judged by the graph"):
			return all, passing
		case isTitle:
			kind = title
		case kind == "" || line == "":
		case !indented:
			input = line
		case input == "pass:":
			passing[kind] = append(passing[kind], text)
		default:
			for i+1 < len(lines) && (strings.HasPrefix(lines[i+1], "  \t") || strings.HasSuffix(text, "decoding:")) {
				i++
				text += "\n" + strings.TrimPrefix(lines[i], "  ")
			}
			all = append(all, expandShortForms(recordedError{kind: kind, input: input, want: text}))
		}
	}
	return all, passing
}

// expandShortForms replaces the short forms of a recorded error.
func expandShortForms(r recordedError) recordedError {
	r.status = 500
	if text, ok := strings.CutPrefix(r.want, "decode "); ok {
		r.want = "400 Request decoding failed: " + text
	}
	if code, text, ok := strings.Cut(r.want, " "); ok && len(code) == 3 && code[0] >= '4' && code[0] <= '5' {
		r.status, _ = strconv.Atoi(code)
		r.want = text
	}
	if strings.HasPrefix(r.want, "* ") || strings.Contains(r.want, "failed: * ") {
		r.want = strings.Replace(r.want, "* ", "1 error occurred:\n\t* ", 1)
	}
	return r
}

// buildRequestBody returns the request for an input in short form.
func buildRequestBody(kind, input string) string {
	switch {
	case strings.HasPrefix(kind, "no kind"):
		return input
	case strings.HasPrefix(input, "HTTP "):
		match, destination, _ := strings.Cut(strings.TrimPrefix(input, "HTTP "), " Destination ")
		if destination == "" {
			destination = "null"
		}
		input = `{"Routes":[{"Match":{"HTTP":` + match + `},"Destination":` + destination + `}]}`
	case strings.HasPrefix(input, "permission "):
		input = `{"Sources":[{"Name":"web","Permissions":[` + strings.TrimPrefix(input, "permission ") + `]}]}`
	}
	var members map[string]any
	if json.Unmarshal([]byte(input), &members) != nil {
		return input
	}
	name := map[string]string{KindProxyDefaults: GlobalName, KindExportedServices: ExportedServiceName}[kind]
	if name == "" {
		name = "web"
	}
	if _, ok := members["Name"]; !ok && kind != KindMesh && (input != "{}" || kind != KindServiceDefaults) {
		members["Name"] = name
	}
	members["Kind"] = kind
	text, _ := json.Marshal(members)
	return string(text)
}

// TestRecordedErrors writes all rejected entries of the recording and compares the errors.
func TestRecordedErrors(t *testing.T) {
	t.Parallel()
	all, _ := parseRecordedErrors(readRecording(t, "errors.txt"))
	compared := 0
	for _, r := range all {
		_, err := normalizeEntry(buildRequestBody(r.kind, r.input))
		if reason, ok := knownDifferences[r.kind+" "+r.input]; ok {
			if err != nil && err.Error() == r.want {
				t.Errorf("%s %s is listed as different (%s), but fails as recorded", r.kind, r.input, reason)
			}
			continue
		}
		if err == nil {
			t.Errorf("%s %s passes, want %q", r.kind, r.input, r.want)
			continue
		}
		got := strings.ReplaceAll(strings.TrimRight(err.Error(), "\n"), "\n\n", "\n")
		if got != r.want || failure.KindOf(err).HTTPStatus() != r.status {
			t.Errorf("%s %s\n%s", r.kind, r.input, cmp.Diff(r.want, got))
		}
		compared++
	}
	if compared < 100 {
		t.Errorf("only %d errors compared", compared)
	}
}

// knownDifferences contains the recorded errors that this package does not return, with the reason.
var knownDifferences = map[string]string{
	`service-defaults {"Nope":null}`:                  "newer clients send unknown keys as null",
	`service-defaults {"MutualTLSMode":"permissive"}`: "depends on another entry",
	`service-intentions {"Sources":[{"Name":"web","Action":"allow"}],"JWT":{"Providers":[{"Name":"okta"}]}}`: "depends on another entry",
	`service-resolver {"Subsets":{"v1":{"Filter":"bogus =="}}}`:                                              "package configentryapi checks expressions",
	`terminating-gateway {"Name":"gw"}`:                                                                      "depends on another entry",
	`mesh {"HTTP":{"Incoming":{"RequestNormalization":{}}}}`:                                                 "a key of newer versions",
	`mesh {"ValidateClusters":true}`:                                                                         "a key of newer versions",
	`jwt-provider {"JSONWebKeySet":{"Remote":{"URI":"bad uri"}}}`:                                            "package formats checks URLs",
	`no kind, unknown kind, no JSON {"Kind":"file-system-certificate","Name":"s"}`:                           "a kind of newer versions",
}

// TestRecordedPasses writes the entries of the recording that pass though an error might be expected.
func TestRecordedPasses(t *testing.T) {
	t.Parallel()
	_, all := parseRecordedErrors(readRecording(t, "errors.txt"))
	for kind, lines := range all {
		for _, line := range lines {
			input, ok := passingBodies[kind+" "+line]
			if !ok {
				t.Errorf("%s: no body for %q", kind, line)
				continue
			}
			delete(passingBodies, kind+" "+line)
			for one := range strings.SplitSeq(input, "\n") {
				entryBody, rejected := strings.CutPrefix(one, "refused ")
				if _, err := normalizeEntry(buildRequestBody(kind, entryBody)); (err != nil) != rejected {
					t.Errorf("%s: %s: error is %v", kind, line, err)
				}
			}
		}
	}
	for rest := range passingBodies {
		t.Errorf("%q is not in the recording", rest)
	}
}

// passingBodies contains the bodies for the lines that the recording describes. The prefix "refused" marks those that
// this package rejects, with the reason in a comment.
var passingBodies = map[string]string{
	`service-defaults "Protocol":"bogus" (kept; "HTTP" becomes "http")`:                                               `{"Protocol":"bogus"}`,
	`service-defaults "Protocol":7 (becomes "7")`:                                                                     `{"Protocol":7}`,
	`service-defaults "Mode":"bogus"`:                                                                                 `{"Mode":"bogus"}`,
	`service-defaults "MeshGateway":{"Mode":"bogus"}`:                                                                 `{"MeshGateway":{"Mode":"bogus"}}`,
	`service-defaults "MaxInboundConnections":-1`:                                                                     `{"MaxInboundConnections":-1}`,
	`service-defaults "LocalConnectTimeoutMs":-1`:                                                                     `{"LocalConnectTimeoutMs":-1}`,
	`service-defaults "Expose":{"Paths":[{"Path":"health","LocalPathPort":0,"ListenerPort":70000,"Protocol":"tcp"}]}`: `{"Expose":{"Paths":[{"Path":"health","LocalPathPort":0,"ListenerPort":70000,"Protocol":"tcp"}]}}`,
	`service-defaults "Destination":{"Addresses":["a b"],"Port":443}`:                                                 `{"Destination":{"Addresses":["a b"],"Port":443}}`,
	`service-defaults "Name":"bad name!"`:                                                                             `{"Name":"bad name!"}`,
	`service-defaults "PROTOCOL":"grpc" (any case of a key)`:                                                          `{"PROTOCOL":"grpc"}`,
	`service-defaults "Hash":123,"CreateIndex":1 (ignored: what was read can be written back)`:                        `{"Hash":18446744073709551615,"CreateIndex":1}`,
	`service-defaults "Meta":null and other known keys with null`:                                                     `{"Meta":null,"UpstreamConfig":null,"EnvoyExtensions":null}`,

	`proxy-defaults no Name (becomes "global")`: `{"Name":""}`,
	`proxy-defaults "Mode":"bogus"`:             `{"Mode":"bogus"}`,
	`proxy-defaults "Config":{"protocol":7}`:    `{"Config":{"protocol":7}}`,
	`proxy-defaults "FailoverPolicy":{"Mode":"order-by-locality","Regions":["a"]} (though a resolver may not have a policy)`: `{"FailoverPolicy":{"Mode":"order-by-locality","Regions":["a"]}}`,

	`service-router no Routes`:                    `{}`,
	`service-router "Routes":[{}]`:                `{"Routes":[{}]}`,
	`service-router "Match":{"HTTP":{}}`:          `HTTP {}`,
	`service-router "PathRegex":"["`:              `HTTP {"PathRegex":"["}`,
	`service-router "RequestTimeout":"-3s"`:       `HTTP {} Destination {"RequestTimeout":"-3s"}`,
	`service-router "NumRetries":-3`:              `refused HTTP {} Destination {"NumRetries":-3}`, // Consul stores 4294967293
	`service-router PathExact with PrefixRewrite`: `HTTP {"PathExact":"/a"} Destination {"PrefixRewrite":"/"}`,
	`service-router "Name":"*"`:                   `{"Name":"*"}`,

	`service-splitter "Weight":"50" (a string)`:                                 `{"Splits":[{"Weight":"50"},{"Weight":"50","Service":"b"}]}`,
	`service-splitter weights 150 and -50`:                                      `{"Splits":[{"Weight":150},{"Weight":-50,"Service":"b"}]}`,
	`service-splitter weights 33.333 and 66.667 (read back as 33.33 and 66.67)`: `{"Splits":[{"Weight":33.333},{"Weight":66.667,"Service":"b"}]}`,
	`service-splitter weights 0.001 and 99.999`:                                 `{"Splits":[{"Weight":0.001},{"Weight":99.999,"Service":"b"}]}`,

	`service-resolver "Name":"*"`:                                                                 `{"Name":"*"}`,
	`service-resolver "ConnectTimeout":5000000000 (read back as "5s")`:                            `{"ConnectTimeout":5000000000}`,
	`service-resolver "Redirect":{"Service":<itself>}`:                                            `{"Redirect":{"Service":"web"}}`,
	`service-resolver "Redirect" with other fields beside it`:                                     `{"Redirect":{"Service":"b"},"ConnectTimeout":"5s","Subsets":{"v1":{}}}`,
	`service-resolver "Failover":{"*":{"Service":<itself>}}`:                                      `{"Failover":{"*":{"Service":"web"}}}`,
	`service-resolver "Failover":{"*":{"Targets":[{}]}}`:                                          `{"Failover":{"*":{"Targets":[{}]}}}`,
	`service-resolver a filter on a field that does not exist`:                                    `{"Subsets":{"v1":{"Filter":"Nope == 1"}}}`,
	`service-resolver failover of a subset that nothing selects, to a subset that does not exist`: `{"Subsets":{"v1":{}},"Failover":{"v1":{"Service":"b","ServiceSubset":"v9"}}}`,

	// The words in parentheses are a note of the recording. Consul 1.21 knows Contains and IgnoreCase.
	`service-intentions (texts for a bad match are those of service-router with Sources[i].Permissions[j].HTTP in place of Route[i]; Contains and IgnoreCase are unknown keys here)`: `permission {"Action":"allow","HTTP":{"Header":[{"Name":"x","Contains":"y","IgnoreCase":true}]}}`,
	`service-intentions "Precedence":3,"Type":"" on a source (computed anew)`:                                                                                                        `{"Sources":[{"Name":"web","Action":"allow","Precedence":3,"Type":""}]}`,
	`service-intentions "LegacyID":"x" on a source`:                                                                                                                                  `{"Sources":[{"Name":"web","Action":"allow","LegacyID":"x"}]}`,
	`service-intentions "Peer":"p1" of an unknown peer`:                                                                                                                              `{"Sources":[{"Name":"web","Action":"allow","Peer":"p1"}]}`,
	`service-intentions Source "*" with Permissions`:                                                                                                                                 `{"Sources":[{"Name":"*","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/"}}]}]}`,

	`ingress-gateway no Listeners`:                      `{}`,
	`ingress-gateway "Hosts":["*"] without TLS`:         `{"Listeners":[{"Port":8080,"Protocol":"http","Services":[{"Name":"web","Hosts":["*"]}]}]}`,
	`ingress-gateway "TLS":{"SDS":{"ClusterName":"c"}}`: `{"TLS":{"SDS":{"ClusterName":"c"}}}`,

	`terminating-gateway no Services`:               `{}`,
	`terminating-gateway "Name":"*" among Services`: `{"Services":[{"Name":"a"},{"Name":"*"}]}`,

	`exported-services a consumer {}`:                               `{"Services":[{"Name":"web","Consumers":[{}]}]}`,
	`exported-services "Partition":"x" as consumer`:                 `{"Services":[{"Name":"web","Consumers":[{"Partition":"x"}]}]}`,
	`exported-services no Services`:                                 `{}`,
	`exported-services "peer_name" and "peer" in snake_case bodies`: `{"services":[{"name":"web","consumers":[{"peer_name":"a"},{"peer":"b"}]}]}`,
}
