package agentconn

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/pflag"
)

// The flag and the environment variable that select a context.
const (
	ContextFlag = "context"
	ContextEnv  = "CTL_CONTEXT"
)

// selectedContext is the context selected for a command; Context is nil if there is none.
type selectedContext struct {
	*contextfile.Context
	name   string
	origin origin
	// ignoreReason is the reason why the selected context is ignored; empty if it is used.
	ignoreReason string
}

// describeSource returns where the context was selected, for messages.
func (c selectedContext) describeSource() string {
	switch c.origin {
	case fromFlagContext:
		return "--" + ContextFlag
	case fromEnvContext:
		return ContextEnv
	default:
		return "`ctl context use`"
	}
}

// LoadContexts reads the operator's contexts and returns them with the path of their file. The path is
// empty if there is no home directory.
func LoadContexts(lookupEnv func(string) (string, bool)) (file *contextfile.File, path string, err error) {
	path = contextfile.Path(lookupEnv)
	file, err = contextfile.Load(path)
	return file, path, err
}

// selectContext returns the context selected by flag, environment or file. An unknown name is an
// error; no name selects no context.
func selectContext(flags *pflag.FlagSet, lookupEnv func(string) (string, bool)) (selectedContext, error) {
	c := selectedContext{}
	if flag := flags.Lookup(ContextFlag); flag != nil && flag.Value.String() != "" {
		c.name, c.origin = flag.Value.String(), fromFlagContext
	} else if name, ok := lookupEnv(ContextEnv); ok && name != "" {
		c.name, c.origin = name, fromEnvContext
	}
	file, _, err := LoadContexts(lookupEnv)
	if err != nil {
		if c.name == "" && addressOverrideSource(flags, lookupEnv, fromCurrentContext) != "" {
			return selectedContext{}, nil // the file's choice would be ignored anyway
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
		return c, fmt.Errorf("%s: %w%s", c.describeSource(), err, suggest.Hint(c.name, file.Names()))
	}
	return c, nil
}

// ignoreContextIfOverridden marks the selected context as ignored if a setting of higher precedence changes the
// address. A context's address, token and protection belong together: the token must not be sent to another address,
// and the protection does not apply there. Only a context given with --context is kept, with --http-addr as another
// route to the same cluster.
func (s *resolvedSettings) ignoreContextIfOverridden(c selectedContext, lookupEnv func(string) (string, bool)) selectedContext {
	if c.Context == nil || c.origin == fromFlagContext {
		return c
	}
	if by := addressOverrideSource(s.flags, lookupEnv, c.origin); by != "" {
		c.ignoreReason = by + " sets a different address"
	}
	return c
}

// addressOverrideSource returns the flag or variable that sets an address and has precedence over a context of
// the given origin, or "" if there is none.
func addressOverrideSource(flags *pflag.FlagSet, lookupEnv func(string) (string, bool), context origin) string {
	f := flags.Lookup("http-addr")
	switch {
	case f != nil && f.Value.String() != "":
		return "--http-addr"
	case settingsFromEnv(ctlPrefix, lookupEnv)["http-addr"] != "":
		return "CTL_HTTP_ADDR"
	case settingsFromEnv(consulPrefix, lookupEnv)["http-addr"] != "" && context < fromConsulEnv:
		return "CONSUL_HTTP_ADDR"
	}
	return ""
}
