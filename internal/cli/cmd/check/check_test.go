package check

import (
	"maps"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

type responses = map[string]clitest.Response

const (
	threeMembers = `[{"Name":"s1","Status":1,"Tags":{"role":"consul","id":"i1"}},{"Name":"s2","Status":1,"Tags":{"role":"consul","id":"i2"}},{"Name":"s3","Status":1,"Tags":{"role":"consul","id":"i3"}}]`
	webInstances = `[{"Node":{"Node":"n"},"Service":{"ID":"w1"},"Checks":[{"Status":"passing"}]},{"Node":{"Node":"n"},"Service":{"ID":"w2"},"Checks":[{"Status":"critical"}]}]`
)

func raftConfigJSON(secondIndex string) string {
	return `{"Servers":[{"ID":"i1","Node":"s1","Leader":true,"Voter":true,"LastIndex":20000},` +
		`{"ID":"i2","Node":"s2","Voter":true,"LastIndex":` + secondIndex + `},{"ID":"i3","Node":"s3","Voter":true,"LastIndex":20000}]}`
}

// clusterResponses returns the responses of a cluster with three servers; stale is the query parameter used
// without a leader.
func clusterResponses(leader, members, raft string) responses {
	m := responses{
		"GET /v1/status/leader": {Body: `"` + leader + `"`}, "GET /v1/health/service/web": {Body: webInstances},
		"GET /v1/health/state/critical?stale=": {Body: "[]"},
	}
	stale := ""
	if leader == "" {
		stale = "?stale="
	}
	m["GET /v1/agent/members"+stale] = clitest.Response{Body: members}
	m["GET /v1/operator/raft/configuration"+stale] = clitest.Response{Body: raft}
	return m
}

func withOverrides(a, overrides responses) responses {
	a = maps.Clone(a)
	maps.Copy(a, overrides)
	return a
}

func TestCheck(t *testing.T) {
	healthy := clusterResponses("10.0.0.1:8300", threeMembers, raftConfigJSON("19990"))
	oneFailed := strings.Replace(threeMembers, `"s3","Status":1`, `"s3","Status":4`, 1)
	twoFailed := strings.Replace(oneFailed, `"s2","Status":1`, `"s2","Status":4`, 1)
	twoDown := strings.Replace(raftConfigJSON("0"), `"i3","Node":"s3","Voter":true,"LastIndex":20000`, `"i3","Node":"s3","Voter":true,"LastIndex":0`, 1)
	removed := clusterResponses("10.0.0.1:8300", strings.ReplaceAll(strings.Replace(threeMembers, `"s3","Status":1`, `"s3","Status":3`, 1), `"id"`, `"expect":"3","id"`),
		`{"Servers":[{"ID":"i1","Node":"s1","Leader":true,"Voter":true,"LastIndex":9},{"ID":"i2","Node":"s2","Voter":true,"LastIndex":9}]}`)
	unhealthy := responses{
		"GET /v1/health/state/critical?stale=":                {Body: `[{"Node":"n1","CheckID":"web","ServiceID":"web","ServiceName":"web","Output":"dial tcp 10.0.0.9:80: connect: connection refused"},{"Node":"n2","CheckID":"_node_maintenance"}]`},
		"GET /v1/ctl/services?filter=Passing+%3D%3D+0&stale=": {Body: `[{"Name":"web","Critical":1}]`},
		"GET /v1/ctl/critical?stale=":                         {Body: `[{"Node":"n1","CheckID":"web","Seconds":245}]`},
	}
	const all = "OK        leader: 10.0.0.1:8300\nOK        servers: 3 of 3 servers, failure tolerance 1\n"
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "all is well", Args: "check", Responses: healthy,
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nOK\n",
		},
		{
			Name: "a service with few instances is a warning", Args: "check -service web:2", Code: 1, Responses: healthy,
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nWARNING   service/web: 1 of 2 instances passing\nWARNING\n",
		},
		{
			Name: "a failing sidecar proxy is mentioned", Args: "check -cluster -service web",
			Responses: withOverrides(healthy, responses{"GET /v1/health/connect/web": {Body: `[{"Service":{"Kind":"connect-proxy"},"Checks":[{"ServiceID":"p","Status":"critical"}]}]`}}),
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\n" +
				"OK        service/web: 1 of 2 instances passing; 1 of 1 sidecar proxies are failing; run `ctl why web` for details\nOK\n",
		},
		{
			Name: "with too few it is critical", Args: "check -service web:3:2", Code: 2, Responses: healthy,
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nCRITICAL  service/web: 1 of 2 instances passing\nCRITICAL\n",
		},
		{
			Name: "one server less is a warning", Args: "check", Code: 1, Responses: clusterResponses("10.0.0.1:8300", oneFailed, raftConfigJSON("20000")),
			Out: "OK        leader: 10.0.0.1:8300\nWARNING   servers: 2 of 3 servers, failure tolerance 0; missing: s3\n" +
				"OK        gap: no server is behind the leader\nWARNING   members: 2 alive, 1 failed: s3\nOK        services: no failing checks\nWARNING\n",
		},
		{
			Name: "a server that has just failed is missing before gossip reports it", Args: "check -tolerance 1", Code: 1, Responses: clusterResponses("10.0.0.1:8300", threeMembers, raftConfigJSON("0")),
			Out: "OK        leader: 10.0.0.1:8300\nWARNING   servers: 2 of 3 servers, failure tolerance 0; missing: s2\n" +
				"OK        gap: no server is behind the leader\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nWARNING\n",
		},
		{
			Name: "where no server tells its index gossip decides", Args: "check -tolerance 1", Code: 3,
			Responses: clusterResponses("10.0.0.1:8300", threeMembers, strings.ReplaceAll(raftConfigJSON("0"), "20000", "0")),
			Out: "OK        leader: 10.0.0.1:8300\nOK        servers: 3 of 3 servers, failure tolerance 1\n" +
				"UNKNOWN   gap: the agent does not report the servers' Raft indexes\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nUNKNOWN\n",
		},
		{
			Name: "without a tolerance; a failed member still counts", Args: "check -tolerance 0", Code: 1, Responses: clusterResponses("10.0.0.1:8300", oneFailed, raftConfigJSON("20000")),
			Out: "OK        leader: 10.0.0.1:8300\nOK        servers: 2 of 3 servers, failure tolerance 0; missing: s3\n" +
				"OK        gap: no server is behind the leader\nWARNING   members: 2 alive, 1 failed: s3\nOK        services: no failing checks\nWARNING\n",
		},
		{
			Name: "no leader and no quorum", Args: "check", Code: 2, Responses: clusterResponses("", twoFailed, raftConfigJSON("0")),
			Out: "CRITICAL  leader: the cluster has no leader\nCRITICAL  servers: no quorum: 1 of 3 servers, 2 needed; missing: s2, s3\n" +
				"WARNING   members: 1 alive, 2 failed: s2, s3\nUNKNOWN   services: data is stale because the cluster has no leader\nCRITICAL\n",
		},
		{
			Name: "two servers ended a moment ago: neither gossip nor the agent knows it", Args: "check", Code: 2,
			Responses: withOverrides(clusterResponses("10.0.0.1:8300", strings.Replace(threeMembers, `"Status":1,"Tags":{`, `"Addr":"10.0.0.1","Status":1,"Tags":{"port":"8300",`, 1), twoDown), responses{
				"GET /v1/operator/raft/configuration?stale=": {Body: twoDown},
			}),
			Out: "CRITICAL  leader: leader s1 (10.0.0.1:8300) has lost quorum\nCRITICAL  servers: no quorum: 1 of 3 servers, 2 needed; missing: s2, s3\n" +
				"OK        members: 3 alive, 0 failed\nUNKNOWN   services: data is stale because the cluster has no leader\nCRITICAL\n",
		},
		{
			Name: "a service without a healthy instance, and a node in maintenance", Args: "check", Code: 2, Responses: withOverrides(healthy, unhealthy),
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\n" +
				"CRITICAL  services: web has no healthy instance, 1 failing check; web on n1: connection refused for 4 min; in maintenance: n2\nCRITICAL\n",
		},
		{
			Name: "the same, where services do not count", Args: "check -cluster", Responses: withOverrides(healthy, unhealthy),
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\nOK\n",
		},
		{
			Name: "a failed server was removed from Raft", Args: "check", Code: 1, Responses: removed,
			Out: "OK        leader: 10.0.0.1:8300\nWARNING   servers: 2 of 3 servers, failure tolerance 0; missing: s3\n" +
				"OK        gap: no server is behind the leader\nOK        members: 2 alive, 0 failed\nOK        services: no failing checks\nWARNING\n",
		},
		{
			Name: "the leader has just ended, and the agent still reports it", Args: "check", Code: 1,
			Responses: withOverrides(clusterResponses("10.0.0.2:8300", threeMembers, `{"Servers":[{"ID":"i1","Node":"s1","Address":"10.0.0.1:8300","Leader":true,"Voter":true,"LastIndex":9},`+
				`{"ID":"i2","Node":"s2","Address":"10.0.0.2:8300","Voter":true},{"ID":"i3","Node":"s3","Voter":true,"LastIndex":9}]}`), responses{
				"GET /v1/ctl/changes?kind=member%2Cleader": {Body: `{"Now":"2026-01-31T08:00:08Z","Changes":[{"Time":"2026-01-31T08:00:02Z","Kind":"leader","Node":"s2","Before":"leader"},` +
					`{"Time":"2026-01-31T08:00:03Z","Kind":"leader","Node":"s1","After":"leader"}]}`},
			}),
			Out: "OK        leader: 10.0.0.1:8300 for 5 s\nWARNING   servers: 2 of 3 servers, failure tolerance 0; missing: s2 for 6 s\n" +
				"OK        gap: no server is behind the leader\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nWARNING\n",
		},
		{
			Name: "a server is back, but has no vote yet", Args: "check", Code: 1,
			Responses: clusterResponses("10.0.0.1:8300", strings.ReplaceAll(threeMembers, `"id"`, `"expect":"3","id"`),
				`{"Servers":[{"ID":"i1","Node":"s1","Leader":true,"Voter":true,"LastIndex":9},{"ID":"i2","Node":"s2","Voter":true,"LastIndex":9},{"ID":"i3","Node":"s3","LastIndex":9}]}`),
			Out: "OK        leader: 10.0.0.1:8300\nWARNING   servers: 2 of 3 servers, failure tolerance 0; not yet voting: s3\n" +
				"OK        gap: no server is behind the leader\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nWARNING\n",
		},
		{
			Name: "a node is off for maintenance, and two agents have one name", Args: "check", Code: 1,
			Responses: withOverrides(healthy, responses{
				"GET /v1/agent/members":                               {Body: strings.Replace(threeMembers, "[", `[{"Name":"c1","Status":4},{"Name":"c2","Status":1},`, 1)},
				"GET /v1/health/state/critical?stale=":                {Body: `[{"Node":"c1","CheckID":"_node_maintenance"}]`},
				"GET /v1/ctl/services?filter=Passing+%3D%3D+0&stale=": {Body: "[]"},
				"GET /v1/ctl/diagnose?member=-": {Body: `{"Gossip":{"NameConflicts":[{"Name":"c2","Holder":"10.0.0.5:8301","Refused":"10.0.0.6:8301","SecondsAgo":4},` +
					`{"Name":"c1","Holder":"10.0.0.7:8301","Refused":"10.0.0.8:8301","SecondsAgo":4},{"Name":"s1","Holder":"10.0.0.1:8301","Refused":"10.0.0.9:8301","SecondsAgo":400}]}}`},
			}),
			Out: all + "OK        gap: s2 is 10 entries behind the leader\n" +
				"WARNING   members: 4 alive, 0 failed; down for maintenance: c1; duplicate node name: c2 (10.0.0.5:8301 is a member, 10.0.0.6:8301 was rejected)\n" +
				"OK        services: no failing checks; in maintenance: c1\nWARNING\n",
		},
		{
			Name: "and the operator has set two", Args: "check",
			Responses: withOverrides(removed, responses{"GET /v1/operator/autopilot/configuration?stale=": {Body: `{"MinQuorum":2}`}}),
			Out: "OK        leader: 10.0.0.1:8300\nOK        servers: 2 of 2 servers, failure tolerance 0\n" +
				"OK        gap: no server is behind the leader\nOK        members: 2 alive, 0 failed\nOK        services: no failing checks\nOK\n",
		},
		{
			Name: "a server far behind", Args: "check -format nagios", Code: 2, Responses: clusterResponses("10.0.0.1:8300", threeMembers, raftConfigJSON("10000")),
			Out: "CTL CRITICAL - gap: s2 is 10000 entries behind the leader | 'leader'=1;;1: 'servers'=1;1:;0: 'gap'=10000;1000;10000 'members'=0;0; 'services'=0;0;\n" +
				"OK: leader: 10.0.0.1:8300\nOK: servers: 3 of 3 servers, failure tolerance 1\nCRITICAL: gap: s2 is 10000 entries behind the leader\nOK: members: 3 alive, 0 failed\nOK: services: no failing checks\n",
		},
		{
			Name: "a plugin's line when all is well", Args: "check -o nagios -service web", Responses: healthy,
			Out: "CTL OK - 6 checks passed | 'leader'=1;;1: 'servers'=1;1:;0: 'gap'=10;1000;10000 'members'=0;0; 'services'=0;0; 'service/web'=1;1:;1:\n" +
				"OK: leader: 10.0.0.1:8300\nOK: servers: 3 of 3 servers, failure tolerance 1\nOK: gap: s2 is 10 entries behind the leader\nOK: members: 3 alive, 0 failed\nOK: services: no failing checks\nOK: service/web: 1 of 2 instances passing\n",
		},
		{
			Name: "recent snapshots", Args: "check -format nagios -cluster",
			Responses: withOverrides(healthy, responses{"GET /v1/ctl/snapshots": {Body: `{"Enabled":true,"Interval":3600,"Running":9000,"Age":720.4}`}}),
			Out: "CTL OK - 5 checks passed | 'leader'=1;;1: 'servers'=1;1:;0: 'gap'=10;1000;10000 'members'=0;0; 'snapshots'=720;7200;\n" +
				"OK: leader: 10.0.0.1:8300\nOK: servers: 3 of 3 servers, failure tolerance 1\nOK: gap: s2 is 10 entries behind the leader\nOK: members: 3 alive, 0 failed\nOK: snapshots: the last snapshot was saved 12m0s ago\n",
		},
		{
			Name: "snapshots that fail", Args: "check -cluster", Code: 1,
			Responses: withOverrides(healthy, responses{"GET /v1/ctl/snapshots": {Body: `{"Enabled":true,"Interval":3600,"Running":90,"Error":"disk full"}`}}),
			Out: all + "OK        gap: s2 is 10 entries behind the leader\nOK        members: 3 alive, 0 failed\n" +
				"WARNING   snapshots: the last attempt failed; no snapshot has been saved yet: disk full\nWARNING\n",
		},
		{
			Name: "filtered", Args: "check --jq .Status,(.Checks[]|select(.Value==10).Check)", Responses: healthy, Out: "OK\ngap\n",
		},
		{
			Name: "filtered, though it is no JSON", Args: "check --jq . -o nagios", Code: 3, Responses: healthy,
			Err: "-jq requires -format json and cannot be used with -format nagios",
		},
		{
			Name: "a filter that does not fit", Args: "check --jq .Status.x", Code: 3, Responses: healthy, Err: `--jq: expected an object but got: string ("OK")`,
		},
		{
			Name: "for Prometheus", Args: "check -format prometheus -service web:2", Code: 1, Responses: healthy,
			Out: `# HELP ctl_check_status Status of a check: 0 ok, 1 warning, 2 critical, 3 unknown.
# TYPE ctl_check_status gauge
ctl_check_status{check="leader"} 0
ctl_check_status{check="servers"} 0
ctl_check_status{check="gap"} 0
ctl_check_status{check="members"} 0
ctl_check_status{check="services"} 0
ctl_check_status{check="service/web"} 1
# HELP ctl_check_value Value measured by a check: failure tolerance, Raft log lag in entries, failed members, failing checks, passing instances, or seconds since the last snapshot.
# TYPE ctl_check_value gauge
ctl_check_value{check="leader"} 1
ctl_check_value{check="servers"} 1
ctl_check_value{check="gap"} 10
ctl_check_value{check="members"} 0
ctl_check_value{check="services"} 0
ctl_check_value{check="service/web"} 1
# HELP ctl_check_overall Worst status of all checks. Critical takes precedence over unknown.
# TYPE ctl_check_overall gauge
ctl_check_overall 1
`,
		},
		{
			Name: "data without read permission is unknown, not ok", Args: "check", Code: 3,
			Responses: responses{
				"GET /v1/status/leader": {Body: `"10.0.0.1:8300"`}, "GET /v1/agent/members": {Body: threeMembers},
				"GET /v1/operator/raft/configuration":  {Status: 403, Body: "Permission denied"},
				"GET /v1/health/state/critical?stale=": {Body: "[]"},
			},
			Out: "OK        leader: 10.0.0.1:8300\nUNKNOWN   servers: Unexpected response code: 403 (Permission denied)\n" +
				"UNKNOWN   gap: Unexpected response code: 403 (Permission denied)\nOK        members: 3 alive, 0 failed\nOK        services: no failing checks\nUNKNOWN\n",
		},
		{Name: "an unknown format", Args: "check -format xml", Code: 3, Err: `invalid -format "xml": must be one of text, nagios, prometheus, json. `},
		{Name: "an unknown option", Args: "check -servce web", Code: 3, Err: "unknown flag: --servce. "},
		{Name: "an argument", Args: "check web", Code: 3, Err: "Too many arguments (expected 0, got 1). "},
		{Name: "no number", Args: "check -service web:many", Code: 3, Err: `invalid -service "web:many": "many" is not a valid instance count. `},
		{Name: "thresholds the wrong way round", Args: "check -service web:1:2", Code: 3, Err: `invalid -service "web:1:2": critical threshold 2 is greater than warning threshold 1. `},
		{Name: "no name", Args: "check -service :2", Code: 3, Err: `invalid -service ":2": expected NAME[:WARNING[:CRITICAL]]. `},
		{Name: "gaps the wrong way round", Args: "check -gap-critical 5", Code: 3, Err: "-gap-critical 5 must not be less than -gap-warning 1000. "},
	})
}

