package tls

import (
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/spf13/cobra"
)

// domainPlaceholder stands for the domain in the defaults of -ca and -key.
const domainPlaceholder = "#DOMAIN#"

var (
	datacenterNamePattern = lazyregexp.New(`^[a-z0-9_-]+$`)
	dnsNamePattern        = lazyregexp.New(`^(\*\.)?[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)
)

type certOptions struct {
	f                   *cli.Factory
	change              *cli.Change
	server, client, cli bool
	ca, key             string
	datacenter, domain  string
	node                string
	days                int
	dnsNames, addresses []string
}

func newCertCreateCommand(f *cli.Factory) *cobra.Command {
	o := &certOptions{f: f}
	cmd := &cobra.Command{
		Use:   "create [options]",
		Short: "Create a server, client or CLI certificate",
		Long: "Create a certificate and its private key in the current directory, for example\n" +
			"dc1-server-consul-0.pem and dc1-server-consul-0-key.pem. The certificate is\n" +
			"signed by the CA that `ctl tls ca create` created in the same directory. Specify\n" +
			"exactly one of -server, -client or -cli.\n\n" +
			"A server certificate contains the name server.DATACENTER.DOMAIN. When\n" +
			"verify_server_hostname is enabled, agents identify servers by this name, so\n" +
			"install server certificates only on servers.\n\n" +
			"Use -node to add the node name to the certificate. This lets a client agent\n" +
			"prove its identity to the servers, and is required for remote_operations.",
		Example: `ctl tls cert create -server -dc dc1
ctl tls cert create -client -node web1 -additional-ipaddress 10.0.0.7
ctl tls cert create -cli`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runCertCreate(cmd) },
	}
	fl := cmd.Flags()
	fl.BoolVar(&o.server, "server", false, "create a server certificate")
	fl.BoolVar(&o.client, "client", false, "create a client agent certificate")
	fl.BoolVar(&o.cli, "cli", false, "create a certificate for the CLI and other HTTP API clients")
	fl.StringVar(&o.ca, "ca", domainPlaceholder+"-agent-ca.pem", "CA certificate `FILE`; "+domainPlaceholder+" is replaced with the domain")
	fl.StringVar(&o.key, "key", domainPlaceholder+"-agent-ca-key.pem", "CA private key `FILE`")
	fl.StringVar(&o.datacenter, "dc", "dc1", "`NAME` of the agent's datacenter")
	fl.StringVar(&o.domain, "domain", "consul", "cluster `DOMAIN`, as configured on the agents")
	fl.StringVar(&o.node, "node", "", "with -server or -client: `NAME` of the node that will use the certificate")
	fl.IntVar(&o.days, "days", 365, "number of `DAYS` the certificate is valid")
	fl.StringArrayVar(&o.dnsNames, "additional-dnsname", nil, "additional DNS `NAME`; can be repeated")
	fl.StringArrayVar(&o.addresses, "additional-ipaddress", nil, "additional IP `ADDRESS`; can be repeated")
	o.change = f.FileChange(cmd)
	return cmd
}

// buildCertRequest validates the flags and converts them to a certificate request.
func (o *certOptions) buildCertRequest(cmd *cobra.Command) (certgen.Options, error) {
	var none certgen.Options
	roles := map[certgen.Role]bool{certgen.Server: o.server, certgen.Client: o.client, certgen.CLI: o.cli}
	var role certgen.Role
	chosen := 0
	for r, on := range roles {
		if on {
			role = r
			chosen++
		}
	}
	if chosen != 1 {
		return none, cli.Usagef(cmd, "Please provide either -server, -client, or -cli (got %d of them)", chosen)
	}
	domain, err := parseDomainFlag(cmd, o.domain)
	if err != nil {
		return none, err
	}
	dc := strings.ToLower(o.datacenter)
	switch {
	case o.days <= 0:
		return none, cli.Usagef(cmd, "-days must be a positive number, not %d", o.days)
	case !datacenterNamePattern().MatchString(dc):
		return none, cli.Usagef(cmd, "-dc %q is not valid in a certificate name; use only letters, digits, hyphens and underscores", o.datacenter)
	case o.node != "" && role == certgen.CLI:
		return none, cli.Usagef(cmd, "-node requires -server or -client")
	case o.node != "" && !dnsNamePattern().MatchString(o.node), role == certgen.Client && strings.Contains(o.node, "*"):
		return none, cli.Usagef(cmd, "-node %q is not valid in a certificate name", o.node)
	}
	out := certgen.Options{Role: role, Datacenter: dc, Domain: domain, Node: o.node, Validity: time.Duration(o.days) * day}
	for _, name := range o.dnsNames {
		if name = strings.TrimSuffix(strings.TrimSpace(name), "."); name == "" {
			continue
		}
		if !dnsNamePattern().MatchString(name) {
			cli.Warnf(cmd, "-additional-dnsname %q is not a valid DNS name", name)
		}
		matchesServer := strings.HasPrefix(strings.ToLower(name), "server.") || strings.EqualFold(name, "*."+dc+"."+domain)
		if role != certgen.Server && matchesServer {
			return none, cli.Usagef(cmd, "-additional-dnsname %q identifies a server and is not allowed in a -%s certificate", name, role)
		}
		out.DNSNames = append(out.DNSNames, name)
	}
	for _, text := range o.addresses {
		if text == "" {
			continue
		}
		ip := net.ParseIP(strings.TrimSpace(text))
		if ip == nil {
			return none, cli.Usagef(cmd, "-additional-ipaddress %q is not an IP address", text)
		}
		out.IPs = append(out.IPs, ip)
	}
	return out, nil
}

func (o *certOptions) runCertCreate(cmd *cobra.Command) error {
	req, err := o.buildCertRequest(cmd)
	if err != nil {
		return err
	}
	caFile := strings.ReplaceAll(o.ca, domainPlaceholder, o.domain)
	caKeyFile := strings.ReplaceAll(o.key, domainPlaceholder, o.domain)
	ca, err := loadCA(caFile, caKeyFile)
	if err != nil {
		return err
	}
	if notAfter := time.Now().Add(req.Validity); notAfter.After(ca.Cert.NotAfter) {
		fmt.Fprintf(o.f.Streams.Err, "==> WARNING: %s expires on %s; this certificate will stop working at the same time\n",
			caFile, ca.Cert.NotAfter.Format(time.DateOnly))
	}
	certFile, keyFile, err := nextUnusedFileNames(fmt.Sprintf("%s-%s-%s", o.datacenter, req.Role, o.domain))
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("create a %s certificate, valid for %s and signed by %s, in %s and %s",
		req.Role, cli.Pluralize(o.days, "day", "days"), caFile, certFile, keyFile); !ok {
		return err
	}
	return o.issueAndSave(ca, req, certFile, keyFile, fmt.Sprintf("==> Using %s and %s", caFile, caKeyFile))
}

// issueAndSave creates and saves the certificate, and reports the CA that signed it.
func (o *certOptions) issueAndSave(ca *certgen.CA, req certgen.Options, certFile, keyFile, caMessage string) error {
	if req.Role == certgen.Server {
		if err := o.change.Printf(`==> WARNING: anyone with a server certificate and its key can join the cluster
    as a server and read all of its data. Install it only on servers, and
    protect its key as carefully as the CA key.`); err != nil {
			return err
		}
	}
	if err := o.change.Printf("%s", caMessage); err != nil {
		return err
	}
	cert, key, err := ca.Issue(req)
	if err != nil {
		return err
	}
	return saveCertAndKey(o.change, certFile, cert, keyFile, key)
}

func loadCA(certFile, keyFile string) (*certgen.CA, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return nil, cli.Failf("cannot read the CA certificate: %w; create one with `ctl tls ca create`, or specify the file with -ca", err)
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, cli.Failf("cannot read the CA key: %w; specify the file with -key", err)
	}
	return certgen.LoadCA(certFile, cert, keyFile, key)
}

func nextUnusedFileNames(prefix string) (certFile, keyFile string, err error) {
	const maxFiles = 100_000
	for n := range maxFiles {
		certFile, keyFile = fmt.Sprintf("%s-%d.pem", prefix, n), fmt.Sprintf("%s-%d-key.pem", prefix, n)
		if checkFilesAbsent(certFile, keyFile) == nil {
			return certFile, keyFile, nil
		}
	}
	return "", "", cli.Failf("this directory already contains %d certificates named %s-*.pem; use a different directory", maxFiles, prefix)
}
