package kv

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type deleteOptions struct {
	conn        *cli.Conn
	change      *cli.Change
	progress    *cli.Progress
	cas         bool
	modifyIndex uint64
	recurse     bool
}

func newDeleteCommand(f *cli.Factory) *cobra.Command {
	o := &deleteOptions{}
	cmd := &cobra.Command{
		Use:        "delete [options] KEY or PREFIX",
		SuggestFor: []string{"rm", "remove"},
		Short:      "Delete a key or all keys under a prefix",
		Long: `Delete a key. With --recurse, delete every key that starts with the prefix.
Deleting a key that does not exist is not an error.`,
		Example: `ctl kv delete config/limit
ctl kv delete -recurse config/
ctl kv delete -cas -modify-index=123 config/limit`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runDelete(cmd, args) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.cas, "cas", false, "use check-and-set: only delete if the key's index matches --modify-index")
	flags.Uint64Var(&o.modifyIndex, "modify-index", 0, "expected `INDEX` of the key, for --cas")
	flags.BoolVar(&o.recurse, "recurse", false, "delete all keys that start with the prefix")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.progress = f.Progress(cmd)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 1)
	return cmd
}

func (o *deleteOptions) runDelete(cmd *cobra.Command, args []string) error {
	key, err := optionalKeyArg(cmd, args)
	if err != nil {
		return err
	}
	switch {
	case key == "" && (!o.recurse || len(args) == 0):
		return cli.Failf("Error! Missing KEY argument")
	case o.cas && o.recurse:
		return cli.Failf("Error! -cas and -recurse cannot be used together")
	case o.cas && o.modifyIndex == 0:
		return cli.Failf("Error! -cas requires a -modify-index greater than 0")
	case o.modifyIndex != 0 && !o.cas:
		return cli.Failf("Error! -modify-index requires -cas")
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	action := "delete key " + key
	if o.recurse {
		action = fmt.Sprintf("delete all keys with prefix %q", key)
	}
	if ok, err := o.change.Begin("%s", action); !ok {
		return err
	}
	kv, write := client.KV(), o.conn.WriteOptions(cmd.Context())
	success := "Success! Deleted key: %s\n"
	switch {
	case o.recurse:
		// The deletion is one request, so only the elapsed time can be shown.
		bar := o.progress.Start(cli.Work{What: "Deleting"})
		_, err := kv.DeleteTree(key, write)
		bar.Stop()
		if err != nil {
			return cli.Failf("Error! Did not delete prefix %s: %w", key, err)
		}
		success = "Success! Deleted keys with prefix: %s\n"
	case o.cas:
		ok, _, err := kv.DeleteCAS(&api.KVPair{Key: key, ModifyIndex: o.modifyIndex}, write)
		if err != nil {
			return cli.Failf("Error! Did not delete key %s: %w", key, err)
		}
		if !ok {
			return cli.FailKindf(failure.Conflict, "Error! Did not delete key %s: CAS failed", key)
		}
	default:
		if _, err := kv.Delete(key, write); err != nil {
			return cli.Failf("Error! Did not delete key %s: %w", key, err)
		}
	}
	return o.change.Printf(success, key)
}
