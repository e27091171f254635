// Package keyring implements the commands that manage gossip encryption keys: keyring install, use, list and remove,
// and the same operations as flags.
//
// Output and exit codes match Consul's CLI, which has only the flags.
package keyring

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// keyringOptions holds the connection and the flags that the subcommands share.
type keyringOptions struct {
	f           *cli.Factory
	conn        *cli.Conn
	change      *cli.Change // nil for list
	relayFactor int
	localOnly   bool
}

// maxRelayFactor is the highest relay factor that members accept.
const maxRelayFactor = 5

// NewCommand returns `ctl keyring` with its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	c := &keyringOptions{f: f}
	var (
		list, primary        bool
		install, use, remove string
	)
	cmd := &cobra.Command{
		Use:   "keyring [options] [COMMAND]",
		Short: "Manage the keys that encrypt gossip",
		Long: `Manage the keys that encrypt gossip, on all members of the cluster. A key is
rotated in three steps: install a new one, use it, remove the old one. A key is used
only if all members have it, and removed only if no member needs it any more. The
options do the same as the commands of the same name. KEY may be @FILE, or - for
standard input, which keeps the key out of the process list.`,
		Example: `ctl keyring -list
ctl keygen | ctl keyring -install -
ctl keyring -remove pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef(cmd, "Unknown command %q for %q: install, use, list or remove.", args[0], cmd.CommandPath())
			}
			var actions []func() error
			for _, a := range []struct {
				given bool
				do    func() error
			}{
				{list, func() error { return c.runList(cmd, c.change.List(), false) }},
				{primary, func() error { return c.runList(cmd, c.change.List(), true) }},
				{install != "", func() error { return c.runRotationStep(cmd, installStep, install) }},
				{use != "", func() error { return c.runRotationStep(cmd, useStep, use) }},
				{remove != "", func() error { return c.runRotationStep(cmd, removeStep, remove) }},
			} {
				if a.given {
					actions = append(actions, a.do)
				}
			}
			if len(actions) != 1 {
				return cli.Usagef(cmd, "Give exactly one of -list, -list-primary, -install, -use and -remove, or one of the commands.")
			}
			return actions[0]()
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&list, "list", false, "list all keys in use")
	flags.BoolVar(&primary, "list-primary", false, "list only the keys that members encrypt with")
	flags.StringVar(&install, "install", "", "install a new `KEY`")
	flags.StringVar(&use, "use", "", "encrypt with an installed `KEY`")
	flags.StringVar(&remove, "remove", "", "remove a `KEY` that is no longer in use")
	c.addSharedFlags(cmd, true)
	c.change = f.Change(cmd, c.conn)
	cmd.AddCommand(newRotationStepCommand(f, installStep), newRotationStepCommand(f, useStep), newListCommand(f), newRotationStepCommand(f, removeStep))
	return cmd
}

func (c *keyringOptions) addSharedFlags(cmd *cobra.Command, canList bool) {
	cmd.Flags().IntVar(&c.relayFactor, "relay-factor", 0, "have members also relay their answers through `N` others, 0 to 5, in case packets are lost")
	if canList {
		cmd.Flags().BoolVar(&c.localOnly, "local-only", false, "list the keys of the LAN pool only")
	}
	c.conn = c.f.Connect(cmd)
}

// rotationStep is one of the three steps of a key rotation.
type rotationStep struct {
	name, short, long, example string
	progress, action           string
	run                        func(o *api.Operator, key string, w *api.WriteOptions) error
}

var (
	installStep = rotationStep{
		name: "install", short: "Install a new key without using it yet",
		long:    "Install a key on every member, for decryption. Members keep encrypting with the\ncurrent key until \"ctl keyring use\" selects the new one.",
		example: "ctl keygen | tee new.key | ctl keyring install -\nctl keyring install @new.key", progress: "==> Installing new gossip encryption key...", action: "install a gossip key on all members",
		run: (*api.Operator).KeyringInstall,
	}
	useStep = rotationStep{
		name: "use", short: "Make an installed key the one that members encrypt with",
		long:    "Make every member encrypt with an installed key. If a member lacks the key, nothing\nis changed and these members are listed.",
		example: "ctl keyring use pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=", progress: "==> Changing primary gossip encryption key...", action: "make all members encrypt with another gossip key",
		run: (*api.Operator).KeyringUse,
	}
	removeStep = rotationStep{
		name: "remove", short: "Remove a key that is no longer in use",
		long: `Remove a key from every member. If a member still encrypts with it, or does not
answer and may need it when it returns, nothing is changed and these members are
listed.`,
		example: "ctl keyring remove pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=", progress: "==> Removing gossip encryption key...", action: "remove a gossip key from all members",
		run: (*api.Operator).KeyringRemove,
	}
)

func newRotationStepCommand(f *cli.Factory, s rotationStep) *cobra.Command {
	c := &keyringOptions{f: f}
	cmd := &cobra.Command{
		Use:     s.name + " [options] KEY",
		Short:   s.short,
		Long:    s.long,
		Example: s.example,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "One key must be specified (got %d).", len(args))
			}
			return c.runRotationStep(cmd, s, args[0])
		},
	}
	c.addSharedFlags(cmd, false)
	c.change = f.Change(cmd, c.conn)
	return cmd
}

func newListCommand(f *cli.Factory) *cobra.Command {
	c := &keyringOptions{f: f}
	var (
		primary bool
		out     *cli.Output
	)
	cmd := &cobra.Command{
		Use:   "list [options]",
		Short: "List the keys, and how many members have them",
		Long:  "List the keys of both gossip pools, and how many of their members have each. Failed\nmembers are not counted; their keys are not known.",
		Example: `ctl keyring list
ctl keyring list -primary
ctl keyring list -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runList(cmd, out, primary) },
	}
	cmd.Flags().BoolVar(&primary, "primary", false, "only the keys that members encrypt with")
	out = f.Output(cmd)
	c.addSharedFlags(cmd, true)
	return cmd
}

