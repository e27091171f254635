package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
)

// KVMirror configures the replication of KV keys from another datacenter.
type KVMirror struct {
	Datacenter   string `json:"datacenter"`
	Prefix       string `json:"prefix"`
	TargetPrefix string `json:"target_prefix"` // never empty
	Token        string `json:"token"`
}

// ParsedKVMirrors returns the decoded and normalized kv_mirrors.
func (c *Config) ParsedKVMirrors() []KVMirror {
	list := make([]KVMirror, len(c.KVMirrors))
	for i, d := range c.KVMirrors {
		m := &list[i]
		// The types have been checked; otherwise the configuration is rejected.
		_ = json.Unmarshal([]byte(d.JSON), m)
		m.Datacenter = strings.ToLower(m.Datacenter)
		m.Prefix = strings.TrimPrefix(m.Prefix, "/") // no key begins with a slash
		m.TargetPrefix = cmp.Or(strings.TrimPrefix(m.TargetPrefix, "/"), m.Prefix)
	}
	return list
}

// validateKVMirrors validates kv_mirrors. A mirror deletes keys, so no invalid value has a safe fallback.
func (v validator) validateKVMirrors() {
	const key = "kv_mirrors"
	if v.out.AnyUnknown(key) || len(v.c.KVMirrors) == 0 {
		return
	}
	if !v.c.Server {
		v.addWarning(key, "ignored on client agents; only servers replicate KV keys")
	}
	list := v.c.ParsedKVMirrors()
	for i, m := range list {
		fail := func(advice, format string, args ...any) {
			v.out.Problems = append(v.out.Problems, Problem{Where: v.c.KVMirrors[i].At, Key: key, What: fmt.Sprintf(format, args...), Do: advice})
		}
		switch {
		case m.Datacenter == "":
			fail("specify the datacenter to replicate from", "datacenter is missing")
		case m.Datacenter == strings.ToLower(v.c.Datacenter):
			fail("specify a different datacenter, or copy the keys with `ctl kv cp`", "%s is the local datacenter", m.Datacenter)
		case m.Prefix == "":
			fail("specify a key prefix such as \"config/\" (mirroring all keys would replace this datacenter's entire KV store)", "prefix is missing")
		}
		for _, other := range list[:i] {
			if m.Prefix != "" && other.Prefix != "" && (strings.HasPrefix(m.TargetPrefix, other.TargetPrefix) || strings.HasPrefix(other.TargetPrefix, m.TargetPrefix)) {
				fail("use a different target_prefix", "target prefix %q overlaps with %q from another mirror, so the mirrors "+
					"would delete each other's keys", m.TargetPrefix, other.TargetPrefix)
			}
		}
	}
}
