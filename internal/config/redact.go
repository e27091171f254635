package config

import (
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
	"github.com/ctl-sh/ctl/internal/config/schema"
)

// hidden replaces every secret.
const hidden = "hidden"

// Redacted returns every setting by its name in DebugConfig of /v1/agent/self. Secrets that are set
// are "hidden"; durations are texts, lists and maps are never nil. The caller owns the map.
func (c *Config) Redacted() map[string]any {
	m := map[string]any{"DevMode": c.DevMode}
	for _, k := range Schema().Keys() {
		if k.HasField() && k.Kind != schema.Object {
			place(m, strings.Split(k.Debug, "."), c.shown(k))
		}
	}
	return m
}

// Redacted returns Config.Redacted with the addresses that Resolve determined.
func (r *Runtime) Redacted() map[string]any {
	m := r.Config.Redacted()
	m["NodeName"] = r.NodeName
	m["AdvertiseAddrLAN"] = r.SerfLAN.Advertise.Addr().String()
	m["AdvertiseAddrWAN"] = r.TaggedAddresses["wan"]
	m["BindAddr"] = r.SerfLAN.Bind.Addr().String()
	for name, e := range map[string]Endpoint{"Serf*LAN": r.SerfLAN, "Serf*WAN": r.SerfWAN, "RPC*": r.RPC} {
		if e.IsValid() { // with their network, like listeners
			m[strings.Replace(name, "*", "BindAddr", 1)] = "tcp://" + e.Bind.String()
			m[strings.Replace(name, "*", "AdvertiseAddr", 1)] = "tcp://" + e.Advertise.String()
		}
	}
	m["HTTPAddrs"], m["HTTPSAddrs"], m["DNSAddrs"] = listenerTexts(r.HTTP), listenerTexts(r.HTTPS), listenerTexts(r.DNS)
	m["TaggedAddresses"] = r.TaggedAddresses
	return m
}

func listenerTexts(list []Listener) []string {
	texts := make([]string, len(list))
	for i, l := range list {
		texts[i] = l.Network + "://" + l.Address
	}
	return texts
}

// shown returns the value of a key without secrets.
func (c *Config) shown(k *schema.Key) any {
	v := k.Get(c)
	switch d := v.(type) {
	case time.Duration:
		return d.String()
	case string:
		if k.Secret && d != "" {
			return hidden
		}
	case []string:
		return shownList(d)
	case []schema.Definition:
		return shownDefinitions(d)
	case map[string]string:
		m := make(map[string]string, len(d))
		maps.Copy(m, d)
		if k.Secret {
			for name := range m {
				m[name] = hidden
			}
		}
		return m
	}
	return v
}

// shownList copies a list without the entries for providers, which contain credentials.
func shownList(list []string) []string {
	out := make([]string, len(list))
	for i, s := range list {
		if joinspec.Is(s) {
			s = hidden
		}
		out[i] = s
	}
	return out
}

// place sets a value in nested maps.
func place(m map[string]any, path []string, v any) {
	for _, name := range path[:len(path)-1] {
		sub, ok := m[name].(map[string]any)
		if !ok {
			sub = map[string]any{}
			m[name] = sub
		}
		m = sub
	}
	m[path[len(path)-1]] = v
}

// shownDefinitions returns definitions without values that may be secret: tokens, and the headers
// and bodies that checks send.
func shownDefinitions(list []schema.Definition) []any {
	out := make([]any, 0, len(list))
	for _, d := range list {
		var v any
		if json.Unmarshal([]byte(d.JSON), &v) == nil {
			out = append(out, hide(v))
		}
	}
	return out
}

func hide(v any) any {
	switch d := v.(type) {
	case map[string]any:
		for k, e := range d {
			switch strings.ToLower(k) {
			case "token", "header", "body":
				d[k] = hidden
			default:
				d[k] = hide(e)
			}
		}
	case []any:
		for i, e := range d {
			d[i] = hide(e)
		}
	}
	return v
}
