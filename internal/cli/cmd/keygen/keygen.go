// Package keygen implements the command that generates a gossip encryption key.
package keygen

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// KeyBytes is the length of an AES-256 key.
const KeyBytes = 32

// NewCommand returns `ctl keygen`. It does not connect to an agent.
func NewCommand(f *cli.Factory) *cobra.Command {
	return &cobra.Command{
		Use:   "keygen",
		Short: "Generate a gossip encryption key",
		Long: `Generate a random gossip encryption key. Set it as "encrypt" in every agent's
configuration. The key is only printed, not stored.`,
		Example: `ctl keygen
ctl agent -encrypt "$(ctl keygen)" -config-dir /etc/ctl.d`,
		Args: cli.IgnoreArguments,
		RunE: func(*cobra.Command, []string) error {
			key := make([]byte, KeyBytes)
			rand.Read(key) // never fails: it terminates the process on error
			_, err := fmt.Fprintln(f.Streams.Out, base64.StdEncoding.EncodeToString(key))
			return err
		},
	}
}
