package config

import (
	"cmp"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// Default returns the configuration with all defaults. Values that depend on others (data_dir,
// node_name, role) are not set yet.
func Default() *Config {
	c := &Config{origins: map[string]Origin{}}
	for _, k := range Schema().Keys() {
		if k.HasField() && k.Default != "" {
			k.Set(c, k.DefaultValue())
		}
	}
	return c
}

// applySettings applies the settings of typed keys in order.
func (c *Config) applySettings(settings []schema.Setting) {
	for _, s := range settings {
		if s.Key.HasField() {
			s.Key.Set(c, s.Data)
			c.origins[s.Key.Path] = s.At
		}
	}
}

// isExplicitlySet reports whether the key was set, even to its default.
func (c *Config) isExplicitlySet(path string) bool { _, ok := c.origins[path]; return ok }

// Origin returns the location where the setting with the given path was last set, or the zero Origin if it has its
// default.
func (c *Config) Origin(path string) Origin { return c.origins[path] }

// deriveDefaults sets the values that depend on other settings, and adds the resulting warnings.
func (c *Config) deriveDefaults(out *hclfile.Report) {
	c.Datacenter = strings.ToLower(c.Datacenter)
	if c.ACLDatacenter != "" {
		c.ACL.Enabled = true
		c.PrimaryDatacenter = cmp.Or(c.PrimaryDatacenter, c.ACLDatacenter)
	}
	c.PrimaryDatacenter = strings.ToLower(c.PrimaryDatacenter)
	if c.PrimaryDatacenter == "" {
		c.PrimaryDatacenter = c.Datacenter
	}
	if !c.isExplicitlySet("leave_on_terminate") {
		c.LeaveOnTerminate = !c.Server
	}
	if !c.isExplicitlySet("skip_leave_on_interrupt") {
		c.SkipLeaveOnInterrupt = c.Server
	}
	if !c.isExplicitlySet("enable_local_script_checks") {
		c.EnableLocalScriptChecks = c.EnableScriptChecks
	}
	for key, ttl := range map[string]time.Duration{"acl.policy_ttl": c.ACL.PolicyTTL, "acl.role_ttl": c.ACL.RoleTTL} {
		if c.isExplicitlySet(key) && ttl >= time.Millisecond { // policies and roles are cached as a part of their tokens
			c.ACL.TokenTTL = min(c.ACL.TokenTTL, ttl)
		}
	}
	c.inheritTLSDefaults()
	c.LogLevel = strings.ToUpper(c.LogLevel)
	if c.LogLevel == "ERR" {
		c.LogLevel = "ERROR"
	}
	if c.Bootstrap && c.Server && !c.DevMode { // before bootstrap_expect = 1 becomes bootstrap, which needs no warning
		out.Warn(c.Origin("bootstrap"), "bootstrap", "enabling this setting on more than one server can split the cluster, "+
			"because each can elect itself leader; use bootstrap_expect instead")
	}
	if c.BootstrapExpect == 1 {
		c.Bootstrap, c.BootstrapExpect = true, 0
	}
	if c.AutoEncrypt.AllowTLS && !c.Connect.Enabled {
		out.Warn(c.Origin("connect.enabled"), "connect.enabled", "ignored because auto_encrypt.allow_tls requires the "+
			"service mesh CA")
		c.Connect.Enabled = true
	}
	c.deriveCADefaults()
	c.deriveS3PathStyle()
}

// canonicalDomain returns a domain in canonical form: in lower case, with a final dot.
func canonicalDomain(domain string) string {
	domain = strings.ToLower(strings.TrimSpace(domain))
	if domain != "" && !strings.HasSuffix(domain, ".") {
		domain += "."
	}
	return domain
}
