package config

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/entry/formats"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// row is an entry as the agent returns it.
type row struct {
	Kind, Name  string
	ModifyIndex uint64

	json json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *row) UnmarshalJSON(text []byte) error {
	type plain row
	if err := json.Unmarshal(text, (*plain)(r)); err != nil {
		return err
	}
	if r.Kind == entry.KindMesh {
		r.Name = entry.MeshName
	}
	r.json = bytes.Clone(text)
	return nil
}

// MarshalJSON implements json.Marshaler.
func (r row) MarshalJSON() ([]byte, error) { return r.json, nil }

// title returns the kind and the name of an entry.
func (r row) title() string { return r.Kind + "/" + r.Name }

var rowView = cli.View[row]{
	Empty:  "No configuration entries",
	Indent: "    ",
	Name:   row.title,
	Columns: []cli.Column[row]{
		{Name: "Kind", Value: func(r row) string { return r.Kind }},
		{Name: "Name", Value: func(r row) string { return r.Name }},
		{Name: "Index", Wide: true, Value: func(r row) string { return strconv.FormatUint(r.ModifyIndex, 10) }},
	},
}

// cas contains the flags for check-and-set.
type cas struct {
	on    bool
	index uint64
}

func (c *cas) flags(cmd *cobra.Command, index string) {
	cmd.Flags().BoolVar(&c.on, "cas", false, "change the entry only if it has the index of -modify-index")
	cmd.Flags().Uint64Var(&c.index, "modify-index", 0, index)
}

func (c *cas) check(cmd *cobra.Command) error {
	if cmd.Flags().Changed("modify-index") && !c.on {
		return cli.Usagef(cmd, "Cannot specify -modify-index without -cas")
	}
	return nil
}

// selector contains the flags that select one entry.
type selector struct{ kind, name string }

func (s *selector) flags(cmd *cobra.Command) {
	kindFlag(cmd, &s.kind)
	cmd.Flags().StringVar(&s.name, "name", "", "`NAME` of the entry")
}

func kindFlag(cmd *cobra.Command, kind *string) {
	cmd.Flags().StringVar(kind, "kind", "", "`KIND`, such as service-defaults")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(entry.Kinds(), cobra.ShellCompDirectiveNoFileComp))
}

// similarKinds returns the end of an error message with the kinds that are similar to an unknown one, or "".
func similarKinds(kind string) string {
	if slices.Contains(entry.Kinds(), kind) {
		return ""
	}
	return suggest.Hint(kind, entry.Kinds())
}

// refusedKind is similarKinds for the error of a request. It returns "" if no agent responded.
func refusedKind(err error, kind string) string {
	if _, ok := errors.AsType[api.StatusError](err); !ok {
		return ""
	}
	return similarKinds(kind)
}

func (s *selector) check(cmd *cobra.Command, others string) error {
	if s.kind == "" {
		return cli.Usagef(cmd, "Must specify the -kind %sparameter", others)
	}
	if s.name == "" {
		return cli.Usagef(cmd, "Must specify the -name parameter")
	}
	return nil
}

func newWrite(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		when   cas
	)
	cmd := &cobra.Command{
		Use:   "write [options] FILE",
		Short: "Write a configuration entry",
		Long: `Create or replace a configuration entry of the service mesh. FILE contains the entry
as HCL, JSON or YAML; - is standard input. What the file does not mention takes its
default. With -dry-run the file is checked, and nothing is written.`,
		Example: `ctl config write web.hcl
ctl config read -kind service-defaults -name web -o yaml > web.yaml
ctl config write -cas -modify-index 42 web.yaml`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "Must provide exactly one positional argument to specify the config entry to write")
			}
			if err := when.check(cmd); err != nil {
				return err
			}
			e, err := readEntry(f, args[0])
			if err != nil {
				return err
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			if change.DryRun() {
				if err := cmp.Or(entry.NormalizeAndValidate(e), formats.Validate(e)); err != nil {
					return cli.Failf("%s: %w", source(args[0]), err)
				}
			}
			for _, w := range entry.Warnings(e) {
				fmt.Fprintf(f.Streams.Err, "Warning: %s: %s\n", source(args[0]), w)
			}
			kind, name := e.Key()
			title := kind + "/" + name
			if ok, err := change.Begin("write the configuration entry %s", title); !ok || err != nil {
				return err
			}
			body, err := entry.Encode(e)
			if err != nil {
				return err
			}
			query := url.Values{}
			if when.on {
				query.Set("cas", strconv.FormatUint(when.index, 10))
			}
			answer, err := conn.Put(cmd.Context(), "/v1/config", query, body)
			if err != nil {
				return cli.Failf("Error writing config entry %s: %w", title, err)
			}
			if answer != "true" {
				return cli.Failf("Config entry not updated: %s. Its index is not %d; ctl config read shows it", title, when.index)
			}
			return change.Made(title, "Config entry written: %s", title)
		},
	}
	when.flags(cmd, "`INDEX` for -cas; 0 only creates the entry")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

