package agentconn

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/pflag"
	"github.com/spf13/viper"
)

// Setting is one setting of the connection to an agent.
type Setting struct {
	Name    string // flag name; also the key of the value
	Env     string // name of the variable without its prefix; empty if there is none
	CtlOnly bool   // only CTL_Env is read, because Consul has no such variable
	NoFlag  bool   // environment only
	Hidden  bool   // omitted from help, because it has no effect here
	Secret  bool   // never shown
	Server  bool   // only for commands that query the servers
	Bool    bool
	Default string
	Usage   string
}

// Variables returns the names of the environment variables that set the setting, in the order of
// precedence.
func (s Setting) Variables() []string {
	switch {
	case s.Env == "":
		return nil
	case s.CtlOnly:
		return []string{ctlPrefix + s.Env}
	}
	return []string{ctlPrefix + s.Env, consulPrefix + s.Env}
}

// DefaultAddress is the default HTTP address of a local agent.
const DefaultAddress = "http://127.0.0.1:8500"

// Settings lists every setting, in the order of the help. Order of precedence: flag, CTL_*,
// CONSUL_*, context, default. Of several tokens with the same precedence a file comes first, then a
// command.
func Settings() []Setting {
	return []Setting{
		{Name: "http-addr", Env: "HTTP_ADDR", Default: DefaultAddress,
			Usage: "agent `ADDRESS`: host:port, http://, https:// or unix:///path (default " + DefaultAddress + ")"},
		{Name: "token", Env: "HTTP_TOKEN", Secret: true, Usage: "ACL `TOKEN` to send with the request"},
		{Name: "token-file", Env: "HTTP_TOKEN_FILE", Usage: "`FILE` containing the ACL token"},
		{Name: "token-command", Env: "HTTP_TOKEN_COMMAND", CtlOnly: true, Usage: "`COMMAND` that prints the ACL token"},
		{Name: "ca-file", Env: "CACERT", Usage: "`FILE` containing trusted CA certificates"},
		{Name: "ca-path", Env: "CAPATH", Usage: "`DIR` containing trusted CA certificates"},
		{Name: "client-cert", Env: "CLIENT_CERT", Usage: "client certificate `FILE`; requires --client-key"},
		{Name: "client-key", Env: "CLIENT_KEY", Usage: "private key `FILE` for the client certificate"},
		{Name: "tls-server-name", Env: "TLS_SERVER_NAME", Usage: "server `NAME` to verify in the agent's certificate"},
		{Name: "namespace", Env: "NAMESPACE", Hidden: true, Usage: "namespace `NAME`; only \"default\" is supported"},
		{Name: "partition", Env: "PARTITION", Hidden: true, Usage: "partition `NAME`; only \"default\" is supported"},
		{Name: "datacenter", Env: "DATACENTER", CtlOnly: true, Server: true,
			Usage: "`NAME` of the datacenter to query (default: the agent's datacenter)"},
		{Name: "stale", Env: "STALE", CtlOnly: true, Server: true, Bool: true,
			Usage: "allow any server to respond, even with stale data"},
		{Name: "http-auth", Env: "HTTP_AUTH", NoFlag: true, Secret: true, Usage: "USER:PASSWORD for HTTP basic authentication"},
		{Name: "http-ssl", Env: "HTTP_SSL", NoFlag: true, Bool: true, Usage: "set to true to use HTTPS when the address has no scheme"},
		{Name: "http-ssl-verify", Env: "HTTP_SSL_VERIFY", NoFlag: true, Bool: true, Default: "true",
			Usage: "set to false to skip verification of the agent's certificate"},
	}
}

// Prefixes of environment variables, in ascending precedence.
const (
	consulPrefix = "CONSUL_"
	ctlPrefix    = "CTL_"
)

// origin is the precedence of a value; higher values override lower ones. A context takes the precedence of what
// selected it: the contexts file, CTL_CONTEXT or --context.
type origin uint8

const (
	fromDefault origin = iota
	fromCurrentContext
	fromConsulEnv
	fromEnvContext
	fromCtlEnv
	fromFlagContext
	fromFlag
)

// isContext reports whether the value was set by a context.
func (o origin) isContext() bool {
	return o == fromCurrentContext || o == fromEnvContext || o == fromFlagContext
}

