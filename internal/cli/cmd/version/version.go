// Package version holds the command that shows the version of this program.
package version

import (
	"fmt"
	"io"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/spf13/cobra"
)

// protocols are the supported gossip protocol versions. Source: Serf.
type protocols struct{ Default, Min, Max int }

// info is the JSON form, as Consul's, with CtlVersion added. Programs compare Version with releases
// of Consul, so it is the release that this program is compatible with, as in agent/self.
type info struct {
	Version    string
	CtlVersion string
	Revision   string
	Prerelease string // always empty: Version has no prerelease
	BuildDate  string
	RPC        protocols
}

// NewCommand returns `ctl version`. It does not connect to an agent. The first line is "ctl
// v0.1.0", this program's own version; the compatible version of Consul is on a separate line.
func NewCommand(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "version [options]",
		Short: "Show the version",
		Long:  "Show the version of this program and the version of Consul it is compatible with.",
		Example: `ctl version
ctl version -format json`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			p := protocols{Default: 2, Min: 2, Max: 3}
			i := info{Version: buildinfo.ConsulCompat, CtlVersion: f.Build.Version, Revision: f.Build.Commit, BuildDate: f.Build.Date, RPC: p}
			return cli.ShowDocument(out, view, i, []info{i}, func(w io.Writer) error {
				_, err := io.WriteString(w, text(f.Build, p))
				return err
			})
		},
	}
	out = f.Output(cmd)
	return cmd
}

var view = cli.View[info]{
	Indent: "   ",
	Columns: []cli.Column[info]{
		{Name: "CtlVersion", Value: func(i info) string { return i.CtlVersion }},
		{Name: "Version", Value: func(i info) string { return i.Version }},
		{Name: "Revision", Wide: true, Value: func(i info) string { return i.Revision }},
		{Name: "BuildDate", Wide: true, Value: func(i info) string { return i.BuildDate }},
	},
}

func text(b buildinfo.Info, p protocols) string {
	s := "ctl v" + b.Version + "\n"
	if b.Commit != "" {
		s += "Revision " + b.Commit + "\n"
	}
	if b.Date != "" {
		s += "Build Date " + b.Date + "\n"
	}
	return s + fmt.Sprintf("Consul-compatible %s\nProtocol %d spoken by default, understands %d to %d\n",
		buildinfo.ConsulCompat, p.Default, p.Min, p.Max)
}
