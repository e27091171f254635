// Package connect implements the service mesh commands: connect ca manages the cluster's CA, connect envoy starts Envoy
// as a proxy, connect proxy runs the built-in proxy, and connect grpc connects gRPC applications without a proxy.
// connect expose and connect redirect-traffic route traffic into the mesh.
//
// Messages and exit codes match Consul's CLI, which has no rotate command.
package connect

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl connect` and its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("connect", "Run service mesh proxies and manage the mesh CA", `ctl connect ca get-config
ctl connect ca rotate -dry-run
ctl connect envoy -sidecar-for web
ctl connect proxy -sidecar-for web
ctl connect grpc web`,
		cli.Group("ca", "Manage the service mesh certificate authority (CA)", `ctl connect ca get-config > ca.json
ctl connect ca set-config -config-file ca.json
ctl connect ca rotate`,
			newCAGetConfigCommand(f), newCASetConfigCommand(f), newCARotateCommand(f)),
		newEnvoyCommand(f),
		newProxyCommand(f),
		newGRPCCommand(f),
		newExposeCommand(f),
		newRedirectTrafficCommand(f),
	)
}

func newCAGetConfigCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "get-config [options]",
		Short: "Show the CA configuration",
		Long: `Show the CA configuration as JSON, in the format that set-config accepts. The
output omits the private key. If you pass the output to set-config, the existing
key is kept.`,
		Example: `ctl connect ca get-config
ctl connect ca get-config > ca.json`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			only := func(*api.CAConfig) string { return "config" }
			_, err = cli.ReadDocument(cmd.Context(), watch, caConfigView, only, func(q *api.QueryOptions) (cli.Document[*api.CAConfig], *api.QueryMeta, error) {
				config, meta, err := client.Connect().CAGetConfig(q)
				if err != nil {
					return cli.Document[*api.CAConfig]{}, nil, cli.Failf("Error querying CA configuration: %w", err)
				}
				return cli.Document[*api.CAConfig]{JSON: config, Rows: []*api.CAConfig{config}, Text: func(w io.Writer) error {
					return iostreams.WriteJSON(w, config, "\t")
				}}, meta, nil
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// caConfigView shows the CA configuration as a table row; the text format is JSON.
var caConfigView = cli.View[*api.CAConfig]{
	Indent: "\t",
	Columns: []cli.Column[*api.CAConfig]{
		{Name: "Provider", Value: func(c *api.CAConfig) string { return c.Provider }},
		{Name: "Config", Value: func(c *api.CAConfig) string {
			text, _ := iostreams.MarshalJSON(c.Config, "", "") // cannot fail: it was decoded from JSON
			return string(text)
		}},
	},
}

func newCASetConfigCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		file   string
		force  bool
	)
	cmd := &cobra.Command{
		Use:   "set-config [options]",
		Short: "Update the CA configuration",
		Long: `Replace the CA configuration with the contents of a JSON file. Fields omitted
from Config are reset to their defaults. Changing the root certificate, key type
or key size triggers a root rotation. The old root cross-signs the new one, so
clients that trust only the old root keep working.`,
		Example: `ctl connect ca get-config > ca.json   # then edit it
