package doctor

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// probeJSON returns an agent's probe result for a member: the ping and stream errors, and the seconds since its last
// packet ("null" for never).
func probeJSON(member, ping, stream, lastPacket string) string {
	seconds := "0.001"
	if ping != "" {
		seconds = "null"
	}
	return fmt.Sprintf(`{"Member":%q,"Address":"10.0.0.%s:8301","Status":1,"PingSeconds":%s,"PingError":%q,"StreamError":%q,"HeardSecondsAgo":%s}`,
		member, member[1:], seconds, ping, stream, lastPacket)
}

// gossipDiagnosisResponse returns an agent's diagnosis with these fields in Gossip.
func gossipDiagnosisResponse(probes []string, more string) clitest.Response {
	if more == "" {
		more = `"Refused":[],"Joins":[]`
	}
	return clitest.Response{Body: `{"Gossip":{"Encrypted":true,"Probes":[` + strings.Join(probes, ",") + `],` + more + `}}`}
}

// probeResponses returns the same result for a random sample and for a query of one member.
func probeResponses(member, probe string) responses {
	return responses{diagnoseURL: gossipDiagnosisResponse([]string{probe}, ""), diagnoseURL + "?member=" + member: gossipDiagnosisResponse([]string{probe}, "")}
}

const noResponse = "no answer"

// TestLinkStates checks the finding for every combination of results that two of three agents report
// about each other.
func TestLinkStates(t *testing.T) {
	for _, c := range []struct {
		name         string
		there, back  string // results of s1 for s2 and of s2 for s1; without back, s2 is not queried
		found        string
		summary, fix string
	}{
		{"both reached", probeJSON("s2", "", "", "0"), probeJSON("s1", "", "", "0"), "", "", ""},
		{
			"s2 hears s1, not the reverse", probeJSON("s2", noResponse, noResponse, "40"), probeJSON("s1", noResponse, noResponse, "0"),
			"critical gossip/s2", "packets from s2 do not reach s1", "from s2 to s1",
		},
		{
			"s1 hears s2, not the reverse", probeJSON("s2", noResponse, noResponse, "0"), probeJSON("s1", noResponse, noResponse, "null"),
			"critical gossip/s1", "packets from s1 do not reach s2", "from s1 to s2",
		},
		{
			"neither hears the other", probeJSON("s2", noResponse, noResponse, "60"), probeJSON("s1", noResponse, noResponse, "61"),
			"critical gossip/s1", "in both directions between s1 and s2", "in both directions between s1 and s2",
		},
		{
			"each hears the other", probeJSON("s2", noResponse, "", "0"), probeJSON("s1", noResponse, "", "0"),
			"critical gossip/s1", "pings get no response", "advertise_addr",
		},
		{
			"one ping was lost", probeJSON("s2", noResponse, "", "0"), probeJSON("s1", "", "", "0"),
			"", "", "",
		},
		{
			"UDP passes and TCP does not", probeJSON("s2", "", "connection refused", "0"), probeJSON("s1", "", "", "0"),
			"critical gossip/s1", "but not over TCP", "for TCP from s1 to s2",
		},
		{
			"TCP does not pass in the reverse", probeJSON("s2", "", "", "0"), probeJSON("s1", "", "connection refused", "0"),
			"critical gossip/s2", "but not over TCP", "for TCP from s2 to s1",
		},
		{
			"s2 is silent and was not asked", probeJSON("s2", noResponse, noResponse, "60"), "",
			"critical gossip/s1", "the target has just stopped, or it is reachable only from other agents", "Check whether the agent is still running",
		},
		{
			"s2 was not asked, and is heard", probeJSON("s2", noResponse, noResponse, "0"), "",
			"critical gossip/s1", "packets from s1 do not reach s2", "from s1 to s2",
		},
		{
			"s2 has ended: heard lately, and now its host refuses connections", probeJSON("s2", noResponse, "connect: connection refused", "2"), "",
			"warning member/s2", "Server s2 has failed", "Restart the agent on s2",
		},
		{
			"s2 was never heard and is refused, which may be a firewall", probeJSON("s2", noResponse, "connect: connection refused", "null"), "",
			"critical gossip/s1", "the target has just stopped, or it is reachable only from other agents", "Check whether the agent is still running",
		},
		{
			"a failed member that was not asked", strings.Replace(probeJSON("s2", noResponse, noResponse, "60"), `"Status":1`, `"Status":4`, 1), "",
			"", "", "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var args []string
			if c.back != "" {
				second := healthyResponses(probeResponses("s1", c.back))
				second[selfURL] = selfResponse("s2", "", "true")
				args = []string{"-addr", clitest.NewAgent(t, second).URL}
			}
			r, _ := runDoctor(t, healthyResponses(probeResponses("s2", c.there)), args...)
			if got := r.findingNames(); got != c.found {
				t.Fatalf("found %q, want %q: %+v", got, c.found, r.Findings)
			}
			if c.found == "" {
				return
			}
			if f := r.Findings[0]; !strings.Contains(f.Summary, c.summary) || !strings.Contains(f.Fix, c.fix) || len(f.Evidence) < 2 {
				t.Errorf("got %+v", f)
			}
		})
	}
}

