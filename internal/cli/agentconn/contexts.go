package agentconn

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/pflag"
)

// The flag and the variable with the name of the context to use.
const (
	ContextFlag = "context"
	ContextEnv  = "CTL_CONTEXT"
)

// chosen is the context selected for a run; its context is nil if none is selected.
type chosen struct {
	*contextfile.Context
	name   string
	origin origin
	// ignored is the reason why the selected context is ignored; empty if it is used.
	ignored string
}

// from returns where the context was selected, for messages.
func (c chosen) from() string {
	switch c.origin {
	case fromFlagContext:
		return "--" + ContextFlag
	case fromEnvContext:
		return ContextEnv
	default:
		return "`ctl context use`"
	}
}

// Contexts reads the operator's contexts and returns them with the path of their file. The path is
// empty if there is no home directory.
func Contexts(lookup func(string) (string, bool)) (file *contextfile.File, path string, err error) {
	path = contextfile.Path(lookup)
	file, err = contextfile.Load(path)
	return file, path, err
}

// chooseContext returns the context selected by flag, environment or file. An unknown name is an
// error; no name selects no context.
func chooseContext(flags *pflag.FlagSet, lookup func(string) (string, bool)) (chosen, error) {
	c := chosen{}
	if flag := flags.Lookup(ContextFlag); flag != nil && flag.Value.String() != "" {
		c.name, c.origin = flag.Value.String(), fromFlagContext
	} else if name, ok := lookup(ContextEnv); ok && name != "" {
		c.name, c.origin = name, fromEnvContext
	}
	file, _, err := Contexts(lookup)
	if err != nil {
		if c.name == "" && addressBy(flags, lookup, fromCurrentContext) != "" {
			return chosen{}, nil // the file's choice would be ignored anyway
		}
		return c, err
	}
	if c.name == "" {
		if file.Current == "" {
			return c, nil
		}
		c.name, c.origin = file.Current, fromCurrentContext
	}
	if c.Context, err = file.Get(c.name); err != nil {
		return c, fmt.Errorf("%s: %w%s", c.from(), err, suggest.Hint(c.name, file.Names()))
	}
	return c, nil
}

// judge decides whether the selected context is used. Address, token and protection of a context
// belong together: if a setting of higher precedence changes the address, the token must not be
// sent there, and the protection does not apply. Only a context given with --context is kept, with
// --http-addr as another way to reach the same cluster.
func (s *values) judge(c chosen, lookup func(string) (string, bool)) chosen {
	if c.Context == nil || c.origin == fromFlagContext {
		return c
	}
	if by := addressBy(s.flags, lookup, c.origin); by != "" {
		c.ignored = by + " sets another address"
	}
	return c
}

// addressBy returns the flag or variable that sets an address and has precedence over a context of
// the given origin, or "" if there is none.
func addressBy(flags *pflag.FlagSet, lookup func(string) (string, bool), context origin) string {
	f := flags.Lookup("http-addr")
	switch {
	case f != nil && f.Value.String() != "":
		return "--http-addr"
	case environment(ctlPrefix, lookup)["http-addr"] != "":
		return "CTL_HTTP_ADDR"
	case environment(consulPrefix, lookup)["http-addr"] != "" && context < fromConsulEnv:
		return "CONSUL_HTTP_ADDR"
	}
	return ""
}
