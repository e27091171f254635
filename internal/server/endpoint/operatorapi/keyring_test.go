package operatorapi_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

var (
	oldKey = base64.StdEncoding.EncodeToString([]byte("0123456789abcdef"))
	newKey = base64.StdEncoding.EncodeToString([]byte("fedcba9876543210"))
)

// fakeKeyPool is a pool whose members return the keys that the test sets.
type fakeKeyPool struct {
	members   []gossip.MemberKeys
	err       error            // returned by MemberKeys
	rejection gossip.KeyReport // result of a change, if it has messages
	report    gossip.KeyReport // result of a change that does not reach all members
	calls     []string
}

func (k *fakeKeyPool) MemberKeys(_ context.Context, relayFactor uint8) ([]gossip.MemberKeys, error) {
	k.calls = append(k.calls, fmt.Sprint("list ", relayFactor))
	return k.members, k.err
}

func (k *fakeKeyPool) recordChange(what, key string, relayFactor uint8) (gossip.KeyReport, error) {
	k.calls = append(k.calls, fmt.Sprint(what, " ", key, " ", relayFactor))
	if k.rejection.Messages != nil {
		return k.rejection, errors.New("1/2 nodes reported failure")
	}
	if k.report.NumResp < k.report.NumNodes {
		return k.report, fmt.Errorf("%d/%d nodes reported success", k.report.NumResp, k.report.NumNodes)
	}
	return gossip.KeyReport{}, nil
}

func (k *fakeKeyPool) InstallKey(key string, relayFactor uint8) (gossip.KeyReport, error) {
	return k.recordChange("install", key, relayFactor)
}
func (k *fakeKeyPool) UseKey(key string, relayFactor uint8) (gossip.KeyReport, error) {
	return k.recordChange("use", key, relayFactor)
}
func (k *fakeKeyPool) RemoveKey(key string, relayFactor uint8) (gossip.KeyReport, error) {
	return k.recordChange("remove", key, relayFactor)
}

// changeCalls returns the changes made to the pool.
func (k *fakeKeyPool) changeCalls() string {
	var out []string
	for _, a := range k.calls {
		if !strings.HasPrefix(a, "list") {
			out = append(out, a)
		}
	}
	return strings.Join(out, ", ")
}

func aliveMember(name string, primary string, keys ...string) gossip.MemberKeys {
	return gossip.MemberKeys{Name: name, Status: gossip.StatusAlive, Primary: primary, Keys: keys}
}

func unreachableMember(name string, status gossip.Status) gossip.MemberKeys {
	m := gossip.MemberKeys{Name: name, Status: status, Problem: "no response"}
	if status == gossip.StatusFailed {
		m.Problem = "member has failed"
	}
	return m
}

func newKeyringHandler(t *testing.T, lan, wan *fakeKeyPool) http.Handler {
	t.Helper()
	f := newFixture(t)
	f.config.LANKeys, f.deps.Datacenter = lan, "dc1"
	if wan != nil {
		f.config.WANKeys = wan
	}
	return f.mux(t)
}

func doKeyringRequest(h http.Handler, method, query, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, "/v1/operator/keyring"+query, strings.NewReader(body)))
	return w
}

func TestListKeys(t *testing.T) {
	row := func(wan bool, nodes int, oldKeys, newKeys string, messages string) string {
		return fmt.Sprintf(`{"WAN":%v,"Datacenter":"dc1","Segment":"",%s"Keys":{%s},"PrimaryKeys":{%s},"NumNodes":%d}`, wan, messages, oldKeys, newKeys, nodes)
	}
	both := fmt.Sprintf(`"%s":2,"%s":1`, oldKey, newKey)
	primary := fmt.Sprintf(`"%s":2`, oldKey)
	one := fmt.Sprintf(`"%s":1`, oldKey)
	lan := []gossip.MemberKeys{aliveMember("a", oldKey, oldKey, newKey), aliveMember("b", oldKey, oldKey)}
	wan := []gossip.MemberKeys{aliveMember("a.dc1", oldKey, oldKey)}
	for _, c := range []struct {
		name, query string
		lan         fakeKeyPool
		wan         *fakeKeyPool
		status      int
		body        string
	}{
		{"both pools, that of the WAN first", "", fakeKeyPool{members: lan}, &fakeKeyPool{members: wan}, 200,
			"[" + row(true, 1, one, one, "") + "," + row(false, 2, both, primary, "") + "]"},
		{"without a WAN pool", "", fakeKeyPool{members: lan}, nil, 200, "[" + row(false, 2, both, primary, "") + "]"},
		{"local only", "?local-only=true&relay-factor=3", fakeKeyPool{members: lan}, &fakeKeyPool{members: wan}, 200, "[" + row(false, 2, both, primary, "") + "]"},
		{"a failed member is not counted", "", fakeKeyPool{members: append(lan, unreachableMember("c", gossip.StatusFailed))}, nil, 200,
			"[" + row(false, 2, both, primary, `"Messages":{"c":"cannot list keys: member has failed"},`) + "]"},
		{"an alive member does not answer", "", fakeKeyPool{members: append(lan, unreachableMember("c", gossip.StatusAlive))}, &fakeKeyPool{members: wan}, 500,
			"1 error occurred:\n\t* dc1 (LAN): cannot list keys on 1 of 3 members: c (no response)\n"},
		{"no encryption", "", fakeKeyPool{err: failure.New(failure.Invalid, "Keyring is empty (encryption not enabled)")}, &fakeKeyPool{err: failure.New(failure.Invalid, "Keyring is empty (encryption not enabled)")}, 500,
			"2 errors occurred:\n\t* WAN: Keyring is empty (encryption not enabled)\n\t* dc1 (LAN): Keyring is empty (encryption not enabled)\n"},
		{"a relay factor that is not a number", "?relay-factor=x", fakeKeyPool{members: lan}, nil, 400, `Invalid relay-factor "x": must be a number from 0 to 5`},
		{"a relay factor that is too large", "?relay-factor=6", fakeKeyPool{members: lan}, nil, 400, `Invalid relay-factor "6": must be a number from 0 to 5`},
		{"local only with an invalid value", "?local-only=x", fakeKeyPool{members: lan}, nil, 400, `Invalid local-only "x": must be true or false`},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := doKeyringRequest(newKeyringHandler(t, &c.lan, c.wan), "GET", c.query, "")
			if w.Code != c.status || w.Body.String() != c.body {
				t.Errorf("got %d %s\nwant %d %s", w.Code, w.Body, c.status, c.body)
			}
			if strings.Contains(c.query, "relay-factor=3") && c.lan.calls[0] != "list 3" {
				t.Errorf("asked %q", c.lan.calls)
			}
		})
	}
}

