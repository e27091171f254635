package kv

import (
	"context"
	"encoding/base64"
	"net/url"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type putOptions struct {
	f           *cli.Factory
	conn        *cli.Conn
	change      *cli.Change
	cas         bool
	flags       uint64
	base64      bool
	modifyIndex uint64
	session     string
	acquire     bool
	release     bool
	ttl         time.Duration
}

func newPutCommand(f *cli.Factory) *cobra.Command {
	o := &putOptions{f: f}
	cmd := &cobra.Command{
		Use:        "put [options] KEY [DATA]",
		SuggestFor: []string{"set", "write"},
		Short:      "Write a key",
		Long: `Write a value to a key. DATA is a literal value, @FILE to read from a file, or -
to read from stdin. If DATA is omitted, the value is empty. Flags must come
before KEY: everything after KEY is treated as data, even if it starts with a
dash.`,
		Example: `ctl kv put config/limit 10
ctl kv put config/nginx @nginx.conf
tar c site | ctl kv put backup/site -
ctl kv put -ttl 12h notice "back at 8"
ctl kv put -cas -modify-index=123 config/limit 20
ctl kv put -cas -modify-index=0 config/once "only if it does not exist"`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runPut(cmd, args) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.cas, "cas", false, "use check-and-set: only write if the key's index matches --modify-index")
	flags.Uint64Var(&o.modifyIndex, "modify-index", 0, "expected `INDEX` of the key, for --cas; 0 means the key must not exist")
	flags.Uint64Var(&o.flags, "flags", 0, "application-defined `NUMBER` to store with the key")
	flags.BoolVar(&o.base64, "base64", false, "decode DATA from base64 before writing it")
	flags.StringVar(&o.session, "session", "", "session `ID` for --acquire and --release")
	flags.BoolVar(&o.acquire, "acquire", false, "write the key and acquire its lock for the session")
	flags.BoolVar(&o.release, "release", false, "write the key and release its lock, if the session holds it")
	flags.DurationVar(&o.ttl, "ttl", 0, "delete the key after this `DURATION`, such as 12h, unless it is rewritten")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 1)
	argv.StopFlagsAtFirstArg(cmd)
	return cmd
}

func (o *putOptions) runPut(cmd *cobra.Command, args []string) error {
	entry, err := o.buildKVPair(cmd, args)
	if err != nil {
		return err
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("write %s to key %s", cli.Pluralize(len(entry.Value), "byte", "bytes"), entry.Key); !ok {
		return err
	}
	kv, write := client.KV(), o.conn.WriteOptions(cmd.Context())
	switch {
	case o.ttl != 0:
		return o.putWithTTL(cmd.Context(), entry)
	case o.cas:
		return o.compareAndSet(kv, entry, write)
	case o.acquire:
		return o.runLockOperation(kv.Acquire, "acquire", "acquired on", entry, write)
	case o.release:
		return o.runLockOperation(kv.Release, "release", "released on", entry, write)
	}
	if _, err := kv.Put(entry, write); err != nil {
		return cli.Failf("Error! Failed writing data: %w", err)
	}
	return o.printSuccess("Success! Data written to: %s\n", entry.Key)
}

// buildKVPair validates flags and arguments and reads the data, before any request is sent.
func (o *putOptions) buildKVPair(cmd *cobra.Command, args []string) (*api.KVPair, error) {
	key, data := "", ""
	switch len(args) {
	case 0:
	case 1:
		key = trimLeadingSlash(args[0])
	case 2:
		key, data = trimLeadingSlash(args[0]), args[1]
	default:
		return nil, cli.Usagef(cmd, "Too many arguments (expected at most 2, got %d)", len(args))
	}
	switch {
	case key == "":
		return nil, cli.Failf("Error! Missing KEY argument")
	case (o.acquire || o.release) && o.session == "":
		return nil, cli.Failf("Error! Missing -session (required with -acquire and -release)")
	case o.ttl != 0 && (o.acquire || o.release):
		return nil, cli.Failf("Error! -ttl cannot be used with -acquire or -release; a lock expires with its session")
	}
	o.warnAboutIgnoredFlags(cmd)
	value, err := o.f.ReadData(data)
	if err != nil {
		return nil, cli.Failf("Error! Failed reading data: %w", err)
	}
	if o.base64 {
		decoded, err := base64.StdEncoding.DecodeString(string(value))
		if err != nil {
			return nil, cli.Failf("Error! Cannot base64 decode data: %w; nothing was written", err)
		}
		value = decoded
	}
	return &api.KVPair{Key: key, ModifyIndex: o.modifyIndex, Flags: o.flags, Value: value, Session: o.session}, nil
}

// warnAboutIgnoredFlags reports flag combinations that Consul accepts although a flag has no effect.
func (o *putOptions) warnAboutIgnoredFlags(cmd *cobra.Command) {
	if o.modifyIndex != 0 && !o.cas {
		cli.Warnf(cmd, "-modify-index has no effect without -cas")
	}
	switch {
	case o.session != "" && !o.acquire && !o.release:
		cli.Warnf(cmd, "-session has no effect without -acquire or -release")
	case o.cas && (o.acquire || o.release):
		cli.Warnf(cmd, "-acquire and -release have no effect with -cas")
	case o.acquire && o.release:
		cli.Warnf(cmd, "-release has no effect with -acquire")
	}
}

// putWithTTL writes a key with a TTL, for which the official client has no parameter.
func (o *putOptions) putWithTTL(ctx context.Context, entry *api.KVPair) error {
	query := url.Values{"ttl": {o.ttl.String()}, "flags": {strconv.FormatUint(entry.Flags, 10)}}
	if o.cas {
		query.Set("cas", strconv.FormatUint(entry.ModifyIndex, 10))
	}
	var written bool
	_, err := o.conn.API().Put(ctx, kvAPIPath(entry.Key), client.Options{Query: query}, entry.Value, &written)
	switch {
	case err != nil:
		return cli.Failf("Error! Failed writing data: %w", err)
	case !written:
		return cli.FailKindf(failure.Conflict, "Error! Did not write to %s: CAS failed", entry.Key)
	}
	return o.printSuccess("Success! Data written to: %s\n", entry.Key)
}

func (o *putOptions) compareAndSet(kv *api.KV, entry *api.KVPair, write *api.WriteOptions) error {
	ok, _, err := kv.CAS(entry, write)
	switch {
	case err != nil:
		return cli.Failf("Error! Did not write to %s: %w", entry.Key, err)
	case !ok && entry.ModifyIndex == 0:
		return cli.FailKindf(failure.Conflict, "Error! Did not write to %s: CAS performed with index=0 and key already exists.", entry.Key)
	case !ok:
		return cli.FailKindf(failure.Conflict, "Error! Did not write to %s: CAS failed", entry.Key)
	}
	return o.printSuccess("Success! Data written to: %s\n", entry.Key)
}

func (o *putOptions) runLockOperation(do func(*api.KVPair, *api.WriteOptions) (bool, *api.WriteMeta, error),
	verb, successText string, entry *api.KVPair, write *api.WriteOptions) error {
	ok, _, err := do(entry, write)
	if err != nil {
		return cli.Failf("Error! Failed writing data: %w", err)
	}
	if !ok {
		return cli.FailKindf(failure.Conflict, "Error! Did not %s lock", verb)
	}
	return o.printSuccess("Success! Lock "+successText+": %s\n", entry.Key)
}

func (o *putOptions) printSuccess(format, key string) error {
	return o.change.Printf(format, key)
}
