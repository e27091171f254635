package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// base contains the required settings, so that only the setting of a test case causes problems.
const base = `{"data_dir":"/d"}`

func jsonSource(name, text string) hclfile.File { return hclfile.File{Name: name, Data: []byte(text)} }

// loadTexts merges the texts, named a.json, b.json …, after base.
func loadTexts(t *testing.T, in Input, texts ...string) (*Config, []Warning, error) {
	t.Helper()
	in.Sources = append([]hclfile.File{jsonSource("base.json", base)}, in.Sources...)
	for i, text := range texts {
		name := string(rune('a'+i)) + ".json"
		if !strings.HasPrefix(strings.TrimSpace(text), "{") {
			name = string(rune('a'+i)) + ".hcl"
		}
		in.Sources = append(in.Sources, jsonSource(name, text))
	}
	return Load(in)
}

func TestMerge(t *testing.T) {
	for _, c := range []struct {
		name  string
		in    Input
		texts []string
		check func(*Config) any
		want  any
	}{
		{name: "default", check: func(c *Config) any { return c.Datacenter }, want: "dc1"},
		{name: "later scalar has precedence", texts: []string{`{"node_name":"a"}`, `{"node_name":"b"}`}, check: func(c *Config) any { return c.NodeName }, want: "b"},
		{name: "explicit false has precedence", texts: []string{`{"server":true}`, `{"server":false}`}, check: func(c *Config) any { return c.Server }, want: false},
		{name: "null leaves it", texts: []string{`{"node_name":"a"}`, `{"node_name":null}`}, check: func(c *Config) any { return c.NodeName }, want: "a"},
		{name: "null in lists and maps is nothing", texts: []string{`{"retry_join":["a",null],"node_meta":{"a":null},"services":[null],"ports":null,"checks":null}`},
			check: func(c *Config) any { return []any{c.RetryJoin, c.NodeMeta, len(c.Services)} }, want: []any{[]string{"a", ""}, map[string]string{"a": ""}, 0}},
		{name: "a file that is null", texts: []string{`{"node_name":"a"}`}, in: Input{Sources: []hclfile.File{jsonSource("n.json", "null")}}, check: func(c *Config) any { return c.NodeName }, want: "a"},
		{name: "of a key given twice the last one is used", texts: []string{`{"retry_join":["a"],"ports":{"http":1,"HTTP":2},"RetryJoin":["b"]}`},
			check: func(c *Config) any { return []any{c.RetryJoin, c.Ports.HTTP} }, want: []any{[]string{"b"}, 2}},
		{name: "capitals", texts: []string{`{"DATA_DIR":"/x","Ports":{"Http":1},"Dns_Config":{"UDPAnswerLimit":2}}`},
			check: func(c *Config) any { return []any{c.DataDir, c.Ports.HTTP, c.DNS.UDPAnswerLimit} }, want: []any{"/x", 1, 2}},
		{name: "certificate authority in the API's spelling", texts: []string{`{"connect":{"ca_config":{"LeafCertTTL":"2h","ClusterID":"A-1"}}}`},
			check: func(c *Config) any { return []any{c.Connect.CAConfig.LeafCertTTL, c.Connect.CAConfig.ClusterID} }, want: []any{2 * time.Hour, "a-1"}},
		{name: "JSON in a file of HCL", in: Input{Sources: []hclfile.File{jsonSource("x.hcl", " \n{\"node_name\":\"a\"}")}}, check: func(c *Config) any { return c.NodeName }, want: "a"},
		{name: "JSON in -hcl", in: Input{Fragments: []hclfile.File{{Name: "-hcl", Format: "hcl", Data: []byte(`{"node_name":"a"}`)}}}, check: func(c *Config) any { return c.NodeName }, want: "a"},
		{name: "an empty node name is the host's", texts: []string{`{"node_name":"a"}`, `{"node_name":" "}`}, check: func(c *Config) any { return c.NodeName }, want: ""},
		{name: "bootstrap and bootstrap_expect 1", texts: []string{`{"server":true,"bootstrap":true,"bootstrap_expect":1}`}, check: func(c *Config) any { return []any{c.Bootstrap, c.BootstrapExpect} }, want: []any{true, 0}},
		{name: "struct field by field", texts: []string{`{"ports":{"http":1}}`, `{"ports":{"dns":2}}`},
			check: func(c *Config) any { return []int{c.Ports.HTTP, c.Ports.DNS, c.Ports.Server} }, want: []int{1, 2, 8300}},
		{name: "map key by key", texts: []string{`{"node_meta":{"a":"1","b":"1"}}`, `{"node_meta":{"b":"2"}}`},
			check: func(c *Config) any { return c.NodeMeta }, want: map[string]string{"a": "1", "b": "2"}},
		{name: "map keys keep their case", texts: []string{`{"node_meta":{"RackID":"1"}}`}, check: func(c *Config) any { return c.NodeMeta["RackID"] }, want: "1"},
		{name: "lists are joined, flags first, duplicates kept",
			in:    Input{Flags: []schema.Flag{{Name: "retry-join", Key: "retry_join", Values: []string{"flag1", "a1"}}}},
			texts: []string{`{"retry_join":["a1"]}`, `retry_join = ["b1"]`}, check: func(c *Config) any { return c.RetryJoin }, want: []string{"flag1", "a1", "a1", "b1"}},
		{name: "scalar flag overrides files", in: Input{Flags: []schema.Flag{{Name: "node", Key: "node_name", Values: []string{"flag"}}}},
			texts: []string{`{"node_name":"a"}`}, check: func(c *Config) any { return c.NodeName }, want: "flag"},
		{name: "map flag overlays files", in: Input{Flags: []schema.Flag{{Name: "node-meta", Key: "node_meta", Values: []string{"b:2", "c:x:y"}}}},
			texts: []string{`{"node_meta":{"a":"1","b":"1"}}`}, check: func(c *Config) any { return c.NodeMeta }, want: map[string]string{"a": "1", "b": "2", "c": "x:y"}},
		{name: "-hcl overrides flags", in: Input{Flags: []schema.Flag{{Name: "node", Key: "node_name", Values: []string{"flag"}}}, Fragments: []hclfile.File{{Name: "-hcl", Format: "hcl", Data: []byte(`node_name = "hcl"`)}}},
			check: func(c *Config) any { return c.NodeName }, want: "hcl"},
		{name: "a directory replaces the UI of -dev", in: Input{Dev: true}, texts: []string{`{"ui_config":{"dir":"/my-ui"}}`}, check: func(c *Config) any { return c.UI.Dir }, want: "/my-ui"},
		{name: "an empty path of the UI", texts: []string{`{"ui_config":{"enabled":true,"content_path":""}}`}, check: func(c *Config) any { return c.UI.ContentPath }, want: ""},
		{
			name:  "-node-meta without a value",
			in:    Input{Flags: []schema.Flag{{Name: "node-meta", Key: "node_meta", Values: []string{"x"}}}},
			check: func(c *Config) any { return c.NodeMeta },
			want:  map[string]string{"x": ""},
		},
		{name: "file overrides -dev", in: Input{Dev: true}, texts: []string{`{"log_level":"warn"}`}, check: func(c *Config) any { return c.LogLevel }, want: "WARN"},
		{name: "empty file is skipped", texts: []string{" \n", `{"node_name":"a"}`}, check: func(c *Config) any { return c.NodeName }, want: "a"},
		{name: "byte order mark", texts: []string{"\xef\xbb\xbf" + `node_name = "a"`}, check: func(c *Config) any { return c.NodeName }, want: "a"},
		{name: "HCL block", texts: []string{"ports {\n http = 9 \n}\nnode_meta { A = \"b\" }"}, check: func(c *Config) any { return []any{c.Ports.HTTP, c.NodeMeta["A"]} }, want: []any{9, "b"}},
		{name: "HCL assignment of an object", texts: []string{`ports = { http = 9 }`}, check: func(c *Config) any { return c.Ports.HTTP }, want: 9},
		{name: "JSON list of one object", texts: []string{`{"ports":[{"http":9}]}`}, check: func(c *Config) any { return c.Ports.HTTP }, want: 9},
		{name: "whole number with an exponent", texts: []string{`{"ports":{"http":9e3}}`}, check: func(c *Config) any { return c.Ports.HTTP }, want: 9000},
		{name: "heredoc", texts: []string{"node_name = <<X\nabc\nX\n"}, check: func(c *Config) any { return strings.TrimSpace(c.NodeName) }, want: "abc"},
		{name: "old list name joins the new one", texts: []string{`{"start_join":["old"],"retry_join":["new"]}`}, check: func(c *Config) any { return c.RetryJoin }, want: []string{"old", "new"}},
		{name: "new name overrides a later old one", texts: []string{`{"ui_config":{"content_path":"/new/"}}`, `{"ui_content_path":"/old/"}`}, check: func(c *Config) any { return c.UI.ContentPath }, want: "/new/"},
		{name: "old name", texts: []string{`{"ui":true}`}, check: func(c *Config) any { return c.UI.Enabled }, want: true},
		{name: "remote_acts is an alias for remote_operations", texts: []string{`{"remote_acts":true}`},
			check: func(c *Config) any { return c.RemoteOperations }, want: true},
		{name: "remote_operations overrides remote_acts", texts: []string{`{"remote_operations":false}`, `{"remote_acts":true}`},
			check: func(c *Config) any { return c.RemoteOperations }, want: false},
		{name: "client leaves on SIGTERM and SIGINT", check: func(c *Config) any { return []bool{c.LeaveOnTerminate, c.SkipLeaveOnInterrupt} }, want: []bool{true, false}},
		{name: "server stays", texts: []string{`{"server":true}`}, check: func(c *Config) any { return []bool{c.LeaveOnTerminate, c.SkipLeaveOnInterrupt} }, want: []bool{false, true}},
		{name: "server configured to leave", texts: []string{`{"server":true,"leave_on_terminate":true,"skip_leave_on_interrupt":false}`},
			check: func(c *Config) any { return []bool{c.LeaveOnTerminate, c.SkipLeaveOnInterrupt} }, want: []bool{true, false}},
		{name: "bootstrap_expect 1 is bootstrap", texts: []string{`{"server":true,"bootstrap_expect":1}`}, check: func(c *Config) any { return []any{c.Bootstrap, c.BootstrapExpect} }, want: []any{true, 0}},
		{name: "datacenter is lower-cased, underscore kept", texts: []string{`{"datacenter":"Consul_Cluster"}`}, check: func(c *Config) any { return []string{c.Datacenter, c.PrimaryDatacenter} }, want: []string{"consul_cluster", "consul_cluster"}},
		{name: "ACLs that deny", texts: []string{`{"acl":{"enabled":true}}`, `{"acl":{"default_policy":"deny"}}`}, check: func(c *Config) any { return c.ACL.DefaultPolicy }, want: "deny"},
		{name: "old ACL keys", texts: []string{`{"acl_datacenter":"dc1","acl_default_policy":"deny"}`}, check: func(c *Config) any {
			return []any{c.ACL.Enabled, c.ACL.DefaultPolicy, c.PrimaryDatacenter}
		}, want: []any{true, "deny", "dc1"}},
		{name: "log level in any case", texts: []string{`{"log_level":"err"}`}, check: func(c *Config) any { return c.LogLevel }, want: "ERROR"},
		{name: "raft multiplier is 1", check: func(c *Config) any { return c.Performance.RaftMultiplier }, want: 1},
		{name: "limits", check: func(c *Config) any { return []int{c.Limits.HTTPMaxConnsPerClient, c.Limits.KVMaxValueSize} }, want: []int{200, 524288}},
		{
			name:  "-dev opens the gRPC ports",
			in:    Input{Dev: true},
			check: func(c *Config) any { return []int{c.Ports.GRPC, c.Ports.GRPCTLS} },
			want:  []int{8502, 8503},
		},
		{name: "-dev", in: Input{Dev: true}, check: func(c *Config) any {
			return []any{c.DevMode, c.Server, c.BindAddr, c.UI.Enabled, c.EnableDebug, c.LogLevel, c.Performance.RaftMultiplier, c.GossipLAN.ProbeInterval}
		}, want: []any{true, true, "127.0.0.1", true, true, "INFO", 1, 100 * time.Millisecond}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, _, err := loadTexts(t, c.in, c.texts...)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.check(got), c.want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}

func TestProblems(t *testing.T) {
	for _, c := range []struct {
		name  string
		in    Input
		texts []string
		want  []string // each must be part of one problem
	}{
		{name: "not JSON", texts: []string{"{\n  hello\n}"}, want: []string{"a.json:2:3: not valid JSON"}},
		{name: "comma at the end", texts: []string{"{\"server\":true,\n}"}, want: []string{"a.json:2:1: not valid JSON: invalid character '}'"}},
		{name: "comment in JSON", texts: []string{"{\n // hi\n \"server\":true}"}, want: []string{"a.json:2:2: not valid JSON: comments are not allowed"}},
		{name: "cut off", texts: []string{"{\"ports\":\n{\"http\": 8500"}, want: []string{"a.json:2:14: not valid JSON: unexpected end of file; close every { and ["}},
		{name: "two objects", texts: []string{"{}\n{}"}, want: []string{`a.json:2:1: not valid JSON: unexpected "{}" after the end`}},
		{name: "not HCL", texts: []string{"server = = 1"}, want: []string{"a.hcl:1:10: not valid HCL: Unknown token: 1:10 ASSIGN =; fix the syntax; if the file is JSON, rename it to .json or pass -config-format json"}},
		{name: "text without quotes", texts: []string{"node_name = web"}, want: []string{"a.hcl:1:13: not valid HCL: Unknown token: 1:13 IDENT web; put string values in double quotes"}},
		{name: "HCL cut off", texts: []string{"node_name = \"a\"\nbind_addr = # to do\n"}, want: []string{"a.hcl:2:11: not valid HCL: unexpected end of file after =; add a value"}},
		{name: "not an object", in: Input{Sources: []hclfile.File{jsonSource("x.json", "[1]")}}, want: []string{"x.json:1:1: configuration must be an object, got a list"}},
		{name: "unknown extension", in: Input{Sources: []hclfile.File{jsonSource("x.yaml", "a: 1")}}, want: []string{"file x.yaml has unknown extension; must be .hcl or .json, or config format must be set"}},
		{name: "unknown key", texts: []string{"{\n\"datacentre\":\"x\"}"}, want: []string{`a.json:2:1: datacentre: invalid config key; did you mean "datacenter"?`}},
		{name: "unknown nested key", texts: []string{`{"dns_config":{"foo":1}}`}, want: []string{"dns_config.foo: invalid config key"}},
		{name: "unknown nested key of a check", texts: []string{`{"services":[{"name":"x","check":{"intervall":"1s"}}]}`}, want: []string{`services[0].check.intervall: invalid config key; did you mean "services[0].check.interval"?`}},
		{name: "flag name as a key", texts: []string{`{"node-name":"x"}`}, want: []string{`did you mean "node_name"?`}},
		{name: "key in the wrong place", texts: []string{`{"raft_multiplier":1}`}, want: []string{`did you mean "performance.raft_multiplier"?`}},
		{name: "unknown HCL key", texts: []string{"\nprots { http = 1 }"}, want: []string{`a.hcl:2:1: prots: invalid config key; did you mean "ports"?`}},
		{name: "bool as a string", texts: []string{"{\n \"server\": \"yes\"}"}, want: []string{`a.json:2:12: server: expected true or false, got the string "yes"; use true without quotes`}},
		{name: "port as a string", texts: []string{`{"ports":{"http":"8500"}}`}, want: []string{`ports.http: expected an integer, got the string "8500"; remove the quotes`}},
		{name: "port beyond all integers", texts: []string{`{"ports":{"http":1e30}}`}, want: []string{"expected an integer, got 1e30"}},
		{name: "list as a string", texts: []string{`{"retry_join":"10.0.0.1"}`}, want: []string{`retry_join: expected a list of strings, got the string "10.0.0.1"; use a list: ["10.0.0.1"]`}},
		{name: "number in a list", texts: []string{`{"retry_join":["a",1]}`}, want: []string{"retry_join[1]: expected a string, got the number 1"}},
		{name: "duration as a number", texts: []string{`{"retry_interval":30}`}, want: []string{`got the number 30; add a unit, such as "30s"`}},
		{name: "invalid duration", texts: []string{`{"retry_interval":"abc"}`}, want: []string{`retry_interval: invalid duration: "abc"`}},
		{name: "object as a string", texts: []string{`{"ports":"x"}`}, want: []string{"ports: expected an object"}},
		{name: "number in a map", texts: []string{`{"node_meta":{"a":1}}`}, want: []string{"node_meta.a: expected a string, got the number 1; quote the value"}},
		{name: "type of a key of a later capability", texts: []string{`{"peering":{"enabled":"x"}}`}, want: []string{"peering.enabled: expected true or false"}},
		{name: "services as an object", texts: []string{`{"services":{"name":"x"}}`}, want: []string{"services: expected a list of objects, got an object"}},
		{name: "secret of the wrong type is not shown", texts: []string{`{"encrypt":12345678}`}, want: []string{"encrypt: expected a string, got a different type"}},
		{name: "block twice in HCL", texts: []string{"ports { http = 1 }\nports { dns = 1 }"}, want: []string{"a.hcl:2:1: ports: defined 2 times in the same file, first at a.hcl:1:1"}},
		{name: "two services in HCL", texts: []string{"service { name = \"a\" }\nservice { name = \"b\" }"},
			want: []string{"a.hcl:2:1: service: defined 2 times in the same file, first at a.hcl:1:1; use a separate `services { … }` block for each"}},
		{name: "too deep", texts: []string{`{"reporting":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + `}`}, want: []string{"nested more than 64 levels deep"}},
		{name: "an unknown CA provider", texts: []string{`{"connect":{"ca_provider":"x"}}`}, want: []string{"connect.ca_provider: unknown CA provider: x"}},
		{name: "a CA provider of others", texts: []string{`{"server":true,"connect":{"ca_provider":"vault"}}`}, want: []string{`"vault" is not supported`}},
		{name: "a root without its key", texts: []string{`{"server":true,"connect":{"ca_config":{"root_cert":"x"}}}`}, want: []string{"root_cert: private_key is missing"}},
		{name: "several errors without consequential errors", texts: []string{`{"sever":true,"bootstrap_expect":3,"performance":{"raft_multiplier":11},"ports":{"http":"x"}}`},
			want: []string{`did you mean "server"?`, "ports.http: expected", "must be between 1 and 10, got 11"}},
		{name: "nothing invented after a broken file", texts: []string{`{"server":`, `{"bootstrap_expect":3}`}, want: []string{"unexpected end of file"}},

		{name: "no data_dir", in: Input{Sources: []hclfile.File{jsonSource("x.json", `{"data_dir":""}`)}}, want: []string{"x.json:1:13: data_dir: data_dir cannot be empty; set data_dir (or -data-dir)"}},
		{name: "bootstrap_expect on a client", texts: []string{`{"bootstrap_expect":3}`}, want: []string{"a.json:1:21: bootstrap_expect: 'bootstrap_expect > 0' requires 'server = true'"}},
		{name: "bootstrap_expect 1 on a client", texts: []string{`{"bootstrap_expect":1}`}, want: []string{"requires 'server = true'"}},
		{name: "bootstrap_expect in dev", in: Input{Dev: true}, texts: []string{`{"bootstrap_expect":3}`}, want: []string{"'bootstrap_expect > 0' not allowed in dev mode"}},
		{name: "bootstrap_expect below zero", texts: []string{`{"server":true,"bootstrap_expect":-1}`}, want: []string{"bootstrap_expect cannot be -1. Must be greater than or equal to zero"}},
		{name: "read_replica on a client", texts: []string{`{"read_replica":true}`}, want: []string{"'read_replica = true' requires 'server = true'"}},
		{name: "-non-voting-server on a client", in: Input{Flags: []schema.Flag{{Name: "non-voting-server", Key: "non_voting_server", Values: []string{"true"}}}},
			want: []string{"'read_replica = true' requires 'server = true'"}},
		{name: "read_replica with bootstrap", texts: []string{`{"server":true,"read_replica":true,"bootstrap":true}`}, want: []string{"a read replica cannot bootstrap"}},
		{name: "read_replica with bootstrap_expect 1", texts: []string{`{"server":true,"read_replica":true,"bootstrap_expect":1}`}, want: []string{"a read replica cannot bootstrap"}},
		{name: "read_replica in dev mode", in: Input{Dev: true}, texts: []string{`{"read_replica":true}`}, want: []string{"'read_replica = true' not allowed in dev mode"}},
		{name: "bootstrap on a client", texts: []string{`{"bootstrap":true}`}, want: []string{"'bootstrap = true' requires 'server = true'"}},
		{name: "bootstrap and bootstrap_expect", texts: []string{`{"server":true,"bootstrap":true,"bootstrap_expect":3}`}, want: []string{"mutually exclusive"}},
		{name: "datacenter with a space", texts: []string{`{"datacenter":"dc one"}`}, want: []string{`datacenter can only contain lowercase alphanumeric, - or _ characters. received: "dc one"`}},
		{name: "encrypt not base64", texts: []string{`{"encrypt":"%%%"}`}, want: []string{"encrypt: gossip encryption key is not valid base64; run `ctl keygen` to generate a key"}},
		{name: "encrypt of the wrong length", texts: []string{`{"encrypt":"YWJj"}`}, want: []string{"Invalid key: key size must be 16, 24 or 32 bytes, got 3"}},
		{name: "raft_protocol", texts: []string{`{"raft_protocol":2}`}, want: []string{"raft_protocol: 2 is not supported (the only supported value is 3)"}},
		{name: "raft_multiplier", texts: []string{`{"performance":{"raft_multiplier":0}}`}, want: []string{"performance.raft_multiplier: must be between 1 and 10, got 0"}},
		{name: "snapshots without a place", texts: []string{"server = true\nsnapshot_agent {\n snapshot {\n interval = \"1h\"\n }\n}"}, want: []string{"a.hcl:4:13: snapshot_agent.snapshot.interval: no snapshot storage is configured; set snapshot_agent.local_storage.path or"}},
		{name: "schedule of snapshots", texts: []string{`{"server":true,"snapshot_agent":{"snapshot":{"interval":"0s","retain":0},"local_storage":{"path":"/b"}}}`},
			want: []string{"snapshot_agent.snapshot.interval: must be at least 1s, got 0s", "snapshot_agent.snapshot.retain: must be at least 1, got 0"}},
		{name: "bucket of snapshots", texts: []string{`{"server":true,"snapshot_agent":{"aws_storage":{"s3_bucket":"s3://b/p","s3_endpoint":"https://me:s3cret@x","access_key_id":"AKIA","s3_kms_key":"k"}}}`},
			want: []string{`aws_storage.s3_bucket: invalid bucket name "s3://b/p"`, "aws_storage.s3_endpoint: invalid endpoint URL; use a URL without credentials", "aws_storage.access_key_id: secret_access_key is missing", "aws_storage.s3_kms_key: this key would not be used"}},
		{name: "mirrors without what to copy", texts: []string{"server = true\nkv_mirrors { prefix = \"a/\" }\nkv_mirrors { datacenter = \"dc2\" }"},
			want: []string{"a.hcl:2:12: kv_mirrors: datacenter is missing; specify the datacenter to replicate from", "a.hcl:3:12: kv_mirrors: prefix is missing"}},
		{name: "a mirror of this datacenter", texts: []string{`{"server":true,"kv_mirrors":[{"datacenter":"DC1","prefix":"a/"}]}`}, want: []string{"kv_mirrors: dc1 is the local datacenter"}},
		{name: "mirrors with the same target", texts: []string{`{"server":true,"kv_mirrors":[{"datacenter":"dc2","prefix":"a/"},{"datacenter":"dc3","prefix":"b/","target_prefix":"/a/b/"}]}`},
			want: []string{`kv_mirrors: target prefix "a/b/" overlaps with "a/" from another mirror`}},
		{name: "log level", texts: []string{`{"log_level":"bogus"}`}, want: []string{"Invalid log level: bogus. Valid log levels are:"}},
		{name: "port too large", texts: []string{`{"ports":{"http":70000}}`}, want: []string{"ports.http: invalid port: 70000"}},
		{name: "ports of sidecars reversed", texts: []string{`{"ports":{"sidecar_min_port":22000}}`},
			want: []string{"ports.sidecar_min_port: sidecar_min_port must be less than sidecar_max_port; fix the range, or set both to 0"}},
		{name: "last port for exposed checks too high", texts: []string{`{"ports":{"expose_max_port":70000}}`},
			want: []string{"ports.expose_max_port: invalid port: 70000; the maximum is 65535"}},
		{name: "server port off", texts: []string{`{"ports":{"server":-1}}`}, want: []string{"ports.server: invalid port: -1. Must be > 0"}},
		{name: "node id", texts: []string{`{"node_id":"x"}`}, want: []string{`"x" is not a UUID`}},
		{name: "node meta reserved", texts: []string{`{"node_meta":{"consul-x":"1"}}`}, want: []string{"reserved prefix"}},
		{name: "null in a list of allowed networks", texts: []string{`{"http_config":{"allow_write_http_from":[null]}}`}, want: []string{`invalid CIDR range ""`}},
		{name: "cidr", texts: []string{`{"serf_lan_allowed_cidrs":["10.0.0.0"]}`}, want: []string{`invalid CIDR range "10.0.0.0"`}},
		{name: "advertise_reconnect_timeout on a server", texts: []string{`{"server":true,"advertise_reconnect_timeout":"1h"}`}, want: []string{"can only be used on a client"}},

		{name: "refused: a policy in capital letters", texts: []string{`{"acl":{"enabled":true,"default_policy":"Deny"}}`}, want: []string{`a.json:1:41: acl.default_policy: unknown policy "Deny"; use allow or deny`}},
		{name: "refused: the UI at the path of the API", texts: []string{`{"ui_config":{"content_path":"/v1/ui"}}`}, want: []string{`ui_config.content_path: path "/v1/ui" conflicts with the HTTP API`}},
		{name: "refused: a dashboard that is a script", texts: []string{`{"ui_config":{"dashboard_url_templates":{"service":"javascript:1"}}}`}, want: []string{`invalid URL "javascript:1" for service`}},
		{name: "refused: an unknown policy for intentions", texts: []string{`{"default_intention_policy":"Deny"}`}, want: []string{`default_intention_policy: unknown policy "Deny"; use allow or deny`}},
		{name: "refused: a policy with a space", texts: []string{`{"acl":{"enabled":true,"default_policy":" deny"}}`}, want: []string{`unknown policy " deny"; use allow or deny`}},
		{name: "refused: an unknown policy", texts: []string{`{"acl":{"enabled":true,"default_policy":"dney"}}`}, want: []string{`unknown policy "dney"; use allow or deny`}},
		{name: "refused: a policy of white space", texts: []string{`{"acl_datacenter":"dc1","acl_default_policy":" "}`}, want: []string{`unknown policy " "; use allow or deny`}},
		{name: "blocked paths that no request has", texts: []string{`{"http_config":{"block_endpoints":["/V1/kv","/v1/agent ","v1/agent"]}}`},
			want: []string{`"/V1/kv" does not match any endpoint`, `"/v1/agent " does not match any endpoint`, `"v1/agent" does not match any endpoint`}},
		{name: "ban on the bootstrap", texts: []string{`{"acl":{"msp_disable_bootstrap":true}}`}, want: []string{"acl.msp_disable_bootstrap: this is a Consul Enterprise feature"}},
		{name: "admin partition", texts: []string{`{"partition":"team"}`}, want: []string{"partition: admin partitions are"}},
		{name: "TLS version for gRPC", texts: []string{`{"tls":{"grpc":{"tls_min_version":"1.3"}}}`}, want: []string{`tls.grpc.tls_min_version: unknown TLS version`}},
		{name: "TLS version", texts: []string{`{"tls":{"defaults":{"tls_min_version":"SSLv3"}}}`}, want: []string{`tls.defaults.tls_min_version: unknown TLS version "SSLv3"`}},
		{name: "TLS version of one block", texts: []string{`{"tls":{"https":{"tls_min_version":"tls12"}}}`}, want: []string{`tls.https.tls_min_version: unknown TLS version "tls12"`}},
		{name: "cipher suite", texts: []string{`{"tls_cipher_suites":"TLS_NONE"}`}, want: []string{`tls.defaults.tls_cipher_suites: unknown cipher suite "TLS_NONE"`}},
		{name: "cipher suite of TLS 1.3", texts: []string{`{"tls":{"internal_rpc":{"tls_cipher_suites":"TLS_AES_128_GCM_SHA256"}}}`}, want: []string{"not configurable"}},
		{name: "cipher suite with TLS 1.3", texts: []string{`{"tls":{"defaults":{"tls_cipher_suites":"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256","tls_min_version":"TLSv1_3"}}}`}, want: []string{"cipher suites are not configurable when the minimum version is TLS 1.3"}},
		{name: "refused: auto_config", texts: []string{`{"auto_config":{"enabled":true}}`}, want: []string{"automatic configuration with certificates"}},
		{name: "auto_encrypt.tls on a server", texts: []string{`{"server":true,"auto_encrypt":{"tls":true}}`}, want: []string{"auto_encrypt.tls: only client agents can request"}},
		{name: "auto_encrypt.allow_tls on a client", texts: []string{`{"auto_encrypt":{"allow_tls":true}}`}, want: []string{"auto_encrypt.allow_tls: only servers can issue"}},
		{name: "auto_encrypt wildcard", texts: []string{`{"auto_encrypt":{"tls":true,"dns_san":["a.example","*.example"]}}`}, want: []string{`auto_encrypt.dns_san: "*.example" is not a valid hostname (wildcards are not allowed)`}},
		{name: "auto_encrypt name of a server", texts: []string{`{"auto_encrypt":{"tls":true,"dns_san":["server.dc1.consul"]}}`}, want: []string{`auto_encrypt.dns_san: the name "server.dc1.consul" is reserved for servers`}},
		{name: "audit log over a network", texts: []string{"audit { enabled = true sink \"x\" {\n type = \"syslog\" } }"}, want: []string{`a.hcl:2:9: audit.sink.type: "syslog" is not supported (the only supported value is "file")`}},
		{name: "audit log that nobody may write", texts: []string{`{"audit":{"enabled":true,"sink":{"mode":"0444"}}}`}, want: []string{`audit.sink.mode: invalid mode "0444"`}},
		{name: "audit log without a directory", in: Input{Dev: true}, texts: []string{`{"audit":{"enabled":true}}`}, want: []string{"audit.sink.path: the audit log has no default path in dev mode"}},
		{name: "unknown key in a named object", texts: []string{`{"audit":{"sink":{"My sink":{"pth":"x"}}}}`}, want: []string{`audit.sink.pth: invalid config key; did you mean "audit.sink.path"?`}},
		{name: "refused: segment", texts: []string{`{"segment":"x"}`}, want: []string{"network segments are a Consul Enterprise feature"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, warnings, err := loadTexts(t, c.in, c.texts...)
			var p Problems
			if !errors.As(err, &p) {
				t.Fatalf("got %v, want Problems", err)
			}
			if got != nil {
				t.Error("a configuration and an error")
			}
			for _, w := range warnings {
				if strings.HasPrefix(c.name, "refused:") && (strings.Contains(w.Text, "no effect") || strings.Contains(w.Text, "ignored")) {
					t.Errorf("refused, but a warning reports that it has no effect: %v", w)
				}
			}
			for _, w := range c.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("%q is not in\n%v", w, err)
				}
			}
			if len(p) != len(c.want) {
				t.Errorf("%d problems, want %d:\n%v", len(p), len(c.want), err)
			}
		})
	}
}

func TestWarnings(t *testing.T) {
	for _, c := range []struct {
		name  string
		in    Input
		texts []string
		want  []string // one warning each
	}{
		{name: "nothing to say", texts: []string{`{"node_name":"a","retry_join":["10.0.0.1"]}`}},
		{name: "later object once a file", texts: []string{"{\n\"cache\":{\"entry_fetch_rate\":1.5,\"entry_fetch_max_burst\":3}}", `{"cache":{"entry_fetch_rate":1.5}}`},
			want: []string{"a.json:2:1: cache: ignored (entry_fetch_rate, entry_fetch_max_burst): the agent cache always", "b.json:1:2: cache: ignored (entry_fetch_rate)"}},
		{name: "no effect, at the default", texts: []string{`{"use_streaming_backend":true,"telemetry":{"retry_failed_connection":true}}`}},
		{name: "services", texts: []string{`{"services":[{"name":"x","port":1,"check":{"http":"http://x","interval":"1s"}}],"service":{"name":"y","connect":{"sidecar_service":{"port":1}}}}`}},
		{name: "HCL blocks", texts: []string{"service { name = \"x\"\n tags = [\"a\"]\n check { ttl = \"1s\" } }\nui_config { metrics_provider = \"prometheus\" }"}, want: []string{"a.hcl:4:13: ui_config.metrics_provider: ignored"}},
		{name: "switched off asks for nothing", texts: []string{`{"acl":{"enabled":false,"default_policy":"deny"},"connect":{"enabled":false},"peering":{"enabled":false},"verify_incoming":false,"ports":{"grpc":-1,"https":0},"enable_script_checks":false}`},
			want: []string{"The 'verify_incoming' field is deprecated. Use the 'tls.defaults.verify_incoming' field instead."}},
		{name: "default partition", texts: []string{`{"partition":"default"}`}},
		{name: "blocked paths", texts: []string{`{"http_config":{"block_endpoints":["/v1/kv/Key","/v1","/"]}}`}},
		{name: "every web page, after a space", texts: []string{`{"http_config":{"response_headers":{"access-control-allow-origin":" *"}}}`}, want: []string{`*" allows any website`}},
		{name: "the mesh", texts: []string{`{"connect":{"enabled":true,"enable_mesh_gateway_wan_federation":true,"ca_config":{"LeafCertTTL":"2h"}}}`},
			want: []string{"connect.enable_mesh_gateway_wan_federation: ignored: this version of ctl does not support WAN federation through mesh gateways. Instead, make sure that servers in all datacenters can reach each other on ports.server and ports.serf_wan"}},
		{name: "ui causes one warning", texts: []string{`{"ui":true}`}, want: []string{"a.json:1:2: ui: The 'ui' field is deprecated. Use the 'ui_config.enabled' field instead."}},
		{name: "script checks flag", in: Input{Flags: []schema.Flag{{Name: "enable-script-checks", Key: "enable_script_checks", Values: []string{"true"}}}}, want: []string{"flag -enable-script-checks: enable_script_checks: anyone who can reach the HTTP API"}},
		{name: "enterprise", texts: []string{`{"license_path":"x","reporting":{"enabled":true},"autopilot":{"redundancy_zone_tag":"z"}}`},
			want: []string{`"license_path" is a Consul Enterprise configuration and will have no effect`, `"reporting" is a`, `"redundancy_zone_tag" is a`}},
		{name: "read replica", texts: []string{`{"server":true,"read_replica":true,"bootstrap_expect":3}`}},
		{name: "non_voting_server is deprecated", texts: []string{`{"server":true,"non_voting_server":true}`},
			want: []string{"The 'non_voting_server' field is deprecated. Use the 'read_replica' field instead."}},
		{name: "remote_acts is deprecated", texts: []string{`{"remote_acts":true}`},
			want: []string{"The 'remote_acts' field is deprecated. Use the 'remote_operations' field instead."}},
		{name: "deprecated inside a block", texts: []string{`{"acl":{"tokens":{"master":"x"}}}`}, want: []string{"The 'acl.tokens.master' field is deprecated"}},
		{name: "circonus", texts: []string{`{"telemetry":{"circonus_api_token":"x"}}`}, want: []string{"telemetry.circonus_api_token: ignored: ctl does not support Circonus"}},
		{name: "overridden door", texts: []string{`{"auto_config":{"enabled":true}}`, `{"auto_config":{"enabled":false}}`}, want: []string{"auto_config: ignored"}},
		{name: "auto_encrypt", texts: []string{`{"auto_encrypt":{"tls":true}}`}},
		{name: "auto_encrypt without verify_incoming", texts: []string{`{"server":true,"auto_encrypt":{"allow_tls":true},"tls":{"defaults":{"cert_file":"b","key_file":"c"}}}`}, want: []string{"verify_incoming is disabled"}},
		{name: "auto_encrypt without a certificate", texts: []string{`{"server":true,"auto_encrypt":{"allow_tls":true}}`}, want: []string{"cannot issue certificates because it has no certificate"}},
		{name: "TLS", texts: []string{`{"server":true,"tls":{"defaults":{"ca_file":"a","cert_file":"b","key_file":"c","verify_incoming":true},"internal_rpc":{"verify_server_hostname":true}}}`}},
		{name: "the place of a value that another setting gave", texts: []string{`{"server":true,"bootstrap_expect":1,"tls":{"defaults":{"verify_incoming":true}}}`},
			want: []string{"a.json:1:74: tls.internal_rpc.verify_server_hostname: any agent with a certificate can act as a server"}},
		{name: "defaults of Consul", texts: []string{`{"session_ttl_min":"10s","ports":{"sidecar_min_port":21000},"acl":{"down_policy":"extend-cache"},"rpc":{}}`}},
		{name: "removed from Consul", texts: []string{`{"telemetry":{"disable_compat_1.9":true,"enable_deprecated_names":false},"ports":{"rpc":8400}}`, "connect {\n enabled = true\n proxy {\n allow_managed_root = true\n }\n}"},
			want: []string{"a.json:1:15: telemetry.disable_compat_1.9: ignored:", "ports.rpc: ignored:", "connect.proxy: ignored:"}},
		{name: "TLS without roles", texts: []string{`{"server":true,"tls":{"internal_rpc":{"verify_incoming":true}}}`}, want: []string{"any agent with a certificate can act as a server"}},
		{name: "invalid addresses of metrics servers", texts: []string{"{\"telemetry\":{\"statsd_address\":\"127.0.0.1\",\n\"dogstatsd_addr\":\"127.0.0.1:\",\"statsite_address\":\"x:99999\"}}"},
			want: []string{`a.json:1:32: telemetry.statsd_address: not sending metrics: "127.0.0.1" is not a host:port address`, `a.json:2:18: telemetry.dogstatsd_addr: not sending metrics: "127.0.0.1:" is not`, `telemetry.statsite_address: not sending metrics: "x:99999" is not`}},
		{name: "metrics for sockets", texts: []string{`{"telemetry":{"statsd_address":"unix:///run/x","dogstatsd_addr":"unix://"}}`}, want: []string{`statsd_address: not sending metrics: "unix:///run/x" is not a host:port address`, `dogstatsd_addr: not sending metrics: unix socket paths must be 1 to`}},
		{name: "metrics for servers", texts: []string{`{"telemetry":{"statsd_address":":8125","statsite_address":"[::1]:8126","dogstatsd_addr":"unix:///run/x"}}`}},
		{name: "a root with an invalid key", texts: []string{`{"connect":{"ca_config":{"root_cert":"garbage","private_key":"x"}}}`}, want: []string{"a.json:1:62: connect.ca_config.private_key: no PEM private key found; a new cluster cannot initialize its CA"}},
		{name: "server_name", texts: []string{`{"server_name":"x"}`}, want: []string{"server_name: ignored: server certificates are always verified"}},
		{name: "bootstrap", texts: []string{`{"server":true,"bootstrap":true}`}, want: []string{"can split the cluster"}},
		{name: "bootstrap_expect 3", texts: []string{`{"server":true,"bootstrap_expect":3}`}},
		{name: "bootstrap_expect 1", texts: []string{`{"server":true,"bootstrap_expect":1}`}},
		{name: "bootstrap_expect 2", texts: []string{`{"server":true,"bootstrap_expect":2}`}, want: []string{"loses quorum"}},
		{name: "bootstrap_expect even", texts: []string{`{"server":true,"bootstrap_expect":4}`}, want: []string{"4 servers has the same failure tolerance as a cluster of 3"}},
		{name: "underscore in the datacenter", texts: []string{`{"datacenter":"a_b"}`}, want: []string{"cannot issue certificates"}},
		{name: "node name", texts: []string{`{"node_name":"a.b"}`}, want: []string{"will not be discoverable via DNS due to invalid characters"}},
		{name: "-dev alone is quiet", in: Input{Dev: true}},
		{name: "key twice", texts: []string{"{\"server\":true,\n\"server\":false}"}, want: []string{"a.json:1:2: server: this value is ignored because the key is set again at a.json:2:1"}},
		{name: "key twice in HCL", texts: []string{"server = true\nserver = false"}, want: []string{"a.hcl:1:1: server: this value is ignored because the key is set again at a.hcl:2:1"}},
		{name: "key twice in two spellings", texts: []string{`{"DataDir":"/x","data_dir":"/y"}`}, want: []string{"a.json:1:2: data_dir: this value is ignored because the key is set again at a.json:1:17"}},
		{name: "map key twice", texts: []string{`{"node_meta":{"a":"1","a":"2"}}`}, want: []string{"node_meta.a: duplicate key; using this value"}},
		{name: "version", texts: []string{`{"version":"1.21.4"}`}, want: []string{"version: ignored: the version is built into the binary"}},
		{name: "a setting of another certificate authority", texts: []string{`{"connect":{"ca_config":{"root_pki_path":"x"}}}`}, want: []string{"connect.ca_config.root_pki_path: ignored: the built-in CA does not support this setting"}},
		{name: "bootstrap_expect 1 in dev", in: Input{Dev: true, Flags: []schema.Flag{{Name: "bootstrap-expect", Key: "bootstrap_expect", Values: []string{"1"}}}}},
		{name: "other datacenters on a client", texts: []string{`{"retry_join_wan":["10.0.0.1"]}`}, want: []string{"retry_join_wan: ignored on client agents; only servers join other datacenters"}},
		{name: "mirrors of a client", texts: []string{`{"kv_mirrors":[{"datacenter":"dc2","prefix":"a/"}]}`}, want: []string{"a.json:1:15: kv_mirrors: ignored on client agents; only servers replicate KV keys"}},
		{name: "snapshots of a client", texts: []string{`{"snapshot_agent":{"local_storage":{"path":"/b"}}}`}, want: []string{"a.json:1:44: snapshot_agent.local_storage.path: ignored on client agents; only servers save snapshots"}},
		{name: "settings of Consul's snapshot agent", texts: []string{`{"server":true,"snapshot_agent":{"http_addr":"127.0.0.1:8500","snapshot":{"lock_key":"x","deregister_after":"72h"},"local_storage":{"path":"."},"aws_storage":{"s3_bucket":"b"},"google_storage":{"bucket":""}}}`},
			want: []string{"snapshot_agent.http_addr: ignored: the leader saves snapshots itself", "snapshot_agent.snapshot.lock_key: ignored:", "snapshot_agent.local_storage.path: ignored because snapshots are stored in the S3 bucket b"}},
		{name: "grpc port", texts: []string{`{"ports":{"grpc":8502}}`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, warnings, err := loadTexts(t, c.in, c.texts...)
			if err != nil {
				t.Fatal(err)
			}
			var texts []string
			for _, w := range warnings {
				texts = append(texts, w.String())
			}
			for _, w := range c.want {
				if !slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(s, w) }) {
					t.Errorf("no warning contains %q", w)
				}
			}
			if len(texts) != len(c.want) || t.Failed() {
				t.Errorf("got %d warnings, want %d:\n%s", len(texts), len(c.want), strings.Join(texts, "\n"))
			}
		})
	}
}

// TestConsulAuditSection loads the section as it is written for Consul, and without a name.
func TestConsulAuditSection(t *testing.T) {
	const sink = `type = "file"
    format = "json"
    path = "data/audit/audit.json"
    delivery_guarantee = "best-effort"
    rotate_duration = "12h"
    rotate_max_files = 15
    rotate_bytes = 25165824`
	want := Audit{Enabled: true, Sink: AuditSink{
		Type: "file", Format: "json", Path: "data/audit/audit.json", DeliveryGuarantee: "best-effort", Mode: "0600",
		RotateDuration: 12 * time.Hour, RotateMaxFiles: 15, RotateBytes: 25165824,
	}}
	for _, text := range []string{
		"audit {\n enabled = true\n sink \"My sink\" {\n" + sink + "\n} }",
		"audit {\n enabled = true\n sink {\n" + sink + "\n} }",
		`{"audit":[{"enabled":true,"sink":[{"My sink":[{"path":"data/audit/audit.json","rotate_duration":"12h","rotate_max_files":15,"rotate_bytes":25165824}]}]}]}`,
	} {
		got, warnings, err := loadTexts(t, Input{}, text)
		if err != nil || len(warnings) > 0 {
			t.Fatalf("%s: %v, %v", text, err, warnings)
		}
		if d := cmp.Diff(got.Audit, want); d != "" {
			t.Errorf("%s: got - want +:\n%s", text, d)
		}
	}
}

// TestInitialRootCerts loads certificates that the CA would reject later, and a valid one.
func TestInitialRootCerts(t *testing.T) {
	long := 24 * time.Hour
	newCA := func(from time.Time) *certgen.CA {
		a, err := certgen.NewCA(certgen.CAOptions{Domain: "consul", NotBefore: from, Validity: long})
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	now := time.Now()
	good, other, old := newCA(now), newCA(now), newCA(now.Add(-2*long))
	for _, c := range []struct {
		name      string
		cert, key []byte
		want      string
	}{
		{"good", good.CertPEM, good.KeyPEM, ""},
		{"no certificate", []byte("garbage"), good.KeyPEM, "root_cert does not contain a PEM certificate"},
		{"the key of another one", good.CertPEM, other.KeyPEM, "private key private_key does not match certificate root_cert"},
		{"expired", old.CertPEM, old.KeyPEM, "root_cert expired at "},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, warnings, err := loadTexts(t, Input{}, fmt.Sprintf(`{"connect":{"ca_config":{"root_cert":%q,"private_key":%q}}}`, c.cert, c.key))
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(warnings); (len(warnings) == 0) != (c.want == "") || !strings.Contains(got, c.want) || c.want != "" && !strings.Contains(got, "a.json:1:38: connect.ca_config.root_cert: ") {
				t.Errorf("got %s, want %q", got, c.want)
			}
		})
	}
}

// TestReplacedValues loads invalid values with which Consul's agent starts. Each causes one
// warning.
func TestReplacedValues(t *testing.T) {
	for _, c := range []struct {
		text, warning string
		get           func(*Config) any
		want          any
	}{
		{`{"retry_interval":"-1s"}`, "using 0s", func(c *Config) any { return c.RetryInterval }, 30 * time.Second},
		{`{"check_update_interval":"-1s"}`, "using 0s", func(c *Config) any { return c.CheckUpdateInterval }, time.Duration(0)},
		{`{"raft_snapshot_threshold":0}`, "must be at least 1, got 0; using the default (16384)", func(c *Config) any { return c.RaftSnapshotThreshold }, 16384},
		{`{"limits":{"kv_max_value_size":9000000000}}`, "using the maximum", func(c *Config) any { return c.Limits.KVMaxValueSize }, 30 << 20},
		{`{"limits":{"txn_max_req_len":67108864}}`, "using the maximum", func(c *Config) any { return c.Limits.TxnMaxReqLen }, 30 << 20},
		{`{"sync_coordinate_rate_target":0}`, "using the default (64)", func(c *Config) any { return c.SyncCoordinateRateTarget }, 64.0},
		{`{"domain":""}`, "using the default (consul.)", func(c *Config) any { return c.Domain }, "consul."},
		{`{"domain":"a..b"}`, "is not a valid DNS domain", func(c *Config) any { return c.Domain }, "consul."},
		{`{"connect":{"ca_config":{"leaf_cert_ttl":"59m"}}}`, "must be between 1h and 8760h", func(c *Config) any { return c.Connect.CAConfig.LeafCertTTL }, 72 * time.Hour},
		{`{"connect":{"ca_config":{"intermediate_cert_ttl":"80h"}}}`, "80h0m0s is shorter than three times leaf_cert_ttl; using 216h0m0s", func(c *Config) any { return c.Connect.CAConfig.IntermediateCertTTL }, 216 * time.Hour},
		{`{"connect":{"ca_config":{"root_cert_ttl":"2h"}}}`, "shorter than intermediate_cert_ttl", func(c *Config) any { return c.Connect.CAConfig.RootCertTTL }, 8760 * time.Hour},
		{`{"connect":{"ca_config":{"private_key_type":"dsa"}}}`, `unknown key type "dsa"`, func(c *Config) any {
			return []any{c.Connect.CAConfig.PrivateKeyType, c.Connect.CAConfig.PrivateKeyBits}
		}, []any{"ec", 256}},
		{`{"connect":{"ca_config":{"private_key_type":"rsa","private_key_bits":256}}}`, "one of [2048 4096] bits, got 256; using 2048", func(c *Config) any { return c.Connect.CAConfig.PrivateKeyBits }, 2048},
		{`{"connect":{"ca_config":{"cluster_id":"a b"}}}`, "not valid in a trust domain", func(c *Config) any { return c.Connect.CAConfig.ClusterID }, ""},
	} {
		t.Run(c.text, func(t *testing.T) {
			got, warnings, err := loadTexts(t, Input{}, c.text)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.get(got), c.want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
			if !strings.Contains(strings.ToLower(fmt.Sprint(warnings)), strings.ToLower(c.warning)) {
				t.Errorf("warnings %v, want one with %q", warnings, c.warning)
			}
		})
	}
}

// TestSpellings reads keys in every spelling that occurs in Consul's files and HTTP API.
func TestSpellings(t *testing.T) {
	const check = `{"http":"http://x","interval":"10s","tls_skip_verify":true,"deregister_critical_service_after":"90m"}`
	want := `{"check":` + check + `,"enable_tag_override":true,"id":"w1","name":"web","tagged_addresses":{"lan":{"Address":"10.0.0.1","Port":1}}}`
	for _, c := range []struct{ name, text string }{
		{"configuration", `{"service":{"id":"w1","name":"web","enable_tag_override":true,"tagged_addresses":{"lan":{"Address":"10.0.0.1","Port":1}},"check":` + check + `}}`},
		{"API", `{"Service":{"ID":"w1","Name":"web","EnableTagOverride":true,"TaggedAddresses":{"lan":{"Address":"10.0.0.1","Port":1}},` +
			`"Check":{"HTTP":"http://x","Interval":"10s","TLSSkipVerify":true,"DeregisterCriticalServiceAfter":"90m"}}}`},
		{"API in HCL", "Service {\n ID = \"w1\"\n Name = \"web\"\n EnableTagOverride = true\n TaggedAddresses { lan = { Address = \"10.0.0.1\" Port = 1 } }\n" +
			" Check { HTTP = \"http://x\" Interval = \"10s\" TLSSkipVerify = true DeregisterCriticalServiceAfter = \"90m\" } }"},
		{"capitals in a list", `{"SERVICES":[{"ID":"w1","NAME":"web","ENABLE_TAG_OVERRIDE":true,"TAGGED_ADDRESSES":{"lan":{"Address":"10.0.0.1","Port":1}},` +
			`"CHECK":{"HTTP":"http://x","INTERVAL":"10s","TLS_SKIP_VERIFY":true,"DEREGISTERCRITICALSERVICEAFTER":"90m"}}]}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, warnings, err := loadTexts(t, Input{}, c.text)
			if err != nil || len(warnings) > 0 {
				t.Fatal(err, warnings)
			}
			if len(got.Services) != 1 {
				t.Fatalf("read %d services, want 1", len(got.Services))
			}
			var a, b any
			if err := errors.Join(json.Unmarshal([]byte(got.Services[0].JSON), &a), json.Unmarshal([]byte(want), &b)); err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(a, b); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}

func TestOrigin(t *testing.T) {
	c, _, err := loadTexts(t, Input{Flags: []schema.Flag{{Name: "bind", Key: "bind_addr", Values: []string{"127.0.0.1"}}}}, "{\n \"node_name\": \"x\"}")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"node_name": "a.json:2:15", "bind_addr": "flag -bind", "domain": ""} {
		if got := c.Origin(path).String(); got != want {
			t.Errorf("origin of %s is %q, want %q", path, got, want)
		}
	}
}

// FuzzLoad loads arbitrary texts: the result must be either a configuration or an error, and no
// panic.
func FuzzLoad(f *testing.F) {
	for _, seed := range []string{
		base, `{`, `{"ports":{"http":1},"services":[{"name":"x"}]}`, `{"server":true,"server":1}`, "server = true\nports { http = 1 }",
		"a = <<X\nb\nX\n", `"a" "b" {}`, "{\"a\":\"\xff\"}", `{"retry_join":[null]}`, "a = [1,{b=2}]", "x = -0x", `{"node_meta":[{"a":"b"}]}`,
	} {
		f.Add([]byte(seed), true)
		f.Add([]byte(seed), false)
	}
	f.Fuzz(func(t *testing.T, data []byte, isJSON bool) {
		format := "hcl"
		if isJSON {
			format = "json"
		}
		c, _, err := Load(Input{Dev: true, Sources: []hclfile.File{{Name: "fuzz", Format: format, Data: data}}})
		if (c == nil) == (err == nil) {
			t.Fatalf("configuration %v and error %v", c, err)
		}
		if c != nil {
			c.Redacted()
		}
	})
}
