// Package snapshot implements the commands that save a datacenter's state to a file and restore it.
//
// Flags, output and exit codes match Consul's CLI.
package snapshot

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl snapshot`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("snapshot", "Back up and restore cluster state",
		`ctl snapshot save backup.snap
ctl snapshot inspect backup.snap
ctl snapshot restore backup.snap`, newSaveCommand(f), newRestoreCommand(f), newInspectCommand(f),
		newDecodeCommand(f), newAgentStubCommand())
}

// progressReader adds the bytes read to a progress bar.
type progressReader struct {
	io.Reader
	bar *cli.Bar
}

func (c progressReader) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.bar.Add(0, int64(n))
	return n, err
}

// uploadProgressReader shows how much of an archive was sent, and then how long the servers take to restore it. The
// HTTP client may still be reading when endProgress is called.
type uploadProgressReader struct {
	io.Reader
	progress *cli.Progress

	mu       sync.Mutex
	bar      *cli.Bar
	uploaded bool // only the elapsed time is shown, or nothing after endProgress
}

// Read implements io.Reader.
func (s *uploadProgressReader) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bar.Add(0, int64(n))
	if errors.Is(err, io.EOF) && !s.uploaded {
		s.uploaded = true
		s.bar.Stop()
		s.bar = s.progress.Start(cli.Work{What: "Restoring"})
	}
	return n, err
}

func (s *uploadProgressReader) endProgress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uploaded = true
	s.bar.Stop()
}

// verifyArchive reads a whole archive and returns its metadata.
func verifyArchive(r io.Reader) (*snapshot.Meta, error) {
	return snapshot.Read(r, func(state io.Reader) error { _, err := io.Copy(io.Discard, state); return err })
}

func newSaveCommand(f *cli.Factory) *cobra.Command {
	var (
		conn           *cli.Conn
		progress       *cli.Progress
		appendFilename string
	)
	cmd := &cobra.Command{
		Use:   "save [options] FILE",
		Short: "Save a snapshot of the cluster state to a file",
		Long: `Save a snapshot of the cluster state to a file. The snapshot includes the KV
store, sessions, the catalog, prepared queries, and the CA with its private key.
The file is created only after the snapshot has been fully downloaded and
verified. With -stale, any server can respond, even if the cluster has no
leader.

FILE can be a pipe, a device, or - for stdout. With these outputs, the snapshot
is written before it is verified, so check the exit code before you use it.
Symbolic links are followed.`,
		Example: `ctl snapshot save backup.snap
ctl snapshot save -append-filename version,dc backup.snap
ctl snapshot save - | ssh vault01 'cat > backup.snap'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "This command takes one argument: the file to save to (got %d)", len(args))
			}
			name, nameParts := args[0], parseFilenameFields(cmd, appendFilename)
			if name == standardStream && len(nameParts) > 0 {
				return cli.Usagef(cmd, "-append-filename requires a file name, not -")
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if len(nameParts) > 0 {
				var self agentSelf
				if _, err := conn.QueryJSON("/v1/agent/self", conn.QueryOptions(cmd.Context()), &self); err != nil {
					return cli.Failf("Error querying the agent: %w", err)
				}
				if name, err = appendFilenameParts(name, nameParts, &self); err != nil {
					return err
				}
			}
			messages := f.Streams.Out
			if isStandardOutput(f.Streams, name) {
				messages = f.Streams.Err
			}
			var meta *snapshot.Meta
			// The output is opened first, so that a pipe's reader sees EOF if the request fails.
			err = withOutputWriter(f.Streams, name, func(out io.Writer) error {
				bar := progress.Start(cli.Work{What: "Saving"})
				defer bar.Stop()
				state, _, err := client.Snapshot().Save(conn.QueryOptions(cmd.Context()))
				if err != nil {
					return cli.Failf("Error saving snapshot: %w", err)
				}
				defer state.Close()
				meta, err = copyAndVerifyArchive(out, progressReader{state, bar})
				return err
			})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(messages, "Saved and verified snapshot to index %d\n", meta.Index)
			return err
		},
	}
	cmd.Flags().StringVar(&appendFilename, "append-filename", "", "comma-separated `FIELDS` to append to the file name: "+
		"version, dc, node or status")
	progress = f.Progress(cmd)
	conn = f.ConnectServer(cmd)
	return cmd
}

// filenameFields are the values of -append-filename, in the order in which they are appended.
var filenameFields = []string{"version", "dc", "node", "status"}

