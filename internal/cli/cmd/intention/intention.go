// Package intention implements the commands that manage service mesh intentions.
package intention

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl intention`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("intention", "Allow or deny traffic between services",
		`ctl intention create web db
ctl intention create -deny '*' db
ctl intention check web db`,
		newCreateCommand(f), newListCommand(f), newGetCommand(f), newCheckCommand(f), newMatchCommand(f), newDeleteCommand(f))
}

var intentionView = cli.View[*api.Intention]{
	Empty:         "There are no intentions.",
	EmptyOnStderr: true,
	Columns: []cli.Column[*api.Intention]{
		{Name: "ID", Value: func(i *api.Intention) string { return i.ID }},
		{Name: "Source", Value: (*api.Intention).SourceString},
		{Name: "Action", Value: func(i *api.Intention) string { return string(i.Action) }},
		{Name: "Destination", Value: (*api.Intention).DestinationString},
		{Name: "Precedence", Value: func(i *api.Intention) string { return strconv.Itoa(i.Precedence) }},
		{Name: "Peer", Wide: true, Value: func(i *api.Intention) string { return i.SourcePeer }},
		{Name: "Permissions", Wide: true, Value: func(i *api.Intention) string { return strconv.Itoa(len(i.Permissions)) }},
		{Name: "Description", Wide: true, Value: func(i *api.Intention) string { return i.Description }},
	},
	Name: sourceAndDestination,
}

// formatSource returns the source service, as CLUSTER/SERVICE if it belongs to a peer.
func formatSource(i *api.Intention) string {
	if i.SourcePeer != "" {
		return i.SourcePeer + "/" + i.SourceString()
	}
	return i.SourceString()
}

// sourceAndDestination returns "source => destination", which identifies an intention.
func sourceAndDestination(i *api.Intention) string {
	return formatSource(i) + " => " + i.DestinationString()
}

// noMatchExitErrorf returns the error of a read-only command. It exits with 2, because check uses 1 for "denied".
func noMatchExitErrorf(format string, args ...any) error {
	return cli.ExitWithCode(cli.ExitNoMatch, cli.Failf(format, args...))
}

func newListCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [options]", Short: "List all intentions", Args: cli.IgnoreArguments,
		Long:    "List all intentions in order of precedence. The exit code is 2 if there are\nnone. Use -o wide to also show peers and the number of L7 permissions.",
		Example: "ctl intention list",
	}
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		found, err := cli.Read(cmd.Context(), watch, intentionView, sourceAndDestination, func(q *api.QueryOptions) ([]*api.Intention, *api.QueryMeta, error) {
			list, meta, err := client.Connect().Intentions(q)
			if err != nil {
				err = noMatchExitErrorf("Failed to retrieve the intentions list: %w", err)
			}
			return list, meta, err
		})
		if err == nil && len(found) == 0 {
			err = cli.ErrNoMatch
		}
		return err
	}
	return cmd
}

func newMatchCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "match [options] SERVICE", Short: "List the intentions that match a service",
		Long: `List the intentions that match traffic to a service or, with -source, traffic
from it. The first intention that matches a connection takes effect.`,
		Example: "ctl intention match db\nctl intention match -source web",
	}
	source := cmd.Flags().Bool("source", false, "match intentions with the service as the source")
	destination := cmd.Flags().Bool("destination", false, "match intentions with the service as the destination (default)")
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.ServiceNames, 1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 1 {
			return cli.Usagef(cmd, "Error: command requires exactly one argument: src or dst")
		}
		if *source && *destination {
			return cli.Usagef(cmd, "Error: only one of -source or -destination may be specified")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		by := api.IntentionMatchDestination
		if *source {
			by = api.IntentionMatchSource
		}
		_, err = cli.ReadDocument(cmd.Context(), watch, intentionView, sourceAndDestination, func(q *api.QueryOptions) (cli.Document[*api.Intention], *api.QueryMeta, error) {
			found, meta, err := client.Connect().IntentionMatch(&api.IntentionMatch{By: by, Names: args}, q)
			if err != nil {
				return cli.Document[*api.Intention]{}, nil, noMatchExitErrorf("Error matching the connection: %w", err)
			}
			list := found[args[0]]
			return cli.Document[*api.Intention]{JSON: list, Rows: list, Text: func(w io.Writer) error {
				for _, i := range list {
					fmt.Fprintln(w, i)
				}
				return nil
			}}, meta, nil
		})
		return err
	}
	return cmd
}

// checkResult is the response to an intention check. Consul agents set only Allowed.
type checkResult struct {
	Allowed    bool
	Reason     string
	Problem    string         `json:",omitempty"`
	Intention  *api.Intention `json:",omitempty"`
	Permission int            `json:",omitempty"`
}

func newCheckCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "check [options] SRC DST", Short: "Check whether one service can connect to another",
		Long: `Check whether service SRC is allowed to connect to DST. The command prints
