package connect

import "github.com/ctl-sh/ctl/internal/cli"

// become fails, because Envoy does not support Windows.
func become(string, []byte, []string) error {
	return cli.Failf("Envoy does not run on Windows: use -bootstrap to create its configuration for another machine")
}
