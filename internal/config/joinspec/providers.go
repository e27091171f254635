package joinspec

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// providerSpec describes the arguments of a provider.
type providerSpec struct {
	public []string // names whose values are public
	secret []string // names whose values are secret
	check  func(e Entry) error
}

// providers are the supported providers.
var providers = map[string]providerSpec{
	"aws": {
		public: []string{"region", "tag_key", "tag_value", "addr_type", "service", "endpoint"},
		secret: []string{"access_key_id", "secret_access_key", "session_token"},
		check: func(e Entry) error {
			if s := e.Get("service"); s != "" && s != "ec2" {
				return fmt.Errorf("service=%s is not built in; use %s", s, e.suggestExecProvider())
			}
			if err := e.checkEnumArgument("addr_type", "private_v4", "public_v4", "public_v6"); err != nil {
				return err
			}
			if (e.Get("access_key_id") == "") != (e.Get("secret_access_key") == "") {
				return fmt.Errorf("access_key_id and secret_access_key must be set together")
			}
			return e.requireArguments("tag_key", "tag_value")
		},
	},
	"gce": {
		public: []string{"project_name", "tag_value", "zone_pattern", "credentials_file"},
		check: func(e Entry) error {
			if err := e.checkRegexpArgument("zone_pattern"); err != nil {
				return err
			}
			return e.requireArguments("tag_value")
		},
	},
	"azure": {
		public: []string{"tenant_id", "subscription_id", "client_id", "tag_name", "tag_value", "resource_group", "vm_scale_set"},
		secret: []string{"secret_access_key"},
		check: func(e Entry) error {
			if e.Get("resource_group") != "" || e.Get("vm_scale_set") != "" {
				return e.requireArguments("resource_group", "vm_scale_set")
			}
			return e.requireArguments("tag_name", "tag_value")
		},
	},
	"k8s": {
		public: []string{"kubeconfig", "namespace", "label_selector", "field_selector", "host_network"},
		check:  func(e Entry) error { return e.checkEnumArgument("host_network", "true", "false") },
	},
	"exec": {
		public: []string{"command"}, // except its arguments
		check: func(e Entry) error {
			if err := e.requireArguments("command"); err != nil {
				return err
			}
			if e.Command() == nil {
				return fmt.Errorf("command is empty or has an unterminated quote")
			}
			for _, a := range e.arguments {
				if a.name != "provider" && a.name != "command" {
					return fmt.Errorf("unknown argument %s for provider exec; if it is part of the command, quote the whole command", a.name)
				}
			}
			return nil
		},
	},
}

// validate returns an error if the entry can never work.
func (e Entry) validate() error {
	if e.Provider() == "" {
		return fmt.Errorf("missing provider name; must be one of %s", strings.Join(slices.Sorted(maps.Keys(providers)), ", "))
	}
	p, ok := providers[e.Provider()]
	if !ok {
		return fmt.Errorf("provider %s is not built in; use %s", e.Provider(), e.suggestExecProvider())
	}
	return p.check(e)
}

// UnknownArguments returns the names of arguments that the provider does not have. They have no effect.
func (e Entry) UnknownArguments() []string {
	p := providers[e.Provider()]
	var names []string
	for _, a := range e.arguments {
		if a.name != "provider" && !slices.Contains(p.public, a.name) && !slices.Contains(p.secret, a.name) {
			names = append(names, a.name)
		}
	}
	return names
}

// suggestExecProvider returns an entry that runs the go-discover binary, which supports all providers. It contains
// ellipses instead of values.
func (e Entry) suggestExecProvider() string {
	var b strings.Builder
	b.WriteString(`provider=exec command="discover addrs provider=` + e.Provider())
	for _, a := range e.arguments {
		if a.name != "provider" {
			b.WriteString(" " + a.name + "=…")
		}
	}
	return b.String() + `" (requires the discover binary from github.com/hashicorp/go-discover)`
}

// requireArguments returns an error if one of the arguments is missing or empty. An empty value probably comes from a
// template with unset variables, and could match every host.
func (e Entry) requireArguments(names ...string) error {
	for _, name := range names {
		if e.Get(name) == "" {
			return fmt.Errorf("provider %s requires %s", e.Provider(), name)
		}
	}
	return nil
}

func (e Entry) checkRegexpArgument(name string) error {
	if _, err := regexp.Compile(e.Get(name)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func (e Entry) checkEnumArgument(name string, values ...string) error {
	if v := e.Get(name); v != "" && !slices.Contains(values, v) {
		return fmt.Errorf("%s must be one of %s, got %q", name, strings.Join(values, ", "), v)
	}
	return nil
}
