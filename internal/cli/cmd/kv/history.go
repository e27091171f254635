package kv

import (
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/linediff"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// keyVersion is a version of a key in a response with ?history or ?at.
type keyVersion struct {
	ModifyIndex uint64
	Time        string `json:",omitempty"`
	Flags       uint64
	Value       []byte
	Deleted     bool `json:",omitempty"`
}

// fetchKeyVersions reads the versions of a key that query selects. The official client has no parameters for that.
func fetchKeyVersions(conn *cli.Conn, q *consulapi.QueryOptions, key string, query url.Values) ([]keyVersion, *consulapi.QueryMeta, error) {
	var versions []keyVersion
	resp, err := conn.API().Get(q.Context(), kvAPIPath(key), agentconn.ReadOptions(q, query), &versions)
	if err != nil {
		if conn.DescribeFailure(err).Kind == failure.NotFound && query.Has("history") {
			return nil, nil, cli.FailKindf(failure.NotFound, "Error! No history found for %s: the key never existed, its "+
				"history was purged, or kv_history_max is 0", key)
		}
		return nil, nil, cli.Failf("Error! Failed reading versions of %s: %w", key, err)
	}
	return versions, &consulapi.QueryMeta{LastIndex: resp.Index}, nil
}

func newHistoryCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
		diff  bool
	)
	cmd := &cobra.Command{
		Use:   "history [options] KEY",
		Short: "List recent versions of a key",
		Long: `List recent versions of a key, newest first, even if the key has been deleted.
The servers retain up to 10 previous versions (kv_history_max).`,
		Example: `ctl kv history config/limit
ctl kv history -diff config/nginx
ctl kv get -at 4711 config/limit
ctl kv rollback config/limit 4711`,
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := optionalKeyArg(cmd, args)
			if err != nil {
				return err
			}
			if key == "" {
				return cli.Failf("Error! Missing KEY argument")
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			if diff {
				versions, _, err := fetchKeyVersions(conn, conn.QueryOptions(cmd.Context()), key, url.Values{"history": {""}})
				if err != nil {
					return err
				}
				return writeVersionDiffs(f.Streams.Out, versions)
			}
			index := func(v keyVersion) string { return strconv.FormatUint(v.ModifyIndex, 10) }
			_, err = cli.Read(cmd.Context(), watch, keyVersionView, index, func(q *consulapi.QueryOptions) ([]keyVersion, *consulapi.QueryMeta, error) {
				return fetchKeyVersions(conn, q, key, url.Values{"history": {""}})
			})
			return err
		},
	}
	cmd.Flags().BoolVar(&diff, "diff", false, "show the changes made in each version")
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.KeyNames, 1)
	return cmd
}

var keyVersionView = cli.View[keyVersion]{
	Columns: []cli.Column[keyVersion]{
		{Name: "Index", Value: func(v keyVersion) string { return strconv.FormatUint(v.ModifyIndex, 10) }},
		{Name: "Time", Value: func(v keyVersion) string { return v.Time }},
		{Name: "Bytes", Value: func(v keyVersion) string {
			if v.Deleted {
				return "-"
			}
			return strconv.Itoa(len(v.Value))
		}},
		{Name: "Value", Fit: true, Value: func(v keyVersion) string {
			if v.Deleted {
				return "(deleted)"
			}
			first, rest, more := strings.Cut(string(v.Value), "\n")
			if more && rest != "" {
				first += " …"
			}
			return first
		}},
	},
}

// writeVersionDiffs writes the differences between versions, newest first.
func writeVersionDiffs(w io.Writer, versions []keyVersion) error {
	for i, v := range versions {
		event := "written"
		if v.Deleted {
			event = "deleted"
		}
		if _, err := fmt.Fprintf(w, "%d %s %s\n", v.ModifyIndex, v.Time, event); err != nil {
			return err
		}
		before := ""
		if i+1 < len(versions) {
			before = string(versions[i+1].Value)
		}
		if err := linediff.Write(w, "  ", before, string(v.Value)); err != nil {
			return err
		}
	}
	return nil
}

func newRollbackCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var change *cli.Change
	cmd := &cobra.Command{
		Use:   "rollback [options] KEY [INDEX]",
		Short: "Restore a previous version of a key",
		Long: `Restore the previous version of a key, or the version at an INDEX listed by
"ctl kv history". The write fails if the key is modified concurrently. A deleted
key is re-created.`,
		Example: `ctl kv rollback config/limit
ctl kv rollback config/limit 4711`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return cli.Usagef(cmd, "Expected a key and an optional index (got %d arguments)", len(args))
			}
			key := trimLeadingSlash(args[0])
			client, err := conn.Client()
			if err != nil {
				return err
			}
			versions, _, err := fetchKeyVersions(conn, conn.QueryOptions(cmd.Context()), key, url.Values{"history": {""}})
			if err != nil {
				return err
			}
			target, err := selectRollbackVersion(versions, args[1:])
			if err != nil {
				return err
			}
			if ok, err := change.Begin("restore the version at index %d of key %s", target.ModifyIndex, key); !ok || err != nil {
				return err
			}
			pair := &consulapi.KVPair{Key: key, Value: target.Value, Flags: target.Flags}
			if !versions[0].Deleted {
				pair.ModifyIndex = versions[0].ModifyIndex
			}
			done, _, err := client.KV().CAS(pair, conn.WriteOptions(cmd.Context()))
			switch {
			case err != nil:
				return cli.Failf("Error! Failed writing data: %w", err)
			case !done:
				return cli.FailKindf(failure.Conflict, "Error! %s was modified concurrently; nothing was written", key)
			}
			return change.Record(key, "Success! Rolled back %s to index %d", key, target.ModifyIndex)
		},
	}
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.KeyNames, 1)
	return cmd
}

func newPurgeCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var change *cli.Change
	cmd := &cobra.Command{
		Use:   "purge [options] KEY",
		Short: "Delete a key's version history",
		Long: `Delete the previous versions of a key, for example after writing a secret to it
by mistake. The current value is not purged. If it contains the secret,
overwrite or delete the key first. Existing snapshots still contain the old
versions.`,
		Example: `ctl kv delete config/password
ctl kv purge config/password`,
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := optionalKeyArg(cmd, args)
			if err != nil {
				return err
			}
			if key == "" {
				return cli.Failf("Error! Missing KEY argument")
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			if ok, err := change.Begin("delete the previous versions of key %s", key); !ok {
				return err
			}
			n, err := conn.API().PurgeKeyHistory(cmd.Context(), key)
			if err != nil {
				return cli.Failf("Error! Did not delete the previous versions of %s: %w", key, err)
			}
			return change.Record(key, "Success! Previous versions of %s deleted: %d", key, n)
		},
	}
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.KeyNames, 1)
	return cmd
}

// selectRollbackVersion returns the version at the index in indexArgs or, if there is none, the previous version.
func selectRollbackVersion(versions []keyVersion, indexArgs []string) (*keyVersion, error) {
	if len(indexArgs) == 0 {
		for i := range versions {
			if i > 0 && !versions[i].Deleted {
				return &versions[i], nil
			}
		}
		return nil, cli.FailKindf(failure.NotFound, "Error! No previous version found")
	}
	index, err := strconv.ParseUint(indexArgs[0], 10, 64)
	if err != nil {
		return nil, cli.Failf("Error! Invalid index %q; run `ctl kv history` to list the available versions", indexArgs[0])
	}
	for i := range versions {
		if versions[i].ModifyIndex > index {
			continue
		}
		if versions[i].Deleted {
			return nil, cli.FailKindf(failure.NotFound, "Error! The key did not exist at index %d", index)
		}
		return &versions[i], nil
	}
	return nil, cli.FailKindf(failure.NotFound, "Error! No version found at index %d; run `ctl kv history` to list the available versions", index)
}
