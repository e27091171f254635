package context

import (
	"cmp"
	stdcontext "context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// probeTimeout is the timeout for one address.
const probeTimeout = 5 * time.Second

// probeResult is the result of checking one address of a context.
type probeResult struct {
	Context, Address string
	OK               bool
	Datacenter       string
	Version          string
	Leader           string
	Milliseconds     int64
	Problem          string
}

var probeView = cli.View[probeResult]{
	Name: func(p probeResult) string { return p.Address },
	Columns: []cli.Column[probeResult]{
		{Name: "Context", Value: func(p probeResult) string { return p.Context }},
		{Name: "Address", Value: func(p probeResult) string { return p.Address }},
		{Name: "State", Value: func(p probeResult) string {
			if p.OK {
				return "ok"
			}
			return "failed"
		}, Tone: func(p probeResult) iostreams.Tone {
			if p.OK {
				return iostreams.Good
			}
			return iostreams.Bad
		}},
		{Name: "DC", Value: func(p probeResult) string { return p.Datacenter }},
		{Name: "Version", Value: func(p probeResult) string { return p.Version }},
		{Name: "Leader", Value: func(p probeResult) string { return p.Leader }},
		{Name: "Time", Value: func(p probeResult) string { return fmt.Sprintf("%d ms", p.Milliseconds) }},
		{Name: "Problem", Value: func(p probeResult) string { return p.Problem }},
	},
}

func newValidateCommand(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "validate [options] [NAME...]",
		Short: "Check that a context works",
		Long: `Test a context by connecting to each of its addresses. The command checks that
the context's files are readable, the certificate and token are valid, and the
cluster has a leader.

If NAME is omitted, the current context is checked. Exits with code 10 if any
address fails.`,
		Example: `ctl context validate
ctl context validate prod staging`,
		ValidArgsFunction: f.CompleteContexts(-1),
		RunE: func(cmd *cobra.Command, args []string) error {
			file, _, err := f.Contexts()
			if err != nil {
				return err
			}
			if len(args) == 0 {
				name, err := contextNameOrCurrent(f, cmd, file, args)
				if err != nil {
					return err
				}
				args = []string{name}
			}
			sink, failed := cli.NewSink(out, probeView), false
			for _, name := range args {
				for _, p := range probeContext(cmd.Context(), f, name) {
					failed = failed || !p.OK
					if err := sink.Add(p); err != nil {
						return err
					}
				}
			}
			if err := sink.Close(); err != nil || !failed {
				return err
			}
			return cli.ErrUnreachable
		},
	}
	out = f.Output(cmd)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// probeContext checks every address of the named context.
func probeContext(ctx stdcontext.Context, f *cli.Factory, name string) []probeResult {
	target, err := f.Target(name)
	if err != nil {
		return []probeResult{{Context: name, Problem: err.Error()}}
	}
	var list []probeResult
	for _, e := range target.Endpoints {
		p := probeResult{Context: name, Address: e.Address}
		start := time.Now()
		err := p.fillFromAgent(ctx, e)
		p.Milliseconds = time.Since(start).Milliseconds()
		if p.OK = err == nil; err != nil {
			p.Problem = err.Error()
		}
		list = append(list, p)
	}
	return list
}

func (p *probeResult) fillFromAgent(ctx stdcontext.Context, e agentconn.Endpoint) error {
	ctx, cancel := stdcontext.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var self struct {
		Config struct{ Datacenter, Version, CtlVersion string }
	}
	if err := getJSON(ctx, e, "/v1/agent/self", &self); err != nil {
		return err
	}
	p.Datacenter, p.Version = self.Config.Datacenter, cmp.Or(self.Config.CtlVersion, self.Config.Version)
	if err := getJSON(ctx, e, "/v1/status/leader", &p.Leader); err != nil {
		return err
	}
	if p.Leader == "" {
		return errors.New("the cluster has no leader")
	}
	return nil
}

func getJSON(ctx stdcontext.Context, e agentconn.Endpoint, path string, into any) error {
	resp, err := e.API().Get(ctx, path, client.Options{}, nil)
	if status := client.StatusCode(err); status != 0 && resp.Header != nil {
		return fmt.Errorf("%s returned %d %s", path, status, http.StatusText(status))
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(resp.Body, into); err != nil {
		return fmt.Errorf("%s: not a valid agent response: %w", path, err)
	}
	return nil
}
