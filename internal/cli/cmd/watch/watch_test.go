package watch_test

import (
	"net/http"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/watch"
)

func TestWatchWithoutAHandler(t *testing.T) {
	clitest.Check(t, watch.NewCommand, []clitest.Case{
		{
			Name: "a key", Args: "watch -type=key -key=a/b",
			Responses: map[string]clitest.Response{"GET /v1/kv/a/b": {Body: `[{"Key":"a/b","Value":"eA==","ModifyIndex":4}]`}},
			Out:       "{\n    \"Key\": \"a/b\",\n    \"CreateIndex\": 0,\n    \"ModifyIndex\": 4,\n    \"LockIndex\": 0,\n    \"Flags\": 0,\n    \"Value\": \"eA==\",\n    \"Session\": \"\"\n}\n",
		},
		{
			Name: "the type of a key goes without saying", Args: "watch -key=a", Out: "null\n",
			Responses: map[string]clitest.Response{"GET /v1/kv/a": {Status: 404, Header: http.Header{"X-Consul-Index": {"3"}}}},
		},
		{
			Name: "a service of another datacenter", Args: "watch -type=service -service=web -tag=a -tag=b -passingonly -datacenter=dc2 -stale",
			Responses: map[string]clitest.Response{"GET /v1/health/service/web?dc=dc2&passing=1&stale=&tag=a&tag=b": {Body: "[]"}}, Out: "[]\n",
		},
		{
			Name: "a refusal", Args: "watch -type=services -filter=x", Code: 1,
			Responses: map[string]clitest.Response{"GET /v1/catalog/services?filter=x": {Status: 500, Body: "bad filter"}},
			Err:       "Error querying agent: Unexpected response code: 500 (bad filter)\n",
		},
		{Name: "no type", Args: "watch", Code: 1, Err: "Watch type must be specified\n"},
		{Name: "unknown type", Args: "watch -type=nods", Code: 1, Err: "Unsupported watch type: nods\n"},
		{Name: "a program and an address", Args: "watch -type=nodes -post=http://a/b cat", Code: 1, Err: "-post and a handler command are mutually exclusive\n"},
		{Name: "an invalid address", Args: "watch -type=nodes -post=here", Code: 1, Err: "invalid -post \"here\": expected a URL"},
		{
			Name: "a program that fails ends the watch", Args: "watch -type=nodes -shell=false false", Code: 1,
			Responses: map[string]clitest.Response{"GET /v1/catalog/nodes": {Body: "[]", Header: http.Header{"X-Consul-Index": {"3"}}}},
			Err:       "Error executing handler: run false: exit status 1\n",
		},
		{
			Name: "an agent that refuses is not waited for", Args: "watch -type=nodes cat", Code: 1,
			Responses: map[string]clitest.Response{"GET /v1/catalog/nodes": {Status: 403, Body: "Permission denied"}},
			Err:       "Error querying agent: Unexpected response code: 403 (Permission denied)\n",
		},
		{
			Name: "a detailed exit code", Args: "watch -type=nodes -exit-codes=detailed", Code: 12,
			Responses: map[string]clitest.Response{"GET /v1/catalog/nodes": {Status: 403, Body: "Permission denied"}},
			Err:       "Error querying agent: Unexpected response code: 403 (Permission denied)\n",
		},
	})
}
