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
		Short: "Manage gossip encryption keys",
		Long: `Manage the gossip encryption keys on all cluster members. To rotate a key,
install the new key, make it the primary key with "ctl keyring use", then remove
the old key. A key can become primary only when all members have it, and can be
removed only when no member needs it.

Each subcommand is also available as a flag, such as -list. To keep KEY out of
the process list, pass it as @FILE, or as - for stdin.`,
		Example: `ctl keyring -list
ctl keygen | ctl keyring -install -
ctl keyring -remove pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef(cmd, "Unknown command %q for %q; expected install, use, list or remove.", args[0], cmd.CommandPath())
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
				return cli.Usagef(cmd, "specify a subcommand, or exactly one of -list, -list-primary, -install, -use or -remove")
			}
			return actions[0]()
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&list, "list", false, "list all installed keys")
	flags.BoolVar(&primary, "list-primary", false, "list only the primary keys")
	flags.StringVar(&install, "install", "", "install a new `KEY`")
	flags.StringVar(&use, "use", "", "make an installed `KEY` the primary key")
	flags.StringVar(&remove, "remove", "", "remove a `KEY` that is no longer in use")
	c.addSharedFlags(cmd, true)
	c.change = f.Change(cmd, c.conn)
	cmd.AddCommand(newRotationStepCommand(f, installStep), newRotationStepCommand(f, useStep), newListCommand(f), newRotationStepCommand(f, removeStep))
	return cmd
}

func (c *keyringOptions) addSharedFlags(cmd *cobra.Command, canList bool) {
	cmd.Flags().IntVar(&c.relayFactor, "relay-factor", 0, "also relay each response through `N` other members (0 to 5) to "+
		"tolerate packet loss")
	if canList {
		cmd.Flags().BoolVar(&c.localOnly, "local-only", false, "list only the keys in the LAN pool")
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
		name: "install", short: "Install a new gossip encryption key",
		long: `Install a key on every member. Members can decrypt with the new key immediately,
but keep encrypting with the current primary key until you run "ctl keyring
use".`,
		example: "ctl keygen | tee new.key | ctl keyring install -\nctl keyring install @new.key", progress: "==> Installing new gossip encryption key...", action: "install a gossip encryption key on all members",
		run: (*api.Operator).KeyringInstall,
	}
	useStep = rotationStep{
		name: "use", short: "Change the primary gossip encryption key",
		long: "Make an installed key the primary key, which members use to encrypt gossip. If\n" +
			"any members do not have the key, the command lists them and changes nothing.",
		example: "ctl keyring use pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=", progress: "==> Changing primary gossip encryption key...", action: "change the primary gossip encryption key on all members",
		run: (*api.Operator).KeyringUse,
	}
	removeStep = rotationStep{
		name: "remove", short: "Remove a key that is no longer in use",
		long: `Remove a key from every member. The key is not removed if it is still the
primary key on any member, or if an unreachable member might still need it. The
output lists the members that block the removal.`,
		example: "ctl keyring remove pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvMwy7Cu5s=", progress: "==> Removing gossip encryption key...", action: "remove a gossip encryption key from all members",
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
				return cli.Usagef(cmd, "expected exactly one key (got %d)", len(args))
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
		Short: "List the installed gossip encryption keys",
		Long: "List the keys in the LAN and WAN gossip pools, and how many members have each\n" +
			"key. Failed members are not counted because their keys are unknown.",
		Example: `ctl keyring list
ctl keyring list -primary
ctl keyring list -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runList(cmd, out, primary) },
	}
	cmd.Flags().BoolVar(&primary, "primary", false, "list only the primary keys")
	out = f.Output(cmd)
	c.addSharedFlags(cmd, true)
	return cmd
}

func (c *keyringOptions) validateRelayFactor(cmd *cobra.Command) error {
	if c.relayFactor < 0 || c.relayFactor > maxRelayFactor {
		return cli.Usagef(cmd, "invalid -relay-factor %d: must be between 0 and %d", c.relayFactor, maxRelayFactor)
	}
	return nil
}

func (c *keyringOptions) runRotationStep(cmd *cobra.Command, s rotationStep, key string) error {
	if err := c.validateRelayFactor(cmd); err != nil {
		return err
	}
	if c.localOnly {
		return cli.Usagef(cmd, "-local-only can be used only when listing keys; changes must reach all members")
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
		heading := "==> Gathering installed encryption keys..."
		if primaryOnly {
			heading = "==> Gathering installed primary encryption keys..."
		}
		if _, err := fmt.Fprintln(c.f.Streams.Out, heading); err != nil {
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
