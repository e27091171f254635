package connect

import "github.com/ctl-sh/ctl/internal/cli"

// execEnvoy fails, because Envoy does not support Windows.
func execEnvoy(string, []byte, []string) error {
	return cli.Failf("Envoy does not run on Windows; use -bootstrap to generate its configuration for another host")
}
