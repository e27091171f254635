package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type editOptions struct {
	f         *cli.Factory
	conn      *cli.Conn
	change    *cli.Change
	draftPath string
}

func newEditCommand(f *cli.Factory) *cobra.Command {
	o := &editOptions{f: f}
	cmd := &cobra.Command{
		Use:   "edit [options] KEY",
		Short: "Edit a value in your editor",
		Long: `Open a key's value in $VISUAL, $EDITOR or vi, and save the result. A missing key
is created, and an existing key keeps its flags. If the original value had no
trailing newline and the editor adds one, the newline is removed.

If another client changes the key while you edit, nothing is written and the
exit code is 14. Whenever a write fails, the command shows the stored value and
your version, and saves your version in a private file. To resume editing, pass
that file to -draft.`,
		Example: `ctl kv edit config/limit
EDITOR="code --wait" ctl kv edit config/nginx
ctl kv edit -draft /tmp/ctl-edit-1/limit config/limit`,
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := optionalKeyArg(cmd, args)
			if err != nil {
				return err
			}
			if key == "" {
				return cli.Usagef(cmd, "missing KEY argument")
			}
			return o.runEdit(cmd.Context(), key)
		},
	}
	cmd.Flags().StringVar(&o.draftPath, "draft", "", "start with the text in `FILE` instead of the stored value")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 1)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (o *editOptions) runEdit(ctx context.Context, key string) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("edit key %s", key); !ok {
		return err
	}
	editor := o.editorCommandLine()
	if s := o.f.Streams; !s.InTerminal && !s.ErrTerminal && editorNeedsTerminal(editor) {
		return cli.Failf("The editor %q needs a terminal, but none is attached. In scripts, use `ctl kv put` or set EDITOR to "+
			"a non-interactive command. Nothing was changed.", editor)
	}
	pair, err := o.readOrEmptyPair(ctx, client.KV(), key)
	if err != nil {
		return err
	}
	if !utf8.Valid(pair.Value) {
		return cli.Failf("The value of %s is not text. Use `ctl kv get` and `ctl kv put` with a file. Nothing was changed.", key)
	}
	initial := pair.Value
	if o.draftPath != "" {
		if initial, err = os.ReadFile(o.draftPath); err != nil {
			return cli.Failf("Error reading the draft: %w", err)
		}
	}
	path, err := createDraftFile(key, initial)
	if err != nil {
		return cli.Failf("Error creating a file for the editor: %w", err)
	}
	value, err := o.editFileAndRead(ctx, editor, path)
	if err != nil {
		return cli.Failf("%w. Nothing was changed; your draft is saved in %s", err, path)
	}
	if !bytes.HasSuffix(pair.Value, []byte("\n")) {
		value = bytes.TrimSuffix(value, []byte("\n"))
	}
	if bytes.Equal(value, pair.Value) && (pair.ModifyIndex > 0 || len(value) == 0) {
		removeDraftDir(path)
		return o.change.Printf("No changes to %s", key)
	}
	return o.saveWithCAS(ctx, client.KV(), pair, value, path)
}

// readOrEmptyPair reads the key from the leader. A key that does not exist has index 0 and no value.
func (o *editOptions) readOrEmptyPair(ctx context.Context, kv *api.KV, key string) (*api.KVPair, error) {
	q := o.conn.QueryOptions(ctx)
	q.AllowStale = false
	pair, _, err := kv.Get(key, q)
	if err != nil {
		return nil, cli.Failf("Error reading key %s: %w", key, err)
	}
	if pair == nil {
		pair = &api.KVPair{Key: key}
	}
	return pair, nil
}

// createDraftFile writes text to a private file in a new directory, where editors can create their own files. The file
// is named after the key's last segment, so that editors recognize the file type.
func createDraftFile(key string, text []byte) (string, error) {
	dir, err := os.MkdirTemp("", "ctl-edit-")
	if err != nil {
		return "", err
	}
	name := strings.Map(func(r rune) rune {
		if r < ' ' || strings.ContainsRune(`/\:*?"<>|`, r) {
			return '_'
		}
		return r
	}, key[strings.LastIndex(strings.TrimSuffix(key, separator), separator)+1:])
	if len(name) > 100 {
		name = name[len(name)-100:]
	}
	// Names that consist only of dots, or look like an option, are not usable as file names.
	if strings.Trim(name, ".") == "" || name[0] == '-' {
		name = "_" + name
	}
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		_ = os.RemoveAll(dir) // the first error is more useful
		return "", err
	}
	return path, nil
}

