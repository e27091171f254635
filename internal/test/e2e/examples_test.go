package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// skippedExamples maps the examples that this test cannot run to the reason.
var skippedExamples = map[string]string{
	"ctl agent -dev                                # single in-memory server":    "runs until it is stopped; this test's own agent is one",
	"ctl agent -config-dir /etc/ctl.d              # load configuration files":   "runs until it is stopped",
	"ctl agent -retry-join 10.0.0.1                # join a cluster as a client": "runs until it is stopped",
	`ctl agent -encrypt "$(ctl keygen)" -config-dir /etc/ctl.d`:                  "runs until it is stopped",
	"source <(ctl completion bash)                     # this shell":             "only for bash; the scripts are tested with their shells",
	"ctl completion bash > /etc/bash_completion.d/ctl  # all shells, as root":    "writes outside the test's directory",
	`ctl completion zsh > "${fpath[1]}/_ctl"`:                                    "only for zsh",
	"ctl completion fish > ~/.config/fish/completions/ctl.fish":                  "needs the directory of fish",
	"ctl completion powershell | Out-String | Invoke-Expression":                 "only for PowerShell",
	"ctl snapshot save - | ssh vault01 'cat > backup.snap'":                      "needs another host; package cli/snapshot tests standard output",
	"ctl kv mirror -from dc2 -dry-run config/":                                   "needs another datacenter; the script datacenters/mirror has one",
	"ctl kv mirror -from dc2 -once config/":                                      "the same",
	"ctl kv mirror -from dc2 config/ dc2/config/":                                "the same",
	"ctl migrate -from http://10.0.0.1:8500 -from-token-file old.token -dry-run": "needs another cluster; the package e2e/migrate has one",
	"ctl migrate -from http://10.0.0.1:8500 -from-token-file old.token -watch":   "the same",
	"ctl migrate -from http://10.0.0.1:8500 -from-token-file old.token -finish":  "the same",
	"consul snapshot decode backup.snap | ctl migrate -snapshot -":               "needs Consul",
	"ctl kv edit config/limit":                                                   "needs an editor and a terminal; a script runs it",
	`EDITOR="code --wait" ctl kv edit config/nginx`:                              "needs an editor",
	"ctl kv edit -draft /tmp/ctl-edit-1/limit config/limit":                      "needs an editor",
	"ctl leave": "would end the agent; it is the last command line of TestConsulCommandLines",
	"ctl leave -http-addr http://192.168.17.161:8500":               "would end the agent",
	"ctl members -watch":                                            "runs until it is stopped",
	"ctl monitor":                                                   "runs until it is stopped",
	"ctl changes -service web --watch":                              "runs until it is stopped",
	"ctl why --watch web":                                           "runs until it is stopped",
	"ctl logs s1 s2 s3":                                             "needs several agents; the scripts drain and remote_operations have them",
	"ctl logs -log-level debug n1":                                  "the same",
	"ctl drain n2":                                                  "the same",
	`ctl drain -reason "new disk" --yes n2`:                         "the same",
	"ctl drain --dry-run n2          # preview the effect":          "the same",
	"ctl drain -undo n2":                                            "the same",
	"ctl maint -enable -node n2      # same as ctl drain n2":        "the same",
	"ctl maint -enable -node n2 -service web1":                      "the same",
	"ctl monitor -log-level debug":                                  "runs until it is stopped",
	"ctl monitor -log-json | jq .":                                  "runs until it is stopped",
	"ctl watch -type=key -key=app/color cat":                        "runs until it is stopped",
	"ctl watch -type=service -service=web -passingonly ./reload.sh": "runs until it is stopped",
	"ctl watch -type event -name deploy cat":                        "runs until it is stopped",
	"ctl watch -type=nodes -post http://127.0.0.1:9000/nodes":       "runs until it is stopped",
	"ctl demo":          "runs until it is stopped; TestIntegrationTutorials has one",
	"ctl demo ctl dash": "needs a terminal",
	"ctl debug":         "captures for minutes; the script debug captures from an agent",
	"ctl debug -duration 1m -interval 10s -output slow-agent":                       "the same",
	"ctl debug -capture metrics,logs -archive=false":                                "the same",
	"ctl join -wan dc2-server1.example.com":                                         "needs another datacenter",
	"ctl rtt n1 n2":                                                                 "needs two nodes with coordinates; the script coordinate has them",
	"ctl rtt n1                  # from the queried agent":                          "the same",
	"ctl rtt -format json n1 n2":                                                    "the same",
	`ctl wait service/web "passing>=2"`:                                             "runs until there are two",
	"ctl tls inspect -ca-file consul-agent-ca.pem 10.0.0.1:8300 10.0.0.1:8501":      "needs agents with TLS",
	"ctl tls inspect -ca-file consul-agent-ca.pem 10.0.0.1:8300":                    "the same",
	"ctl init -add -clients db=10.0.0.5 my-cluster":                                 "needs a cluster; TestIntegrationRunbooks has one",
	"ctl init -join INVITATION       # on the new host, as root":                    "the same",
	"ctl init -renew my-cluster      # renew the certificates":                      "the same",
	"ctl init -prometheus my-cluster # set up Prometheus for a running cluster":     "the same",
	"ctl limit lift -accessor-id 4b7c9a1e":                                          "needs a limit; the script operator/limit lifts one",
	"ctl roll -- ssh {address} sudo systemctl restart ctl":                          "needs several hosts",
	"ctl roll -servers --dry-run -- ./upgrade.sh {address}":                         "the same",
	"ctl roll -service web -min-healthy 2 -- ssh {node} sudo systemctl restart web": "the same",
	`ctl roll -filter 'Meta.rack == "r1"' -expect-restart -- ./reboot.sh {address}`: "the same",
	"ctl acl bootstrap":                              "the agent has a management token; the script acl/cluster has none",
	"ctl acl bootstrap secret.txt":                   "the same",
	"ctl acl init":                                   "the agent has access control already; TestAccessControlIsIntroducedWithoutInterruption runs it",
	"ctl acl init -token-out /root/management.token": "the same",
	"ctl acl denied":                                 "the same",
	"ctl acl enforce":                                "the same",
	"ctl acl enforce -undo":                          "the same",
	"ctl peering generate-token -name east                  # in cluster west":      "needs two clusters; the script datacenters/peering has them",
	"ctl peering establish -name west -peering-token TOKEN  # in cluster east":      "the same",
	"ctl peering generate-token -name east":                                         "the same",
	"ctl peering generate-token -name east -server-external-addresses lb:8503":      "the same",
	"ctl peering establish -name west -peering-token @west.token":                   "the same",
	"ctl login -method ci -bearer-token-file job.jwt -token-sink-file ctl.token":    "needs a token of an identity provider; internal/server/endpoint/aclapi/login tests logins",
	"ctl logout -token-file ctl.token":                                              "the same",
	"ctl connect grpc web":                                                          "runs until it is stopped; TestIntegrationGRPC of compat/apps has some",
	"ctl connect grpc -dir /run/web web":                                            "the same",
	"ctl connect envoy -sidecar-for web":                                            "needs Envoy; the script connect/envoy runs it with -bootstrap",
	"ctl connect envoy -sidecar-for web -- --log-level debug":                       "the same",
	"ctl connect envoy -sidecar-for web -bootstrap > web.json && envoy -c web.json": "the same",
	"ctl connect envoy -gateway=mesh -register -address 10.0.0.7:8443":              "the same",
	"ctl connect redirect-traffic -proxy-uid 1234 -proxy-id web-sidecar-proxy":      "changes the host's firewall; TestIntegrationRedirectTraffic runs it",
	"ctl connect proxy -sidecar-for web":                                            "runs until it is stopped; the script connect/proxy runs it",
	"ctl connect proxy -gateway=mesh -register -address 10.0.0.7:8443":              "the same",
	"ctl connect proxy -service me -upstream db:5432   # db at 127.0.0.1:5432":      "the same",
	"ctl connect proxy -service db -service-addr 127.0.0.1:5432 -listen :21000":     "the same",
}

