package migrate

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestConflicts checks that nothing is lost when clients write to both clusters or operators start the command twice.
// Both clusters run ctl.
func TestConflicts(t *testing.T) {
	t.Parallel()
	var clusters [2]client
	addresses := new(agentproc.Allocator).Loopback(3)
	for i, address := range addresses[:2] {
		p := startAgent(t, agentproc.Spec{Binary: *binaryFlag, Dir: filepath.Join(t.TempDir(), "agent"), Name: "server", Bind: address, Dev: true,
			Extra: map[string]any{"acl": aclSettings()}})
		clusters[i] = client{t, "http://" + p.Spec.HTTPAddr(), managementToken}
	}
	src, dst := clusters[0], clusters[1]
	o := &operator{t, *binaryFlag, t.TempDir(), src.url, dst.url}
	for _, name := range []string{"old.token", "new.token"} {
		if err := os.WriteFile(filepath.Join(o.dir, name), []byte(managementToken+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	value := func(c client, key string) string {
		text, status, err := c.try("GET", "/v1/kv/"+key+"?raw", "")
		if err != nil || status != 200 {
			return fmt.Sprint("status ", status)
		}
		return text
	}
	const migrate = "migrate -from http://consul.example.com:8500 -from-token-file old.token"
	contains := func(output string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			if !strings.Contains(output, line) {
				t.Errorf("the output lacks %q:\n%s", line, output)
			}
		}
	}

	// The new cluster has a policy with the same name and other rules: tokens must not get these.
	for i, policy := range []string{"ops", "web"} {
		src.put("/v1/acl/policy", fmt.Sprintf(`{"Name":%q,"Rules":"key_prefix \"\" { policy = \"read\" }"}`, policy))
		src.put("/v1/acl/role", fmt.Sprintf(`{"Name":"role-%s","Policies":[{"Name":%q}]}`, policy, policy))
		src.put("/v1/acl/token", fmt.Sprintf(`{"AccessorID":"acce5500-0000-4000-8000-%012d","SecretID":%q,"Roles":[{"Name":"role-%s"}]}`, i, tokenSecret(i), policy))
	}
	dst.put("/v1/acl/policy", `{"Name":"ops","Rules":"key_prefix \"\" { policy = \"write\" }"}`)
	for _, key := range []string{"same", "deleted", "changed", "both"} {
		src.put("/v1/kv/"+key, "1")
	}
	src.put("/v1/txn", `[{"KV":{"Verb":"set","Key":"a//b","Value":"MQ=="}},{"KV":{"Verb":"set","Key":"/tab\t","Value":"MQ=="}}]`)
	contains(o.run(migrate),
		"Skipped policy ops: a different object with this name exists in the new cluster",
		"Skipped role role-ops: it refers to policy ops",
		"Skipped token acce5500-0000-4000-8000-000000000000: it refers to role role-ops",
		"key 6, policy 1, role 1, token 1")
	if got := value(client{t, dst.url, tokenSecret(1)}, "same"); got != "1" {
		t.Errorf("a copied token reads %s, want 1", got)
	}

	// Clients of the new cluster change and delete copied keys. The next run keeps these changes.
	dst.do("DELETE", "/v1/kv/deleted", "")
	dst.put("/v1/kv/changed", "2")
	contains(o.run(migrate), "Nothing to copy, but the skipped objects above still differ")
	if got := []string{value(dst, "deleted"), value(dst, "changed")}; got[0] != "status 404" || got[1] != "2" {
		t.Errorf("a deleted and a changed key are %q after the next run, want status 404 and 2", got)
	}

	// A key is written in both clusters while -watch runs.
	first, _ := o.startInBackground(migrate + " -watch")
	dst.await("the command follows", func() bool { return strings.Contains(first.String(), "Replicating changes") })
	dst.put("/v1/kv/both", "new")
	src.put("/v1/kv/both", "old")
	src.put("/v1/txn", `[{"KV":{"Verb":"set","Key":"a//b","Value":"Mg=="}}]`)
	dst.await("the conflict is reported", func() bool {
		return strings.Contains(first.String(), "Skipped key both: it was changed in both clusters") && strings.Contains(first.String(), "Updated key a//b")
	})
	if got := value(dst, "both"); got != "new" {
		t.Errorf("a key that was written in both clusters is %q, want the value of the new one", got)
	}

	// A second process takes over, and -finish stops it.
	second, _ := o.startInBackground(migrate + " -watch")
	dst.await("the first process has stopped", func() bool {
		return strings.Contains(first.String(), "Stopped replicating from the old cluster: another ctl migrate process has taken over: process ")
	})
	dst.await("the second process follows", func() bool { return strings.Contains(second.String(), "Replicating changes") })
	o.run(migrate + " -finish --yes")
	dst.await("the second process has stopped", func() bool {
		return strings.Contains(second.String(), "another ctl migrate process completed the migration with -finish") || strings.Contains(second.String(), "has taken over")
	})

	// Everything goes back to the old cluster, as the how-to page describes.
	contains(o.run(howToCommands(t)[4]+" --yes"), "key 2, policy 1")
	if got := []string{value(src, "both"), value(src, "changed"), value(src, "deleted")}; !slices.Equal(got, []string{"new", "2", "1"}) {
		t.Errorf("the keys both, changed and deleted are %q in the old cluster after the way back, want new, 2 and 1", got)
	}

	// Objects copied from one cluster would look deleted in another.
	third := startAgent(t, agentproc.Spec{Binary: *binaryFlag, Dir: filepath.Join(t.TempDir(), "agent"), Name: "server", Bind: addresses[2], Dev: true,
		Extra: map[string]any{"acl": aclSettings()}})
	cmd, out := o.command(strings.Replace(howToCommands(t)[4], "http://ctl.example.com:8500", "http://"+third.Spec.HTTPAddr(), 1) + " --yes")
	if err := cmd.Run(); err == nil {
		t.Error("a second old cluster is accepted before -finish")
	}
	contains(out.String(), "a migration from a different cluster is in progress", "-finish")

	// A token that is not allowed to read everything would make objects look deleted.
	cmd, out = o.command(migrate + " -dry-run")
	if err := os.WriteFile(filepath.Join(o.dir, "old.token"), []byte(tokenSecret(1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Run(); err == nil {
		t.Error("a token without rights is accepted")
	}
	contains(out.String(), "the token for the old cluster lacks permissions for ", "use a management token")
}