func TestChangeKeys(t *testing.T) {
	body := fmt.Sprintf(`{"Key":%q}`, newKey)
	ready := []gossip.MemberKeys{aliveMember("a", oldKey, oldKey, newKey), aliveMember("b", oldKey, oldKey, newKey)}
	moved := []gossip.MemberKeys{aliveMember("a", newKey, oldKey, newKey), aliveMember("b", newKey, oldKey, newKey)}
	with := func(list []gossip.MemberKeys, m ...gossip.MemberKeys) []gossip.MemberKeys {
		return append(append([]gossip.MemberKeys{}, list...), m...)
	}
	for _, c := range []struct {
		name, method, query, body string
		lan, wan                  []gossip.MemberKeys
		status                    int
		want                      string // expected text of the response
		calls                     string // expected queries to each pool
	}{
		{"install", "POST", "", body, ready, ready, 200, "", "install " + newKey + " 0"},
		{"install with relays", "POST", "?relay-factor=5", body, ready, ready, 200, "", "install " + newKey + " 5"},
		{"install while a member does not answer", "POST", "", body, with(ready, unreachableMember("c", gossip.StatusFailed)), ready, 200, "", "install " + newKey + " 0"},
		{"use", "PUT", "", body, ready, ready, 200, "", "use " + newKey + " 0"},
		{"use a key that a member does not have", "PUT", "", body, with(ready, aliveMember("c", oldKey, oldKey)), ready, 500,
			"1 error occurred:\n\t* dc1 (LAN): cannot change the primary key because these members do not have the new key and would be cut off: c; install it first\n", ""},
		{"use while an alive member does not answer", "PUT", "", body, ready, with(ready, unreachableMember("c.dc1", gossip.StatusAlive)), 500,
			"1 error occurred:\n\t* WAN: cannot change the primary key because these members have not confirmed that they have the new key: c.dc1 (no response); try again when they respond, or remove them from the cluster\n", ""},
		{"use while a member is failed", "PUT", "", body, with(ready, unreachableMember("c", gossip.StatusFailed)), ready, 200, "", "use " + newKey + " 0"},
		{"remove", "DELETE", "", `{"Key":"` + oldKey + `"}`, moved, moved, 200, "", "remove " + oldKey + " 0"},
		{"remove a key that members use", "DELETE", "", `{"Key":"` + oldKey + `"}`, with(moved, aliveMember("c", oldKey, oldKey, newKey)), ready, 500,
			"2 errors occurred:\n\t* WAN: cannot remove the key because it is the primary key on these members: a, b; switch to another primary key first\n" +
				"\t* dc1 (LAN): cannot remove the key because it is the primary key on these members: c; switch to another primary key first\n", ""},
		{"remove while a member is failed", "DELETE", "", `{"Key":"` + oldKey + `"}`, with(moved, unreachableMember("c", gossip.StatusFailed)), moved, 500,
			"1 error occurred:\n\t* dc1 (LAN): cannot remove the key because these members may still be using it: c (member has failed); restart them, or remove them with force-leave\n", ""},
		{"remove while an alive member does not answer", "DELETE", "", `{"Key":"` + oldKey + `"}`, with(moved, unreachableMember("c", gossip.StatusAlive), unreachableMember("d", gossip.StatusAlive)), moved, 500,
			"1 error occurred:\n\t* dc1 (LAN): cannot remove the key because these members may still be using it: c (no response), d (no response); restart them, or remove them with force-leave\n", ""},
		{"a key of a wrong length", "POST", "", `{"Key":"YWJj"}`, ready, ready, 500, "Invalid key: key size must be 16, 24 or 32 bytes", ""},
		{"a key that is not base64", "PUT", "", `{"Key":"?"}`, ready, ready, 500, "gossip encryption key is not valid base64; run `ctl keygen` to generate one", ""},
		{"no key", "DELETE", "", `{}`, ready, ready, 400, "Missing key: specify a base64-encoded Key", ""},
		{"no body", "POST", "", ``, ready, ready, 400, "Request decode failed: EOF", ""},
		{"an unknown field in the body", "POST", "", `{"Kye":"x"}`, ready, ready, 400, `Request decode failed: json: unknown field "Kye"`, ""},
		{"local only", "POST", "?local-only", body, ready, ready, 400, "local-only is valid only when listing keys, because changes must reach all members", ""},
		{"a relay factor that is too large", "PUT", "?relay-factor=9", body, ready, ready, 400, `Invalid relay-factor "9": must be a number from 0 to 5`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			lan, wan := &fakeKeyPool{members: c.lan}, &fakeKeyPool{members: c.wan}
			w := doKeyringRequest(newKeyringHandler(t, lan, wan), c.method, c.query, c.body)
			if w.Code != c.status || w.Body.String() != c.want {
				t.Errorf("got %d %s\nwant %d %s", w.Code, w.Body, c.status, c.want)
			}
			if lan.changeCalls() != c.calls || wan.changeCalls() != c.calls {
				t.Errorf("asked the LAN %q and the WAN %q, want %q of both", lan.changeCalls(), wan.changeCalls(), c.calls)
			}
		})
	}
}

