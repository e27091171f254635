package rights

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/openapitest"
)

var update = flag.Bool("update", false, "rewrite the reference page")

// patience is the maximum time of every wait.
const patience = 60 * time.Second

// management is the secret of the management token.
const management = "6d0f3a5e-53b0-4f5c-9d53-0c0a4f2b8e11"

// right is a permission for a resource, with a name for most.
type right struct {
	resource, name, access string
	prefix                 bool // the rule is for all names that begin with name
}

var levels = []string{"", "read", "list", "write"}

// gives reports whether a rule with right r gives the right want.
func (r right) gives(want right) bool {
	if want.resource == "intention" && r.resource == "service" && r.access != "" {
		r.resource, r.access = "intention", "read"
	}
	return r.resource == want.resource && slices.Index(levels, r.access) >= slices.Index(levels, want.access) &&
		(r.prefix && strings.HasPrefix(want.name, r.name) || !want.prefix && r.name == want.name)
}

// rule returns the right in the rule language.
func (r right) rule() string {
	access := r.access
	if access == "list" && r.resource != "key" {
		access = "read"
	}
	switch {
	case r.resource == "intention":
		service := right{resource: "service", name: r.name, access: "read", prefix: r.prefix}
		return strings.Replace(service.rule(), " }", fmt.Sprintf(" intentions = %q }", access), 1)
	case unnamed[r.resource]:
		return fmt.Sprintf("%s = %q\n", r.resource, access)
	case r.prefix:
		return fmt.Sprintf("%s_prefix %q { policy = %q }\n", r.resource, r.name, access)
	default:
		return fmt.Sprintf("%s %q { policy = %q }\n", r.resource, r.name, access)
	}
}

// unnamed has the resources without names.
var unnamed = map[string]bool{"acl": true, "keyring": true, "mesh": true, "operator": true, "peering": true}

// resources are all resources of the rule language.
var resources = []string{"acl", "agent", "event", "key", "keyring", "mesh", "node", "operator", "peering", "query", "service", "session"}

// row is a row of rights.txt.
type row struct {
	method, path, body string
	route              string
	rights             [][]right // one of the lists is needed, and all of its rights
	text               string
	written            string // the column of rights
}

func (r row) String() string { return strings.TrimSpace(r.method + " " + r.path + " " + r.body) }

// permitted reports whether rules give the rights of the row.
func (r row) permitted(rules []right) bool {
	return slices.ContainsFunc(r.rights, func(all []right) bool {
		return !slices.ContainsFunc(all, func(want right) bool {
			return !slices.ContainsFunc(rules, func(have right) bool { return have.gives(want) })
		})
	})
}

// stream reports whether the response has no end.
func (r row) stream() bool {
	return strings.HasSuffix(r.path, "/monitor") || strings.HasPrefix(r.path, "/v1/ctl/stream")
}

func read(t *testing.T) (rows []row) {
	t.Helper()
	text, err := os.ReadFile("rights.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") || strings.TrimSpace(line) == "" {
			continue
		}
		columns := strings.SplitN(strings.TrimSpace(strings.ReplaceAll(line, "||", "| |")), "|", 4)
		if len(columns) != 4 {
			t.Fatalf("rights.txt: %q has %d columns, not 4", line, len(columns))
		}
		for i := range columns {
			columns[i] = strings.TrimSpace(columns[i])
		}
		request := append(strings.SplitN(columns[0], " ", 3), "")
		r := row{method: request[0], path: request[1], body: request[2], route: columns[1], written: columns[2], text: columns[3]}
		if r.route == "" {
			r.route, _, _ = strings.Cut(r.path, "?")
		}
		if r.written == "none" {
			r.rights = [][]right{nil}
		} else {
			for list := range strings.SplitSeq(r.written, "/ ") {
				var all []right
				for one := range strings.SplitSeq(list, "&") {
					what, name, _ := strings.Cut(strings.TrimSpace(one), " ")
					resource, access, _ := strings.Cut(what, ":")
					resource, prefix := strings.CutSuffix(resource, "_prefix")
					all = append(all, right{resource: resource, name: name, access: access, prefix: prefix})
				}
				r.rights = append(r.rights, all)
			}
		}
		rows = append(rows, r)
	}
	return rows
}

