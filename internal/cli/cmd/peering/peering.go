// Package peering implements the commands for cluster peering, in which clusters share only exported services.
//
// Output and exit codes match Consul's CLI.
package peering

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl peering`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("peering", "Manage cluster peering connections",
		`ctl peering generate-token -name east                  # in cluster west
ctl peering establish -name west -peering-token TOKEN  # in cluster east
ctl peering list`,
		newGenerateTokenCommand(f), newEstablishCommand(f), newListCommand(f), newReadCommand(f), newExportedServicesCommand(f), newDeleteCommand(f))
}

var peeringView = cli.View[*api.Peering]{
	Empty: "There are no peering connections.",
	Columns: []cli.Column[*api.Peering]{
		{Name: "Name", Value: peeringName},
		{Name: "State", Value: func(p *api.Peering) string { return string(p.State) }, Tone: stateTone},
		{Name: "Imported Svcs", Value: func(p *api.Peering) string { return strconv.Itoa(len(p.StreamStatus.ImportedServices)) }},
		{Name: "Exported Svcs", Value: func(p *api.Peering) string { return strconv.Itoa(len(p.StreamStatus.ExportedServices)) }},
		{Name: "Meta", Value: func(p *api.Peering) string { return strings.Join(formatMetaPairs(p.Meta), ",") }},
	},
	Name:   peeringName,
	Indent: cli.NoIndent,
}

func peeringName(p *api.Peering) string { return p.Name }

func stateTone(p *api.Peering) iostreams.Tone {
	switch p.State {
	case api.PeeringStateActive:
		return iostreams.Good
	case api.PeeringStateFailing, api.PeeringStateTerminated:
		return iostreams.Bad
	default:
		return iostreams.Plain
	}
}

// formatMetaPairs returns metadata as KEY=VALUE, sorted by key.
func formatMetaPairs(meta map[string]string) []string {
	var all []string
	for _, k := range slices.Sorted(maps.Keys(meta)) {
		all = append(all, k+"="+meta[k])
	}
	return all
}

// addNameFlag adds the -name flag, and returns its value and a function that fails if it is missing.
func addNameFlag(cmd *cobra.Command) (name *string, requireName func() error) {
	name = cmd.Flags().String("name", "", "local `NAME` for the peer cluster (required)")
	return name, func() error {
		if *name == "" {
			return cli.Usagef(cmd, "Missing the required -name flag")
		}
		return nil
	}
}

func addMetaFlag(cmd *cobra.Command) *cli.KeyValues {
	meta := new(cli.KeyValues)
	cmd.Flags().Var(meta, "meta", "metadata for the peering, as `KEY=VALUE`; can be repeated")
	return meta
}

func newGenerateTokenCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "generate-token [options]", Short: "Generate a peering token for another cluster", Args: cli.IgnoreArguments,
		Long: `Generate and print a peering token that another cluster can use to peer with
this one. The token can be used only once. Generating a new token invalidates
any unused token for the same peer name. Keep the token secret: the first
cluster to use it becomes the peer.

The servers in this cluster must have ports.grpc_tls set.`,
		Example: "ctl peering generate-token -name east\nctl peering generate-token -name east -server-external-addresses lb:8503",
	}
	name, requireName := addNameFlag(cmd)
	meta := addMetaFlag(cmd)
	external := cmd.Flags().StringSlice("server-external-addresses", nil, "comma-separated `HOST:PORT` addresses for the peer to dial "+
		"instead of the server addresses")
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := requireName(); err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("generate a peering token for %s", *name); !ok || err != nil {
			return err
		}
		request := api.PeeringGenerateTokenRequest{PeerName: *name, Meta: *meta, ServerExternalAddresses: *external}
		resp, _, err := client.Peerings().GenerateToken(cmd.Context(), request, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Error generating peering token for %s: %w", *name, err)
		}
		columns := cli.View[*api.PeeringGenerateTokenResponse]{Indent: cli.NoIndent, Columns: []cli.Column[*api.PeeringGenerateTokenResponse]{
			{Name: "PeeringToken", Value: func(r *api.PeeringGenerateTokenResponse) string { return r.PeeringToken }},
		}}
		return cli.ShowDocument(out, columns, resp, []*api.PeeringGenerateTokenResponse{resp}, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, resp.PeeringToken)
			return err
		})
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

func newEstablishCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "establish [options]", Short: "Establish a peering using a peering token", Args: cli.IgnoreArguments,
		Long: `Establish a peering with the cluster that generated the token. The servers in