// TestPartitionedMemberIsOneFinding: s1 reports s2 as failed because no packet from it
// arrives, which is one finding.
func TestPartitionedMemberIsOneFinding(t *testing.T) {
	there := strings.Replace(probeJSON("s2", noResponse, noResponse, "60"), `"Status":1`, `"Status":4`, 1)
	first, second := healthyResponses(probeResponses("s2", there)), healthyResponses(probeResponses("s1", probeJSON("s1", noResponse, noResponse, "0")))
	first[membersURL] = jsonArrayResponse(serverMemberJSON(1, 1), serverMemberJSON(2, 4), serverMemberJSON(3, 1))
	second[selfURL] = selfResponse("s2", "", "true")
	r, _ := runDoctor(t, first, "-addr", clitest.NewAgent(t, second).URL)
	if len(r.Findings) != 1 || r.Findings[0].Subject != "s2" || !strings.Contains(strings.Join(r.Findings[0].Evidence, "\n"), "reports s2 as failed") {
		t.Errorf("got %+v", r.Findings)
	}
}

// TestAServerThatHangs has a server whose host still accepts connections, but which responds to neither pings nor the
// other servers.
func TestAServerThatHangs(t *testing.T) {
	a := probeResponses("s2", probeJSON("s2", noResponse, "", "1"))
	a[raftURL] = raftResponseWithIndexes(900, 0, 900)
	r, _ := runDoctor(t, healthyResponses(a))
	if r.findingNames() != "warning member/s2" || !strings.Contains(r.Findings[0].Evidence[0], "s2 is not responding to the other servers or to s1") || r.State != "Leader s1; 2 of 3 servers, failure tolerance 0" {
		t.Errorf("got %+v", r)
	}
}

// TestProbesAreRepeated has a probe that fails only once.
func TestProbesAreRepeated(t *testing.T) {
	a := probeResponses("s2", probeJSON("s2", noResponse, noResponse, "0"))
	maps.Copy(a, responses{diagnoseURL + "?member=s2": gossipDiagnosisResponse([]string{probeJSON("s2", "", "", "0")}, "")})
	if r, code := runDoctor(t, healthyResponses(a)); code != 0 || len(r.Findings) > 0 {
		t.Errorf("exit code %d, findings %+v", code, r.Findings)
	}
}

