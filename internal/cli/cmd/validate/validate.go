// Package validate implements the command that checks configuration files without starting an agent. It applies the
// same validation as the agent at startup, from packages config, tlsconf, definitions and watch. Output and exit codes
// match Consul's CLI.
package validate

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/ctl-sh/ctl/internal/agent/definitions"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/watch"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

type validateOptions struct {
	f          *cli.Factory
	out        *cli.Output
	quiet      bool
	fileFormat string
}

// validationResult is the JSON output.
type validationResult struct {
	Valid    bool
	Warnings []string
	Problems []string
}

// NewCommand returns `ctl validate`. It does not connect to an agent.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &validateOptions{f: f}
	cmd := &cobra.Command{
		Use:   "validate [options] FILE_OR_DIR...",
		Short: "Validate agent configuration files",
		Long: `Validate configuration files without starting an agent. Multiple files and
directories are merged in the order you list them.

The command runs the same validation as the agent does at startup, including
services, health checks, watches, listen addresses and certificate files.
Problems specific to the local host, such as having no address to advertise, are
reported as warnings.

The exit code is 0 if the configuration is valid, even if there are warnings.`,
		Example: `ctl validate /etc/ctl.d
ctl validate -quiet server.json && ctl reload`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runValidate(cmd, args) },
	}
	cmd.Flags().BoolVar(&o.quiet, "quiet", false, "print nothing if the configuration is valid")
	cmd.Flags().StringVar(&o.fileFormat, "config-format", "", "parse all files as `FORMAT`, regardless of extension: hcl or json")
	o.out = f.Output(cmd)
	return cmd
}

func (o *validateOptions) runValidate(cmd *cobra.Command, paths []string) error {
	if len(paths) == 0 {
		return cli.Usagef(cmd, "Must specify at least one config file or directory")
	}
	if o.fileFormat != "" && o.fileFormat != "hcl" && o.fileFormat != "json" {
		return cli.Usagef(cmd, "-config-format must be hcl or json, not %q", o.fileFormat)
	}
	warnings, err := validateFiles(paths, o.fileFormat)
	if !o.out.IsPretty() {
		return o.printStructuredResult(warnings, err)
	}
	if !o.quiet || err != nil {
		for _, w := range warnings {
			fmt.Fprintln(o.f.Streams.Err, "warning:", w)
		}
	}
	if err != nil {
		return cli.Failf("Config validation failed: %w", err)
	}
	if !o.quiet {
		fmt.Fprintln(o.f.Streams.Out, "Configuration is valid!")
	}
	return nil
}

// finding is one warning or problem in the table.
type finding struct{ Severity, Text string }

var findingView = cli.View[finding]{
	Columns: []cli.Column[finding]{
		{Name: "Severity", Value: func(f finding) string { return f.Severity }, Tone: func(f finding) iostreams.Tone {
			if f.Severity == "problem" {
				return iostreams.Bad
			}
			return iostreams.Warn
		}},
		{Name: "Text", Value: func(f finding) string { return f.Text }},
	},
}

func (r validationResult) findingRows() []finding {
	var list []finding
	for _, text := range r.Problems {
		list = append(list, finding{"problem", text})
	}
	for _, text := range r.Warnings {
		list = append(list, finding{"warning", text})
	}
	return list
}

// printStructuredResult writes the findings in the requested output format.
func (o *validateOptions) printStructuredResult(warnings []config.Warning, err error) error {
	r := validationResult{Valid: err == nil, Warnings: []string{}, Problems: []string{}}
	for _, w := range warnings {
		r.Warnings = append(r.Warnings, w.String())
	}
	var problems config.Problems
	switch {
	case errors.As(err, &problems):
		for _, p := range problems {
			r.Problems = append(r.Problems, p.String())
		}
	case err != nil:
		r.Problems = append(r.Problems, err.Error())
	}
	if err := cli.ShowDocument(o.out, findingView, r, r.findingRows(), nil); err != nil {
		return err
	}
	if err != nil {
		return cli.ErrReported
	}
	return nil
}

// validateFiles runs all checks that the agent performs on its files before it opens a port.
func validateFiles(paths []string, format string) ([]config.Warning, error) {
	sources, warnings, err := hclfile.ReadPaths(hclfile.OS{}, paths, format)
	if err != nil {
		return warnings, err
	}
	c, more, err := config.Load(config.Input{Sources: sources})
	warnings = append(warnings, more...)
	if err != nil {
		return warnings, err
	}
	rt, more, err := validateOnHost(c, config.LocalHost())
	return slices.Concat(warnings, more, nonLocalAddressWarnings(rt)), err
}

