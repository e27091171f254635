package bench

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// tlsClients is the number of clients in the comparison of TLS and plain text.
const tlsClients = 64

// comparisonTrials is the number of loads per cluster, of which the median counts. The clusters take turns, so that
// other processes on the host affect both.
const comparisonTrials = 5

// benchTLSOverhead compares a cluster without TLS and one with TLS for all connections, each with three
// servers and a client agent.
func benchTLSOverhead(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("tls")
	if err != nil {
		return nil, err
	}
	conf, settings, err := newTLSSettings(dir)
	if err != nil {
		return nil, err
	}
	limits := map[string]any{"http_max_conns_per_client": 1000}
	var alloc agentproc.Allocator // one for both clusters, so that their addresses differ
	plain, err := c.startAgentsAt(ctx, filepath.Join(dir, "plain"), alloc.Loopback(4), 3, map[string]any{"limits": limits})
	if err != nil {
		return nil, err
	}
	defer plain.close()
	settings["limits"] = limits
	tlsAgents, err := c.startAgentsAt(ctx, filepath.Join(dir, "tls"), alloc.Loopback(4), 3, settings)
	if err != nil {
		return nil, err
	}
	defer tlsAgents.close()
	var out []Measurement
	kinds := []tlsCase{{"plaintext", plain, nil}, {"TLS", tlsAgents, conf}}
	for _, through := range []string{"leader", "client agent"} {
		runs := map[string][]Measurement{}
		var ratios []float64
		for trial := range comparisonTrials {
			pair := map[string]time.Duration{}
			for i := range kinds {
				k := kinds[(i+trial)%len(kinds)] // alternate which goes first
				m, err := k.measurePuts(ctx, c, through)
				if err != nil {
					return out, err
				}
				runs[k.name] = append(runs[k.name], m)
				pair[k.name] = m.CPU
			}
			if pair["plaintext"] > 0 {
				ratios = append(ratios, float64(pair["TLS"])/float64(pair["plaintext"]))
			}
		}
		out = append(out, medianCPU(runs["plaintext"]), medianCPU(runs["TLS"]))
		if slices.Sort(ratios); len(ratios) > 0 {
			fmt.Fprintf(c.Log, "put %s: TLS uses %.2fx the CPU of plaintext (range %.2f to %.2f)\n",
				through, ratios[len(ratios)/2], ratios[0], ratios[len(ratios)-1])
		}
	}
	return out, nil
}

// tlsCase is one of the compared clusters. tlsConfig is nil without TLS.
type tlsCase struct {
	name      string
	agents    *agentSet
	tlsConfig *tls.Config
}

// measurePuts loads the cluster with puts, at the leader or through the client agent. Before that it
// makes the client agent's server the leader: forwarding between servers costs more than TLS.
func (k tlsCase) measurePuts(ctx context.Context, c Config, through string) (m Measurement, err error) {
	at := k.agents.servers
	if through == "leader" {
		at, _, err = k.agents.findLeader(ctx)
	} else {
		err = k.agents.moveLeaderToForwardingTarget(ctx, at)
	}
	if err != nil {
		return m, err
	}
	if m, err = k.agents.measurePutLoad(ctx, c, at, k.tlsConfig); err != nil {
		return m, err
	}
	m.Case = "put " + through + ", " + k.name
	fmt.Fprintf(c.Log, "%s: %.0f/s, p99 %s ms, %s µs CPU\n", m.Case, m.Rate, formatMillis(m.P99), formatMicros(m.CPU))
	return m, nil
}

func medianCPU(all []Measurement) Measurement {
	slices.SortFunc(all, func(a, b Measurement) int { return int(a.CPU - b.CPU) })
	return all[len(all)/2]
}

// newTLSSettings issues certificates, and returns the TLS configuration of a client and the
// settings of the agents, which all share one certificate.
func newTLSSettings(dir string) (*tls.Config, map[string]any, error) {
	ca, err := certgen.NewCA(certgen.CAOptions{Validity: 24 * time.Hour})
	if err != nil {
		return nil, nil, err
	}
	cert, key, err := ca.Issue(certgen.Options{Role: certgen.Server, Datacenter: "dc1", Domain: "consul", Validity: 24 * time.Hour})
	if err != nil {
		return nil, nil, err
	}
	file := map[string]string{}
	for name, data := range map[string][]byte{"ca": ca.CertPEM, "cert": cert, "key": key} {
		file[name] = filepath.Join(dir, name+".pem")
		if err := os.WriteFile(file[name], data, 0o600); err != nil {
			return nil, nil, err
		}
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	conf := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, ServerName: "localhost", MinVersion: tls.VersionTLS12}
	return conf, map[string]any{
		"ports": map[string]any{"https": 8501},
		"tls": map[string]any{
			"defaults":     map[string]any{"ca_file": file["ca"], "cert_file": file["cert"], "key_file": file["key"], "verify_incoming": true, "verify_outgoing": true},
			"internal_rpc": map[string]any{"verify_server_hostname": true},
		},
	}, nil
}

// dialHTTPS returns a TLS dialer, or nil, for plaintext, if tlsConfig is nil.
func dialHTTPS(tlsConfig *tls.Config) load.Dialer {
	if tlsConfig == nil {
		return nil
	}
	return func(address string, until time.Time) (load.Session, error) {
		c, err := load.DialTLS(tlsConfig, address, 4096)
		if err != nil {
			return nil, err
		}
		c.SetDeadline(until)
		return c, nil
	}
}

// measurePutLoad runs one closed loop of puts against an agent.
func (a *agentSet) measurePutLoad(ctx context.Context, c Config, agent int, tlsConfig *tls.Config) (Measurement, error) {
	address := a.procs[agent].Spec.HTTPAddr()
	if tlsConfig != nil {
		address = net.JoinHostPort(a.procs[agent].Spec.Bind, "8501")
	}
	m, err := a.measureLoop(ctx, c, load.Loop{
		Address: address,
		Dial:    dialHTTPS(tlsConfig),
		Clients: tlsClients,
		Request: func(buf []byte, client, n int) []byte {
			return load.AppendPutKey(buf, address, benchKey(objectForRequest(client, n, benchKeys)), client, n, valueBytes)
		},
	})
	m.Scenario = "tls: three servers and a client agent, fsync enabled, 128 B values"
	return m, err
}