// removeDraftDir removes the directory that createDraftFile made. Errors are ignored: the OS cleans its temporary
// directory.
func removeDraftDir(path string) { _ = os.RemoveAll(filepath.Dir(path)) }

// editorCommandLine returns $VISUAL, $EDITOR or the platform's default editor.
func (o *editOptions) editorCommandLine() string {
	editor := "vi"
	if runtime.GOOS == "windows" {
		editor = "notepad"
	}
	for _, name := range []string{"EDITOR", "VISUAL"} {
		if text, ok := o.f.LookupEnv(name); ok && strings.TrimSpace(text) != "" {
			editor = text
		}
	}
	return editor
}

// editorNeedsTerminal reports whether an editor is known to need a terminal. Without one it would hang waiting for
// input.
func editorNeedsTerminal(editor string) bool {
	binary := filepath.Base(strings.Fields(editor)[0])
	return slices.Contains([]string{"vi", "vim", "nvim", "nano", "pico", "micro", "joe", "hx", "mcedit"}, binary)
}

// editFileAndRead runs the editor on path and returns the edited content.
func (o *editOptions) editFileAndRead(ctx context.Context, editor, path string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "sh", "-c", editor+` "$@"`, "sh", path)
	if runtime.GOOS == "windows" {
		cmd = exec.CommandContext(ctx, "cmd", "/C", editor, path)
	}
	// The editor needs the terminal, even if this command's output is piped.
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if !o.f.Streams.OutTerminal {
		cmd.Stdout = os.Stderr
	}
	// Ctrl-C is meant for the editor: this process must keep running to preserve the draft.
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("editor %q: %w", editor, err)
	}
	return os.ReadFile(path)
}

// saveWithCAS writes value if the key has not been changed since it was read. Otherwise it keeps the
// draft.
func (o *editOptions) saveWithCAS(ctx context.Context, kv *api.KV, original *api.KVPair, value []byte, draftPath string) error {
	ok, _, err := kv.CAS(&api.KVPair{Key: original.Key, Flags: original.Flags, Value: value, ModifyIndex: original.ModifyIndex}, o.conn.WriteOptions(ctx))
	switch {
	case err != nil:
		return cli.Failf("Error writing key %s: %w. Your draft is saved in %s", original.Key, err, draftPath)
	case ok:
		removeDraftDir(draftPath)
		return o.change.Printf("Success! Data written to: %s", original.Key)
	}
	current, err := o.readOrEmptyPair(ctx, kv, original.Key)
	if err != nil {
		return errors.Join(o.conflictError(original.Key, draftPath), err)
	}
	stored := current.Value
	if current.ModifyIndex == 0 {
		stored = []byte("(the key no longer exists)")
	} else if !utf8.Valid(stored) {
		stored = fmt.Appendf(nil, "(%s of binary data)", cli.Pluralize(len(stored), "byte", "bytes"))
	}
	fmt.Fprintf(o.f.Streams.Err, "Current value (index %d; you started editing at index %d):\n%s\nYour draft:\n%s\n",
		current.ModifyIndex, original.ModifyIndex, prefixLinesWithBar(stored), prefixLinesWithBar(value))
	return o.conflictError(original.Key, draftPath)
}

func (o *editOptions) conflictError(key, draftPath string) error {
	return cli.FailKindf(failure.Conflict, "Key %s was modified while you were editing it. Nothing was written; your draft is "+
		"saved in %s. To resume, run `ctl kv edit -draft %s %s`",
		key, draftPath, draftPath, key)
}

// prefixLinesWithBar returns text with a bar before every line.
func prefixLinesWithBar(text []byte) string {
	return "  | " + strings.ReplaceAll(strings.TrimSuffix(string(text), "\n"), "\n", "\n  | ")
}
