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
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/entry/formats"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// entryRow is an entry as the agent returns it.
type entryRow struct {
	Kind, Name  string
	ModifyIndex uint64

	json json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *entryRow) UnmarshalJSON(text []byte) error {
	type plain entryRow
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
func (r entryRow) MarshalJSON() ([]byte, error) { return r.json, nil }

func (r entryRow) kindAndName() string { return r.Kind + "/" + r.Name }

var entriesView = cli.View[entryRow]{
	Empty:  "No config entries",
	Indent: "    ",
	Name:   entryRow.kindAndName,
	Columns: []cli.Column[entryRow]{
		{Name: "Kind", Value: func(r entryRow) string { return r.Kind }},
		{Name: "Name", Value: func(r entryRow) string { return r.Name }},
		{Name: "Index", Wide: true, Value: func(r entryRow) string { return strconv.FormatUint(r.ModifyIndex, 10) }},
	},
}

// casFlags contains the flags for check-and-set.
type casFlags struct {
	enabled bool
	index   uint64
}

func (c *casFlags) addFlags(cmd *cobra.Command, indexUsage string) {
	cmd.Flags().BoolVar(&c.enabled, "cas", false, "use check-and-set: fail unless the entry's index matches -modify-index")
	cmd.Flags().Uint64Var(&c.index, "modify-index", 0, indexUsage)
}

// entrySelector contains the flags that select one entry.
type entrySelector struct{ kind, name string }

func (s *entrySelector) addFlags(cmd *cobra.Command) {
	addKindFlag(cmd, &s.kind)
	cmd.Flags().StringVar(&s.name, "name", "", "`NAME` of the config entry")
}

func addKindFlag(cmd *cobra.Command, kind *string) {
	cmd.Flags().StringVar(kind, "kind", "", "config entry `KIND`, such as service-defaults")
	// This fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(entry.Kinds(), cobra.ShellCompDirectiveNoFileComp))
}

// kindSuggestion returns a "did you mean" error suffix for an unknown kind, or "".
func kindSuggestion(kind string) string {
	if slices.Contains(entry.Kinds(), kind) {
		return ""
	}
	return suggest.Hint(kind, entry.Kinds())
}

// kindSuggestionForError is like kindSuggestion for a failed request. It returns "" if no agent responded.
func kindSuggestionForError(err error, kind string) string {
	if _, ok := errors.AsType[api.StatusError](err); !ok {
		return ""
	}
	return kindSuggestion(kind)
}

// parseArgs selects the entry from the arguments, if there are any: KIND NAME, or KIND/NAME as `config list` prints it.
func (s *entrySelector) parseArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if *s != (entrySelector{}) {
		return cli.Usagef(cmd, "specify the config entry either with arguments or with -kind and -name, not both")
	}
	// Only a known kind is split off, so that a file path is never mistaken for an entry.
	if kind, name, ok := strings.Cut(args[0], "/"); ok && len(args) == 1 && slices.Contains(entry.Kinds(), kind) {
		args = []string{kind, name}
	}
	if len(args) != 2 {
		return cli.Usagef(cmd, "expected KIND and NAME, got %s", cli.Pluralize(len(args), "argument", "arguments"))
	}
	s.kind, s.name = args[0], args[1]
	return nil
}

func (s *entrySelector) validate(cmd *cobra.Command, altFlags string) error {
	if s.kind == "" {
		return cli.Usagef(cmd, "Must specify the -kind %sparameter", altFlags)
	}
	if s.name == "" {
		return cli.Usagef(cmd, "Must specify the -name parameter")
	}
	return nil
}

func newWriteCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		cas    casFlags
	)
	cmd := &cobra.Command{
		Use:   "write [options] FILE",
		Short: "Create or replace a config entry",
		Long: `Create or replace a service mesh config entry. FILE contains the entry in HCL,
JSON or YAML; use - to read from stdin. Omitted fields are set to their
defaults. Use -dry-run to validate the file without writing anything.`,
		Example: `ctl config write web.hcl
ctl config read -kind service-defaults -name web -o yaml > web.yaml
ctl config write -cas -modify-index 42 web.yaml`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "Must provide exactly one positional argument to specify the config entry to write")
			}
			if cas.index != 0 && !cas.enabled {
				cli.Warnf(cmd, "-modify-index has no effect without -cas")
			}
			e, err := readEntryFile(f, args[0])
			if err != nil {
				return err
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			if change.DryRun() {
				if err := cmp.Or(entry.NormalizeAndValidate(e), formats.Validate(e)); err != nil {
					return cli.Failf("%s: %w", inputDisplayName(args[0]), err)
				}
			}
			for _, w := range entry.Warnings(e) {
				fmt.Fprintf(f.Streams.Err, "Warning: %s: %s\n", inputDisplayName(args[0]), w)
			}
			kind, name := e.Key()
			title := kind + "/" + name
			if ok, err := change.Begin("write config entry %s", title); !ok || err != nil {
				return err
			}
			body, err := entry.Encode(e)
			if err != nil {
				return err
			}
			query := url.Values{}
			if cas.enabled {
				query.Set("cas", strconv.FormatUint(cas.index, 10))
			}
			var written bool
			_, err = conn.API().Put(cmd.Context(), "/v1/config", client.Options{Query: query}, body, &written)
			if err != nil {
				return cli.Failf("Error writing config entry %s: %w", title, err)
			}
			if !written {
				return cli.Failf("Config entry not updated: %s. Its modify index is not %d; run `ctl config read` to see the current index", title, cas.index)
			}
			return change.Record(title, "Config entry written: %s", title)
		},
	}
	cas.addFlags(cmd, "expected `INDEX` for -cas; 0 means the entry must not exist yet")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