Allowed or Denied to stdout, and the reason to stderr. The exit code is 0 if the
connection is allowed, 1 if it is denied, and 2 on error.

An intention with L7 permissions is evaluated per HTTP request, so a
connection-level check reports it as denied. Use -path to check a specific
request.`,
		Example: "ctl intention check web db\nctl intention check -path /admin -method POST web api",
	}
	path := cmd.Flags().String("path", "", "check an HTTP request for this `PATH`")
	method := cmd.Flags().String("method", "GET", "HTTP `METHOD` of the request")
	headers := cmd.Flags().StringArray("header", nil, "request header, as `'NAME: VALUE'`; can be repeated")
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	cmd.ValidArgsFunction = conn.Complete(agentconn.ServiceNames, 2)
	cli.ReserveExitCodeOne(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 2 {
			return cli.Usagef(cmd, "Error: command requires exactly two arguments: src and dst")
		}
		isHTTPRequest := cmd.Flags().Changed("path")
		if !isHTTPRequest && (cmd.Flags().Changed("method") || len(*headers) > 0) {
			return cli.Usagef(cmd, "-method and -header require -path")
		}
		if _, err := conn.Client(); err != nil {
			return err
		}
		query := url.Values{"source": {args[0]}, "destination": {args[1]}, "explain": {""}}
		if isHTTPRequest {
			query["path"], query["method"], query["header"] = []string{*path}, []string{*method}, *headers
		}
		result, err := fetchIntentionDecision(cmd, conn, query)
		if err != nil {
			return noMatchExitErrorf("Error checking the connection: %w", err)
		}
		if isHTTPRequest && result.Reason == "" {
			return noMatchExitErrorf("Error checking the connection: this agent cannot check HTTP requests; omit -path")
		}
		if err := showIntentionDecision(out, result); err != nil {
			return err
		}
		if out.IsPretty() {
			result.writeReason(f.Streams.Err, isHTTPRequest)
		}
		if !result.Allowed {
			return cli.ErrReported
		}
		return nil
	}
	return cmd
}

func fetchIntentionDecision(cmd *cobra.Command, conn *cli.Conn, query url.Values) (result checkResult, err error) {
	_, err = conn.API().Get(cmd.Context(), "/v1/connect/intentions/check", client.Options{Query: query}, &result)
	return result, err
}

// displayReason returns the reason for the decision. For the default policy it replaces the agent's text, which always
// mentions ACLs.
func (e checkResult) displayReason() string {
	switch {
	case e.Reason == "" || e.Intention != nil:
		return e.Reason
	case e.Allowed:
		return "No intention matches: traffic is allowed by default"
	default:
		return "No intention matches: traffic is denied by default"
	}
}

func showIntentionDecision(out *cli.Output, result checkResult) error {
	verdict := "Denied"
	if result.Allowed {
		verdict = "Allowed"
	}
	columns := cli.View[checkResult]{Columns: []cli.Column[checkResult]{
		{Name: "Result", Value: func(checkResult) string { return verdict }},
		{Name: "Reason", Value: checkResult.displayReason},
		{Name: "Permission", Value: func(e checkResult) string { return strconv.Itoa(e.Permission) }},
	}}
	return cli.ShowDocument(out, columns, result, []checkResult{result}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, verdict)
		return err
	})
}

// writeReason explains the decision.
func (e checkResult) writeReason(w io.Writer, isHTTPRequest bool) {
	if reason := e.displayReason(); reason != "" {
		fmt.Fprintln(w, reason)
	}
	switch {
	case e.Problem != "":
		fmt.Fprintf(w, "The request is rejected: %s\n", e.Problem)
	case e.Permission > 0:
		fmt.Fprintf(w, "Matched permission %d\n", e.Permission)
	case e.Intention == nil || len(e.Intention.Permissions) == 0:
	case !isHTTPRequest:
		fmt.Fprintln(w, "This intention's permissions are evaluated per HTTP request; use -path to check a request")
	case e.Allowed:
		fmt.Fprintln(w, "No permission matches: the request is allowed by default")
	default:
		fmt.Fprintln(w, "No permission matches: the request is denied by default")
	}
}

// findIntention looks up an intention by source and destination, or by ID. It returns nil if there is none.
func findIntention(cmd *cobra.Command, conn *cli.Conn, args []string) (*api.Intention, error) {
	if len(args) != 1 && len(args) != 2 {
		return nil, cli.Usagef(cmd, "Error: command requires exactly 1 or 2 arguments: an ID, or a source and a destination")
	}
	client, err := conn.Client()
	if err != nil {
		return nil, err
	}
	var found *api.Intention
	if len(args) == 2 {
		found, _, err = client.Connect().IntentionGetExact(args[0], args[1], conn.QueryOptions(cmd.Context()))
	} else {
		found, _, err = client.Connect().IntentionGet(args[0], conn.QueryOptions(cmd.Context())) //nolint:staticcheck // old scripts have IDs
	}
	if err != nil {
		return nil, cli.Failf("Error: %w", err)
	}
	return found, nil
}

func notFoundError(args []string) error {
	return cli.Failf("Error: Intention %s not found; run `ctl intention list` to see all intentions", strings.Join(args, " => "))
}

func newGetCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "get [options] SRC DST|ID", Short: "Show an intention",
		Example: "ctl intention get web db",
	}
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	cmd.ValidArgsFunction = conn.Complete(agentconn.ServiceNames, 2)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		i, err := findIntention(cmd, conn, args)
		if err != nil {
			return err
		}
		if i == nil {
			return notFoundError(args)
		}
		return cli.ShowDocument(out, intentionView, i, []*api.Intention{i}, func(w io.Writer) error { return writeIntentionDetails(w, i) })
	}
	return cmd
}

// writeIntentionDetails writes the non-empty fields, one per line.
func writeIntentionDetails(w io.Writer, i *api.Intention) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(table, "%s:\t%s\n", name, value)
		}
	}
	line("Source", i.SourceString())
	line("Destination", i.DestinationString())
	line("Action", string(i.Action))
	line("ID", i.ID)
	line("Description", i.Description)
	for _, name := range slices.Sorted(maps.Keys(i.Meta)) {
		line("Meta["+name+"]", i.Meta[name])
	}
	line("Created At", i.CreatedAt.Local().Format(time.RFC850))
	if err := table.Flush(); err != nil || len(i.Permissions) == 0 {
		return err
	}
	fmt.Fprintln(w, "Permissions:")
	return iostreams.WriteJSON(w, i.Permissions, "  ")
}

func newDeleteCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete [options] SRC DST|ID", Short: "Delete an intention",
		Example: "ctl intention delete web db",
	}
	conn := f.ConnectServer(cmd)
	cmd.ValidArgsFunction = conn.Complete(agentconn.ServiceNames, 2)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		i, err := findIntention(cmd, conn, args)
		switch {
		case err != nil:
			return err
		case i == nil && len(args) == 1:
			return notFoundError(args)
		case i == nil:
			i = &api.Intention{SourceName: args[0], DestinationName: args[1]}
			cli.Warnf(cmd, "intention %s does not exist", sourceAndDestination(i))
		}
		if ok, err := change.Begin("delete the intention %s", sourceAndDestination(i)); !ok || err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		write := conn.WriteOptions(cmd.Context())
		if i.ID != "" { // deleting by name would remove the IDs of the destination's other intentions
			_, err = client.Connect().IntentionDelete(i.ID, write) //nolint:staticcheck // see above
		} else {
			_, err = client.Connect().IntentionDeleteExact(i.SourceString(), i.DestinationString(), write)
		}
		if err != nil {
			return cli.Failf("Error deleting the intention: %w", err)
		}
		return change.Record(sourceAndDestination(i), "Intention deleted.")
	}
	change = f.Change(cmd, conn)
	return cmd
}

type createOptions struct {
	f                    *cli.Factory
	allow, deny, replace bool
	files                bool
	description          string
	meta                 cli.KeyValues
	conn                 *cli.Conn
	change               *cli.Change
}

func newCreateCommand(f *cli.Factory) *cobra.Command {
	c := &createOptions{f: f}
	cmd := &cobra.Command{
		Use: "create [options] SRC DST | -file FILE...", Short: "Create intentions",
		Long: `Create an intention that allows traffic from service SRC to DST, or denies it if
