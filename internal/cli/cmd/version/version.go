// Package version implements the command that shows the version of this binary.
package version

import (
	"fmt"
	"io"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/spf13/cobra"
)

// protocolVersions are the supported gossip protocol versions. Source: Serf.
type protocolVersions struct{ Default, Min, Max int }

// versionInfo is the JSON output: Consul's, with CtlVersion added. Tools compare Version with Consul releases, so it is
// the release that this binary is compatible with, as in agent/self.
type versionInfo struct {
	Version    string
	CtlVersion string
	Revision   string
	Prerelease string // always empty: Version has no prerelease
	BuildDate  string
	RPC        protocolVersions
}

// NewCommand returns `ctl version`. It does not connect to an agent. The first line is this binary's own version, such
// as "ctl v0.1.0"; the compatible Consul version is on a separate line.
func NewCommand(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "version [options]",
		Short: "Show the version",
		Long:  "Show the ctl version and the Consul version that it is compatible with.",
		Example: `ctl version
ctl version -format json`,
		Args: cli.IgnoreArguments,
		RunE: func(*cobra.Command, []string) error {
			p := protocolVersions{Default: 2, Min: 2, Max: 3}
			i := versionInfo{Version: buildinfo.ConsulCompat, CtlVersion: f.Build.Version, Revision: f.Build.Commit, BuildDate: f.Build.DateOrEpoch(), RPC: p}
			return cli.ShowDocument(out, versionView, i, []versionInfo{i}, func(w io.Writer) error {
				_, err := io.WriteString(w, formatVersion(f.Build, p))
				return err
			})
		},
	}
	out = f.Output(cmd)
	return cmd
}

var versionView = cli.View[versionInfo]{
	Indent: "   ",
	Columns: []cli.Column[versionInfo]{
		{Name: "CtlVersion", Value: func(i versionInfo) string { return i.CtlVersion }},
		{Name: "Version", Value: func(i versionInfo) string { return i.Version }},
		{Name: "Revision", Wide: true, Value: func(i versionInfo) string { return i.Revision }},
		{Name: "BuildDate", Wide: true, Value: func(i versionInfo) string { return i.BuildDate }},
	},
}

func formatVersion(b buildinfo.Info, p protocolVersions) string {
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