// agent is a server with access control that denies by default.
type agent struct {
	*testing.T
	address        string
	session, query string
	intention      string
	secrets        map[string]string // by the rules of the token
	described      *openapitest.Spec
}

func newAgent(t *testing.T, address string) *agent {
	t.Helper()
	described, err := openapitest.Load("../../../httpapi/openapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	return &agent{T: t, address: address, secrets: map[string]string{}, described: described}
}

// answer is the response to a request.
type answer struct {
	status   int
	text     string
	filtered bool
}

// send sends a request. The text of a stream ends with the first text that is searched, or when the topic is complete.
func (a *agent) send(secret, method, path, body, search string, stream bool) answer {
	a.Helper()
	ctx, cancel := context.WithTimeout(a.Context(), patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+a.address+strings.NewReplacer("SESSION", a.session, "QUERY", a.query, "INTENTION", a.intention).Replace(path), strings.NewReader(body))
	if err != nil {
		a.Fatal(err)
	}
	if secret != "" {
		req.Header.Set("X-Consul-Token", secret)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		a.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	got := answer{status: resp.StatusCode, filtered: resp.Header.Get("X-Consul-Results-Filtered-By-Acls") == "true"}
	if !stream || resp.StatusCode != http.StatusOK {
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			a.Fatalf("%s %s: %v", method, path, err)
		}
		got.text = string(text)
		a.compareDescription(req, []byte(body), resp, text)
		return got
	}
	if search == "" {
		return got
	}
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		got.text += lines.Text() + "\n"
		if strings.Contains(got.text, search) || strings.Contains(lines.Text(), `"type":"ready"`) || strings.Contains(lines.Text(), `"type":"error"`) {
			break
		}
	}
	return got
}

// compareDescription fails the test if a request or its response is not as in the description of the API.
func (a *agent) compareDescription(req *http.Request, sent []byte, resp *http.Response, received []byte) {
	a.Helper()
	err := a.described.ValidateResponse(req.Method, req.URL.EscapedPath(), resp.StatusCode, resp.Header, received)
	if resp.StatusCode == http.StatusOK {
		err = errors.Join(err, a.described.ValidateRequest(req.Method, req.URL.EscapedPath(), sent))
	}
	if err != nil {
		a.Errorf("change internal/httpapi/openapi/api.txt: %v", err)
	}
}

// serves reports whether the cluster accepts writes and has the agent's node.
func (a *agent) serves() bool {
	req, err := http.NewRequestWithContext(a.Context(), http.MethodPut, "http://"+a.address+"/v1/session/create?token="+management, http.NoBody)
	if err != nil {
		a.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false // it does not listen yet
	}
	return resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
}