// resolvedSettings holds the settings of one run, merged from all origins.
type resolvedSettings struct {
	v       *viper.Viper
	flags   *pflag.FlagSet
	origins map[string]origin // by setting name, except flags
	byName  map[string]Setting
	context selectedContext
}

// readSettings merges flags, environment and context. An empty variable counts as not set. So does
// an empty flag, except --token, where it means no token.
func readSettings(flags *pflag.FlagSet, lookupEnv func(string) (string, bool), context selectedContext) *resolvedSettings {
	s := &resolvedSettings{v: viper.New(), flags: flags, origins: map[string]origin{}, byName: map[string]Setting{}}
	for _, set := range Settings() {
		s.byName[set.Name] = set
	}
	s.context = s.ignoreContextIfOverridden(context, lookupEnv)
	layers := map[origin]map[string]string{
		fromConsulEnv: settingsFromEnv(consulPrefix, lookupEnv),
		fromCtlEnv:    settingsFromEnv(ctlPrefix, lookupEnv),
	}
	if c := s.context; c.Context != nil && c.ignoreReason == "" {
		layers[c.origin] = c.Settings()
	}
	// Layers are merged in ascending precedence.
	for from := fromCurrentContext; from < fromFlag; from++ {
		layer := map[string]any{}
		for name, value := range layers[from] {
			layer[name] = value
			s.origins[name] = from
		}
		_ = s.v.MergeConfigMap(layer) // cannot fail for a map of strings
	}
	for _, set := range Settings() {
		s.v.SetDefault(set.Name, set.Default)
		if f := flags.Lookup(set.Name); f != nil && (f.Value.String() != "" || set.Name == "token") {
			_ = s.v.BindPFlag(set.Name, f) // fails for a nil flag only
		}
	}
	return s
}

// settingsFromEnv returns the settings given by variables with the prefix.
func settingsFromEnv(prefix string, lookupEnv func(string) (string, bool)) map[string]string {
	layer := map[string]string{}
	for _, set := range Settings() {
		if set.Env == "" || (set.CtlOnly && prefix == consulPrefix) {
			continue
		}
		if value, ok := lookupEnv(prefix + set.Env); ok && value != "" {
			layer[set.Name] = value
		}
	}
	return layer
}

// getString returns the setting's value.
func (s *resolvedSettings) getString(name string) string { return s.v.GetString(name) }

// getBool returns the setting's value as a boolean, or false if it has none.
func (s *resolvedSettings) getBool(name string) (bool, error) {
	text := s.getString(name)
	if text == "" {
		return false, nil
	}
	b, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("%s: invalid value %q (expected true or false)", s.describeSource(name), text)
	}
	return b, nil
}

func (s *resolvedSettings) originOf(name string) origin {
	if f := s.flags.Lookup(name); f != nil && f.Changed && (f.Value.String() != "" || name == "token") {
		return fromFlag
	}
	return s.origins[name]
}

// describeSource returns where the setting's value was set, for messages.
func (s *resolvedSettings) describeSource(name string) string {
	switch s.originOf(name) {
	case fromFlag:
		return "--" + name
	case fromCtlEnv:
		return ctlPrefix + s.byName[name].Env
	case fromConsulEnv:
		return consulPrefix + s.byName[name].Env
	case fromDefault:
		return "default"
	default:
		return fmt.Sprintf("context %q", s.context.name)
	}
}

// effectiveTokenSettingName returns the name of the setting that supplies the token.
func (s *resolvedSettings) effectiveTokenSettingName() string {
	name := "token"
	for _, other := range []string{"token-command", "token-file"} {
		if s.originOf(other) != fromDefault && s.originOf(other) >= s.originOf(name) {
			name = other
		}
	}
	return name
}

// basicAuth returns the name and password for HTTP authentication, or nil for none.
func (s *resolvedSettings) basicAuth() *api.HttpBasicAuth {
	auth := s.getString("http-auth")
	if auth == "" {
		return nil
	}
	user, password, _ := strings.Cut(auth, ":")
	return &api.HttpBasicAuth{Username: user, Password: password}
}

// activeContext returns the context in use, nil for none.
func (s *resolvedSettings) activeContext() *contextfile.Context {
	if s.context.ignoreReason != "" {
		return nil
	}
	return s.context.Context
}
