package compat

import (
	"encoding/base64"
	"testing"

	"github.com/hashicorp/consul/api"
)

func TestKeyring(t *testing.T) {
	first := base64.StdEncoding.EncodeToString([]byte("0123456789abcdef0123456789abcdef"))
	second := base64.StdEncoding.EncodeToString([]byte("fedcba9876543210"))
	v := shared.startDevAgent(t, map[string]any{"encrypt": first})
	op := v.api.Operator()
	list := func(opts *api.QueryOptions) []*api.KeyringResponse {
		t.Helper()
		pools, err := op.KeyringList(opts)
		must(t, err)
		return pools
	}
	pools := list(nil)
	if len(pools) != 2 || !pools[0].WAN || pools[1].WAN || pools[1].Datacenter != "dc1" || pools[1].NumNodes != 1 || pools[1].Keys[first] != 1 || pools[1].PrimaryKeys[first] != 1 {
		t.Fatalf("at first: %+v", pools)
	}
	if pools = list(&api.QueryOptions{LocalOnly: true, RelayFactor: 3}); len(pools) != 1 || pools[0].WAN {
		t.Errorf("local only: %+v", pools)
	}
	mustContain(t, op.KeyringUse(second, nil), "do not have the new key")
	mustContain(t, op.KeyringInstall("c2hvcnQ=", nil), "key size must be 16, 24 or 32 bytes")
	must(t, op.KeyringInstall(second, &api.WriteOptions{RelayFactor: 1}))
	mustContain(t, op.KeyringRemove(first, nil), "it is the primary key on these members")
	must(t, op.KeyringUse(second, nil))
	must(t, op.KeyringRemove(first, nil))
	for _, p := range list(nil) {
		if len(p.Keys) != 1 || p.Keys[second] != 1 || p.PrimaryKeys[second] != 1 {
			t.Errorf("at last: %+v", p)
		}
	}
	forEachRole(t, func(t *testing.T, v *testAgent) {
		_, err := v.api.Operator().KeyringList(nil)
		mustContain(t, err, "Keyring is empty (encryption not enabled)")
	})
}
