package migrate

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestBadInput(t *testing.T) {
	t.Parallel()
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "no source", Args: "migrate", Code: 1, Err: "missing -from; specify the address of an agent in the old cluster"},
		{Name: "two sources", Args: "migrate -from a -snapshot b", Code: 1, Err: "-from and -snapshot are mutually exclusive"},
		{Name: "watch a file", Args: "migrate -snapshot b -watch", Code: 1, Err: "-watch and -finish cannot be used with -snapshot"},
		{Name: "former name of -watch", Args: "migrate -snapshot b -follow", Code: 1, Err: "-watch and -finish cannot be used with -snapshot"},
		{Name: "two tokens", Args: "migrate -from a -from-token b -from-token-file c", Code: 1, Err: "-from-token and -from-token-file are mutually exclusive"},
		{Name: "no token file", Args: "migrate -from a:1 -from-token-file no/such", Code: 1, Err: "-from: "},
		{Name: "another file", Args: "migrate -snapshot -", In: "x", Code: 1, Err: "stdin: cannot parse object 1: "},
		{Name: "another object", Args: "migrate -snapshot -", In: `{"Type":"KVS","Data":{"Key":"a"}}` + "\n" + `{"Kind":"mesh"}`, Code: 1, Err: "stdin: cannot parse object 2: missing Type or Data; use the output of `consul snapshot decode`"},
		{Name: "a snapshot that is not decoded", Args: "migrate -snapshot -", In: "\x1f\x8b\x08", Code: 1, Err: "stdin: the snapshot must be decoded first; use the output of \"consul snapshot decode FILE\""},
		{Name: "no snapshot", Args: "migrate -snapshot no/such", Code: 1, Err: "-snapshot: "},
		{Name: "no agent", Args: "migrate -from http://127.0.0.1:1", Code: 10, Err: "Error comparing the clusters: cannot reach the old cluster at http://127.0.0.1:1: "},
	})
}

func TestBothAddressesOfOneCluster(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/catalog/service/consul": {Body: `[{"ID":"1"}]`}})
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"migrate", "-from", agent.URL}, Agent: agent})
	if want := agent.URL + " and " + agent.URL + " are in the same cluster"; got.Code != 1 || !strings.HasPrefix(got.Err, want) {
		t.Errorf("exit code %d, standard error %s, want 1 and %s", got.Code, got.Err, want)
	}
}
