package config

import (
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
)

// redactedText replaces every secret.
const redactedText = "hidden"

// Redacted returns every setting under its name in the DebugConfig of /v1/agent/self. Secrets that are set are
// "hidden"; durations are strings; lists and maps are never nil. The caller owns the map.
func (c *Config) Redacted() map[string]any {
	m := map[string]any{"DevMode": c.DevMode}
	for _, k := range Schema().Keys() {
		if k.HasField() && k.Kind != schema.Object {
			setNestedValue(m, strings.Split(k.Debug, "."), c.redactedValue(k))
		}
	}
	return m
}

// Redacted returns Config.Redacted with the addresses that Resolve determined, and the version.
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
	dns := listenerURLs(r.DNS)
	for _, l := range r.DNS {
		dns = append(dns, "udp://"+l.Address)
	}
	build := buildinfo.Get()
	for path, value := range map[string]any{
		"ClientAddrs":     append([]string{}, r.ClientAddrs...),
		"DNSAddrs":        dns,
		"GRPCAddrs":       listenerURLs(r.GRPC),
		"GRPCTLSAddrs":    listenerURLs(r.GRPCTLS),
		"HTTPAddrs":       listenerURLs(r.HTTP),
		"HTTPSAddrs":      listenerURLs(r.HTTPS),
		"TaggedAddresses": r.TaggedAddresses,

		"Version":           buildinfo.ConsulCompat,
		"VersionPrerelease": "",
		"VersionMetadata":   "ctl",
		"Revision":          build.Commit,
		"BuildDate":         build.DateOrEpoch(),

		// Consul has these settings in another form, or in a second place.
		"ACLResolverSettings.ACLsEnabled":    r.ACL.Enabled,
		"ACLResolverSettings.Datacenter":     r.Datacenter,
		"ACLResolverSettings.NodeName":       r.NodeName,
		"ACLTokens.DataDir":                  r.DataDir,
		"RaftLogStoreConfig.WAL.SegmentSize": r.RaftLogStore.WAL.SegmentSizeMB << 20,
		"TLS.AutoTLS":                        r.AutoEncrypt.TLS,
		"TLS.Domain":                         r.Domain,
		"TLS.EnableAgentTLSForChecks":        r.EnableAgentTLSForChecks,
		"TLS.NodeName":                       r.NodeName,
		"TLS.ServerMode":                     r.Server,
		"Telemetry.AllowedPrefixes":          withoutPrefix(r.Telemetry.PrefixFilter, "+"),
		"Telemetry.BlockedPrefixes":          withoutPrefix(r.Telemetry.PrefixFilter, "-"),
	} {
		setNestedValue(m, strings.Split(path, "."), value)
	}
	return m
}

// withoutPrefix returns the rest of each element of list that starts with prefix.
func withoutPrefix(list []string, prefix string) []string {
	out := []string{}
	for _, s := range list {
		if rest, ok := strings.CutPrefix(s, prefix); ok {
			out = append(out, rest)
		}
	}
	return out
}

func listenerURLs(list []Listener) []string {
	texts := make([]string, len(list))
	for i, l := range list {
		texts[i] = l.Network + "://" + l.Address
	}
	return texts
}

// redactedValue returns k's value with secrets redacted.
func (c *Config) redactedValue(k *schema.Key) any {
	v := k.Get(c)
	switch d := v.(type) {
	case time.Duration:
		return d.String()
	case string:
		if k.Secret && d != "" {
			return redactedText
		}
		if strings.HasSuffix(k.Path, ".tls_cipher_suites") || k.Kind == schema.StringOrStrings {
			return strings.FieldsFunc(d, func(r rune) bool { return r == ',' || r == ' ' })
		}
	case []string:
		return redactJoinEntries(d)
	case []schema.Definition:
		return redactDefinitions(d)
	case map[string]string:
		m := make(map[string]string, len(d))
		maps.Copy(m, d)
		if k.Secret {
			for name := range m {
				m[name] = redactedText
			}
		}
		return m
	}
	return v
}

// redactJoinEntries returns a copy of list with provider entries, which contain credentials, redacted.
func redactJoinEntries(list []string) []string {
	out := make([]string, len(list))
	for i, s := range list {
		if joinspec.IsProviderEntry(s) {
			s = redactedText
		}
		out[i] = s
	}
	return out
}

func setNestedValue(m map[string]any, path []string, v any) {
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

// redactDefinitions returns definitions without values that may be secret: tokens, the private keys in config entries,
// and the headers and bodies that checks send.
func redactDefinitions(list []schema.Definition) []any {
	out := make([]any, 0, len(list))
	for _, d := range list {
		var v any
		if json.Unmarshal([]byte(d.JSON), &v) == nil {
			out = append(out, redactSecretFields(v))
		}
	}
	return out
}

func redactSecretFields(v any) any {
	switch d := v.(type) {
	case map[string]any:
		for k, e := range d {
			switch strings.ToLower(k) {
			case "token", "header", "body", "privatekey", "private_key":
				d[k] = redactedText
			default:
				d[k] = redactSecretFields(e)
			}
		}
	case []any:
		for i, e := range d {
			d[i] = redactSecretFields(e)
		}
	}
	return v
}
