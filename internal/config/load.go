package config

import (
	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

type (
	// Origin is the source location of a setting.
	Origin = hclfile.Origin
	// Problem is an error in a configuration.
	Problem = hclfile.Problem
	// Problems is the error type of Load and Resolve.
	Problems = hclfile.Problems
	// Warning is information for the operator that does not prevent the agent from starting.
	Warning = hclfile.Warning
)

// Input contains the sources of an agent's configuration. Later sources override earlier ones; lists are concatenated
// in the order in which the sources are applied: Dev, list flags, Sources, scalar flags, Fragments.
type Input struct {
	Dev       bool           // -dev: use the development defaults
	Flags     []schema.Flag  // in any order
	Sources   []hclfile.File // files, in order
	Fragments []hclfile.File // values of -hcl, in order
}

// devDefaults are the defaults for -dev; files and flags override them. Raft timing is unchanged, because it is fast
// enough.
const devDefaults = `
server = true
bind_addr = "127.0.0.1"
enable_debug = true
disable_keyring_file = true
ports { grpc = 8502 grpc_tls = 8503 }
ui_config { enabled = true }
gossip_lan { gossip_interval = "100ms" probe_interval = "100ms" probe_timeout = "100ms" }
gossip_wan { gossip_interval = "100ms" probe_interval = "100ms" probe_timeout = "100ms" }
`

// Load merges the input into one configuration and validates it, except for host-dependent checks, which Resolve
// performs.
//
// The error, of type Problems, contains all problems; the configuration is nil in that case. The warnings are returned
// in either case, in input order. Load is pure: it reads no file and no environment variable. Source: agent
// configuration, "configuration files" and their order.
func Load(in Input) (*Config, []Warning, error) {
	out := &hclfile.Report{}
	c := Default()
	c.DevMode = in.Dev
	r := Schema().NewReader(out)
	if in.Dev {
		r.ReadDefaults(hclfile.File{Name: "-dev", Format: "hcl", Data: []byte(devDefaults)})
	}
	r.ReadFlags(in.Flags, true)
	for _, s := range in.Sources {
		r.ReadFile(s)
	}
	r.ReadFlags(in.Flags, false)
	for _, s := range in.Fragments {
		r.ReadFile(s)
	}
	c.applySettings(r.Settings())
	c.deriveDefaults(out)
	c.validate(out)
	if err := out.Err(); err != nil {
		return nil, out.Warnings, err
	}
	return c, out.Warnings, nil
}