func TestGossipKeys(t *testing.T) {
	rejected := func(host, reason, ago string) responses {
		return responses{diagnoseURL: gossipDiagnosisResponse(nil, fmt.Sprintf(`"Refused":[{"Host":%q,"Reason":%q,"Count":7,"SecondsAgo":%s}],"Joins":[]`, host, reason, ago))}
	}
	alone := func(reason string) responses {
		return responses{
			membersURL: jsonArrayResponse(serverMemberJSON(1, 1)), leaderURL: {Body: `""`}, raftURL + "?stale=": {Body: `{"Servers":[]}`},
			diagnoseURL: gossipDiagnosisResponse(nil, fmt.Sprintf(`"Refused":[],"Joins":[{"Pool":"lan","State":"trying","Attempts":4,"Failures":[{"Address":"10.0.0.2:8301","Error":"why\n\tnot","Reason":%q}]}]`, reason)),
		}
	}
	joins := `"RetryJoinLAN":["10.0.0.66"]`
	for _, c := range []struct {
		name                   string
		responses              responses
		found                  string
		summary, evidence, fix string
	}{
		{"another key", rejected("10.0.0.66", "other-key", "20"), "critical gossip-key/10.0.0.66", "uses a different gossip encryption key", "rejected gossip from 10.0.0.66 7 times, most recently 20s ago", "Block its access to the gossip port"},
		{"no key there", rejected("10.0.0.66", "no-key-there", "2"), "critical gossip-key/10.0.0.66", "has no gossip encryption key", "most recently 2.0 s ago: the gossip is not encrypted", "set encrypt to the cluster's key"},
		{"no key here", rejected("10.0.0.66", "no-key-here", "2"), "critical gossip-key/10.0.0.66", "the other agents do not", "this agent has no key", "encrypt-gossip.md"},
		{"a key of long ago", rejected("10.0.0.66", "other-key", "900"), "", "", "", ""},
		{"a host that has joined since", rejected("10.0.0.2", "other-key", "90"), "", "", "", ""},
		{"a member with another key", rejected("10.0.0.2", "other-key", "9"), "critical gossip-key/s2", "s2 (10.0.0.2) uses a different", "7 times", "s2 (10.0.0.2)"},
		{"no gossip at all", rejected("10.0.0.66", "unreadable", "9"), "", "", "", ""},
		{"it cannot join because of a different key", alone("other-key"), "critical gossip-key/s1", "s1 (10.0.0.1) uses a different", "failed to join after 4 attempts: 10.0.0.2:8301: why not", "local.keyring"},
		{"it cannot join without a key", alone("no-key-here"), "critical gossip-key/s1", "s1 (10.0.0.1) cannot join because it has no gossip encryption key", "failed to join after 4 attempts", "set encrypt to the cluster's key"},
		{"it cannot join members without a key", alone("no-key-there"), "critical gossip-key/s1", "s1 (10.0.0.1) cannot join because it has a gossip encryption key and the other agents do not", "failed to join after 4 attempts", "encrypt-gossip.md"},
		{"it cannot join for another reason", alone(""), "critical join/s1", "has not joined a cluster", "bootstrap_expect is 3", "Make sure retry_join lists the addresses of running servers"},
		{"its data_dir is a copy", alone("copied-data-dir"), "critical join/s1", "is a copy", "failed to join after 4 attempts", "Stop s1, delete everything in its data_dir"},
		{"it belongs to another cluster", alone("other-cluster"), "critical join/s1", "a different cluster", "failed to join after 4 attempts", "back up any data that exists only on s1"},
		{"its name is kept for another", alone("name-kept"), "critical join/s1", "failed recently", "failed to join after 4 attempts", "Wait"},
		{
			"a server with data that reaches nobody", mergeResponses(alone(""), responses{
				membersURL:          jsonArrayResponse(strings.Replace(serverMemberJSON(1, 1), `"role"`, `"cluster":"red","role"`, 1)),
				raftURL + "?stale=": raftResponse(""),
			}),
			"critical quorum, warning stale-peer/s2, warning stale-peer/s3, warning join/s1", "No quorum", "gossip status of s2 (10.0.0.2:8300): not a member", "Check whether the other servers are running",
		},
		{
			"an address to join that is refused", mergeResponses(rejected("10.0.0.66", "other-key", "20"), responses{selfURL: selfResponse("s1", joins, "true")}),
			"critical gossip-key/10.0.0.66", "", "rejected", "",
		},
		{
			"a failed member that is refused", mergeResponses(rejected("10.0.0.3", "other-key", "20"), responses{membersURL: jsonArrayResponse(serverMemberJSON(1, 1), serverMemberJSON(2, 1), serverMemberJSON(3, 4))}),
			"critical gossip-key/s3", "", "reports s3 as failed", "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r, _ := runDoctor(t, healthyResponses(c.responses))
			if got := r.findingNames(); got != c.found {
				t.Fatalf("found %q, want %q: %+v", got, c.found, r.Findings)
			}
			if c.found == "" {
				return
			}
			f := r.Findings[0]
			for _, part := range []struct{ in, want string }{{f.Summary, c.summary}, {strings.Join(f.Evidence, "\n"), c.evidence}, {f.Fix, c.fix}} {
				if !strings.Contains(part.in, part.want) {
					t.Errorf("no %q in %q", part.want, part.in)
				}
			}
		})
	}
}

func mergeResponses(a, b responses) responses {
	maps.Copy(a, b)
	return a
}