func newReadCommand(f *cli.Factory) *cobra.Command {
	var (
		conn     *cli.Conn
		out      *cli.Output
		watch    *cli.Watch
		selected entrySelector
	)
	cmd := &cobra.Command{
		Use:        "read [options] [KIND NAME]",
		SuggestFor: []string{"describe", "get", "show"},
		Short:      "Show a config entry",
		Long:       `Show a service mesh config entry as JSON, in a form that "ctl config write" accepts.`,
		Example: `ctl config read proxy-defaults global
ctl config read -kind service-defaults -name web -o yaml`,
		Args: selected.parseArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := selected.validate(cmd, ""); err != nil {
				return err
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			_, err := cli.ReadDocument(cmd.Context(), watch, entriesView, entryRow.kindAndName, func(q *api.QueryOptions) (cli.Document[entryRow], *api.QueryMeta, error) {
				var r entryRow
				meta, err := conn.QueryJSON("/v1/config/"+selected.kind+"/"+selected.name, q, &r)
				if err == nil {
					r.json, err = removeHashField(r.json)
				}
				if err != nil {
					return cli.Document[entryRow]{}, nil, cli.Failf("Error reading config entry %s/%s: %w%s", selected.kind, selected.name, err, kindSuggestionForError(err, selected.kind))
				}
				return cli.Document[entryRow]{JSON: r, Rows: []entryRow{r}, Text: func(w io.Writer) error {
					return iostreams.WriteJSON(w, r, entriesView.Indent)
				}}, meta, nil
			})
			return err
		},
	}
	selected.addFlags(cmd)
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// removeHashField removes the Hash field from a JSON object, because the number is too large for most applications.
func removeHashField(object json.RawMessage) (json.RawMessage, error) {
	return jsonutil.EditMembers(object, func(name string, value json.RawMessage) json.RawMessage {
		if name == "Hash" {
			return nil
		}
		return value
	})
}

func newListCommand(f *cli.Factory) *cobra.Command {
	var (
		conn         *cli.Conn
		out          *cli.Output
		watch        *cli.Watch
		kind, filter string
	)
	cmd := &cobra.Command{
		Use:        "list [options] [KIND]",
		SuggestFor: []string{"ls"},
		Short:      "List config entries",
		Long:       `List all service mesh config entries, or only those of one kind.`,
		Example: `ctl config list
ctl config list service-defaults -o table`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 1:
				return cli.Usagef(cmd, "Too many arguments (expected at most 1, got %d)", len(args))
			case len(args) == 1 && kind != "":
				return cli.Usagef(cmd, "specify the kind either as an argument or with -kind, not both")
			case len(args) == 1:
				kind = args[0]
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			kindSuffix := ""
			if kind != "" {
				kindSuffix = fmt.Sprintf(" for kind %q", kind)
			}
			_, err := cli.ReadDocument(cmd.Context(), watch, entriesView, entryRow.kindAndName, func(q *api.QueryOptions) (cli.Document[entryRow], *api.QueryMeta, error) {
				q.Filter = filter
				var rows []entryRow
				meta, err := conn.QueryJSON("/v1/config/"+kind, q, &rows)
				if err != nil {
					return cli.Document[entryRow]{}, nil, cli.Failf("Error listing config entries%s: %w%s", kindSuffix, err, kindSuggestionForError(err, kind))
				}
				return cli.Document[entryRow]{JSON: rows, Rows: rows, Text: func(w io.Writer) error {
					for _, r := range rows {
						name := r.Name
						if kind == "" {
							name = r.kindAndName()
						}
						fmt.Fprintln(w, name)
					}
					return nil
				}}, meta, nil
			})
			return err
		},
	}
	addKindFlag(cmd, &kind)
	cmd.Flags().StringVar(&filter, "filter", "", "filter the entries with this `EXPRESSION`, such as 'Protocol == \"http\"'")
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// isNotFound reports whether err is a 404 response.
func isNotFound(err error) bool {
	statusErr, ok := errors.AsType[api.StatusError](err)
	return ok && statusErr.Code == http.StatusNotFound
}

func newDeleteCommand(f *cli.Factory) *cobra.Command {
	var (
		conn     *cli.Conn
		change   *cli.Change
		selected entrySelector
		file     string
		cas      casFlags
	)
	cmd := &cobra.Command{
		Use:        "delete [options] [KIND NAME]",
		SuggestFor: []string{"remove", "rm"},
		Short:      "Delete a config entry",
		Long: `Delete a service mesh config entry. Specify the entry with two arguments, with
-kind and -name, or with -filename.`,
		Example: `ctl config delete service-defaults web
ctl config delete -filename web.hcl`,
		Args: selected.parseArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file != "" {
				if selected != (entrySelector{}) {
					return cli.Usagef(cmd, "filename can't be used with kind or name")
				}
				e, err := readEntryFile(f, file)
				if err != nil {
					return err
				}
				selected.kind, selected.name = e.Key()
			}
			if err := selected.validate(cmd, "or -filename "); err != nil {
				return err
			}
			if cas.index != 0 && !cas.enabled {
				return cli.Usagef(cmd, "Cannot specify -modify-index without -cas")
			}
			if cas.enabled && cas.index == 0 {
				return cli.Usagef(cmd, "Must specify a -modify-index greater than 0 with -cas")
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			title := selected.kind + "/" + selected.name
			if ok, err := change.Begin("delete config entry %s", title); !ok || err != nil {
				return err
			}
			deleted := true
			if cas.enabled {
				deleted, _, err = client.ConfigEntries().DeleteCAS(selected.kind, selected.name, cas.index, conn.WriteOptions(cmd.Context()))
			} else {
				// Agents also report success for an entry that does not exist.
				if _, err := conn.QueryJSON("/v1/config/"+title, conn.QueryOptions(cmd.Context()), &entryRow{}); isNotFound(err) {
					cli.Warnf(cmd, "config entry %s does not exist", title)
				}
				_, err = client.ConfigEntries().Delete(selected.kind, selected.name, conn.WriteOptions(cmd.Context()))
			}
			if err != nil {
				return cli.Failf("Error deleting config entry %s: %w%s%s", title, err,
					kindSuggestionForError(err, selected.kind), dependentEntriesHint(cmd.Context(), conn, err, title))
			}
			if !deleted {
				return cli.Failf("Config entry not deleted: %s. Its modify index is not %d; run `ctl config read` to see the current index", title, cas.index)
			}
			return change.Record(title, "Config entry deleted: %s", title)
		},
	}
	selected.addFlags(cmd)
	cmd.Flags().StringVar(&file, "filename", "", "read the kind and name from the entry in `FILE`; use - for stdin")
	_ = cmd.MarkFlagFilename("filename", "hcl", "json", "yaml")
	cas.addFlags(cmd, "expected `INDEX` for -cas")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}
