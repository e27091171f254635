//go:build unix

package connect

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/cli"
)

// execEnvoy replaces this process with Envoy. The configuration contains a secret, so it is passed in an unlinked file.
func execEnvoy(binary string, config []byte, args []string) error {
	file, err := os.CreateTemp("", "ctl-envoy-")
	if err != nil {
		return cli.Failf("Error writing the Envoy bootstrap configuration: %w", err)
	}
	if err := os.Remove(file.Name()); err != nil {
		return cli.Failf("Error writing the Envoy bootstrap configuration: %w", err)
	}
	if _, err := file.Write(config); err != nil {
		return cli.Failf("Error writing the Envoy bootstrap configuration: %w", err)
	}
	if _, err := file.Seek(0, 0); err != nil {
		return cli.Failf("Error writing the Envoy bootstrap configuration: %w", err)
	}
	// Envoy inherits the file.
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD, 3)
	if err != nil {
		return cli.Failf("Error writing the Envoy bootstrap configuration: %w", err)
	}
	argv := []string{binary, "--config-path", fmt.Sprintf("/dev/fd/%d", fd)}
	if !slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--restart-epoch") }) {
		argv = append(argv, "--disable-hot-restart") // it would need a unique base ID for each proxy on the host
	}
	return cli.Failf("Error starting %s: %w", binary, unix.Exec(binary, append(argv, args...), os.Environ()))
}