func TestMemberErrorsAreReturned(t *testing.T) {
	lan := &fakeKeyPool{rejection: gossip.KeyReport{Messages: map[string]string{"b": "disk full", "a": "read-only"}}}
	w := doKeyringRequest(newKeyringHandler(t, lan, &fakeKeyPool{}), "POST", "", fmt.Sprintf(`{"Key":%q}`, newKey))
	const want = "1 error occurred:\n\t* dc1 (LAN): 1/2 nodes reported failure; a: read-only; b: disk full\n"
	if w.Code != 500 || w.Body.String() != want {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestErrorNamesUnresponsiveMembers(t *testing.T) {
	lost := gossip.KeyReport{NumNodes: 2, NumResp: 1}
	for _, c := range []struct {
		name    string
		members []gossip.MemberKeys
		want    string
	}{
		{"a member that does not answer", []gossip.MemberKeys{aliveMember("a", oldKey, oldKey), unreachableMember("b", gossip.StatusAlive)},
			"unreachable members: b (no response); run the command again when they respond, or remove them from the cluster"},
		{"a member that failed in the meantime", []gossip.MemberKeys{aliveMember("a", oldKey, oldKey), unreachableMember("b", gossip.StatusFailed)},
			"unreachable members: b (member has failed); run the command again when they respond, or remove them from the cluster"},
		{"a member that answered too late", []gossip.MemberKeys{aliveMember("a", oldKey, oldKey), aliveMember("b", oldKey, oldKey)},
			"all members are responding now, so run the command again"},
	} {
		t.Run(c.name, func(t *testing.T) {
			lan := &fakeKeyPool{members: c.members, report: lost}
			w := doKeyringRequest(newKeyringHandler(t, lan, &fakeKeyPool{}), "POST", "", fmt.Sprintf(`{"Key":%q}`, newKey))
			if want := "1 error occurred:\n\t* dc1 (LAN): 1/2 nodes reported success; " + c.want + "\n"; w.Code != 500 || w.Body.String() != want {
				t.Errorf("got %d %s\nwant %s", w.Code, w.Body, want)
			}
		})
	}
}

// singlePermission allows one kind of access to one resource.
type singlePermission struct {
	resource authz.Resource
	access   authz.Access
}

func (o singlePermission) Resolve(context.Context, string) (authz.Authorizer, error) { return o, nil }
func (o singlePermission) Allow(r authz.Resource, _ string, a authz.Access) bool {
	return r == o.resource && a == o.access
}
func (o singlePermission) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func TestKeysNeedKeyringPermission(t *testing.T) {
	f := newFixture(t)
	lan := &fakeKeyPool{}
	f.config.LANKeys = lan
	body := fmt.Sprintf(`{"Key":%q}`, newKey)
	for _, c := range []struct {
		permission singlePermission
		method     string
		status     int
	}{
		{singlePermission{authz.Keyring, authz.Read}, "GET", 200},
		{singlePermission{authz.Operator, authz.Read}, "GET", 403},
		{singlePermission{authz.Keyring, authz.Read}, "POST", 403},
		{singlePermission{authz.Keyring, authz.Write}, "POST", 200},
		{singlePermission{authz.Operator, authz.Write}, "PUT", 403},
		{singlePermission{authz.Keyring, authz.Write}, "DELETE", 200},
	} {
		f.deps.Authz = c.permission
		if w := doKeyringRequest(f.mux(t), c.method, "", body); w.Code != c.status {
			t.Errorf("%s with %v: %d %s", c.method, c.permission, w.Code, w.Body)
		}
	}
}