you pass -deny. Use '*' to match all services.

With -file, each argument is a JSON file that contains one intention, or - for
stdin. Intentions in files can include L7 permissions for HTTP requests.`,
		Example: "ctl intention create web db\nctl intention create -deny '*' db\nctl intention create -file web-db.json",
	}
	flags := cmd.Flags()
	flags.BoolVar(&c.allow, "allow", false, "allow the traffic (default)")
	flags.BoolVar(&c.deny, "deny", false, "deny the traffic")
	flags.BoolVar(&c.replace, "replace", false, "replace an existing intention")
	flags.BoolVar(&c.files, "file", false, "read the intentions from files")
	flags.StringVar(&c.description, "description", "", "`DESCRIPTION` of the intention")
	flags.Var(&c.meta, "meta", "metadata as `KEY=VALUE`; can be repeated")
	c.conn = f.ConnectServer(cmd)
	cmd.ValidArgsFunction = c.conn.Complete(agentconn.ServiceNames, 2)
	cmd.RunE = c.runCreate
	c.change = f.Change(cmd, c.conn)
	return cmd
}

func (c *createOptions) runCreate(cmd *cobra.Command, args []string) error {
	if c.allow && c.deny {
		return cli.Usagef(cmd, "Only one of -allow or -deny may be specified.")
	}
	list, err := c.parseIntentions(cmd, args)
	if err != nil {
		return err
	}
	client, err := c.conn.Client()
	if err != nil {
		return err
	}
	for _, i := range list {
		if ok, err := c.change.Begin("create the intention %s", i); err != nil {
			return err
		} else if !ok {
			continue
		}
		replaced, err := c.saveIntention(cmd, client.Connect(), i)
		switch {
		case err != nil:
			return cli.Failf("Error creating intention %q: %w", i, err)
		case replaced:
			err = c.change.RecordOnStderr(sourceAndDestination(i), "Replaced: %s", i)
		default:
			err = c.change.Record(sourceAndDestination(i), "Created: %s", i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// parseIntentions returns the intentions given by the arguments, or by the files they name.
func (c *createOptions) parseIntentions(cmd *cobra.Command, args []string) (list []*api.Intention, err error) {
	action := api.IntentionActionAllow
	if c.deny {
		action = api.IntentionActionDeny
	}
	if !c.files {
		if len(args) != 2 {
			return nil, cli.Usagef(cmd, "Must specify two arguments: source and destination")
		}
		return []*api.Intention{{
			SourceName:      trimDefaultScope(args[0]),
			DestinationName: trimDefaultScope(args[1]),
			SourceType:      api.IntentionSourceConsul,
			Action:          action,
			Description:     c.description,
			Meta:            c.meta,
		}}, nil
	}
	if len(args) == 0 {
		cli.Warnf(cmd, "no files specified")
	}
	for _, name := range args {
		source := name
		if name != "-" {
			source = "@" + strings.TrimPrefix(name, "@")
		}
		text, err := c.f.ReadData(source)
		if err != nil {
			return nil, err
		}
		i := &api.Intention{}
		if err := json.Unmarshal(text, i); err != nil {
			return nil, cli.Failf("%s is not a valid JSON intention: %w", name, err)
		}
		var entry struct{ Kind string }
		if err := json.Unmarshal(text, &entry); err == nil && entry.Kind != "" {
			return nil, cli.Failf("%s contains a config entry (%s), not an intention; run `ctl config write %s` instead", name, entry.Kind, strings.TrimPrefix(name, "@"))
		}
		if i.SourceName == "" || i.DestinationName == "" {
			return nil, cli.Failf("%s is missing SourceName or DestinationName", name)
		}
		if len(i.Permissions) == 0 {
			i.Action = cmp.Or(i.Action, action)
		}
		list = append(list, i)
	}
	return list, nil
}

// trimDefaultScope removes the default partition and namespace from [[PARTITION/]NAMESPACE/]SERVICE.
func trimDefaultScope(service string) string {
	return strings.TrimPrefix(strings.TrimPrefix(service, "default/"), "default/")
}

// saveIntention writes i, and reports whether it replaced an intention. It uses the ID-based API, as Consul's command
// does, unless that API cannot store i.
func (c *createOptions) saveIntention(cmd *cobra.Command, connect *api.Connect, i *api.Intention) (replaced bool, err error) {
	query, write := c.conn.QueryOptions(cmd.Context()), c.conn.WriteOptions(cmd.Context())
	match := &api.IntentionMatch{By: api.IntentionMatchDestination, Names: []string{i.DestinationName}}
	found, _, err := connect.IntentionMatch(match, query)
	if err != nil {
		return false, err
	}
	// A destination's intentions have IDs only until one of them is written as a config entry or by name.
	withID := len(i.Permissions) == 0 && i.SourcePeer == ""
	for _, other := range found[i.DestinationName] {
		if !strings.EqualFold(other.DestinationName, i.DestinationName) {
			continue // a wildcard
		}
		withID = withID && other.ID != ""
		if strings.EqualFold(other.SourceName, i.SourceName) && other.SourcePeer == i.SourcePeer {
			replaced, i.ID = true, other.ID
		}
	}
	switch {
	case replaced && !c.replace:
		err = fmt.Errorf("an intention for %s already exists; use -replace to overwrite it", sourceAndDestination(i))
	case !withID:
		i.ID = ""
		_, err = connect.IntentionUpsert(i, write)
	case replaced:
		_, err = connect.IntentionUpdate(i, write) //nolint:staticcheck // only these have IDs and metadata
	default:
		_, _, err = connect.IntentionCreate(i, write) //nolint:staticcheck // only these have IDs and metadata
	}
	return replaced, err
}