func newRead(f *cli.Factory) *cobra.Command {
	var (
		conn     *cli.Conn
		out      *cli.Output
		watch    *cli.Watch
		selected selector
	)
	cmd := &cobra.Command{
		Use:   "read [options]",
		Short: "Show a configuration entry",
		Long:  `Show a configuration entry of the service mesh as JSON, in the form that write takes.`,
		Example: `ctl config read -kind proxy-defaults -name global
ctl config read -kind service-defaults -name web -o yaml`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := selected.check(cmd, ""); err != nil {
				return err
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			_, err := cli.ReadDocument(cmd.Context(), watch, rowView, row.title, func(q *api.QueryOptions) (cli.Document[row], *api.QueryMeta, error) {
				var r row
				meta, err := conn.QueryJSON("/v1/config/"+selected.kind+"/"+selected.name, q, &r)
				if err == nil {
					r.json, err = withoutHash(r.json)
				}
				if err != nil {
					return cli.Document[row]{}, nil, cli.Failf("Error reading config entry %s/%s: %w%s", selected.kind, selected.name, err, refusedKind(err, selected.kind))
				}
				return cli.Document[row]{JSON: r, Rows: []row{r}, Text: func(w io.Writer) error {
					return iostreams.WriteJSON(w, r, rowView.Indent)
				}}, meta, nil
			})
			return err
		},
	}
	selected.flags(cmd)
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// withoutHash removes the member Hash of an object: its number is too large for most programs.
func withoutHash(object json.RawMessage) (json.RawMessage, error) {
	return jsonutil.EditMembers(object, func(name string, value json.RawMessage) json.RawMessage {
		if name == "Hash" {
			return nil
		}
		return value
	})
}

func newList(f *cli.Factory) *cobra.Command {
	var (
		conn         *cli.Conn
		out          *cli.Output
		watch        *cli.Watch
		kind, filter string
	)
	cmd := &cobra.Command{
		Use:   "list [options]",
		Short: "List configuration entries",
		Long:  `List the configuration entries of the service mesh: those of one kind, or all.`,
		Example: `ctl config list
ctl config list -kind service-defaults -o table`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := conn.Client(); err != nil {
				return err
			}
			of := ""
			if kind != "" {
				of = fmt.Sprintf(" for kind %q", kind)
			}
			_, err := cli.ReadDocument(cmd.Context(), watch, rowView, row.title, func(q *api.QueryOptions) (cli.Document[row], *api.QueryMeta, error) {
				q.Filter = filter
				var rows []row
				meta, err := conn.QueryJSON("/v1/config/"+kind, q, &rows)
				if err != nil {
					return cli.Document[row]{}, nil, cli.Failf("Error listing config entries%s: %w%s", of, err, refusedKind(err, kind))
				}
				return cli.Document[row]{JSON: rows, Rows: rows, Text: func(w io.Writer) error {
					for _, r := range rows {
						name := r.Name
						if kind == "" {
							name = r.title()
						}
						fmt.Fprintln(w, name)
					}
					return nil
				}}, meta, nil
			})
			return err
		},
	}
	kindFlag(cmd, &kind)
	cmd.Flags().StringVar(&filter, "filter", "", "`EXPRESSION` that selects entries, such as 'Protocol == \"http\"'")
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// missing reports whether err is the response of an agent that has no such entry.
func missing(err error) bool {
	refusal, ok := errors.AsType[api.StatusError](err)
	return ok && refusal.Code == http.StatusNotFound
}

func newDelete(f *cli.Factory) *cobra.Command {
	var (
		conn     *cli.Conn
		change   *cli.Change
		selected selector
		file     string
		when     cas
	)
	cmd := &cobra.Command{
		Use:   "delete [options]",
		Short: "Delete a configuration entry",
		Long:  `Delete a configuration entry of the service mesh, named by options or by a file that contains it.`,
		Example: `ctl config delete -kind service-defaults -name web
ctl config delete -filename web.hcl`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file != "" {
				if selected != (selector{}) {
					return cli.Usagef(cmd, "filename can't be used with kind or name")
				}
				e, err := readEntry(f, file)
				if err != nil {
					return err
				}
				selected.kind, selected.name = e.Key()
			}
			if err := selected.check(cmd, "or -filename "); err != nil {
				return err
			}
			if err := when.check(cmd); err != nil {
				return err
			}
			if when.on && when.index == 0 {
				return cli.Usagef(cmd, "Must specify a -modify-index greater than 0 with -cas")
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			title := selected.kind + "/" + selected.name
			if ok, err := change.Begin("delete the configuration entry %s", title); !ok || err != nil {
				return err
			}
			deleted := true
			if when.on {
				deleted, _, err = client.ConfigEntries().DeleteCAS(selected.kind, selected.name, when.index, conn.Write(cmd.Context()))
			} else {
				// Agents also report success for an entry that does not exist.
				if _, err := conn.QueryJSON("/v1/config/"+title, conn.Query(cmd.Context()), &row{}); missing(err) {
					return change.Printf("There is no %s", title)
				}
				_, err = client.ConfigEntries().Delete(selected.kind, selected.name, conn.Write(cmd.Context()))
			}
			if err != nil {
				return cli.Failf("Error deleting config entry %s: %w%s%s", title, err,
					refusedKind(err, selected.kind), neededBy(cmd.Context(), conn, err, title))
			}
			if !deleted {
				return cli.Failf("Config entry not deleted: %s. Its index is not %d; ctl config read shows it", title, when.index)
			}
			return change.Made(title, "Config entry deleted: %s", title)
		},
	}
	selected.flags(cmd)
	cmd.Flags().StringVar(&file, "filename", "", "`FILE` with the entry, in place of -kind and -name; - is standard input")
	_ = cmd.MarkFlagFilename("filename", "hcl", "json", "yaml")
	when.flags(cmd, "`INDEX` for -cas")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}
