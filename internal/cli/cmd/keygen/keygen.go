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
		Short: "Generate a key for gossip encryption",
		Long: `Generate a random key for gossip encryption, to be set as "encrypt" in the
configuration of every agent. The key is printed and not stored.`,
		Example: `ctl keygen
ctl agent -encrypt "$(ctl keygen)" -config-dir /etc/ctl.d`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			key := make([]byte, KeyBytes)
			rand.Read(key) // never fails: it terminates the process on error
			_, err := fmt.Fprintln(f.Streams.Out, base64.StdEncoding.EncodeToString(key))
			return err
		},
	}
}
