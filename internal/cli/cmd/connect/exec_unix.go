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
	if !slices.ContainsFunc(args, configuresHotRestart) {
		argv = append(argv, "--disable-hot-restart") // it would need a unique base ID for each proxy on the host
	}
	return cli.Failf("Error starting %s: %w", binary, unix.Exec(binary, append(argv, args...), os.Environ()))
}

// configuresHotRestart reports whether an argument for Envoy is a flag that concerns hot restarts.
func configuresHotRestart(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return slices.Contains([]string{
		"--restart-epoch", "--hot-restart-version", "--drain-time-s", "--parent-shutdown-time-s", "--disable-hot-restart",
	}, name)
}
