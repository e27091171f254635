// Package rtt implements the command that estimates the round-trip time between two nodes from their network
// coordinates.
//
// It sends no probes: agents update their coordinates continuously. Output and exit codes match Consul's CLI.
package rtt

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// completionTimeout is the timeout for completing node names.
const completionTimeout = 300 * time.Millisecond

type rttOptions struct {
	conn *cli.Conn
	out  *cli.Output
	wan  bool
}

// rttEstimate is the result of the command.
type rttEstimate struct {
	From, To     string
	Milliseconds float64
	// Coordinates is the gossip pool of the coordinates: LAN or WAN.
	Coordinates string
}

// NewCommand returns `ctl rtt`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &rttOptions{}
	cmd := &cobra.Command{
		Use:   "rtt [options] NODE [NODE]",
		Short: "Estimate the round-trip time between two nodes",
		Long: `Estimate the round-trip time between two nodes in the datacenter from their
network coordinates. The second node defaults to the agent that you connect to.
No traffic is sent to the nodes. With -wan, specify servers in any datacenter as
NODE.DATACENTER.`,
		Example: `ctl rtt n1 n2
ctl rtt n1                  # from the queried agent
ctl rtt -wan n1.dc1 s1.dc2
ctl rtt -format json n1 n2`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runRTT(cmd, args) },
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) >= 2 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return o.completeNodeNames(cmd.Context(), args), cobra.ShellCompDirectiveNoFileComp
		},
	}
	cmd.Flags().BoolVar(&o.wan, "wan", false, "use WAN coordinates to compare servers across datacenters")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	return cmd
}

func (o *rttOptions) runRTT(cmd *cobra.Command, args []string) error {
	if len(args) < 1 || len(args) > 2 {
		return cli.Usagef(cmd, "One or two node names must be specified (got %d).", len(args))
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if len(args) == 1 {
		agentNode, err := o.agentNodeName(client)
		if err != nil {
			return err
		}
		args = append(slices.Clone(args), agentNode)
	}
	coords, err := o.fetchCoordinates(cmd.Context(), client)
	if err != nil {
		return err
	}
	e := rttEstimate{From: args[0], To: args[1], Coordinates: "LAN"}
	if o.wan {
		e.Coordinates = "WAN"
	}
	if e.Milliseconds, err = o.estimateRTT(client, coords, e.From, e.To); err != nil {
		return err
	}
	return cli.ShowDocument(o.out, estimateView, e, []rttEstimate{e}, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "Estimated %s <-> %s rtt: %s ms (using %s coordinates)\n", e.From, e.To, e.formatMilliseconds(), e.Coordinates)
		return err
	})
}

// formatMilliseconds formats the estimate with microsecond precision.
func (e rttEstimate) formatMilliseconds() string {
	return strconv.FormatFloat(e.Milliseconds, 'f', 3, 64)
}

var estimateView = cli.View[rttEstimate]{
	Columns: []cli.Column[rttEstimate]{
		{Name: "From", Value: func(e rttEstimate) string { return e.From }},
		{Name: "To", Value: func(e rttEstimate) string { return e.To }},
		{Name: "Milliseconds", Value: rttEstimate.formatMilliseconds},
		{Name: "Coordinates", Value: func(e rttEstimate) string { return e.Coordinates }},
	},
}

// agentNodeName returns the queried agent's name as it appears in the coordinates.
func (o *rttOptions) agentNodeName(client *api.Client) (string, error) {
	self, err := client.Agent().Self()
	if err != nil {
		return "", cli.Failf("Error querying the agent's name: %w", err)
	}
	name, _ := self["Config"]["NodeName"].(string)
	dc, _ := self["Config"]["Datacenter"].(string)
	if o.wan {
		name += "." + dc
	}
	return name, nil
}

// nodeCoordinate is a node's coordinate in one network segment.
type nodeCoordinate struct {
	name, segment string
	coord         *api.CoordinateEntry
}

