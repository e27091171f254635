package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/mesh/xds/proxyless"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

type grpcOptions struct {
	f        *cli.Factory
	conn     *cli.Conn
	dir      string
	logLevel string
	logJSON  bool
}

func newGRPCCommand(f *cli.Factory) *cobra.Command {
	o := &grpcOptions{f: f}
	cmd := &cobra.Command{
		Use:   "grpc [options] NAME",
		Short: "Connect gRPC applications to the mesh without a proxy",
		Long: `Connect gRPC applications to the service mesh without a sidecar proxy. NAME is
the applications' service name. To call an upstream, an application dials
xds:///SERVICE. Traffic is secured by mTLS and intentions.

Start each application with the GRPC_XDS_BOOTSTRAP environment variable that
this command prints.

The command runs until interrupted. It renews the applications' certificates and
notifies the applications when service instances, intentions or config entries
change. If the command stops, the applications keep their last known
configuration and work until their certificates expire.`,
		Example: `ctl connect grpc web
ctl connect grpc -dir /run/web web`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "expected one argument: the name of the applications' service")
			}
			return o.run(cmd, args[0])
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.dir, "dir", "", "write the bootstrap and certificate files to `DIR`; default "+
		"$XDG_RUNTIME_DIR/ctl/grpc/NAME, or /run/ctl/grpc/NAME for root")
	flags.StringVar(&o.logLevel, "log-level", "INFO", "log `LEVEL`: trace, debug, info, warn or error")
	flags.BoolVar(&o.logJSON, "log-json", false, "write logs as JSON")
	_ = cmd.MarkFlagDirname("dir")
	o.conn = f.Connect(cmd)
	return cmd
}

// resolveOutputDir returns the directory for the files that a service's applications read.
func (o *grpcOptions) resolveOutputDir(cmd *cobra.Command, service string) (proxyless.Directory, error) {
	dir := o.dir
	if dir == "" {
		parent, _ := o.f.LookupEnv("XDG_RUNTIME_DIR")
		if parent == "" && os.Getuid() == 0 {
			parent = "/run"
		}
		if parent == "" {
			return "", cli.Usagef(cmd, "-dir is required when XDG_RUNTIME_DIR is not set")
		}
		dir = filepath.Join(parent, "ctl", "grpc", service)
	}
	dir, err := filepath.Abs(dir)
	return proxyless.Directory(dir), err
}

func (o *grpcOptions) run(cmd *cobra.Command, service string) error {
	dir, err := o.resolveOutputDir(cmd, service)
	if err != nil {
		return err
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	logs, err := logging.Open(logging.Config{Level: o.logLevel, JSON: o.logJSON, Console: o.f.Streams.Err})
	if err != nil {
		return cli.Failf("Error setting up logging: %w", err)
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return errors.Join(o.serveXDS(ctx, dir, service, logs.Logger().With(logging.KeyComponent, "grpc")), logs.Close())
}

// serveXDS serves xDS to the applications and keeps their files current until ctx is done.
func (o *grpcOptions) serveXDS(ctx context.Context, dir proxyless.Directory, service string, log *slog.Logger) error {
	ln, err := dir.Listen()
	if err != nil {
		return cli.Failf("Error preparing the output directory: %w", err)
	}
	w := proxycfg.New(proxycfg.Config{
		API:          client.New(o.conn.Transport()),
		ID:           service,
		Registration: &proxycfg.Registration{ID: service, Service: service},
		Logger:       log,
	})
	server := xds.New(xds.Config{Source: &proxyless.Source{Watcher: w, Logger: log}, PlainListeners: []net.Listener{ln}, Logger: log})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return w.Run(ctx) })
	group.Go(func() error { return server.Run(ctx, func() {}) })
	group.Go(func() error { return o.keepCertFilesCurrent(ctx, dir, w, log) })
	return group.Wait()
}

// retryInterval is the delay between attempts to write the files.
const retryInterval = 10 * time.Second

// keepCertFilesCurrent writes the files after each change. Until the first write succeeds, a rejected request or a
// write error is fatal; afterwards it logs errors and retries.
func (o *grpcOptions) keepCertFilesCurrent(ctx context.Context, dir proxyless.Directory, w *proxycfg.Watcher, log *slog.Logger) error {
	running := false
	for {
		state, changed := w.State.Watch()
		var retry <-chan time.Time
		switch s := state.Snapshot; {
		case s != nil:
			err := dir.WriteFiles(s)
			if err != nil && !running {
				return cli.Failf("Error writing the bootstrap and certificate files: %w", err)
			}
			if err != nil {
				log.Error("failed to renew application certificates, will retry", logging.KeyError, err, "valid_until", s.Leaf.Certificate.Leaf.NotAfter)
				retry = time.After(retryInterval)
			}
			if !running {
				running = true
				if _, err := fmt.Fprintf(o.f.Streams.Out, "GRPC_XDS_BOOTSTRAP=%s\n", dir.BootstrapPath()); err != nil {
					return err
				}
			}
		case !running && (failure.Is(state.Err, failure.PermissionDenied) || failure.Is(state.Err, failure.Unsupported)):
			return state.Err
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}
