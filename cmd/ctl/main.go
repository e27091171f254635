// Command ctl is a Consul-compatible cluster agent and CLI.
package main

import (
	"context"
	"os"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/cmd"
	"github.com/ctl-sh/ctl/internal/cli/cmd/agent"
)

func main() {
	runAsInitIfProcess1()
	f := cli.NewFactory()
	f.Agent = agent.NewCommand
	os.Exit(cmd.Main(context.Background(), f, os.Args[1:]))
}
