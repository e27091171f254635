package checks

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/util/netutil"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// probe runs a check once and returns its status and output. It returns when ctx ends.
type probe func(ctx context.Context) (status, output string)

// quick runs a check without waiting. If that gives no result, it returns the probe that continues
// the run, which must be called.
type quick func() (status, output string, rest probe)

// quick returns the quick form of a definition, or nil if there is none. p is its complete probe.
func (r *Runner) quick(d *Definition, p probe) quick {
	if d.Kind() != TCP || d.TCPUseTLS || len(r.cfg.AllowedNetworks) > 0 {
		return nil
	}
	k := newTCPConnect(d.TCP)
	if k == nil {
		return nil
	}
	success := tcpSuccess(d)
	return func() (string, string, probe) {
		wait, err := k.try()
		switch {
		case wait != nil:
			return "", "", func(ctx context.Context) (string, string) { return tcpResult(ctx, d, success, wait(ctx)) }
		case errors.Is(err, errDial):
			return "", "", p
		}
		status, output := tcpResult(context.Background(), d, success, err) // nothing was waited for
		return status, output, nil
	}
}

// probe returns the probe of a definition, or nil if the check does not run here.
func (r *Runner) probe(d *Definition) probe {
	switch d.Kind() {
	case HTTP:
		return r.httpProbe(d)
	case TCP:
		return r.tcpProbe(d)
	case UDP:
		return r.udpProbe(d)
	case GRPC:
		return r.grpcProbe(d)
	case H2Ping:
		return r.h2Probe(d)
	case Script:
		return scriptProbe(d, r.size(d))
	case Docker:
		return dockerProbe(d, r.cfg.DockerHost, r.size(d))
	case OSService:
		return osServiceProbe(d)
	case Alias:
		if d.AliasNode != "" {
			return r.aliasProbe(d)
		}
	case TTL:
	}
	return nil
}

// transportBytes is the buffer size of a connection for one request.
const transportBytes = 1 << 10

// newTransport returns a transport that does not reuse connections, because a check must also test
// whether a new one can be opened.
func newTransport(conf *tls.Config) *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: conf,
		MaxResponseHeaderBytes: 256 << 10, ReadBufferSize: transportBytes, WriteBufferSize: transportBytes,
	}
}

// newTransport returns a transport for the networks that checks may reach. It does not use a proxy,
// which could reach others.
func (r *Runner) newTransport(conf *tls.Config) *http.Transport {
	t := newTransport(conf)
	if len(r.cfg.AllowedNetworks) > 0 {
		t.Proxy, t.DialContext = nil, r.dialer.DialContext
	}
	return t
}

// tlsConfig returns the TLS configuration for a run of the check.
func (r *Runner) tlsConfig(d *Definition) *tls.Config {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if r.cfg.AgentTLS != nil {
		conf = r.cfg.AgentTLS()
	}
	conf.ServerName, conf.InsecureSkipVerify = d.TLSServerName, d.TLSSkipVerify
	return conf
}

// httpClient returns a factory for the client of each run. With the agent's TLS, each run gets a
// new client, because the agent's certificate may have changed.
func (r *Runner) httpClient(d *Definition) func() *http.Client {
	client := &http.Client{Transport: r.shared, CheckRedirect: followAtHome}
	if d.TLSServerName != "" || d.TLSSkipVerify {
		client.Transport = r.newTransport(r.tlsConfig(d))
	}
	if d.DisableRedirects {
		client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	} else if r.cfg.FollowAnywhere {
		client.CheckRedirect = nil
	}
	if r.cfg.AgentTLS == nil {
		return func() *http.Client { return client }
	}
	return func() *http.Client {
		return &http.Client{Transport: r.newTransport(r.tlsConfig(d)), CheckRedirect: client.CheckRedirect}
	}
}

// maxRedirects limits the redirects that a check follows.
const maxRedirects = 10

// followAtHome follows redirects of a service to itself, that is to the same host and port or to
// HTTPS on the standard port. Another service might accept the request only because it comes from
// the agent.
func followAtHome(next *http.Request, before []*http.Request) error {
	if len(before) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	from, to := before[0].URL, next.URL
	if !strings.EqualFold(from.Hostname(), to.Hostname()) || portOf(from) != portOf(to) && (to.Scheme != "https" || portOf(to) != "443") {
		return fmt.Errorf("it redirects to another host or port, %s://%s, which checks do not follow: name that address in the check, or set check_redirects_to_other_hosts", to.Scheme, to.Host)
	}
	return nil
}

func portOf(u *url.URL) string {
	if port := u.Port(); port != "" {
		return port
	}
	return map[string]string{"http": "80", "https": "443"}[u.Scheme]
}

// maxBody limits the part of a response's body that is read, because the output contains its end.
const maxBody = 1 << 20