// failingExamples maps the examples that correctly fail on a single dev agent to their exit codes.
var failingExamples = map[string]int{
	"ctl kv delete -cas -modify-index=123 config/limit":                          1, // the index does not match
	"ctl kv put -cas -modify-index=123 config/limit 20":                          1,
	"ctl config write -cas -modify-index 42 web.yaml":                            1,
	"ctl operator raft remove-peer -id 8b1d9a3e-0a57-4f10-9ccd-c2dcdd3e9e6a":     1, // no such server
	"ctl operator raft remove-peer -address 192.168.17.161:8300":                 1,
	"ctl operator raft remove-peer -address 10.0.0.3:8300":                       1,
	"ctl operator replication accept -datacenter dc2 -yes dc1":                   1, // no such datacenter
	"ctl operator raft transfer-leader":                                          1, // there is no other server
	"ctl operator raft transfer-leader -id 8b1d9a3e-0a57-4f10-9ccd-c2dcdd3e9e6a": 1,
	"ctl kv get -watch -once -timeout 10m config/limit":                          1,  // nothing changes in time
	`ctl wait -timeout 10m "members>=3"`:                                         15, // there is one member
	"ctl rtt -wan n1.dc1 s1.dc2":                                                 1,  // no such servers
	"ctl keyring use pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=":               1,  // not installed
	"ctl services show -tag v1 web":                                              13, // no instance has the tag
	"ctl services show -watch -once -timeout 10m web":                            15, // nothing changes in time
	"ctl kv diff config/ backup/":                                                1,  // the trees differ
	"ctl kv diff -o jsonl config/ backup/":                                       1,
	"ctl kv diff -values config/ backup/":                                        1,
	"ctl diff -f cluster/":                                                       1, // the key differs
	"ctl diff -f shop/ -label shop -prune":                                       1,
	"ctl diff -f cluster/ -o name":                                               1,
	"ctl why web db":                                                             16, // web has no proxy
	"ctl why -tag v2 web":                                                        16, // no instance has the tag
	"ctl why -datacenter dc2 web":                                                10, // no such datacenter
	"ctl kv diff -against-datacenter west config/":                               10, // no such datacenter
	"ctl force-leave server03":                                                   1,  // no such member
	"ctl force-leave server03 -prune":                                            1,
	"ctl limit set -node web-17 -rate 50 -ttl 15m":                               1, // no such node
	"ctl limit lift -node web-17":                                                1,
	"ctl peering read -name east":                                                1, // no such peering
	"ctl peering exported-services -name east":                                   1,
	"ctl health service -peer west web":                                          13, // no such peering
	"ctl services list -peer west":                                               13,
	"ctl services show -peer west web":                                           13,
	"ctl acl binding-rule delete -id 4b7c9a1e":                                   1, // no such rule
	"ctl acl explain -accessor-id 4b7c9a1e service:read web":                     1, // its policy has no such rule
	"ctl acl binding-rule read -id 4b7c9a1e":                                     1,
	"ctl acl binding-rule update -id 4b7c9a1e -selector 'value.branch == main'":  1,
	"ctl session destroy 1e5a1c7a-0c0e-4f4b-9d2c-5b8a3f1d2e4f":                   1, // prompts for confirmation
}

