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

// server accepts connections of a listener.
type server interface {
	// String returns the name of the service for log lines.
	String() string
	// serve returns when ctx has ended or the listener has failed. The listener is closed then.
	serve(ctx context.Context, l net.Listener) error
}

// ports keeps the listeners of a proxy open.
type ports struct {
	log  *slog.Logger
	open map[address]*port
}

// port is a listener that is opened again after errors.
type port struct {
	server server
	stop   context.CancelFunc
	ended  chan struct{}
}

// set opens and closes listeners so that exactly those in wanted are open. A listener with the same address and server
// stays open.
func (p *ports) set(ctx context.Context, wanted map[address]server) {
	var closed []*port
	for a, o := range p.open {
		if wanted[a] != o.server {
			o.stop()
			closed = append(closed, o)
			delete(p.open, a)
		}
	}
	for _, o := range closed {
		<-o.ended // a new listener may have the same address
	}
	for a, s := range wanted {
		if p.open[a] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		o := &port{server: s, stop: stop, ended: make(chan struct{})}
		if p.open == nil {
			p.open = map[address]*port{}
		}
		p.open[a] = o
		go func() {
			defer close(o.ended)
			p.keepOpen(ctx, a, s)
		}()
	}
}

// Times between attempts to open a listener, and to accept connections after an error such as too many open files.
const (
	minListenPause = time.Second
	maxListenPause = 10 * time.Second
	minAcceptPause = 5 * time.Millisecond
	maxAcceptPause = time.Second
)

// keepOpen serves a listener until ctx ends.
func (p *ports) keepOpen(ctx context.Context, a address, s server) {
	pauses := backoff.New(minListenPause, maxListenPause)
	last := ""
	for ctx.Err() == nil {
		log := p.log.With(logging.KeyService, s.String(), logging.KeyAddress, a.text)
		l, err := a.listen()
		if err == nil {
			log.Info("the proxy accepts connections")
			pauses.Reset()
			last = ""
			err = s.serve(ctx, l)
		}
		if ctx.Err() != nil {
			return
		}
		if text := fmt.Sprint(err); text != last {
			log.Error("the proxy cannot accept connections; will retry", logging.KeyError, err)
			last = text
		}
		if pauses.Wait(ctx) != nil {
			return
		}
	}
}

// listen opens a listener.
func (a address) listen() (net.Listener, error) {
	if a.network == "unix" {
		l, err := netutil.ListenUnix(a.text)
		if err == nil && a.mode != 0 {
			if err = os.Chmod(a.text, a.mode); err != nil {
				_ = l.Close()
			}
		}
		return l, err
	}
	l, err := net.Listen(a.network, a.text)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("the address is in use by another process%s", netutil.DescribePortOwner(a.network, a.text))
	}
	return l, err
}

// accept calls handle for each connection until ctx ends or the listener fails.
func (p *Proxy) accept(ctx context.Context, l net.Listener, handle func(net.Conn)) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	pauses := backoff.New(minAcceptPause, maxAcceptPause)
	failing := false
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			pauses.Reset()
			failing = false
			handle(c)
		case errors.Is(err, net.ErrClosed):
			return err
		default:
			if !failing {
				p.c.Logger.Error("cannot accept a connection; will retry", logging.KeyAddress, l.Addr(), logging.KeyError, err)
				failing = true
			}
			if !p.handshakes.resetOldest() { // the process may have no free file descriptors
				_ = pauses.Wait(ctx)
			}
		}
	}
}