// await reports whether try succeeds in time.
func (a *agent) await(try func() bool) bool {
	ctx, cancel := context.WithTimeout(a.Context(), patience)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !try() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// manage sends a request with the management token, which must succeed.
func (a *agent) manage(method, path, body string) string {
	a.Helper()
	got := a.send(management, method, path, body, "", false)
	if got.status != http.StatusOK {
		a.Fatalf("%s %s: %d %s", method, path, got.status, got.text)
	}
	return got.text
}

// id returns the ID of a new object.
func (a *agent) id(method, path, body string) string {
	a.Helper()
	var created struct{ ID, SecretID string }
	if err := json.Unmarshal([]byte(a.manage(method, path, body)), &created); err != nil {
		a.Fatal(err)
	}
	return created.ID + created.SecretID
}

// secret returns the secret of a token with rules.
func (a *agent) secret(rules []right) string {
	a.Helper()
	text := ""
	for _, r := range rules {
		text += r.rule()
	}
	if a.secrets[text] == "" {
		name := fmt.Sprintf("policy%d", len(a.secrets))
		policy, err := json.Marshal(map[string]string{"Name": name, "Rules": text})
		if err != nil {
			a.Fatal(err)
		}
		a.manage(http.MethodPut, "/v1/acl/policy", string(policy))
		a.secrets[text] = a.id(http.MethodPut, "/v1/acl/token", `{"Policies":[{"Name":"`+name+`"}]}`)
	}
	return a.secrets[text]
}

// restore creates the objects that the requests name.
func (a *agent) restore() {
	a.Helper()
	const put = http.MethodPut
	a.manage(put, "/v1/agent/maintenance?enable=false", "")
	a.manage(put, "/v1/agent/service/register", `{"Name":"web","Port":80,"Check":{"TTL":"1h"}}`)
	a.manage(put, "/v1/agent/service/maintenance/web?enable=false", "")
	a.manage(put, "/v1/agent/check/register", `{"Name":"disk","TTL":"1h"}`)
	a.manage(put, "/v1/catalog/register", `{"Node":"ext","Address":"10.0.0.9","Service":{"Service":"db","Port":5,"Connect":{"Native":true}},
		"Checks":[{"Node":"ext","CheckID":"power","Status":"passing"},{"Node":"ext","CheckID":"db","ServiceID":"db","Status":"passing"}]}`)
	a.manage(put, "/v1/catalog/register", `{"Node":"ext","Address":"10.0.0.9","Service":{"Service":"mg","Port":443,"Kind":"mesh-gateway"}}`)
	a.manage(put, "/v1/catalog/register", sick("critical"))
	a.manage(put, "/v1/kv/a/b", "1")
	a.manage(put, "/v1/kv/a/c", "1")
	if a.send(management, http.MethodGet, "/v1/session/info/SESSION", "", "", false).text == "[]" || a.session == "" {
		a.session = a.id(put, "/v1/session/create", "")
	}
	if a.query == "" || a.send(management, http.MethodGet, "/v1/query/QUERY", "", "", false).status != http.StatusOK {
		a.query = a.id(http.MethodPost, "/v1/query", `{"Name":"q1","Service":{"Service":"db"}}`)
	}
	a.manage(put, "/v1/connect/intentions/exact?source=web&destination=db", `{"Action":"allow"}`)
	if a.intention == "" || a.send(management, http.MethodGet, "/v1/connect/intentions/INTENTION", "", "", false).status != http.StatusOK {
		a.manage(http.MethodDelete, "/v1/config/service-intentions/api", "")
		a.intention = a.id(http.MethodPost, "/v1/connect/intentions", `{"SourceName":"web","DestinationName":"api","Action":"allow"}`)
	}
	for _, name := range []string{"new"} { // must be free
		for _, q := range a.queries() {
			if q.Name == name {
				a.manage(http.MethodDelete, "/v1/query/"+q.ID, "")
			}
		}
	}
}

// sick returns the body of a registration of the node sick, whose check has the status.
func sick(status string) string {
	return `{"Node":"sick","Address":"10.0.0.7","Check":{"CheckID":"power","Status":"` + status + `"}}`
}

// awaitHistory waits until the server's history contains a change of the node sick. It lacks those from before the server began
// to record, which is soon after it has a leader.
func (a *agent) awaitHistory() {
	a.Helper()
	for end := time.Now().Add(patience); !strings.Contains(a.manage(http.MethodGet, "/v1/ctl/changes?since=1h&node=sick", ""), `"sick"`); {
		if time.Now().After(end) {
			a.Fatalf("no change is recorded within %v", patience)
		}
		a.manage(http.MethodPut, "/v1/catalog/register", sick("passing"))
		a.manage(http.MethodPut, "/v1/catalog/register", sick("critical"))
	}
}

func (a *agent) queries() (list []struct{ ID, Name string }) {
	a.Helper()
	if err := json.Unmarshal([]byte(a.manage(http.MethodGet, "/v1/query", "")), &list); err != nil {
		a.Fatal(err)
	}
	return list
}

// refusal is the text of responses to requests without the rights.
var refusal = regexp.MustCompile(`lacks permission|^(rpc error: )?Permission denied\s*$`)

// succeeded reports whether the response is that to a client with the rights.
func (r row) succeeded(got answer) bool {
	if r.text == "" || r.text == end {
		return got.status != http.StatusForbidden || !refusal.MatchString(got.text)
	}
	return strings.Contains(strings.NewReplacer(" ", "", "\n", "").Replace(got.text), r.text)
}

// end is the text of the row whose request ends the agent.
const end = "END"

// variants returns lists of rules, which have the rights of the row or nearly have them.
func (r row) variants() (all [][]right) {
	for _, needed := range r.rights {
		var exact, prefix, other, lower []right
		for _, want := range needed {
			exact = append(exact, want)
			changed := want
			changed.prefix, changed.name = true, want.name[:min(1, len(want.name))]
			prefix = append(prefix, changed)
			changed = want
			changed.name = "zz"
			other = append(other, changed)
			changed = want
			if changed.access = levels[slices.Index(levels, want.access)-1]; changed.access != "" {
				lower = append(lower, changed)
			}
			if len(needed) > 1 {
				all = append(all, []right{want})
			}
		}
		all = append(all, exact, prefix, other, lower)
	}
	for _, resource := range resources {
		all = append(all, []right{{resource: resource, access: "write", prefix: true}})
	}
	for i := range all {
		for j, r := range all[i] {
			if unnamed[r.resource] {
				all[i][j].name, all[i][j].prefix = "", false
			}
		}
	}
	return all
}

// TestRights sends the request of each row with all variants of rights, to a server and to a client agent.
func TestRights(t *testing.T) {
	dir := t.TempDir()
	program, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	var alloc agentproc.Allocator
	hosts := alloc.Loopback(3)
	specs := map[string][]agentproc.Spec{
		"server": {{Name: "n1", Bind: hosts[0], Dev: true}},
		"client": {{Name: "n1", Bind: hosts[1], Join: hosts[2:]}, {Name: "s1", Bind: hosts[2], Server: true, Expect: 1}},
	}
	for name, agents := range specs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, spec := range agents {
				spec.Binary, spec.Dir = program, filepath.Join(dir, name+spec.Name)
				spec.Extra = map[string]any{"enable_debug": true, "acl": map[string]any{
					"enabled": true, "default_policy": "deny", "tokens": map[string]string{"initial_management": management, "agent": management},
				}}
				p, err := agentproc.Start(spec)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(p.Kill)
			}
			compare(t, agents[0].HTTPAddr())
		})
	}
}