// fetchCoordinates returns all coordinates, with the node names that operators type.
func (o *rttOptions) fetchCoordinates(ctx context.Context, client *api.Client) ([]nodeCoordinate, error) {
	var list []nodeCoordinate
	if !o.wan {
		entries, _, err := client.Coordinate().Nodes(o.conn.QueryOptions(ctx))
		if err != nil {
			return nil, cli.Failf("Error getting coordinates: %w", err)
		}
		for _, e := range entries {
			list = append(list, nodeCoordinate{e.Node, e.Segment, e})
		}
		return list, nil
	}
	dcs, err := client.Coordinate().Datacenters()
	if err != nil {
		return nil, cli.Failf("Error getting coordinates: %w", err)
	}
	for _, dc := range dcs {
		for i := range dc.Coordinates {
			e := &dc.Coordinates[i]
			list = append(list, nodeCoordinate{e.Node + "." + dc.Datacenter, dc.AreaID, e})
		}
	}
	return list, nil
}

// estimateRTT returns the round-trip time between two nodes in milliseconds, from their coordinates in a shared
// segment.
func (o *rttOptions) estimateRTT(client *api.Client, coords []nodeCoordinate, from, to string) (float64, error) {
	for _, name := range []string{from, to} {
		if !slices.ContainsFunc(coords, func(p nodeCoordinate) bool { return strings.EqualFold(p.name, name) }) {
			return 0, o.missingCoordinateError(client, name)
		}
	}
	minRTT := math.Inf(1)
	for _, a := range coords {
		for _, b := range coords {
			if !strings.EqualFold(a.name, from) || !strings.EqualFold(b.name, to) || a.segment != b.segment {
				continue
			}
			if a.coord.Coord == nil || b.coord.Coord == nil || !a.coord.Coord.IsCompatibleWith(b.coord.Coord) {
				continue
			}
			minRTT = min(minRTT, float64(a.coord.Coord.DistanceTo(b.coord.Coord))/float64(time.Millisecond))
		}
	}
	if math.IsInf(minRTT, 1) {
		return 0, cli.Failf("Cannot compare the coordinates of %q and %q because they are in different network segments", from, to)
	}
	return minRTT, nil
}

// missingCoordinateError returns the error for a node without a coordinate. A server gets one shortly after its
// datacenter joins the WAN federation.
func (o *rttOptions) missingCoordinateError(client *api.Client, name string) error {
	if !o.wan {
		return cli.Failf("Could not find a coordinate for node %q", name)
	}
	if !strings.Contains(name, ".") {
		return cli.Failf("Could not find a coordinate for node %q: with -wan, specify nodes as NODE.DATACENTER", name)
	}
	members, err := client.Agent().Members(true)
	if err == nil && !slices.ContainsFunc(members, func(m *api.AgentMember) bool { return strings.EqualFold(m.Name, name) }) {
		return cli.Failf("Could not find a coordinate for node %q: it is not listed in `ctl members -wan`", name)
	}
	return cli.Failf("Could not find a coordinate for node %q. If its datacenter has only just joined, try again in a minute", name)
}

// completeNodeNames returns the nodes that have a coordinate, without those already given. If the query fails
// or takes too long, there are no completions.
func (o *rttOptions) completeNodeNames(ctx context.Context, given []string) []string {
	client, err := o.conn.Client()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	found := make(chan []string, 1)
	go func() { // exits when its request returns, or with the process
		coords, err := o.fetchCoordinates(ctx, client)
		if err != nil {
			coords = nil
		}
		var names []string
		for _, p := range coords {
			if !slices.Contains(given, p.name) && !slices.Contains(names, p.name) {
				names = append(names, p.name)
			}
		}
		slices.Sort(names)
		found <- names
	}()
	select {
	case names := <-found:
		return names
	case <-ctx.Done():
		return nil
	}
}
