package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// connHandler handles a listener's connections.
type connHandler interface {
	// String returns the name of the service for log lines.
	String() string
	// serve runs until ctx is done or the listener fails, and closes the listener.
	serve(ctx context.Context, l net.Listener) error
}

// portSet keeps a proxy's listeners open.
type portSet struct {
	log  *slog.Logger
	open map[address]*port
}

// port is a listener that is reopened after errors.
type port struct {
	server connHandler
	stop   context.CancelFunc
	done   chan struct{}
}

// reconcile opens and closes listeners so that exactly those in wanted are open. A listener with the same address and
// server stays open.
func (p *portSet) reconcile(ctx context.Context, wanted map[address]connHandler) {
	var closed []*port
	for a, o := range p.open {
		if wanted[a] != o.server {
			o.stop()
			closed = append(closed, o)
			delete(p.open, a)
		}
	}
	for _, o := range closed {
		<-o.done // a new listener may have the same address
	}
	for a, s := range wanted {
		if p.open[a] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		o := &port{server: s, stop: stop, done: make(chan struct{})}
		if p.open == nil {
			p.open = map[address]*port{}
		}
		p.open[a] = o
		go func() {
			defer close(o.done)
			p.serveWithRetry(ctx, a, s)
		}()
	}
}

// Backoff for opening a listener, and for accepting connections after an error such as too many open files.
const (
	minListenBackoff = time.Second
	maxListenBackoff = 10 * time.Second
	minAcceptBackoff = 5 * time.Millisecond
	maxAcceptBackoff = time.Second
)

// serveWithRetry serves an address until ctx is done.
func (p *portSet) serveWithRetry(ctx context.Context, a address, s connHandler) {
	retry := backoff.New(minListenBackoff, maxListenBackoff)
	last := ""
	for ctx.Err() == nil {
		log := p.log.With(logging.KeyService, s.String(), logging.KeyAddress, a.addr)
		l, err := a.listen()
		if err == nil {
			log.Info("proxy is listening")
			retry.Reset()
			last = ""
			err = s.serve(ctx, l)
		}
		if ctx.Err() != nil {
			return
		}
		if text := fmt.Sprint(err); text != last {
			log.Error("proxy failed to listen, will retry", logging.KeyError, err)
			last = text
		}
		if retry.Wait(ctx) != nil {
			return
		}
	}
}

func (a address) listen() (net.Listener, error) {
	if a.network == "unix" {
		l, err := netutil.ListenUnix(a.addr)
		if err == nil && a.mode != 0 {
			if err = os.Chmod(a.addr, a.mode); err != nil {
				_ = l.Close()
			}
		}
		return l, err
	}
	l, err := net.Listen(a.network, a.addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("the address is in use by another process%s", netutil.DescribePortOwner(a.network, a.addr))
	}
	return l, err
}

// acceptLoop calls handle for each connection until ctx is done or the listener fails.
func (p *Proxy) acceptLoop(ctx context.Context, l net.Listener, handle func(net.Conn)) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	retry := backoff.New(minAcceptBackoff, maxAcceptBackoff)
	failing := false
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			retry.Reset()
			failing = false
			handle(c)
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			if !failing {
				p.c.Logger.Error("failed to accept connection, will retry", logging.KeyAddress, l.Addr(), logging.KeyError, err)
				failing = true
			}
			if !p.handshakes.closeOldestConn() { // the process may have no free file descriptors
				_ = retry.Wait(ctx)
			}
		}
	}
}