func compare(t *testing.T, address string) {
	a := newAgent(t, address)
	if !a.await(a.serves) {
		t.Fatal("the agent creates no session")
	}
	a.restore()
	a.awaitHistory()
	a.manage(http.MethodPut, "/v1/event/fire/deploy", "")
	a.manage(http.MethodPut, "/v1/coordinate/update", `{"Node":"ext","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}`)
	a.deleteTokens()
	rows := read(t)
	slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.order(), b.order()) })
	asked := 0
	for _, r := range rows {
		asked += a.check(r)
	}
	t.Logf("%d requests to %d routes", asked, len(rows))
}

// deleteTokens deletes the tokens of clients that wait for a change. They must not receive it.
func (a *agent) deleteTokens() {
	a.Helper()
	const secretData = "after-the-deletion"
	rules, err := json.Marshal(map[string]string{"Name": "waiting", "Rules": `key_prefix "" { policy = "read" } service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`})
	if err != nil {
		a.Fatal(err)
	}
	a.manage(http.MethodPut, "/v1/acl/policy", string(rules))
	received := map[string]chan answer{}
	var accessors []string
	for _, path := range []string{"/v1/kv/a/b?raw", "/v1/kv/a?recurse", "/v1/health/service/db", "/v1/catalog/service/db", "/v1/catalog/node/ext"} {
		var token struct{ AccessorID, SecretID string }
		if err := json.Unmarshal([]byte(a.manage(http.MethodPut, "/v1/acl/token", `{"Policies":[{"Name":"waiting"}]}`)), &token); err != nil {
			a.Fatal(err)
		}
		accessors = append(accessors, token.AccessorID)
		var next string
		separator := "?"
		if strings.Contains(path, "?") {
			separator = "&"
		}
		if !a.await(func() bool { // a client agent may not know the token yet
			first, header := a.get(token.SecretID, path)
			next = "index=" + header.Get("X-Consul-Index")
			return first.status == http.StatusOK
		}) {
			a.Fatalf("%s: the token has no rights", path)
		}
		result := make(chan answer, 1)
		received[path] = result
		go func() {
			got, _ := a.get(token.SecretID, path+separator+next+"&wait=50s")
			result <- got
		}()
	}
	a.manage(http.MethodPut, "/v1/kv/other", "") // while this is written, the other requests begin to wait
	for _, accessor := range accessors {
		a.manage(http.MethodDelete, "/v1/acl/token/"+accessor, "")
	}
	a.manage(http.MethodPut, "/v1/kv/a/b", secretData)
	a.manage(http.MethodPut, "/v1/catalog/register", `{"Node":"ext","Address":"10.0.0.9","Service":{"Service":"db","Port":5,"Tags":["`+secretData+`"]}}`)
	for path, result := range received {
		if got := <-result; got.status != http.StatusForbidden || strings.Contains(got.text, secretData) {
			a.Errorf("%s: a client whose token was deleted while it waited got %d %.200q, want 403", path, got.status, got.text)
		}
	}
	a.manage(http.MethodDelete, "/v1/kv/other", "")
	a.restore()
}