// localize replaces an example's addresses and paths with the test's.
func (c *cliEnv) localize(line string) string {
	return strings.NewReplacer(
		"10.0.0.1:8500", c.address+":8500", "10.0.0.2:8500", c.address+":8500", "other:8500", c.address+":8500",
		"join 192.168.17.161", "join "+c.address, "@127.0.0.1", "@"+c.address, "/etc/ctl.d", "ctl.d", "SECRET", c.token, "-timeout 10m", "-timeout 100ms",
	).Replace(line)
}

// TestExamples runs every example in the CLI reference pages, which also appear in the help, against an agent that has
// the examples' data and files. All must succeed unless they are listed above.
func TestExamples(t *testing.T) {
	t.Parallel()
	runExamples(t, false)
}

// TestIntegrationExamples runs the examples that TestExamples leaves out because they use other programs.
func TestIntegrationExamples(t *testing.T) {
	t.Parallel()
	testenv.RequireProgram(t, "jq")
	testenv.RequireProgram(t, "dig")
	runExamples(t, true)
}

var otherProgramPattern = regexp.MustCompile(`(^|\| )(jq|dig) `)

func runExamples(t *testing.T, withOtherPrograms bool) {
	c := startCLIEnv(t, "5d3c7bb2-9d1f-4d0c-8e6a-2f6f5c7a1b90")
	pages, err := filepath.Glob("../../../docs/reference/cli/ctl*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	ran, known := 0, map[string]bool{}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range parseExamples(string(text)) {
			known[line] = true
			if skippedExamples[line] != "" || otherProgramPattern.MatchString(line) != withOtherPrograms {
				continue
			}
			c.prepareExample(t, line)
			want := failingExamples[line]
			code, out, errOut := c.runShell(t, c.localize(line))
			for try := 0; try < 10 && code != want && strings.Contains(line, " -once "); try++ {
				// A registration for this example reached the catalog only while the command was waiting for a change.
				code, out, errOut = c.runShell(t, c.localize(line))
			}
			if code != want {
				t.Errorf("%s: %s\nexit code %d, want %d\n%s%s", filepath.Base(page), line, code, want, out, errOut)
			}
			ran++
		}
	}
	for line := range skippedExamples {
		if !known[line] {
			t.Errorf("%q is no example any more", line)
		}
	}
	for line := range failingExamples {
		if !known[line] {
			t.Errorf("%q is no example any more", line)
		}
	}
	t.Logf("%d examples run, %d not", ran, len(skippedExamples))
}

