package services

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// exportedServicesEntryName is the name of the only exported-services config entry.
const exportedServicesEntryName = "default"

func newExportCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "export [options]", Short: "Export a service to cluster peers", Args: cli.IgnoreArguments,
		Long: `Export a service to cluster peers. The command adds each peer as a consumer in
the exported-services config entry. To remove a consumer, update the entry with
"ctl config write". To set up cluster peering, use "ctl peering".`,
		Example: "ctl services export -name web -consumer-peers east,west",
	}
	name := cmd.Flags().String("name", "", "`NAME` of the service to export (required)")
	peers := cmd.Flags().StringSlice("consumer-peers", nil, "comma-separated list of `PEERS` to export the service to (required)")
	partitions := cmd.Flags().String("consumer-partitions", "", "accepted for compatibility; has no effect")
	cmd.Flags().Lookup("consumer-partitions").Hidden = true
	conn := f.ConnectServer(cmd)
	conn.CompleteFlag(cmd, "name", agentconn.ServiceNames)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *name == "" {
			return cli.Usagef(cmd, "Missing the required -name flag")
		}
		if *partitions != "" {
			cli.Warnf(cmd, "-consumer-partitions has no effect because admin partitions are not supported")
		}
		switch {
		case len(*peers) == 0 && *partitions != "":
			return nil
		case len(*peers) == 0:
			return cli.Usagef(cmd, "Missing the required -consumer-peers flag")
		case slices.Contains(*peers, ""):
			return cli.Usagef(cmd, "-consumer-peers contains an empty name")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		list := strings.Join(*peers, ",")
		if ok, err := change.Begin("export service %s to %s", *name, list); !ok || err != nil {
			return err
		}
		for done := false; !done; {
			entry, err := fetchExportedServicesEntry(client, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return cli.Failf("Error reading config entry exported-services/default: %w", err)
			}
			if !addConsumers(entry, *name, *peers) {
				break
			}
			// Retry if the entry was changed concurrently.
			if done, _, err = client.ConfigEntries().CAS(entry, entry.ModifyIndex, conn.WriteOptions(cmd.Context())); err != nil {
				return cli.Failf("Error writing config entry exported-services/default: %w", err)
			}
		}
		if err := change.Record(*name, "Successfully exported service %q to cluster peers %q", *name, list); err != nil {
			return err
		}
		for _, missing := range missingServiceOrPeerWarnings(client, conn.QueryOptions(cmd.Context()), *name, *peers) {
			fmt.Fprintln(f.Streams.Err, missing)
		}
		return nil
	}
	change = f.Change(cmd, conn)
	return cmd
}

// missingServiceOrPeerWarnings returns a warning for each service or peer in an export that does not exist yet. Read
// errors are ignored, because the export has already succeeded.
func missingServiceOrPeerWarnings(client *api.Client, q *api.QueryOptions, service string, peers []string) (missing []string) {
	if service != "*" {
		if found, _, err := client.Catalog().Service(service, "", q); err == nil && len(found) == 0 {
			missing = append(missing, fmt.Sprintf("Service %q has no instances yet; run `ctl services list` to see the registered services.", service))
		}
	}
	known, _, err := client.Peerings().List(q.Context(), q)
	if err != nil {
		return missing
	}
	for _, peer := range peers {
		if !slices.ContainsFunc(known, func(p *api.Peering) bool { return p.Name == peer }) {
			missing = append(missing, fmt.Sprintf("Peering %q does not exist yet; run `ctl peering list` to see the existing peerings.", peer))
		}
	}
	return missing
}

// fetchExportedServicesEntry returns the exported-services entry, or a new one if there is none.
func fetchExportedServicesEntry(client *api.Client, q *api.QueryOptions) (*api.ExportedServicesConfigEntry, error) {
	found, _, err := client.ConfigEntries().Get(api.ExportedServices, exportedServicesEntryName, q)
	if status, ok := errors.AsType[api.StatusError](err); ok && status.Code == http.StatusNotFound {
		return &api.ExportedServicesConfigEntry{Name: exportedServicesEntryName}, nil
	}
	entry, _ := found.(*api.ExportedServicesConfigEntry)
	return entry, err
}

// addConsumers adds peers to a service's consumers. It returns false if all of them are consumers already.
func addConsumers(entry *api.ExportedServicesConfigEntry, serviceName string, peers []string) bool {
	i := slices.IndexFunc(entry.Services, func(s api.ExportedService) bool { return s.Name == serviceName })
	if i < 0 {
		i = len(entry.Services)
		entry.Services = append(entry.Services, api.ExportedService{Name: serviceName})
	}
	service, added := &entry.Services[i], false
	for _, peer := range peers {
		if !slices.ContainsFunc(service.Consumers, func(c api.ServiceConsumer) bool { return c.Peer == peer }) {
			service.Consumers, added = append(service.Consumers, api.ServiceConsumer{Peer: peer}), true
		}
	}
	return added
}

func newExportedServicesCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "exported-services [options]", Short: "List the services exported to cluster peers", Args: cli.IgnoreArguments,
		Example: "ctl services exported-services",
	}
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	name := func(s api.ResolvedExportedService) string { return s.Service }
	view := cli.View[api.ResolvedExportedService]{
		Empty: "No services are exported.", Name: name,
		Columns: []cli.Column[api.ResolvedExportedService]{
			{Name: "Service", Value: name},
			{Name: "Consumer Peers", Value: func(s api.ResolvedExportedService) string { return strings.Join(s.Consumers.Peers, ", ") }},
		},
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		_, err = cli.Read(cmd.Context(), watch, view, name, func(q *api.QueryOptions) ([]api.ResolvedExportedService, *api.QueryMeta, error) {
			all, meta, err := client.ExportedServices(q)
			if err != nil {
				err = cli.Failf("Error listing exported services: %w", err)
			}
			return all, meta, err
		})
		return err
	}
	return cmd
}