func TestNameConflicts(t *testing.T) {
	conflict := func(sameID bool, first string) string {
		return fmt.Sprintf(`"NameConflicts":[{"Name":"WEB01","Holder":"10.0.0.5:8301","Refused":"10.0.0.6:8301","SameNodeID":%t,"FirstSecondsAgo":%s,"SecondsAgo":3}]`, sameID, first)
	}
	// Responses of the rejected agent itself: it is alone and knows no leader.
	rejected := func(more string) responses {
		return responses{
			selfURL:    selfResponse("WEB01", "", "true"),
			membersURL: jsonArrayResponse(`{"Name":"WEB01","Addr":"10.0.0.6","Status":1,"Tags":{"role":"node"}}`),
			leaderURL:  {Status: 500, Body: "No known Consul servers"}, raftURL: {Status: 500, Body: "No known Consul servers"},
			diagnoseURL: gossipDiagnosisResponse(nil, more+`,"Joins":[{"Pool":"lan","State":"trying","Attempts":4,"Failures":[{"Address":"10.0.0.2:8301","Error":"refused"}]}]`),
		}
	}
	dead := strings.ReplaceAll(probeJSON("WEB01", noResponse, noResponse, "9"), "10.0.0.EB01", "10.0.0.5")
	holderDown := responses{
		membersURL:                    jsonArrayResponse(serverMemberJSON(1, 1), serverMemberJSON(2, 1), serverMemberJSON(3, 1), `{"Name":"WEB01","Addr":"10.0.0.5","Port":8301,"Status":1,"Tags":{"role":"node"}}`),
		diagnoseURL:                   gossipDiagnosisResponse([]string{dead}, conflict(false, "4")),
		diagnoseURL + "?member=WEB01": gossipDiagnosisResponse([]string{dead}, ""),
	}
	for _, c := range []struct {
		name      string
		responses responses
		found     string
		fix       string
	}{
		{"asked at a server", responses{diagnoseURL: gossipDiagnosisResponse(nil, conflict(false, "4"))}, "critical name/WEB01", "Change node_name"},
		{"asked at the one that is refused", rejected(conflict(false, "4")), "critical name/WEB01", "Change node_name"},
		{"a copied data directory", responses{diagnoseURL: gossipDiagnosisResponse(nil, conflict(true, "90"))}, "critical name/WEB01", "delete everything in its data_dir"},
		{"an agent that moved a moment ago", responses{diagnoseURL: gossipDiagnosisResponse(nil, conflict(true, "4"))}, "", ""},
		{"the one that has the name does not answer", holderDown, "critical name/WEB01, critical gossip/s1", "Wait a minute"},
		{
			"the one that has the name has failed",
			responses{
				diagnoseURL: gossipDiagnosisResponse(nil, conflict(false, "4")),
				membersURL:  jsonArrayResponse(serverMemberJSON(1, 1), serverMemberJSON(2, 1), serverMemberJSON(3, 1), `{"Name":"WEB01","Addr":"10.0.0.5","Port":8301,"Status":4,"Tags":{"role":"node"}}`),
			},
			"critical name/WEB01, warning member/WEB01", "Wait a minute",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r, _ := runDoctor(t, healthyResponses(c.responses))
			if got := r.findingNames(); got != c.found {
				t.Fatalf("found %q, want %q: %+v", got, c.found, r.Findings)
			}
			if c.found == "" {
				return
			}
			summary := "10.0.0.5:8301 is a member, and the agent at 10.0.0.6:8301 was rejected"
			if strings.HasPrefix(c.fix, "Wait") {
				summary = "The agent at 10.0.0.6:8301 is waiting for the name WEB01"
			}
			if f := r.Findings[0]; !strings.Contains(f.Summary, summary) || !strings.Contains(f.Fix, c.fix) {
				t.Errorf("got %+v", f)
			}
		})
	}
}

func TestManyFailuresAreCounted(t *testing.T) {
	text := `{"Joins":[{"Pool":"lan","State":"trying","Failures":[` + strings.TrimSuffix(strings.Repeat(`{"Address":"10.0.0.2:8301","Error":"no answer"},`, 1000), ",") + `]}]}`
	v := &agentView{diagnosis: &api.Diagnosis{}}
	if err := json.Unmarshal([]byte(text), &v.diagnosis.Gossip); err != nil {
		t.Fatal(err)
	}
	got := v.joinFailures()
	if len(got) != 11 || !strings.HasSuffix(got[9], "10.0.0.2:8301: no answer") || got[10] != "and 990 more" {
		t.Errorf("got %d lines: %.500q", len(got), got)
	}
}