// parseExamples returns the lines in a page's Examples block.
func parseExamples(page string) []string {
	_, rest, ok := strings.Cut(page, "\n## Examples\n\n```sh\n")
	if !ok {
		return nil
	}
	block, _, _ := strings.Cut(rest, "\n```")
	return strings.Split(block, "\n")
}

// examplePublicKey verifies the tokens of the identity provider ci.
const examplePublicKey = `-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE//X0jtEQXewIaG1dkej0Ot+Merkp\nLHpfVydoJKz/z5775IetIjcpSfYkT74D792u0EtD8Sy1EEuL3bENfSJKWQ==\n-----END PUBLIC KEY-----`

// aclObjects are the commands that create the objects used by the `ctl acl` examples, in dependency order. aclCleanup
// deletes them.
var aclObjects = []string{
	"ctl acl policy create -name deploy -rules @deploy.hcl",
	"ctl acl policy create -name restart -rules @deploy.hcl",
	"ctl acl policy create -name example -rules @deploy.hcl",
	"ctl acl role create -name ops -policy-name deploy",
	"ctl acl role create -name example -policy-name deploy",
	"ctl acl auth-method create -name ci -type jwt -config @ci.json",
	"ctl acl auth-method create -name example -type jwt -config @ci.json",
	"ctl acl token create -policy-name deploy -accessor 4b7c9a1e-0c1d-4b2a-9a53-7c1d2e3f4a5b",
}

const aclCleanup = `for name in deploy restart example nodes; do ctl acl policy delete -name $name; done
for name in ops example; do ctl acl role delete -name $name; done
for name in ci example; do ctl acl auth-method delete -name $name; done
ctl acl token delete -accessor-id 4b7c9a1e`

