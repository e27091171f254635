package checks

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// newGRPCProbe queries host:port/service with the gRPC health protocol, version 1.
func (r *Runner) newGRPCProbe(d *Definition) probe {
	return newProxyFirstProbe(d.ProxyGRPC, d.GRPC, func(ctx context.Context, to string) (status, output string, refused bool) {
		address, service, _ := strings.Cut(to, "/")
		transport := insecure.NewCredentials()
		if d.GRPCUseTLS {
			transport = credentials.NewTLS(r.tlsConfig(d))
		}
		var noListener atomic.Bool // gRPC errors keep only the message of the dial error
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(transport), grpc.WithUserAgent("Consul Health Check"),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
				c, err := r.dialer.DialContext(ctx, "tcp", addr)
				noListener.Store(netutil.IsConnRefused(err))
				return c, err
			}))
		if err != nil {
			return api.Critical, err.Error(), false
		}
		defer func() { _ = conn.Close() }() // the check has its result already
		resp, err := health.NewHealthClient(conn).Check(ctx, &health.HealthCheckRequest{Service: service})
		if err != nil {
			return api.Critical, d.errorOutput(ctx, err), noListener.Load()
		}
		if resp.GetStatus() != health.HealthCheckResponse_SERVING {
			return api.Critical, fmt.Sprintf("gRPC check %s: %s", to, resp.GetStatus()), false
		}
		return api.Passing, fmt.Sprintf("gRPC check %s: success", to), false
	})
}

// The parts of HTTP/2 that a ping needs. Source: RFC 9113, 3.4, 4.1, 6.5, 6.7.
const (
	h2Preface       = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	h2HeaderSize    = 9
	h2MaxFrame      = 16 << 10
	h2Settings      = 4
	h2Ping          = 6
	h2GoAway        = 7
	h2Ack           = 1
	h2PingSize      = 8
	h2PingOpaque    = "ctlcheck"
	h2MaxFramesRead = 100
)

func (r *Runner) newH2PingProbe(d *Definition) probe {
	useTLS := d.H2PingUseTLS == nil || *d.H2PingUseTLS
	return func(ctx context.Context) (string, string) {
		conn, err := r.dialTarget(ctx, "tcp", d.H2PING, useTLS, d, "h2")
		if err != nil {
			return api.Critical, d.errorOutput(ctx, err)
		}
		defer conn.Close()
		if deadline, ok := ctx.Deadline(); ok {
			if err := conn.SetDeadline(deadline); err != nil {
				return api.Critical, err.Error()
			}
		}
		// Stop cancels ctx, which closes a blocked connection.
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		if err := h2PingOnce(conn); err != nil {
			return api.Critical, fmt.Sprintf("HTTP2 ping %s: %s", d.H2PING, d.errorOutput(ctx, err))
		}
		return api.Passing, "HTTP2 ping was successful"
	}
}

func encodeH2Frame(kind, flags byte, payload string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(kind))
	b = append(b, flags, 0, 0, 0, 0)
	return append(b, payload...)
}

func h2PingOnce(conn io.ReadWriter) error {
	hello := append([]byte(h2Preface), encodeH2Frame(h2Settings, 0, "")...)
	if _, err := conn.Write(append(hello, encodeH2Frame(h2Ping, 0, h2PingOpaque)...)); err != nil {
		return err
	}
	header := make([]byte, h2HeaderSize)
	for range h2MaxFramesRead {
		if _, err := io.ReadFull(conn, header); err != nil {
			return fmt.Errorf("no response: %w", err)
		}
		length := int64(header[0])<<16 | int64(header[1])<<8 | int64(header[2])
		if length > h2MaxFrame {
			return errors.New("the response is not HTTP/2")
		}
		var payload bytes.Buffer
		if _, err := io.CopyN(&payload, conn, length); err != nil {
			return fmt.Errorf("no response: %w", err)
		}
		kind, flags := header[3], header[4]
		switch {
		case kind == h2Ping && flags&h2Ack != 0 && payload.String() == h2PingOpaque:
			return nil
		case kind == h2Settings && flags&h2Ack == 0:
			if _, err := conn.Write(encodeH2Frame(h2Settings, h2Ack, "")); err != nil {
				return err
			}
		case kind == h2GoAway:
			return errors.New("the server sent GOAWAY")
		}
	}
	return errors.New("no response to the ping")
}