func TestJSON(t *testing.T) {
	agent := clitest.NewAgent(t, clusterResponses("10.0.0.1:8300", threeMembers, raftConfigJSON("20000")))
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"check", "-o", "json"}, Agent: agent})
	for _, text := range []string{"\"Status\": \"OK\",\n    \"Code\": 0,", "\"Check\": \"servers\",\n            \"Status\": \"OK\",", "\"Value\": 1,\n            \"Warning\": \"1:\",\n            \"Critical\": \"0:\""} {
		if !strings.Contains(got.Out, text) {
			t.Errorf("JSON lacks %s:\n%s", text, got.Out)
		}
	}
}

func TestUnreachableIsUnknown(t *testing.T) {
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"check", "-o", "nagios"}, Env: map[string]string{"CTL_HTTP_ADDR": "http://127.0.0.1:1"}})
	if got.Code != 3 || !strings.HasPrefix(got.Out, "CTL UNKNOWN - leader: ") || !strings.Contains(got.Out, "connection refused") {
		t.Errorf("got %+v", got)
	}
}

func TestUntrustedTextIsEscaped(t *testing.T) {
	if got := sanitizeNagiosLine("a|b\nc"); got != "a/b c" {
		t.Errorf("got %q", got)
	}
	if got := escapeLabelValue("a\"\\\n"); got != `a\"\\\n` {
		t.Errorf("got %q", got)
	}
}