// prepareExample restores the data and files that the example needs.
func (c *cliEnv) prepareExample(t *testing.T, example string) {
	t.Helper()
	if err := os.RemoveAll(c.dir); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"web.json":          `{"service": {"name": "web", "port": 8080}}`,
		"db.hcl":            `service { name = "db"  port = 5432 }`,
		"keys.json":         `[{"key": "config/a", "flags": 0, "value": "MQ=="}]`,
		"new.key":           exampleKey + "\n",
		"nginx.conf":        "worker_processes 1;\n",
		"site/a":            "a",
		"server.json":       `{"server": true}`,
		"deploy.hcl":        `key_prefix "config/" { policy = "write" }`,
		"ci.json":           `{"BoundIssuer": "https://ci.example.com", "ClaimMappings": {"team": "team"}, "JWTValidationPubKeys": ["` + examplePublicKey + `"]}`,
		"ctl.token":         c.token + "\n",
		"web.hcl":           "Kind = \"service-defaults\"\nName = \"web\"\nProtocol = \"http\"\n",
		"web.yaml":          "Kind: service-defaults\nName: web\nProtocol: grpc\n",
		"cluster/keys.yaml": "kind: key\nname: config/limit\nspec: {Value: 20}\n",
		"shop/keys.json":    `{"kind": "key", "name": "config/limit", "spec": {"Value": "20"}}`,
		"web-db.json":       `{"SourceName": "web", "DestinationName": "db", "Action": "allow"}`,
		"ctl.d/a.hcl":       fmt.Sprintf("datacenter = \"dc1\"\nbind_addr = %[1]q\nclient_addr = %[1]q\ndata_dir = \"data\"\n", c.address),
		".config/ctl/config.json": fmt.Sprintf(`{"current": "prod", "previous": "staging", "contexts": {
			"prod": {"addresses": ["http://%[1]s:8500"]}, "staging": {"addresses": ["http://%[1]s:8500"]}}}`, c.address),
	} {
		if strings.Contains(example, "context add") || strings.Contains(example, "context import") {
			if strings.HasSuffix(name, "config.json") {
				continue // the name must be free
			}
		}
		path := filepath.Join(c.dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, definition := range []string{
		`{"Name": "db", "Service": {"Service": "web"}}`,
		`{"Name": "geo-db", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "web"}}`,
	} {
		c.send(t, http.MethodPost, "/v1/query", definition) // rejected if it exists
	}
	c.put(t, "/v1/kv/config/limit", "10")
	c.put(t, "/v1/kv/config/nginx", "worker_processes 1;")
	c.put(t, "/v1/kv/config/web", "1")
	c.put(t, "/v1/config", `{"Kind": "service-defaults", "Name": "web"}`)
	c.put(t, "/v1/config", `{"Kind": "proxy-defaults", "Name": "global"}`)
	c.put(t, "/v1/agent/service/register", `{"Name": "web", "Port": 8080}`)
	c.put(t, "/v1/catalog/register", `{"Node": "n2", "Address": "10.0.0.9", "Service": {"Service": "web"}}`)
	c.put(t, "/v1/agent/service/register", `{"ID": "web1", "Name": "web", "Port": 8081}`)
	if strings.HasPrefix(example, "ctl intention ") {
		c.send(t, http.MethodDelete, "/v1/config/service-intentions/db", "")
		if !strings.Contains(example, "create") { // create needs unused names
			c.put(t, "/v1/connect/intentions/exact?source=web&destination=db", `{"Action": "allow"}`)
			c.put(t, "/v1/connect/intentions/exact?source=web&destination=api", `{"Action": "allow"}`)
		}
	}
	if strings.HasPrefix(example, "ctl acl ") {
		// Names must be free for an example that creates them.
		c.runShell(t, aclCleanup)
		for _, object := range aclObjects {
			if kind := strings.Fields(object)[2]; strings.Contains(example, kind+" create") {
				break
			}
			if code, _, errOut := c.runShell(t, object); code != 0 {
				t.Fatalf("%s: %s", object, errOut)
			}
		}
	}
	for _, before := range []struct{ names, line string }{
		{"set-config", "ctl connect ca get-config > ca.json"},
		{"ctl tls cert", "ctl tls ca create"},
		{"backup.snap", "ctl snapshot save backup.snap"},
		{"ctl tls inspect", "ctl tls ca create && ctl tls cert create -server"},
	} {
		if !strings.Contains(example, before.names) {
			continue
		}
		if code, _, errOut := c.runShell(t, before.line); code != 0 {
			t.Fatalf("%s: %s", before.line, errOut)
		}
	}
}

func (c *cliEnv) put(t *testing.T, path, body string) {
	t.Helper()
	if status := c.send(t, http.MethodPut, path, body); status != http.StatusOK {
		t.Fatalf("PUT %s: %d", path, status)
	}
}

// send sends a request to the agent and returns the status.
func (c *cliEnv) send(t *testing.T, method, path, body string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.address+":8500"+path, bytes.NewBufferString(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Consul-Token", c.token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}
