package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// secureCluster has three servers and a client agent. All their connections use TLS, with
// verification of hostnames.
type secureCluster struct {
	t     *testing.T
	dir   string
	ca    *certgen.CA
	procs []*agentproc.Process
}

// installCertificate issues a certificate for the i-th agent and replaces its files by rename, the key first, as
// careful tools do. It returns the serial number.
func (c *secureCluster) installCertificate(i int) string {
	c.t.Helper()
	role := certgen.Server
	if i == 3 {
		role = certgen.Client
	}
	cert, key, err := c.ca.Issue(certgen.Options{
		Role: role, Datacenter: "dc1", Domain: "consul", Validity: time.Hour, IPs: []net.IP{net.ParseIP(c.bindAddr(i))},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		c.t.Fatal(err)
	}
	for name, data := range map[string][]byte{"key.pem": key, "cert.pem": cert} {
		path := filepath.Join(c.dir, fmt.Sprintf("%d-%s", i, name))
		if err := os.WriteFile(path+".new", data, 0o600); err != nil {
			c.t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			c.t.Fatal(err)
		}
	}
	return pair.Leaf.SerialNumber.String()
}

func (c *secureCluster) bindAddr(i int) string { return c.procs[i].Spec.Bind }

func startTLSCluster(t *testing.T) *secureCluster {
	t.Helper()
	return startAgents(t, (*secureCluster).fullTLSConfig)
}

// fullTLSConfig returns the i-th agent's configuration with TLS for all connections.
func (c *secureCluster) fullTLSConfig(i int) map[string]any {
	defaults := c.tlsFileSettings(i)
	defaults["verify_incoming"], defaults["verify_outgoing"] = true, true
	return map[string]any{
		"ports": map[string]any{"https": 8501},
		"tls":   map[string]any{"defaults": defaults, "internal_rpc": map[string]any{"verify_server_hostname": true}},
	}
}

// tlsFileSettings returns the settings that name the i-th agent's TLS files.
func (c *secureCluster) tlsFileSettings(i int) map[string]any {
	return map[string]any{
		"ca_file": filepath.Join(c.dir, "ca.pem"), "cert_file": filepath.Join(c.dir, fmt.Sprintf("%d-cert.pem", i)),
		"key_file": filepath.Join(c.dir, fmt.Sprintf("%d-key.pem", i)),
	}
}

// startAgents starts three servers and a client agent. Their certificates exist even if the
// configuration does not use them.
func startAgents(t *testing.T, config func(*secureCluster, int) map[string]any) *secureCluster {
	t.Helper()
	binDir := binaryDir(t)
	ca, err := certgen.NewCA(certgen.CAOptions{Validity: 24 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	c := &secureCluster{t: t, dir: t.TempDir(), ca: ca}
	if err := os.WriteFile(filepath.Join(c.dir, "ca.pem"), ca.CertPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	addresses := addresses.Loopback(4)
	started := 0
	t.Cleanup(func() { // kills the current processes, which a test may have replaced
		for _, p := range c.procs[:started] {
			p.Kill()
		}
	})
	for i, a := range addresses {
		spec := agentproc.Spec{
			Binary: filepath.Join(binDir, "ctl"), Dir: filepath.Join(c.dir, fmt.Sprint("agent", i)), Name: fmt.Sprint("agent", i),
			Bind: a, Server: i < 3, Join: addresses[:3],
			Extra: config(c, i),
		}
		if i < 3 {
			spec.Expect = 3
		}
		c.procs = append(c.procs, &agentproc.Process{Spec: spec})
		c.installCertificate(i)
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		c.procs[i] = p
		started++
	}
	return c
}

// newTLSClient returns an HTTP client with a CLI certificate.
func (c *secureCluster) newTLSClient() *http.Client {
	cert, key, err := c.ca.Issue(certgen.Options{Role: certgen.CLI, Datacenter: "dc1", Domain: "consul", Validity: time.Hour})
	if err != nil {
		c.t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		c.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(c.ca.Cert)
	// Without keep-alives, every request has a new handshake.
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		RootCAs: roots, Certificates: []tls.Certificate{pair}, ServerName: "localhost",
	}}}
}

func (c *secureCluster) putKey(ctx context.Context, client *http.Client, i int, key, value string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "https://"+net.JoinHostPort(c.bindAddr(i), "8501")+"/v1/kv/"+key, strings.NewReader(value))
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || !bytes.HasPrefix(body, []byte("true"))) {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, body)
	}
	return err
}

