package intentionapi_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint/intentionapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// expectResponseParts sends requests in order, and checks that each response contains the text after the request.
func (s *testServer) expectResponseParts(exchanges [][2]string) {
	s.t.Helper()
	for _, e := range exchanges {
		if got := s.doRequest(e[0], ""); !strings.Contains(got, e[1]) {
			s.t.Errorf("%.200s\ngot  %s\nwant %s", e[0], got, e[1])
		}
	}
}

func TestQualifiedNames(t *testing.T) {
	const exact = " /connect/intentions/exact?destination=db&source="
	newServer(t, authz.Open{}, intentionapi.Config{}).expectResponseParts([][2]string{
		{`PUT /config {"Kind":"service-intentions","Name":"db","Sources":[{"Name":"a","Peer":"p","Action":"deny"}]}`, "200"},
		{"PUT" + exact + `DEFAULT/z {"Action":"allow","SourceNS":"x"}`, "200 true"},
		{"PUT" + exact + `*/* {"Action":"deny"}`, "200 true"},
		{"PUT" + exact + `x/default/z {"Action":"deny"}`, "400"},
		{"PUT" + exact + `peer:p/a {"Action":"allow"}`, "cannot specify a peer here"},
		{"GET" + exact + "peer:p/default/a", `"SourcePeer":"p"`},
		{"GET" + exact + "a", "404"},
		{"GET" + exact + "/z", `"Action":"allow"`},
		{"GET" + exact + "x/z", `500 Invalid SourceNS "x"`},
		{"GET" + exact + "peer:p", "need to specify the service name as well"},
		{"GET" + exact, "SourceName is missing"},
		{"DELETE" + exact + "z&source=a", "500 required query parameter 'source' not set"},
		{"GET /connect/intentions/check?source=&destination=db", `200 {"Allowed":false}`},
		{"GET /connect/intentions/match?by=source&name=x/default/z", `500 Invalid match entry partition "x"`},
		{"GET /connect/intentions", `200 [{"SourceNS":"default","SourceName":"z"`}, // local sources come first
	})
}

func TestInvalidBodies(t *testing.T) {
	const (
		post = `POST /connect/intentions {"SourceName":"a","DestinationName":"db","Action":"allow",`
		put  = `PUT /connect/intentions/exact?source=a&destination=db {`
	)
	newServer(t, authz.Open{}, intentionapi.Config{}).expectResponseParts([][2]string{
		{post + `"x":1}`, "500 Failed to decode request body"},
		{post + `"Meta":{"k":"` + strings.Repeat("v", 513) + `"}}`, `Meta value for key "k" exceeds maximum length 512`},
		{post + `"SourcePartition":"x"}`, "400 Cannot specify a source partition"},
		{post + `"SourceSamenessGroup":"default"}`, "500 Sources[0].SamenessGroup"},
		{post + `"JWT":{"Providers":[{"Name":"okta"}]}}`, "400 JWT cannot be set"},
		{post + `"SourceNS":"x"}`, "400 Invalid SourceNS(x)"},
		{`PUT /connect/intentions/11111111-1111-1111-1111-111111111111 {"SourceNS":"x"}`, "500 Cannot modify non-existent"},
		{"DELETE /connect/intentions/", "403"},
		{put + `"Permissions":[null]}`, "500 Sources[0].Permissions[0].Action must be set"},
		{put + `"Action":"allow","JWT":{}}`, "200 true"},
	})
}

// TestMetaOfLegacyIntentionIsNotLost checks that changes by name, which remove all IDs, fail if they would drop metadata.
func TestMetaOfLegacyIntentionIsNotLost(t *testing.T) {
	s := newServer(t, authz.Open{}, intentionapi.Config{})
	created := s.doRequest(`POST /connect/intentions {"SourceName":"a","DestinationName":"db","Action":"deny","Meta":{"k":"v"}}`, "")
	byID := " /connect/intentions/" + regexp.MustCompile(`[0-9a-f-]{36}`).FindString(created)
	const exact, rejected = " /connect/intentions/exact?source=b&destination=db", "500 Sources[0].LegacyMeta must be omitted"
	s.expectResponseParts([][2]string{
		{`POST /connect/intentions {"SourceName":"b","DestinationName":"db","Action":"deny"}`, "200"},
		{"DELETE" + exact, rejected},
		{"PUT" + exact + ` {"Action":"allow"}`, rejected},
		{"GET" + byID, `"Meta":{"k":"v"}`},
		{"PUT" + byID + ` {"SourceName":"default/c","DestinationName":"default/db","Action":"deny"}`, "200"},
		{"PUT" + byID + ` {"DestinationNS":"x","DestinationName":"db"}`, `500 Invalid destination namespace "x"`},
		{"GET" + byID, `"SourceName":"c"`},
		{"DELETE" + exact, "200 true"},
	})
}
