package monitor

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// logsOptions streams the logs of several agents.
type logsOptions struct {
	f     *cli.Factory
	conn  *cli.Conn
	level string
	json  bool

	mu sync.Mutex // guards the streams, so that lines do not interleave
}

// NewLogsCommand returns `ctl logs`.
func NewLogsCommand(f *cli.Factory) *cobra.Command {
	l := &logsOptions{f: f}
	cmd := &cobra.Command{
		Use:        "logs [options] NODE...",
		SuggestFor: []string{"log"},
		Short:      "Stream logs from multiple agents",
		Long: `Stream the agent logs of one or more nodes until you press Ctrl-C. Each line is
prefixed with the node name. If an agent restarts, its log stream resumes
automatically. The command works even if the cluster has no leader.

If a node has "remote_operations": true in its configuration, its logs are
relayed by the agent that you connect to. Otherwise, the command connects
directly to the node's HTTP API, assuming that all agents use the same port.
Unreachable agents are reported and skipped.`,
		Example: `ctl logs s1 s2 s3
ctl logs -log-level debug n1
ctl logs -log-json s1 s2 | jq 'select(."@level" == "error")'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef(cmd, "at least one node name is required; run `ctl members` to list the nodes")
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			return l.runLogs(ctx, args)
		},
	}
	cmd.Flags().StringVar(&l.level, "log-level", "INFO", "minimum log `LEVEL`: trace, debug, info, warn or error")
	cmd.Flags().BoolVar(&l.json, "log-json", false, `print each line as a JSON object, with the node name in "@node"`)
	l.conn = f.Connect(cmd)
	cmd.ValidArgsFunction = l.conn.Complete(agentconn.MemberNames, -1)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (l *logsOptions) runLogs(ctx context.Context, names []string) error {
	client, err := l.conn.Client()
	if err != nil {
		return err
	}
	queried, err := l.conn.AgentAt(ctx, "")
	if err != nil {
		return cli.Failf("Error reading the agent configuration: %w", err)
	}
	members, err := client.Agent().Members(false)
	if err != nil {
		return cli.Failf("Error reading members: %w", err)
	}
	var nodes []*api.Node
	width := 0
	for _, name := range names {
		i := slices.IndexFunc(members, func(m *api.AgentMember) bool { return strings.EqualFold(m.Name, name) })
		if i < 0 {
			return cli.FailKindf(failure.NotFound, "Node %q not found. Run `ctl members` to list all nodes.", name)
		}
		node := &api.Node{Node: members[i].Name, Address: members[i].Addr}
		if !slices.ContainsFunc(nodes, func(n *api.Node) bool { return n.Node == node.Node }) {
			nodes = append(nodes, node)
			width = max(width, len(node.Node))
		}
	}
	var wg sync.WaitGroup
	for _, node := range nodes {
		wg.Go(func() {
			agent, err := l.conn.AgentForNode(ctx, queried, node, "")
			if err == nil {
				err = l.streamAgentLog(ctx, agent, width)
			}
			if ctx.Err() == nil {
				l.printNodeNotice(node.Node, "cannot stream logs: %v", err)
			}
		})
	}
	wg.Wait()
	if ctx.Err() == nil {
		return cli.ErrReported
	}
	return nil
}

// reconnectInterval is the delay before reconnecting to an agent that has closed its stream.
const reconnectInterval = time.Second

// streamAgentLog copies agent's log until ctx is done or the agent rejects the request, which is an error.
func (l *logsOptions) streamAgentLog(ctx context.Context, agent *agentconn.Agent, nameWidth int) error {
	for disconnected := false; ; backoff.Sleep(ctx, reconnectInterval) {
		resp, err := agent.Monitor(ctx, l.level, l.json)
		if isPermanentError(err) || ctx.Err() != nil {
			return err
		}
		if err == nil {
			if disconnected {
				l.printNodeNotice(agent.Node, "reconnected")
			}
			disconnected = false
			err = l.copyLinesWithNodeName(resp.Body, agent.Node, nameWidth)
			_ = resp.Body.Close()
		}
		switch status, ok := errors.AsType[api.StatusError](err); {
		case disconnected || ctx.Err() != nil:
		case ok:
			l.printNodeNotice(agent.Node, "logs unavailable: %s; waiting for the agent", status.Body)
		default:
			l.printNodeNotice(agent.Node, "log stream closed (%v); waiting for the agent", err)
		}
		disconnected = true
	}
}

// isPermanentError reports whether err is a response that will not change once the agent is back up. The queried agent
// responds with 409 or 503 while it cannot reach a node's agent.
func isPermanentError(err error) bool {
	status, ok := errors.AsType[api.StatusError](err)
	return ok && status.Code != http.StatusConflict && status.Code != http.StatusServiceUnavailable
}

// copyLinesWithNodeName prints an agent's log lines until its stream is closed, and returns the cause.
func (l *logsOptions) copyLinesWithNodeName(src io.Reader, node string, nameWidth int) error {
	r := bufio.NewReader(src)
	for {
		line, err := r.ReadString('\n')
		if line = strings.TrimRight(line, "\r\n"); line != "" {
			if rest, ok := strings.CutPrefix(line, "{"); ok && l.json {
				line = fmt.Sprintf("{\"@node\":%q,%s", node, rest)
			} else {
				line = fmt.Sprintf("%-*s  %s", nameWidth, node, line)
			}
			l.mu.Lock()
			fmt.Fprintln(l.f.Streams.Out, line)
			l.mu.Unlock()
		}
		if err != nil {
			return err
		}
	}
}

// printNodeNotice writes a message about an agent to standard error.
func (l *logsOptions) printNodeNotice(node, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.f.Streams.Err, "%s: %s\n", node, fmt.Sprintf(format, args...))
}