// validateOnHost validates a configuration and the state of the host, without keeping a port open. Problems specific to
// this host are warnings.
func validateOnHost(c *config.Config, host config.Host) (*config.Runtime, []config.Warning, error) {
	var found findingCollector
	rt, warnings, err := c.Resolve(host)
	found.addResult(warnings, err)
	found.problems = slices.DeleteFunc(found.problems, func(p config.Problem) bool {
		if p.Here { // the configuration may be for another host
			found.warnings = append(found.warnings, config.Warning{Where: p.Where, Key: p.Key, Text: "the agent cannot start on this host: " + p.What})
		}
		return p.Here
	})
	found.addResult(CheckContents(rt))
	return rt, found.warnings, found.problemsOrNil()
}

// CheckContents validates the parts of a configuration that package config does not know: certificate files, services,
// checks, watches and config entries. Its error is a config.Problems.
func CheckContents(rt *config.Runtime) ([]config.Warning, error) {
	var found findingCollector
	_, err := tlsconf.New(rt.TLSConfig(nil))
	found.addResult(nil, err)
	found.addResult(validateServiceDefinitions(rt.Config))
	found.addResult(nil, validateWatches(rt.Config))
	_, err = definitions.Entries(rt.Config)
	found.addResult(nil, err)
	return found.warnings, found.problemsOrNil()
}

// findingCollector collects the results of several checks.
type findingCollector struct {
	warnings []config.Warning
	problems config.Problems
}

func (f *findingCollector) addResult(warnings []config.Warning, err error) {
	f.warnings = append(f.warnings, warnings...)
	if found, ok := errors.AsType[config.Problems](err); ok {
		f.problems = append(f.problems, found...)
	} else if err != nil {
		f.problems = append(f.problems, config.Problem{What: err.Error()})
	}
}

func (f *findingCollector) problemsOrNil() error {
	if len(f.problems) > 0 {
		return f.problems
	}
	return nil
}

// nonLocalAddressWarnings returns warnings for listen addresses that this host does not have.
func nonLocalAddressWarnings(rt *config.Runtime) []config.Warning {
	settingByAddr := map[netip.Addr]string{rt.SerfLAN.Bind.Addr(): "bind_addr", rt.SerfWAN.Bind.Addr(): "serf_wan"}
	for _, l := range slices.Concat(rt.HTTP, rt.HTTPS, rt.DNS) {
		if a, err := netip.ParseAddrPort(l.Address); l.Network == "tcp" && err == nil {
			settingByAddr[a.Addr()] = "client_addr"
		}
	}
	delete(settingByAddr, netip.Addr{})
	var warnings []config.Warning
	for _, ip := range slices.SortedFunc(maps.Keys(settingByAddr), netip.Addr.Compare) {
		listener, err := net.Listen("tcp", netip.AddrPortFrom(ip, 0).String())
		if err == nil {
			_ = listener.Close() // the listener was only a probe
		} else if errors.Is(err, syscall.EADDRNOTAVAIL) {
			warnings = append(warnings, config.Warning{Where: rt.Origin(settingByAddr[ip]), Key: settingByAddr[ip], Text: fmt.Sprintf("the agent cannot start on this host: address %s is not "+
				"assigned to any interface", ip)})
		}
	}
	return warnings
}

// validateServiceDefinitions validates the services and checks defined in the files.
func validateServiceDefinitions(c *config.Config) ([]config.Warning, error) {
	d, err := definitions.Read(c)
	if err != nil || len(d.Orphans) == 0 {
		return d.Warnings, err
	}
	if !local.HasRegistrations(c.DataDir) {
		return d.Warnings, d.Orphans
	}
	for _, p := range d.Orphans {
		d.Warnings = append(d.Warnings, config.Warning{Where: p.Where, Key: p.Key, Text: p.What + "; the agent will start only if this service was registered " +
			"through the HTTP API"})
	}
	return d.Warnings, nil
}

func validateWatches(c *config.Config) error {
	var problems config.Problems
	for _, d := range c.Watches {
		if _, err := watch.Parse([]byte(d.JSON), "", nil); err != nil {
			problems = append(problems, config.Problem{Where: d.At, Key: "watch", What: err.Error()})
		}
	}
	if len(problems) > 0 {
		return problems
	}
	return nil
}