this cluster must be able to reach the addresses in the token. The peering is
ready when "ctl peering list" shows it as ACTIVE.`,
		Example: "ctl peering establish -name west -peering-token @west.token",
	}
	name, requireName := addNameFlag(cmd)
	token := cmd.Flags().String("peering-token", "", "peering `TOKEN`, @FILE, or - for stdin")
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := requireName(); err != nil {
			return err
		}
		if *token == "" {
			return cli.Usagef(cmd, "Missing the required -peering-token flag")
		}
		if info, err := os.Stat(*token); err == nil && info.Mode().IsRegular() {
			return cli.Usagef(cmd, "-peering-token %[1]s is a file name; to read the token from that file, use -peering-token @%[1]s", *token)
		}
		text, err := f.ReadData(*token)
		if err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("establish a peering with %s", *name); !ok || err != nil {
			return err
		}
		request := api.PeeringEstablishRequest{PeerName: *name, PeeringToken: strings.TrimSpace(string(text)), Meta: *meta}
		if _, _, err := client.Peerings().Establish(cmd.Context(), request, conn.WriteOptions(cmd.Context())); err != nil {
			return cli.Failf("Error establishing peering for %s: %w", *name, err)
		}
		return change.Record(*name, "Successfully established peering connection with %s", *name)
	}
	change = f.Change(cmd, conn)
	return cmd
}

func newListCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [options]", Short: "List peering connections", Args: cli.IgnoreArguments,
		Example: "ctl peering list",
	}
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		_, err = cli.ReadDocument(cmd.Context(), watch, peeringView, peeringName, func(q *api.QueryOptions) (cli.Document[*api.Peering], *api.QueryMeta, error) {
			all, meta, err := client.Peerings().List(cmd.Context(), q)
			if err != nil {
				err = cli.Failf("Error listing peerings: %w", err)
			}
			return cli.Document[*api.Peering]{JSON: append([]*api.Peering{}, all...), Rows: all}, meta, err
		})
		return err
	}
	return cmd
}

func fetchPeering(cmd *cobra.Command, conn *cli.Conn, name string, q *api.QueryOptions) (*api.Peering, *api.QueryMeta, error) {
	client, err := conn.Client()
	if err != nil {
		return nil, nil, err
	}
	p, meta, err := client.Peerings().Read(cmd.Context(), name, q)
	switch {
	case err != nil:
		return nil, nil, cli.Failf("Error reading peering: %w", err)
	case p == nil:
		return nil, nil, cli.Failf("No peering with name %s found.", name)
	}
	return p, meta, nil
}

func newReadCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "read [options]", Short: "Show the details of a peering connection", Args: cli.IgnoreArguments,
		Example: "ctl peering read -name east",
	}
	name, requireName := addNameFlag(cmd)
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := requireName(); err != nil {
			return err
		}
		_, err := cli.ReadDocument(cmd.Context(), watch, peeringView, peeringName, func(q *api.QueryOptions) (d cli.Document[*api.Peering], meta *api.QueryMeta, err error) {
			p, meta, err := fetchPeering(cmd, conn, *name, q)
			if err == nil {
				d = cli.Document[*api.Peering]{JSON: p, Rows: []*api.Peering{p}, Text: func(w io.Writer) error { return writePeeringDetails(w, p) }}
			}
			return d, meta, err
		})
		return err
	}
	return cmd
}

// writePeeringDetails writes a peering in Consul's format.
func writePeeringDetails(w io.Writer, p *api.Peering) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Name:         %s\nID:           %s\nState:        %s\n", p.Name, p.ID, p.State)
	if len(p.Meta) > 0 {
		fmt.Fprintf(&b, "Meta:\n    %s\n", strings.Join(formatMetaPairs(p.Meta), "\n    "))
	}
	fmt.Fprintf(&b, "\nPeer ID:               %s\nPeer Server Name:      %s\nPeer CA Pems:          %d\n", p.PeerID, p.PeerServerName, len(p.PeerCAPems))
	if len(p.PeerServerAddresses) > 0 {
		fmt.Fprintf(&b, "Peer Server Addresses:\n    %s\n", strings.Join(p.PeerServerAddresses, "\n    "))
	}
	s := p.StreamStatus
	fmt.Fprintf(&b, "\nImported Services: %d\nExported Services: %d\n", len(s.ImportedServices), len(s.ExportedServices))
	fmt.Fprintf(&b, "\nLast Heartbeat:    %v\nLast Send:         %v\nLast Receive:      %v\n", s.LastHeartbeat, s.LastSend, s.LastReceive)
	fmt.Fprintf(&b, "\nCreate Index: %d\nModify Index: %d\n\n", p.CreateIndex, p.ModifyIndex)
	_, err := io.WriteString(w, b.String())
	return err
}

func newExportedServicesCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "exported-services [options]", Short: "List the services exported to a peer", Args: cli.IgnoreArguments,
		Long:    "List the services exported to a peer. To change them, edit the exported-services\nconfig entry.",
		Example: "ctl peering exported-services -name east",
	}
	name, requireName := addNameFlag(cmd)
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := requireName(); err != nil {
			return err
		}
		identity := func(s string) string { return s }
		services := cli.View[string]{Empty: "No services are exported to " + *name + ".", Columns: []cli.Column[string]{{Name: "Service", Value: identity}}, Name: identity}
		_, err := cli.Read(cmd.Context(), watch, services, identity, func(q *api.QueryOptions) ([]string, *api.QueryMeta, error) {
			p, meta, err := fetchPeering(cmd, conn, *name, q)
			if err != nil {
				return nil, nil, err
			}
			return p.StreamStatus.ExportedServices, meta, nil
		})
		return err
	}
	return cmd
}

func newDeleteCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete [options]", Short: "Delete a peering connection", Args: cli.IgnoreArguments,
		Long: `Delete a peering connection. Both clusters remove the services they imported
from each other. The peer lists the peering as TERMINATED until you delete it
there as well.`,
		Example: "ctl peering delete -name east",
	}
	name, requireName := addNameFlag(cmd)
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := requireName(); err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("delete the peering with %s", *name); !ok || err != nil {
			return err
		}
		if _, err := client.Peerings().Delete(cmd.Context(), *name, conn.WriteOptions(cmd.Context())); err != nil {
			return cli.Failf("Error deleting peering for %s: %w", *name, err)
		}
		return change.Record(*name, "Successfully submitted peering connection, %s, for deletion", *name)
	}
	change = f.Change(cmd, conn)
	return cmd
}