func (c *keyringOptions) validateRelayFactor(cmd *cobra.Command) error {
	if c.relayFactor < 0 || c.relayFactor > maxRelayFactor {
		return cli.Usagef(cmd, "-relay-factor %d is not from 0 to %d.", c.relayFactor, maxRelayFactor)
	}
	return nil
}

func (c *keyringOptions) runRotationStep(cmd *cobra.Command, s rotationStep, key string) error {
	if err := c.validateRelayFactor(cmd); err != nil {
		return err
	}
	if c.localOnly {
		return cli.Usagef(cmd, "-local-only is for listing keys: a change must reach all members.")
	}
	data, err := c.f.ReadData(key)
	if err != nil {
		return cli.Failf("error: %w", err)
	}
	client, err := c.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := c.change.Begin("%s", s.action); !ok {
		return err
	}
	if err := c.change.Printf("%s", s.progress); err != nil {
		return err
	}
	w := c.conn.WriteOptions(cmd.Context())
	w.RelayFactor = uint8(c.relayFactor)
	if err := s.run(client.Operator(), strings.TrimSpace(string(data)), w); err != nil {
		return cli.Failf("error: %w", err)
	}
	return nil
}

func (c *keyringOptions) runList(cmd *cobra.Command, out *cli.Output, primaryOnly bool) error {
	if err := c.validateRelayFactor(cmd); err != nil {
		return err
	}
	client, err := c.conn.Client()
	if err != nil {
		return err
	}
	if out.IsPretty() {
		if _, err := fmt.Fprintln(c.f.Streams.Out, "==> Gathering installed encryption keys..."); err != nil {
			return err
		}
	}
	pools, err := c.fetchKeyrings(cmd.Context(), client)
	if err != nil {
		return cli.Failf("error: %w", err)
	}
	return cli.ShowDocument(out, keyView, pools, gossipKeyRows(pools, primaryOnly), func(w io.Writer) error { return writeKeysByPool(w, pools, primaryOnly) })
}

func (c *keyringOptions) fetchKeyrings(ctx context.Context, client *api.Client) ([]*api.KeyringResponse, error) {
	q := c.conn.QueryOptions(ctx)
	q.RelayFactor, q.LocalOnly = uint8(c.relayFactor), c.localOnly
	pools, err := client.Operator().KeyringList(q)
	return append([]*api.KeyringResponse{}, pools...), err
}

// keyRow is one key of a gossip pool.
type keyRow struct {
	pool, key      string
	count, primary int
	total          int
}

var keyView = cli.View[keyRow]{
	Columns: []cli.Column[keyRow]{
		{Name: "Pool", Value: func(r keyRow) string { return r.pool }},
		{Name: "Key", Value: func(r keyRow) string { return r.key }},
		{Name: "Members", Value: func(r keyRow) string { return strconv.Itoa(r.count) + "/" + strconv.Itoa(r.total) }},
		{Name: "Encrypting", Value: func(r keyRow) string { return strconv.Itoa(r.primary) + "/" + strconv.Itoa(r.total) }},
	},
	Name: func(r keyRow) string { return r.key },
}

func gossipKeyRows(pools []*api.KeyringResponse, primaryOnly bool) []keyRow {
	var rows []keyRow
	for _, p := range pools {
		for _, key := range sortedGossipKeys(p, primaryOnly) {
			rows = append(rows, keyRow{poolName(p), key, p.Keys[key], p.PrimaryKeys[key], p.NumNodes})
		}
	}
	return rows
}

func sortedGossipKeys(p *api.KeyringResponse, primaryOnly bool) []string {
	if primaryOnly {
		return slices.Sorted(maps.Keys(p.PrimaryKeys))
	}
	return slices.Sorted(maps.Keys(p.Keys))
}

// poolName returns a gossip pool's display name.
func poolName(p *api.KeyringResponse) string {
	switch {
	case p.WAN:
		return "WAN"
	case p.Segment != "":
		return p.Datacenter + " (LAN) [" + p.Segment + "]"
	default:
		return p.Datacenter + " (LAN)"
	}
}

func writeKeysByPool(w io.Writer, pools []*api.KeyringResponse, primaryOnly bool) error {
	var b strings.Builder
	for _, p := range pools {
		fmt.Fprintf(&b, "\n%s:\n", poolName(p))
		for _, name := range slices.Sorted(maps.Keys(p.Messages)) {
			fmt.Fprintf(&b, "  ===> %s: %s\n", name, p.Messages[name])
		}
		counts := p.Keys
		if primaryOnly {
			counts = p.PrimaryKeys
		}
		for _, key := range sortedGossipKeys(p, primaryOnly) {
			fmt.Fprintf(&b, "  %s [%d/%d]\n", key, counts[key], p.NumNodes)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}
