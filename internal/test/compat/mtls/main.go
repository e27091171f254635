// Command mtls connects two applications in a cluster with mTLS. It needs only the local agent's HTTP API, where it
// watches the CA roots and its service's leaf certificate. It accepts only one given service as its peer.
//
//	mtls -agent http://127.0.0.1:8500 -service db -accept web -listen 127.0.0.1:9000
//	mtls -agent http://127.0.0.1:8500 -service web -accept db -dial 127.0.0.1:9000
//
// The first process sends a greeting to every client, and the second connects repeatedly. On SIGTERM, both print their
// statistics. docs/how-to/native-mtls.md describes this method.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"
)

// identity holds this process's certificate and the roots for verifying peers, both from the agent.
type identity struct {
	agent, service string

	mu    sync.RWMutex
	leaf  *tls.Certificate
	uri   string // spiffe://<trust domain>/ns/default/dc/<dc>/svc/<service>
	roots *x509.CertPool
}

// watchPath calls apply with the response for path, and again after every change until ctx is canceled. It returns
// after the first response.
func (i *identity) watchPath(ctx context.Context, path string, apply func([]byte) error) error {
	index, err := i.blockingGet(ctx, path, "0", apply)
	if err != nil {
		return err
	}
	go func() { // exits when ctx is canceled, at shutdown
		for ctx.Err() == nil {
			next, err := i.blockingGet(ctx, path, index, apply)
			if err != nil {
				// The agent may be restarting. Keep using the current data.
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
				continue
			}
			index = next
		}
	}()
	return nil
}

func (i *identity) blockingGet(ctx context.Context, path, index string, apply func([]byte) error) (next string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, i.agent+path+"?wait=60s&index="+index, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return "", err
	}
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", path, resp.Status, body)
	}
	return resp.Header.Get("X-Consul-Index"), apply(body)
}

func (i *identity) updateRoots(body []byte) error {
	var list struct{ Roots []struct{ RootCert string } }
	if err := json.Unmarshal(body, &list); err != nil {
		return err
	}
	pool := x509.NewCertPool()
	for _, r := range list.Roots { // including replaced roots, which stay valid until they are removed
		pool.AppendCertsFromPEM([]byte(r.RootCert))
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.roots = pool
	return nil
}

func (i *identity) updateLeaf(body []byte) error {
	var leaf struct{ CertPEM, PrivateKeyPEM, ServiceURI string }
	if err := json.Unmarshal(body, &leaf); err != nil {
		return err
	}
	cert, err := tls.X509KeyPair([]byte(leaf.CertPEM), []byte(leaf.PrivateKeyPEM))
	if err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.leaf, i.uri = &cert, leaf.ServiceURI
	return nil
}

func (i *identity) leafCertificate() *tls.Certificate {
	i.mu.RLock()
	defer i.mu.RUnlock()
	return i.leaf
}

// tlsConfig returns a client and server configuration for connections with peerService. Each handshake uses the current
// certificates.
func (i *identity) tlsConfig(peerService string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true, // a resumed session would not be verified
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return i.leafCertificate(), nil },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return i.leafCertificate(), nil },
		ClientAuth:             tls.RequireAnyClientCert,
		// crypto/tls would check the host name. verifyPeer performs its other checks, and checks the SPIFFE ID instead.
		InsecureSkipVerify: true,
		VerifyConnection:   func(cs tls.ConnectionState) error { return i.verifyPeer(cs.PeerCertificates, peerService) },
	}
}

// verifyPeer checks that the peer's certificate chains to one of the cluster's roots and identifies only peerService.
func (i *identity) verifyPeer(chain []*x509.Certificate, peerService string) error {
	i.mu.RLock()
	roots, localURI := i.roots, i.uri
	i.mu.RUnlock()
	if len(chain) == 0 {
		return errors.New("the peer has no certificate")
	}
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(o); err != nil {
		return err
	}
	base, _, _ := strings.Cut(localURI, "/svc/")
	want := base + "/svc/" + url.PathEscape(peerService)
	if len(chain[0].URIs) != 1 || chain[0].URIs[0].String() != want {
		return fmt.Errorf("the peer is %v, not %s", chain[0].URIs, want)
	}
	return nil
}