func (r *Runner) httpProbe(d *Definition) probe {
	client := r.httpClient(d)
	method, limit := d.Method, r.size(d)
	if method == "" {
		method = http.MethodGet
	}
	return exposed(d.ProxyHTTP, d.HTTP, func(ctx context.Context, to string) (status, output string, refused bool) {
		req, err := http.NewRequestWithContext(ctx, method, to, strings.NewReader(d.Body))
		if err != nil {
			return Critical, err.Error(), false
		}
		setHeader(req, d.Header)
		resp, err := client().Do(req)
		if err != nil {
			return Critical, d.errorText(ctx, err), netutil.IsConnRefused(err)
		}
		defer resp.Body.Close()
		seen := subprocess.NewTailBuffer(limit)
		buf := buffers.Get().(*[bufferBytes]byte)
		// If the body ends early, the part before is still useful output.
		_, _ = io.CopyBuffer(seen, io.LimitReader(resp.Body, maxBody), buf[:])
		buffers.Put(buf)
		output = fmt.Sprintf("HTTP %s %s: %s Output: %s", method, to, resp.Status, seen.Contents())
		switch {
		case resp.StatusCode >= 200 && resp.StatusCode <= 299:
			return Passing, output, false
		case resp.StatusCode == http.StatusTooManyRequests:
			return Warning, output, false
		default:
			return Critical, output, false
		}
	})
}

// exposed returns the probe of a check that the service's proxy exposes at proxy, or does not expose if proxy is "". While
// the proxy refuses connections, because it is not running or has no such port yet, the probe connects to the service
// itself, at own.
func exposed(proxy, own string, try func(ctx context.Context, to string) (status, output string, refused bool)) probe {
	return func(ctx context.Context) (string, string) {
		if proxy != "" {
			if status, output, refused := try(ctx, proxy); !refused {
				return status, output
			}
		}
		status, output, _ := try(ctx, own)
		return status, output
	}
}

// buffers are buffers for reading responses. Most responses are short, and the buffer that io.Copy
// allocates by itself is larger than all other memory of a check.
var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

const bufferBytes = 4 << 10

func setHeader(req *http.Request, header map[string][]string) {
	for name, values := range header {
		for _, v := range values {
			req.Header.Add(name, v)
		}
	}
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host
	}
	if req.Header.Get("User-Agent") == "" {
		req.Header.Set("User-Agent", "Consul Health Check")
	}
	if req.Header.Get("Accept") == "" {
		req.Header.Set("Accept", "text/plain, text/*, */*")
	}
}

func (r *Runner) tcpProbe(d *Definition) probe {
	success := tcpSuccess(d)
	return func(ctx context.Context) (string, string) {
		conn, err := r.dial(ctx, "tcp", d.TCP, d.TCPUseTLS, d)
		if err == nil {
			_ = conn.Close() // the check only tests whether it can be opened
		}
		return tcpResult(ctx, d, success, err)
	}
}

func tcpSuccess(d *Definition) string { return fmt.Sprintf("TCP connect %s: Success", d.TCP) }

func tcpResult(ctx context.Context, d *Definition, success string, err error) (status, output string) {
	if err != nil {
		return Critical, d.errorText(ctx, err)
	}
	return Passing, success
}

// errorText returns the output of a run that failed with err. After a timeout it contains how long
// the run waited, which the error does not.
func (d *Definition) errorText(ctx context.Context, err error) string {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		return fmt.Sprintf("%s (no answer within %s)", err, d.limit())
	}
	return err.Error()
}

// newDialer returns a dialer for short connections. It does not enable keep-alives, because that
// would take as long as opening the connection.
func newDialer(allowed []netip.Prefix) *net.Dialer {
	d := &net.Dialer{KeepAlive: -1}
	if len(allowed) > 0 {
		// The dialer calls Control after name resolution, for every address that it tries.
		d.Control = func(_, address string, _ syscall.RawConn) error {
			to, err := netip.ParseAddrPort(address)
			if err != nil {
				return err
			}
			ip := to.Addr().Unmap().WithZone("")
			if !slices.ContainsFunc(allowed, func(p netip.Prefix) bool { return p.Contains(ip) }) {
				return fmt.Errorf("checks may not reach %s: it is in no network of check_allowed_cidrs", ip)
			}
			return nil
		}
	}
	return d
}

// dial opens a connection, with TLS if useTLS is set.
func (r *Runner) dial(ctx context.Context, network, address string, useTLS bool, d *Definition, protocols ...string) (net.Conn, error) {
	if !useTLS {
		return r.dialer.DialContext(ctx, network, address)
	}
	conf := r.tlsConfig(d)
	conf.NextProtos = protocols
	secure := tls.Dialer{NetDialer: r.dialer, Config: conf}
	return secure.DialContext(ctx, network, address)
}

// udpPatience is how long a UDP check waits for a response. No response is a success. Only a
// refusal is a failure, and that arrives at once.
const udpPatience = time.Second

func (r *Runner) udpProbe(d *Definition) probe {
	return func(ctx context.Context) (string, string) {
		conn, err := r.dial(ctx, "udp", d.UDP, false, d)
		if err != nil {
			return Critical, d.errorText(ctx, err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "health check"); err != nil {
			return Critical, err.Error()
		}
		// The deadline begins after sending. Otherwise an agent without processor time would count
		// that as a failure.
		if err := conn.SetReadDeadline(time.Now().Add(min(udpPatience, d.limit()))); err != nil {
			return Critical, err.Error()
		}
		if _, err := conn.Read(make([]byte, 1)); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return Critical, err.Error()
		}
		return Passing, fmt.Sprintf("UDP connect %s: Success", d.UDP)
	}
}