ctl connect ca set-config -config-file ca.json`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := readCAConfig(f, file)
			if err != nil {
				return err
			}
			config.ForceWithoutCrossSigning = config.ForceWithoutCrossSigning || force
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("update the CA configuration"); !ok {
				return err
			}
			if _, err := client.Connect().CASetConfig(config, conn.WriteOptions(cmd.Context())); err != nil {
				return cli.Failf("Error setting CA configuration: %w", err)
			}
			return change.Printf("Configuration updated!")
		},
	}
	cmd.Flags().StringVar(&file, "config-file", "", "JSON `FILE` that contains the CA configuration, or - for stdin")
	cmd.Flags().BoolVar(&force, "force-without-cross-signing", false, "activate a new root even if the old root has not "+
		"cross-signed it; clients that trust only the old root fail until they fetch the new one")
	_ = cmd.MarkFlagFilename("config-file", "json")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

// readCAConfig reads the configuration for set-config from a file or standard input.
func readCAConfig(f *cli.Factory, file string) (*api.CAConfig, error) {
	var (
		data []byte
		err  error
	)
	switch file {
	case "":
		return nil, cli.Failf("The -config-file flag is required")
	case "-":
		data, err = f.ReadData("-")
	default:
		data, err = os.ReadFile(file)
	}
	if err != nil {
		return nil, cli.Failf("Error reading config file: %w", err)
	}
	var config api.CAConfig
	if err := json.Unmarshal(data, &config); err != nil {
		return nil, cli.Failf("Error parsing config file %s: %w", file, err)
	}
	// The official client ignores unknown fields, so a misspelled Config would reset every setting to its default.
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(new(api.CAConfig)); err != nil {
		return nil, cli.Failf("Error parsing config file %s: %s; valid fields are Provider, Config, State and "+
			"ForceWithoutCrossSigning", file, strings.TrimPrefix(err.Error(), "json: "))
	}
	if config.Provider == "" {
		return nil, cli.Failf("Error parsing config file %s: Provider is missing; add \"Provider\": \"consul\"", file)
	}
	return &config, nil
}

func newCARotateCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		force  bool
	)
	cmd := &cobra.Command{
		Use:   "rotate [options]",
		Short: "Rotate the root certificate",
		Long: `Rotate the root certificate without changing the CA configuration. The old root
cross-signs the new one, and agents request new leaf certificates for their
services. The old root remains trusted until the last certificate it signed
expires.

Rotate the root in the primary datacenter. In a secondary datacenter, this
command renews only the intermediate certificate.

Consul servers do not support this command. They rotate the root only when the
CA configuration changes.`,
		Example: `ctl connect ca rotate
ctl connect ca rotate -force-without-cross-signing   # if the old key leaked`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("rotate the root certificate"); !ok {
				return err
			}
			before, after, err := rotateRootCA(cmd, conn, client, force)
			if err != nil {
				return cli.Failf("Error rotating the root certificate: %w", err)
			}
			if before == after {
				return change.Printf("Intermediate certificate renewed!\n" +
					"The root belongs to the primary datacenter. To rotate it, select that datacenter with -datacenter.")
			}
			return change.Printf("Root rotated!\nOld root: %s\nNew root: %s", before, after)
		},
	}
	cmd.Flags().BoolVar(&force, "force-without-cross-signing", false, "do not cross-sign the new root; clients that trust only the "+
		"old root fail until they fetch the new one")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

// rotateRootCA replaces the root and returns the old and new root IDs. They are equal in a secondary datacenter, where
// only the intermediate certificate is replaced.
func rotateRootCA(cmd *cobra.Command, conn *cli.Conn, client *api.Client, force bool) (oldRootID, newRootID string, err error) {
	query := conn.QueryOptions(cmd.Context())
	query.AllowStale = false
	roots, _, err := client.Connect().CARoots(query)
	if err != nil {
		return "", "", err
	}
	config, _, err := client.Connect().CAGetConfig(query)
	if err != nil {
		return "", "", err
	}
	change := struct {
		Provider                 string
		Config                   map[string]any
		ForceWithoutCrossSigning bool
		Rotate                   bool
	}{config.Provider, config.Config, force, true}
	if _, err := client.Raw().Write("/v1/connect/ca/configuration", change, nil, conn.WriteOptions(cmd.Context())); err != nil {
		return "", "", err
	}
	newRoots, _, err := client.Connect().CARoots(query)
	if err != nil {
		return "", "", err
	}
	if newRoots.ActiveRootID == roots.ActiveRootID && activeRootModifyIndex(newRoots) == activeRootModifyIndex(roots) {
		return "", "", errors.New("the root has not changed because Consul servers do not support this command; use " +
			"set-config to change PrivateKeyType or PrivateKeyBits instead")
	}
	return roots.ActiveRootID, newRoots.ActiveRootID, nil
}

func activeRootModifyIndex(l *api.CARootList) uint64 {
	for _, r := range l.Roots {
		if r.ID == l.ActiveRootID {
			return r.ModifyIndex
		}
	}
	return 0
}
