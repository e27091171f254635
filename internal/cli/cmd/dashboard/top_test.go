package dashboard

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

const topSample = `{"By":"caller","Seconds":10,"Total":{"Reads":600,"Writes":100},"MissingServers":["s2"],"Rows":[
	{"Token":"4b7c9a1e-2d3f-4a5b-8c6d-7e8f9a0b1c2d","Description":"job\u001b[2J\n","Node":"client-1",
		"Address":"10.20.30.40","Writes":100,"Share":0.4},
	{"Hidden":true,"Reads":300,"Share":0.3},
	{"Node":"client-1","Address":"10.0.0.7","Reads":200,"Share":0.2}]}`

// runTop runs `ctl top` against an agent that has topSample, and that responds to a list of limits with limits.
func runTop(t *testing.T, args string, terminal bool, limits clitest.Response) clitest.Result {
	t.Helper()
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/ctl/top?by=caller&sort=load": {Body: topSample},
		"GET /v1/ctl/limits?stale=":           limits,
	})
	return clitest.Do(t, NewTopCommand, clitest.Run{Args: strings.Fields("top " + args), Agent: agent, Terminal: terminal})
}

func TestTopPrintsATable(t *testing.T) {
	got := runTop(t, "", false, clitest.Response{Body: `[{"Token":"4b7c9a1e-2d3f-4a5b-8c6d-7e8f9a0b1c2d","Rate":5}]`})
	want := clitest.Result{
		Out: `Token       Node      Address      Load  Reads/s  Writes/s  Bytes/s  Blocking/s  Rejected/s  Limit  AccessorID
job\x1b[2J  client-1  10.20.30.40  40%   0        10        0 B      0           0           5/s    4b7c9a1e-2d3f-4a5b-8c6d-7e8f9a0b1c2d
(hidden)    (hidden)  (hidden)     30%   30       0         0 B      0           0           ?      -
(DNS)       client-1  10.0.0.7     20%   20       0         0 B      0           0           -      -

Total per second: 60 reads, 10 writes, 0 B, 0 blocking, 0 rejected
Period: last 10 s
Not listed: 10% of the load
`,
		Err: "Partial results: requests handled by or reported to s2 are missing " +
			"(server unreachable or running an older version).\n" +
			"Some names are hidden. To see them, use a token with acl:read and node:read.\n",
	}
	if got != want {
		t.Errorf("got exit code %d and\n%s%s\nwant 0 and\n%s%s", got.Code, got.Err, got.Out, want.Err, want.Out)
	}
}

func TestTopFitsATerminalAndMarksUnknownLimits(t *testing.T) {
	got := runTop(t, "-once -color never", true, clitest.Response{Status: 500, Body: "broken"})
	if !strings.Contains(got.Err, "Cannot read the rate limits") || strings.Count(got.Out, "?\n") != 3 {
		t.Errorf("got %+v, want a warning and a question mark in each row", got)
	}
	for line := range strings.Lines(got.Out) {
		if ui.Width(strings.TrimSuffix(line, "\n")) > 80 {
			t.Errorf("got line %q, want at most 80 columns", line)
		}
	}
}

func TestTopPrintsJSON(t *testing.T) {
	got := runTop(t, "-o json -rows 1", true, clitest.Response{})
	var top api.Top
	err := json.Unmarshal([]byte(got.Out), &top)
	if err != nil || len(top.Rows) != 1 || top.Total.Reads != 600 || len(top.MissingServers) != 1 {
		t.Errorf("got %+v and error %v, want one row, the total and the missing server", got, err)
	}
}

func TestTopErrors(t *testing.T) {
	for args, want := range map[string]string{
		"-by host":    "caller, token, node",
		"-sort name":  "load, reads, writes",
		"-rows -1":    "--rows must not be negative",
		"token":       "argument",
		"-by service": "upgrade them", // the agent responds with 404
	} {
		if got := runTop(t, args, false, clitest.Response{}); got.Code == 0 || got.Out != "" || !strings.Contains(got.Err, want) {
			t.Errorf("ctl top %s: got %+v, want an error with %q", args, got, want)
		}
	}
}