// connStats holds the connection statistics.
type connStats struct {
	mu         sync.Mutex
	Handshakes int
	Failed     int
	Errors     []string        // the first few
	Issuers    map[string]bool // key IDs of the roots that signed the peer's certificates
}

func (c *connStats) recordHandshake(conn *tls.Conn, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.Failed++
		if len(c.Errors) < 5 {
			c.Errors = append(c.Errors, err.Error())
		}
		return
	}
	c.Handshakes++
	id := hex.EncodeToString(conn.ConnectionState().PeerCertificates[0].AuthorityKeyId)
	if !c.Issuers[id] {
		c.Issuers[id] = true
		fmt.Println("connected with root", len(c.Issuers))
	}
}

// serveGreetings sends a greeting to every peer until ctx is canceled.
func serveGreetings(ctx context.Context, l net.Listener, config *tls.Config, service string, stats *connStats) {
	context.AfterFunc(ctx, func() { _ = l.Close() })
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		raw, err := l.Accept()
		if err != nil {
			return
		}
		wg.Go(func() {
			defer raw.Close()
			conn := tls.Server(raw, config)
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			err := conn.HandshakeContext(ctx)
			if err == nil {
				_, err = fmt.Fprintf(conn, "hello from %s\n", service)
				_ = conn.CloseWrite()
			}
			if ctx.Err() == nil {
				stats.recordHandshake(conn, err)
			}
		})
	}
}

// dialAndReadGreeting connects once and reads the greeting. Only the greeting proves that the peer has accepted
// our certificate, because a TLS 1.3 client completes the handshake before the server.
func dialAndReadGreeting(ctx context.Context, address string, config *tls.Config) (*tls.Conn, error) {
	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: 10 * time.Second}, Config: config}
	conn, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if line, err := bufio.NewReader(conn).ReadString('\n'); err != nil || !strings.HasPrefix(line, "hello from ") {
		return nil, fmt.Errorf("greeting %q: %w", line, err)
	}
	return conn.(*tls.Conn), nil
}

func run(ctx context.Context) error {
	agent := flag.String("agent", "http://127.0.0.1:8500", "`URL` of the agent")
	service := flag.String("service", "", "the service this program is")
	accept := flag.String("accept", "", "the service it speaks with")
	listenAddr := flag.String("listen", "", "greet peers at this `ADDRESS`")
	dialAddr := flag.String("dial", "", "connect to this `ADDRESS` again and again")
	workers := flag.Int("workers", 2, "connections at a time")
	times := flag.Int("times", 0, "stop after so many connections; 0 goes on")
	flag.Parse()
	id := &identity{agent: *agent, service: *service}
	if err := id.watchPath(ctx, "/v1/agent/connect/ca/roots", id.updateRoots); err != nil {
		return err
	}
	if err := id.watchPath(ctx, "/v1/agent/connect/ca/leaf/"+url.PathEscape(*service), id.updateLeaf); err != nil {
		return err
	}
	config, c := id.tlsConfig(*accept), &connStats{Issuers: map[string]bool{}}
	if *listenAddr != "" {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", *listenAddr)
		if err != nil {
			return err
		}
		fmt.Println("listening")
		serveGreetings(ctx, l, config, *service, c)
	} else {
		var wg sync.WaitGroup
		for range *workers {
			wg.Go(func() {
				for n := 0; ctx.Err() == nil && (*times == 0 || n < *times); n++ {
					// Finish a connection that is in progress, so that the statistics are consistent.
					c.recordHandshake(dialAndReadGreeting(context.WithoutCancel(ctx), *dialAddr, config))
				}
			})
		}
		wg.Wait()
	}
	return json.NewEncoder(os.Stdout).Encode(c)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
		stop()
		os.Exit(1)
	}
}
