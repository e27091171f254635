package intention_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/intention"
)

const (
	exact  = "/v1/connect/intentions/exact?destination=db&source=web"
	allow  = `{"SourceNS":"default","SourceName":"web","DestinationNS":"default","DestinationName":"db","SourceType":"consul","Action":"allow","Precedence":9,"Description":"orders"}`
	l7     = `{"SourceName":"web","DestinationName":"db","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/a"}},{"Action":"deny","HTTP":{"PathPrefix":"/"}}],"Precedence":9}`
	withID = `{"ID":"1","SourceName":"web","DestinationName":"db","Action":"allow"}`
	match  = "GET /v1/connect/intentions/match?by=destination&name=db"
	create = "POST /v1/connect/intentions"
	peer   = `{"SourceName":"web","SourcePeer":"east","DestinationName":"db","Action":"deny","Precedence":9}`
)

func TestCommands(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "web.json")
	if err := os.WriteFile(file, []byte(l7), 0o600); err != nil {
		t.Fatal(err)
	}
	const check = "GET /v1/connect/intentions/check?destination=db&explain=&"
	matches := func(list string) clitest.Response { return clitest.Response{Body: `{"db":[` + list + "]}"} }
	none := clitest.Response{Status: 404, Body: "Intention not found"}
	clitest.Check(t, intention.NewCommand, []clitest.Case{
		{Name: "list", Args: "intention list", Responses: map[string]clitest.Response{"GET /v1/connect/intentions": {Body: "[" + allow + "," + l7 + "]"}},
			Out: "ID  Source  Action  Destination  Precedence\n    web     allow   db           9\n    web             db           9\n"},
		{Name: "list with another cluster", Args: "intention list -o wide", Responses: map[string]clitest.Response{"GET /v1/connect/intentions": {Body: "[" + peer + "]"}},
			Out: "ID  Source  Action  Destination  Precedence  Peer  Permissions  Description\n    web     deny    db           9           east  0\n"},
		{Name: "list without intentions", Args: "intention list", Responses: map[string]clitest.Response{"GET /v1/connect/intentions": {Body: "[]"}},
			Err: "There are no intentions.\n", Code: 2},
		{Name: "list that fails", Args: "intention list", Responses: map[string]clitest.Response{"GET /v1/connect/intentions": {Status: 403, Body: "Permission denied"}},
			Err: "Failed to retrieve the intentions list", Code: 2},
		{Name: "get", Args: "intention get web db", Responses: map[string]clitest.Response{"GET " + exact: {Body: allow}},
			Out: "Source:       web\nDestination:  db\nAction:       allow\nDescription:  orders\nCreated At:   " + time.Time{}.Local().Format(time.RFC850) + "\n"},
		{Name: "get an unknown one", Args: "intention get web db", Responses: map[string]clitest.Response{"GET " + exact: none},
			Err: "Error: Intention web => db not found", Code: 1},
		{Name: "match", Args: "intention match db", Responses: map[string]clitest.Response{"GET /v1/connect/intentions/match?by=destination&name=db": {Body: `{"db":[` + allow + "]}"}},
			Out: "web => db (allow)\n"},
		{Name: "match calls from a service", Args: "intention match -source web", Responses: map[string]clitest.Response{"GET /v1/connect/intentions/match?by=source&name=web": {Body: `{"web":[` + l7 + "]}"}},
			Out: "web => db (2 permissions)\n"},
		{Name: "check an allowed call", Args: "intention check web db", Responses: map[string]clitest.Response{check + "source=web": {Body: `{"Allowed":true,"Reason":"Matched one","Intention":` + allow + `}`}},
			Out: "Allowed\n", Err: "Matched one\n"},
		{Name: "check a call that the default allows", Args: "intention check web db", Responses: map[string]clitest.Response{
			check + "source=web": {Body: `{"Allowed":true,"Reason":"Default behavior configured by ACLs"}`},
		}, Out: "Allowed\n", Err: "No intention matches: traffic is allowed by default\n"},
		{Name: "check a call that the default denies", Args: "intention check web db", Responses: map[string]clitest.Response{
			check + "source=web": {Body: `{"Allowed":false,"Reason":"Default behavior configured by ACLs"}`},
		}, Out: "Denied\n", Err: "No intention matches: traffic is denied by default\n", Code: 1},
		{Name: "check a request that no permission matches", Args: "intention check -path /x web db", Responses: map[string]clitest.Response{
			check + "method=GET&path=%2Fx&source=web": {Body: `{"Allowed":true,"Reason":"Matched one","Intention":` + l7 + `}`},
		}, Out: "Allowed\n", Err: "Matched one\nNo permission matches: the request is allowed by default\n"},
		{Name: "check with an agent of Consul", Args: "intention check web db", Responses: map[string]clitest.Response{check + "source=web": {Body: `{"Allowed":false}`}},
			Out: "Denied\n", Code: 1},
		{Name: "check a connection that permissions decide about", Args: "intention check web db", Responses: map[string]clitest.Response{
			check + "source=web": {Body: `{"Allowed":false,"Reason":"Matched one","Intention":` + l7 + `}`},
		}, Out: "Denied\n", Err: "Matched one\nThis intention's permissions are evaluated per HTTP request; use -path to check a request\n", Code: 1},
		{Name: "check a request", Args: "intention check -path /x -header A:b web db", Responses: map[string]clitest.Response{
			check + "header=A%3Ab&method=GET&path=%2Fx&source=web": {Body: `{"Allowed":false,"Reason":"Matched one","Intention":` + l7 + `,"Permission":2}`},
		}, Out: "Denied\n", Err: "Matched one\nMatched permission 2\n", Code: 1},
		{Name: "check a request with an agent of Consul", Args: "intention check -path /x web db", Responses: map[string]clitest.Response{
			check + "method=GET&path=%2Fx&source=web": {Body: `{"Allowed":true}`},
		}, Err: "Error checking the connection: this agent cannot check HTTP requests", Code: 2},
		{Name: "check that fails", Args: "intention check web db", Responses: map[string]clitest.Response{check + "source=web": {Status: 500, Body: "No cluster leader"}},
			Err: "Error checking the connection: ", Code: 2},
		{Name: "check with an unknown flag", Args: "intention check -x web db", Err: "unknown", Code: 2},
		{Name: "create", Args: "intention create -meta a=b,c default/web db", Responses: map[string]clitest.Response{match: matches(""), create: {Body: `{"ID":"1"}`}},
			Out: "Created: web => db (allow)\n", WantRequests: []string{match, create}},
		{Name: "create for a destination without IDs", Args: "intention create web db", Responses: map[string]clitest.Response{match: matches(peer), "PUT " + exact: {Body: "true"}},
			Out: "Created: web => db (allow)\n"},
		{Name: "create one that exists", Args: "intention create -deny web db", Responses: map[string]clitest.Response{match: matches(allow)},
			Err: `Error creating intention "web => db (deny)": an intention for web => db already exists`, Code: 1},
		{Name: "replace", Args: "intention create -deny -replace web db", Responses: map[string]clitest.Response{match: matches(allow), "PUT " + exact: {Body: "true"}},
			Err: "Replaced: web => db (deny)\n"},
		{Name: "replace by ID", Args: "intention create -deny -replace web db", Responses: map[string]clitest.Response{match: matches(withID), "PUT /v1/connect/intentions/1": {Body: "true"}},
			Err: "Replaced: web => db (deny)\n"},
		{Name: "create from a file", Args: "intention create -file " + file, Responses: map[string]clitest.Response{match: matches(""), "PUT " + exact: {Body: "true"}},
			Out: "Created: web => db (2 permissions)\n"},
		{Name: "delete by ID if it has one", Args: "intention delete web db", Responses: map[string]clitest.Response{"GET " + exact: {Body: withID}, "DELETE /v1/connect/intentions/1": {Body: "true"}},
			Out: "Intention deleted.\n"},
		{Name: "delete an unknown one", Args: "intention delete web db", Responses: map[string]clitest.Response{"GET " + exact: none, "DELETE " + exact: {Body: "true"}},
			Out: "Intention deleted.\n", Err: "Warning: intention web => db does not exist\n"},
		{Name: "create from a file without an intention", Args: "intention create -file -", In: "{}", Err: "- is missing SourceName", Code: 1},
		{Name: "create from a configuration entry", Args: "intention create -file -", Code: 1,
			In:  `{"Kind":"service-intentions","Name":"db","Sources":[{"Name":"web","Action":"allow"}]}`,
			Err: "- contains a config entry (service-intentions), not an intention; run `ctl config write -` instead\n"},
		{Name: "delete", Args: "intention delete web db", Responses: map[string]clitest.Response{"GET " + exact: {Body: allow}, "DELETE /v1/connect/intentions/exact?destination=default%2Fdb&source=default%2Fweb": {Body: "true"}, "DELETE " + exact: {Body: "true"}},
			Out: "Intention deleted.\n"},
	})
}
