package doctor

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// probeOf returns the result of an agent's probe of a member: ping, stream and the time since its
// last packet ("null" for never).
func probeOf(member, ping, stream, heard string) string {
	seconds := "0.001"
	if ping != "" {
		seconds = "null"
	}
	return fmt.Sprintf(`{"Member":%q,"Address":"10.0.0.%s:8301","Status":1,"PingSeconds":%s,"PingError":%q,"StreamError":%q,"HeardSecondsAgo":%s}`,
		member, member[1:], seconds, ping, stream, heard)
}

// gossipOf returns an agent's diagnosis with these fields in Gossip.
func gossipOf(probes []string, more string) clitest.Answer {
	if more == "" {
		more = `"Refused":[],"Joins":[]`
	}
	return clitest.Answer{Body: `{"Gossip":{"Encrypted":true,"Probes":[` + strings.Join(probes, ",") + `],` + more + `}}`}
}

// probed returns the same result for a random sample and for a query of one member.
func probed(member, probe string) answers {
	return answers{diagnoseURL: gossipOf([]string{probe}, ""), diagnoseURL + "?member=" + member: gossipOf([]string{probe}, "")}
}

const silent = "no answer"

// TestWays checks the finding for every combination of results that two of three agents report
// about each other.
func TestWays(t *testing.T) {
	for _, c := range []struct {
		name         string
		there, back  string // results of s1 for s2 and of s2 for s1; without back, s2 is not queried
		found        string
		summary, fix string
	}{
		{"both reached", probeOf("s2", "", "", "0"), probeOf("s1", "", "", "0"), "", "", ""},
		{
			"s2 hears s1, not the reverse", probeOf("s2", silent, silent, "40"), probeOf("s1", silent, silent, "0"),
			"critical gossip/s2", "packets from s2 do not reach s1", "from s2 to s1",
		},
		{
			"s1 hears s2, not the reverse", probeOf("s2", silent, silent, "0"), probeOf("s1", silent, silent, "null"),
			"critical gossip/s1", "packets from s1 do not reach s2", "from s1 to s2",
		},
		{
			"neither hears the other", probeOf("s2", silent, silent, "60"), probeOf("s1", silent, silent, "61"),
			"critical gossip/s1", "in both directions between s1 and s2", "in both directions between s1 and s2",
		},
		{
			"each hears the other", probeOf("s2", silent, "", "0"), probeOf("s1", silent, "", "0"),
			"critical gossip/s1", "pings are not answered", "advertise_addr",
		},
		{
			"one ping was lost", probeOf("s2", silent, "", "0"), probeOf("s1", "", "", "0"),
			"", "", "",
		},
		{
			"UDP passes and TCP does not", probeOf("s2", "", "connection refused", "0"), probeOf("s1", "", "", "0"),
			"critical gossip/s1", "but not over TCP", "for TCP from s1 to s2",
		},
		{
			"TCP does not pass in the reverse", probeOf("s2", "", "", "0"), probeOf("s1", "", "connection refused", "0"),
			"critical gossip/s2", "but not over TCP", "for TCP from s2 to s1",
		},
		{
			"s2 is silent and was not asked", probeOf("s2", silent, silent, "60"), "",
			"critical gossip/s1", "it has just stopped, or only other agents can reach it", "Check whether the agent is still running",
		},
		{
			"s2 was not asked, and is heard", probeOf("s2", silent, silent, "0"), "",
			"critical gossip/s1", "packets from s1 do not reach s2", "from s1 to s2",
		},
		{
			"s2 has ended: heard lately, and now its host refuses connections", probeOf("s2", silent, "connect: connection refused", "2"), "",
			"warning member/s2", "The server s2 has failed", "Restart the agent on s2",
		},
		{
			"s2 was never heard and is refused, which may be a firewall", probeOf("s2", silent, "connect: connection refused", "null"), "",
			"critical gossip/s1", "it has just stopped, or only other agents can reach it", "Check whether the agent is still running",
		},
		{
			"a failed member that was not asked", strings.Replace(probeOf("s2", silent, silent, "60"), `"Status":1`, `"Status":4`, 1), "",
			"", "", "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var args []string
			if c.back != "" {
				second := healthy(probed("s1", c.back))
				second[selfURL] = selfOf("s2", "", "true")
				args = []string{"-addr", clitest.NewAgent(t, second).URL}
			}
			r, _ := seek(t, healthy(probed("s2", c.there)), args...)
			if got := r.found(); got != c.found {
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

// TestAFailureBehindACutIsNotTwoFindings: s1 reports s2 as failed because no packet from it
// arrives, which is one finding.
func TestAFailureBehindACutIsNotTwoFindings(t *testing.T) {
	there := strings.Replace(probeOf("s2", silent, silent, "60"), `"Status":1`, `"Status":4`, 1)
	first, second := healthy(probed("s2", there)), healthy(probed("s1", probeOf("s1", silent, silent, "0")))
	first[membersURL] = list(server(1, 1), server(2, 4), server(3, 1))
	second[selfURL] = selfOf("s2", "", "true")
	r, _ := seek(t, first, "-addr", clitest.NewAgent(t, second).URL)
	if len(r.Findings) != 1 || r.Findings[0].Subject != "s2" || !strings.Contains(strings.Join(r.Findings[0].Evidence, "\n"), "reports s2 as failed") {
		t.Errorf("got %+v", r.Findings)
	}
}

// TestAServerThatHangs has a server whose host still accepts connections: it answers neither pings
// nor the other servers.
func TestAServerThatHangs(t *testing.T) {
	a := probed("s2", probeOf("s2", silent, "", "1"))
	a[raftURL] = indexes(900, 0, 900)
	r, _ := seek(t, healthy(a))
	if r.found() != "warning member/s2" || !strings.Contains(r.Findings[0].Evidence[0], "s2 answers neither the other servers nor s1") || r.State != "Leader s1; 2 of 3 servers, none may fail" {
		t.Errorf("got %+v", r)
	}
}

// TestProbesAreRepeated has a probe that fails only once.
func TestProbesAreRepeated(t *testing.T) {
	a := probed("s2", probeOf("s2", silent, silent, "0"))
	maps.Copy(a, answers{diagnoseURL + "?member=s2": gossipOf([]string{probeOf("s2", "", "", "0")}, "")})
	if r, code := seek(t, healthy(a)); code != 0 || len(r.Findings) > 0 {
		t.Errorf("exit code %d, findings %+v", code, r.Findings)
	}
}

func TestGossipKeys(t *testing.T) {
	refused := func(host, reason, ago string) answers {
		return answers{diagnoseURL: gossipOf(nil, fmt.Sprintf(`"Refused":[{"Host":%q,"Reason":%q,"Count":7,"SecondsAgo":%s}],"Joins":[]`, host, reason, ago))}
	}
	alone := func(reason string) answers {
		return answers{
			membersURL: list(server(1, 1)), leaderURL: {Body: `""`}, raftURL + "?stale": {Body: `{"Servers":[]}`},
			diagnoseURL: gossipOf(nil, fmt.Sprintf(`"Refused":[],"Joins":[{"Pool":"lan","State":"trying","Attempts":4,"Failures":[{"Address":"10.0.0.2:8301","Error":"why\n\tnot","Reason":%q}]}]`, reason)),
		}
	}
	joins := `"RetryJoinLAN":["10.0.0.66"]`
	for _, c := range []struct {
		name                   string
		answers                answers
		found                  string
		summary, evidence, fix string
	}{
		{"another key", refused("10.0.0.66", "other-key", "20"), "critical gossip-key/10.0.0.66", "has a different gossip key", "refused gossip from 10.0.0.66 7 times, most recently 20s ago", "block its access to the gossip port"},
		{"no key there", refused("10.0.0.66", "no-key-there", "2"), "critical gossip-key/10.0.0.66", "has no gossip key", "most recently 2.0 s ago: it is not encrypted", "Set encrypt"},
		{"no key here", refused("10.0.0.66", "no-key-here", "2"), "critical gossip-key/10.0.0.66", "the others have none", "this agent has no key", "encrypt-gossip.md"},
		{"a key of long ago", refused("10.0.0.66", "other-key", "900"), "", "", "", ""},
		{"a host that has joined since", refused("10.0.0.2", "other-key", "90"), "", "", "", ""},
		{"a member with another key", refused("10.0.0.2", "other-key", "9"), "critical gossip-key/s2", "s2 (10.0.0.2) has a different", "7 times", "s2 (10.0.0.2)"},
		{"no gossip at all", refused("10.0.0.66", "unreadable", "9"), "", "", "", ""},
		{"it cannot join because of a different key", alone("other-key"), "critical gossip-key/s1", "s1 (10.0.0.1) has a different", "tried 4 times to join, and is alone: 10.0.0.2:8301: why not", "local.keyring"},
		{"it cannot join without a key", alone("no-key-here"), "critical gossip-key/s1", "s1 (10.0.0.1) has no gossip key", "tried 4 times", "Set encrypt"},
		{"it cannot join members without a key", alone("no-key-there"), "critical gossip-key/s1", "s1 (10.0.0.1) has a gossip key, and the others have none", "tried 4 times", "encrypt-gossip.md"},
		{"it cannot join for another reason", alone(""), "critical join/s1", "has not joined a cluster", "bootstrap_expect is 3", "Correct the addresses in retry_join"},
		{"its data_dir is a copy", alone("copied-data-dir"), "critical join/s1", "is a copy", "tried 4 times", "Stop s1, empty its whole data_dir"},
		{"it belongs to another cluster", alone("other-cluster"), "critical join/s1", "another cluster", "tried 4 times", "save the data that only s1 has"},
		{"its name is kept for another", alone("name-kept"), "critical join/s1", "has just failed", "tried 4 times", "Wait"},
		{
			"a server with data that reaches nobody", merged(alone(""), answers{
				membersURL:         list(strings.Replace(server(1, 1), `"role"`, `"cluster":"red","role"`, 1)),
				raftURL + "?stale": raftOf(""),
			}),
			"critical quorum, warning stale-peer/s2, warning stale-peer/s3, warning join/s1", "No quorum", "s2 (10.0.0.2:8300) is no member", "Check whether the other servers are running",
		},
		{
			"an address to join that is refused", merged(refused("10.0.0.66", "other-key", "20"), answers{selfURL: selfOf("s1", joins, "true")}),
			"critical gossip-key/10.0.0.66", "", "refused", "",
		},
		{
			"a failed member that is refused", merged(refused("10.0.0.3", "other-key", "20"), answers{membersURL: list(server(1, 1), server(2, 1), server(3, 4))}),
			"critical gossip-key/s3", "", "reports s3 as failed", "",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r, _ := seek(t, healthy(c.answers))
			if got := r.found(); got != c.found {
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

func merged(a, b answers) answers {
	maps.Copy(a, b)
	return a
}

func TestNamesOfTwoAgents(t *testing.T) {
	conflict := func(sameID bool, first string) string {
		return fmt.Sprintf(`"NameConflicts":[{"Name":"WEB01","Holder":"10.0.0.5:8301","Refused":"10.0.0.6:8301","SameNodeID":%t,"FirstSecondsAgo":%s,"SecondsAgo":3}]`, sameID, first)
	}
	// Responses of the refused agent itself: it is alone and knows no leader.
	refused := func(more string) answers {
		return answers{
			selfURL:    selfOf("WEB01", "", "true"),
			membersURL: list(`{"Name":"WEB01","Addr":"10.0.0.6","Status":1,"Tags":{"role":"node"}}`),
			leaderURL:  {Status: 500, Body: "No known Consul servers"}, raftURL: {Status: 500, Body: "No known Consul servers"},
			diagnoseURL: gossipOf(nil, more+`,"Joins":[{"Pool":"lan","State":"trying","Attempts":4,"Failures":[{"Address":"10.0.0.2:8301","Error":"refused"}]}]`),
		}
	}
	dead := strings.ReplaceAll(probeOf("WEB01", silent, silent, "9"), "10.0.0.EB01", "10.0.0.5")
	unanswered := answers{
		membersURL:                    list(server(1, 1), server(2, 1), server(3, 1), `{"Name":"WEB01","Addr":"10.0.0.5","Port":8301,"Status":1,"Tags":{"role":"node"}}`),
		diagnoseURL:                   gossipOf([]string{dead}, conflict(false, "4")),
		diagnoseURL + "?member=WEB01": gossipOf([]string{dead}, ""),
	}
	for _, c := range []struct {
		name    string
		answers answers
		found   string
		fix     string
	}{
		{"asked at a server", answers{diagnoseURL: gossipOf(nil, conflict(false, "4"))}, "critical name/WEB01", "Set another node_name"},
		{"asked at the one that is refused", refused(conflict(false, "4")), "critical name/WEB01", "Set another node_name"},
		{"a copied data directory", answers{diagnoseURL: gossipOf(nil, conflict(true, "90"))}, "critical name/WEB01", "empty its whole data_dir"},
		{"an agent that moved a moment ago", answers{diagnoseURL: gossipOf(nil, conflict(true, "4"))}, "", ""},
		{"the one that has the name does not answer", unanswered, "critical name/WEB01, critical gossip/s1", "Wait a minute"},
		{
			"the one that has the name has failed",
			answers{
				diagnoseURL: gossipOf(nil, conflict(false, "4")),
				membersURL:  list(server(1, 1), server(2, 1), server(3, 1), `{"Name":"WEB01","Addr":"10.0.0.5","Port":8301,"Status":4,"Tags":{"role":"node"}}`),
			},
			"critical name/WEB01, warning member/WEB01", "Wait a minute",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r, _ := seek(t, healthy(c.answers))
			if got := r.found(); got != c.found {
				t.Fatalf("found %q, want %q: %+v", got, c.found, r.Findings)
			}
			if c.found == "" {
				return
			}
			summary := "10.0.0.5:8301 is a member, the one at 10.0.0.6:8301 was refused"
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
	v := &view{diagnosis: &diagnosis{}}
	if err := json.Unmarshal([]byte(text), &v.diagnosis.Gossip); err != nil {
		t.Fatal(err)
	}
	got := v.joinFailures()
	if len(got) != 11 || !strings.HasSuffix(got[9], "10.0.0.2:8301: no answer") || got[10] != "and 990 more" {
		t.Errorf("got %d lines: %.500q", len(got), got)
	}
}