// get sends a GET request. It may be called from any goroutine.
func (a *agent) get(secret, path string) (answer, http.Header) {
	ctx, cancel := context.WithTimeout(a.Context(), patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.address+path, http.NoBody)
	if err != nil {
		return answer{text: err.Error()}, nil
	}
	req.Header.Set("X-Consul-Token", secret)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return answer{text: err.Error()}, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return answer{text: err.Error()}, nil
	}
	return answer{status: resp.StatusCode, text: string(text)}, resp.Header
}

// order sorts requests that only read before others, and the one that ends the agent after all.
func (r row) order() string {
	switch {
	case r.text == end:
		return "2"
	case r.method != http.MethodGet:
		return "1"
	}
	return "0"
}

// check sends the request of a row with all variants of rights and returns their number.
func (a *agent) check(r row) int {
	a.Helper()
	var got answer
	complete := func() bool { // the data may still be on its way
		got = a.send(management, r.method, r.path, r.body, r.text, r.stream())
		return r.succeeded(got)
	}
	if r.method == http.MethodGet && !a.await(complete) {
		a.Errorf("%s with the management token: %d %.200q", r, got.status, got.text)
		return 1
	}
	if got := a.send("", r.method, r.path, r.body, r.text, r.stream()); r.succeeded(got) != r.permitted(nil) {
		a.Errorf("%s without a token: %d %.200q", r, got.status, got.text)
	}
	variants := r.variants()
	slices.SortStableFunc(variants, func(x, y []right) int { return order(r.permitted(x)) - order(r.permitted(y)) })
	for _, rules := range variants {
		want := r.permitted(rules)
		got := a.send(a.secret(rules), r.method, r.path, r.body, r.text, r.stream())
		switch text := ""; {
		case r.succeeded(got) != want:
			for _, rule := range rules {
				text += rule.rule()
			}
			a.Errorf("%s\nwith the rules\n%sallowed: %t, want %t; the response is %d %.200q", r, text, !want, want, got.status, got.text)
		case !want && r.text != "" && r.method == http.MethodGet && !r.stream() && got.status == http.StatusOK && !got.filtered:
			a.Errorf("%s leaves out data without the header that reports it: %s", r, got.text)
		}
		if r.text == end && want {
			return len(variants)
		}
		if want && r.method != http.MethodGet {
			a.restore()
		}
	}
	return len(variants) + 2
}

func order(permitted bool) int {
	if permitted {
		return 1
	}
	return 0
}

// heading is the beginning of the reference page.
const heading = `# Rights of requests

With [access control](../how-to/access-control.md), a request needs these rights. This page is generated from a test that
sends each request to agents with and without them.

The agent is n1, with the service web and the check disk. The node ext has the service db. A right such as service:read web
is given by a rule for the name, ` + "`service \"web\" { policy = \"read\" }`" + `, or for its beginning, ` + "`service_prefix \"w\" { policy = \"read\" }`" + `;
operator:read by ` + "`operator = \"read\"`" + `; intention:write db by the member ` + "`intentions = \"write\"`" + ` of the rule for the service db. A right
to write includes those to list and read.

| Request | Rights | Without them |
| --- | --- | --- |
`

// TestPage compares the reference page with rights.txt.
func TestPage(t *testing.T) {
	text := heading
	for _, r := range read(t) {
		without := "403"
		switch {
		case r.written == "none":
			without = ""
		case r.text != "" && r.text != end:
			without = "left out"
		}
		written := strings.NewReplacer(" & ", "` and `", " / ", "` or `").Replace(r.written)
		text += fmt.Sprintf("| `%s` | `%s` | %s |\n", r, written, without)
	}
	text = strings.ReplaceAll(text, "`none`", "none")
	const page = "../../../../docs/reference/rights.md"
	if *update {
		if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != text {
		t.Error("docs/reference/rights.md differs from rights.txt: run make generate")
	}
}