// agentSelf is the part of /v1/agent/self that -append-filename uses.
type agentSelf struct {
	Config struct {
		Version, Datacenter, NodeName string
		Server                        bool
	}
	Stats struct{ Consul struct{ Leader string } }
}

// filenameValue returns the value of one of the filenameFields. A client agent has no status.
func (a *agentSelf) filenameValue(field string) string {
	switch {
	case field == "version":
		return a.Config.Version
	case field == "dc":
		return a.Config.Datacenter
	case field == "node":
		return a.Config.NodeName
	case !a.Config.Server:
		return ""
	case a.Stats.Consul.Leader == "true":
		return "leader"
	}
	return "follower"
}

// appendFilenameParts inserts the agent's values for fields into a file name, before its extension.
func appendFilenameParts(name string, fields []string, self *agentSelf) (string, error) {
	extension := filepath.Ext(name)
	name = strings.TrimSuffix(name, extension)
	for _, field := range filenameFields {
		value := self.filenameValue(field)
		if value == "" || !slices.Contains(fields, field) {
			continue
		}
		if strings.ContainsAny(value, `/\`) {
			return "", cli.Failf("-append-filename: the agent's value %q for %s cannot be used in a file name", value, field)
		}
		name += "-" + value
	}
	return name + extension, nil
}

// parseFilenameFields splits the value of -append-filename, and warns about unknown fields.
func parseFilenameFields(cmd *cobra.Command, text string) []string {
	fields := strings.Fields(strings.ReplaceAll(text, ",", " "))
	for _, field := range fields {
		if !slices.Contains(filenameFields, field) {
			cli.Warnf(cmd, "ignoring unknown -append-filename field %q; expected version, dc, node or status", field)
		}
	}
	return fields
}

// errorRecordingWriter records the first write error, such as a full disk.
type errorRecordingWriter struct {
	io.Writer
	err error
}

// Write implements io.Writer.
func (s *errorRecordingWriter) Write(b []byte) (n int, err error) {
	n, err = s.Writer.Write(b)
	if s.err == nil {
		s.err = err
	}
	return n, err
}

// copyAndVerifyArchive copies an archive from r to w, and fails if it is truncated or corrupt.
func copyAndVerifyArchive(w io.Writer, r io.Reader) (*snapshot.Meta, error) {
	out := &errorRecordingWriter{Writer: w}
	meta, err := verifyArchive(io.TeeReader(r, out))
	switch {
	case out.err != nil:
		return nil, cli.Failf("Error writing the file: %w", out.err)
	case err != nil:
		return nil, cli.Failf("Error verifying the snapshot: %w", err)
	}
	return meta, nil
}

func newRestoreCommand(f *cli.Factory) *cobra.Command {
	var (
		conn     *cli.Conn
		change   *cli.Change
		progress *cli.Progress
	)
	cmd := &cobra.Command{
		Use:   "restore [options] FILE",
		Short: "Restore the cluster state from a snapshot",
		Long: `Restore the state of all servers from a snapshot created by "ctl snapshot
save". The snapshot is verified before anything changes. All data written since
the snapshot was taken is lost, but agents register their services and health
checks again. The set of servers in the cluster does not change.

If FILE is a pipe, or - for stdin, the snapshot is first copied to a temporary
file.`,
		Example: `ctl snapshot restore backup.snap`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "This command takes one argument: the file to restore (got %d)", len(args))
			}
			in, err := openInput(f.Streams, args[0])
			if err != nil {
				return err
			}
			defer in.Close()
			return withSeekableFile(in, func(file *os.File, size int64) error {
				meta, err := verifyArchive(file)
				if err != nil {
					return cli.Failf("Error reading %s: %w", args[0], err)
				}
				if _, err := file.Seek(0, io.SeekStart); err != nil {
					return cli.Failf("Error reading %s: %w", args[0], err)
				}
				client, err := conn.Client()
				if err != nil {
					return err
				}
				if ok, err := change.Begin("replace the state of all servers with the snapshot at index %d in %s", meta.Index, args[0]); !ok || err != nil {
					return err
				}
				sent := &uploadProgressReader{Reader: file, progress: progress, bar: progress.Start(cli.Work{What: "Sending", Bytes: size})}
				err = client.Snapshot().Restore(conn.WriteOptions(cmd.Context()), sent)
				sent.endProgress()
				if err != nil {
					return cli.Failf("Error restoring snapshot: %w", err)
				}
				return change.Printf("Restored snapshot")
			})
		},
	}
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	progress = f.Progress(cmd)
	return cmd
}