// presentedSerial returns the serial number of the certificate served at address.
func presentedSerial(t *testing.T, address, protocol string) string {
	t.Helper()
	serial := ""
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}, VerifyConnection: func(s tls.ConnectionState) error {
		serial = s.PeerCertificates[0].SerialNumber.String()
		return nil
	}})
	_ = client.HandshakeContext(t.Context()) // the server may reject the client after sending its certificate
	return serial
}

// TestCertificatesAreReplacedUnderWrites replaces the certificate of every agent, one after the
// other, while clients write through all of them. Every write must succeed after at most ten
// retries.
func TestCertificatesAreReplacedUnderWrites(t *testing.T) {
	t.Parallel()
	c := startTLSCluster(t)
	client := c.newTLSClient()
	for i := range c.procs {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		err := c.procs[i].Await(ctx, 50*time.Millisecond, func(ctx context.Context) bool { return c.putKey(ctx, client, i, "ready", "1") == nil })
		cancel()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var written, retried, failed atomic.Int64
	for w := range 8 {
		writers.Go(func() {
			client := c.newTLSClient()
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("w%d", w)
				err := c.putKey(context.Background(), client, w%4, key, fmt.Sprint(n))
				for tries := 0; err != nil && tries < 10; tries++ { // clients retry, too
					retried.Add(1)
					err = c.putKey(context.Background(), client, (w+tries)%4, key, fmt.Sprint(n))
				}
				if err != nil {
					failed.Add(1)
					t.Errorf("write %s = %d: %v", key, n, err)
					return
				}
				written.Add(1)
			}
		})
	}
	loaded := regexp.MustCompile(`loaded certificate`)
	for i, p := range c.procs {
		before := len(loaded.FindAllString(p.LogTail(1<<20), -1))
		serial := c.installCertificate(i)
		wait, cancel := context.WithTimeout(t.Context(), waitTimeout)
		err := p.Await(wait, 20*time.Millisecond, func(context.Context) bool {
			return len(loaded.FindAllString(p.LogTail(1<<20), -1)) > before
		})
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		if got := presentedSerial(t, net.JoinHostPort(c.bindAddr(i), "8501"), "h2"); got != serial {
			t.Errorf("%s presents %s over HTTPS, want %s", p.Spec.Name, got, serial)
		}
		if i < 3 {
			if got := presentedSerial(t, net.JoinHostPort(c.bindAddr(i), "8300"), "ctl-rpc"); got != serial {
				t.Errorf("%s presents %s on the cluster port, want %s", p.Spec.Name, got, serial)
			}
		}
		// The agent must report a broken file and keep its certificate.
		if err := os.WriteFile(filepath.Join(c.dir, fmt.Sprintf("%d-cert.pem", i)), []byte("broken"), 0o600); err != nil {
			t.Fatal(err)
		}
		wait, cancel = context.WithTimeout(t.Context(), waitTimeout)
		err = p.Await(wait, 20*time.Millisecond, func(context.Context) bool {
			return strings.Contains(p.LogTail(1<<20), "still using the previous certificates")
		})
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		if got := presentedSerial(t, net.JoinHostPort(c.bindAddr(i), "8501"), "h2"); got != serial {
			t.Errorf("with a broken file %s presents %s, want %s", p.Spec.Name, got, serial)
		}
		c.installCertificate(i)
	}
	stop()
	writers.Wait()
	t.Logf("%d writes, %d attempts repeated, %d failed", written.Load(), retried.Load(), failed.Load())
	if written.Load() < 50 {
		t.Errorf("%d writes during the test, want at least 50", written.Load())
	}
	for i, p := range c.procs {
		key, err := os.ReadFile(filepath.Join(c.dir, fmt.Sprintf("%d-key.pem", i)))
		if err != nil {
			t.Fatal(err)
		}
		if log := p.LogTail(1 << 24); strings.Contains(log, "PRIVATE KEY") || strings.Contains(log, strings.Split(string(key), "\n")[1]) {
			t.Errorf("the key of %s is in its log", p.Spec.Name)
		}
	}
}
