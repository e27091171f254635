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
	datacenterNamePattern = lazyregexp.New(`^[a-z0-9-]+$`)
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
		Short: "Create a certificate for a server, a client or commands",
		Long: `Create a certificate and its key in two files in the working directory, such as
dc1-server-consul-0.pem and dc1-server-consul-0-key.pem. They are signed by the
authority that ` + "`ctl tls ca create`" + ` created there. Exactly one of -server,
-client and -cli must be given.

A server's certificate has the name server.DATACENTER.DOMAIN, by which agents
with verify_server_hostname recognise servers; install it on servers only. -node adds
the name of the node that uses it. A client agent needs it to prove its node to the
servers, which remote_acts requires.`,
		Example: `ctl tls cert create -server -dc dc1
ctl tls cert create -client -node web1 -additional-ipaddress 10.0.0.7
ctl tls cert create -cli`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runCertCreate(cmd) },
	}
	fl := cmd.Flags()
	fl.BoolVar(&o.server, "server", false, "create a certificate for a server")
	fl.BoolVar(&o.client, "client", false, "create a certificate for a client agent")
	fl.BoolVar(&o.cli, "cli", false, "create a certificate for commands and other clients of the HTTP API")
	fl.StringVar(&o.ca, "ca", domainPlaceholder+"-agent-ca.pem", "`FILE` with the authority's certificate; "+domainPlaceholder+" is the domain")
	fl.StringVar(&o.key, "key", domainPlaceholder+"-agent-ca-key.pem", "`FILE` with the authority's key")
	fl.StringVar(&o.datacenter, "dc", "dc1", "`NAME` of the datacenter the agent is in")
	fl.StringVar(&o.domain, "domain", "consul", "`DOMAIN` of the cluster, as agents have it")
	fl.StringVar(&o.node, "node", "", "`NAME` of the node the certificate is for, with -server or -client")
	fl.IntVar(&o.days, "days", 365, "`DAYS` the certificate is valid for")
	fl.StringArrayVar(&o.dnsNames, "additional-dnsname", nil, "additional DNS `NAME`; may be repeated")
	fl.StringArrayVar(&o.addresses, "additional-ipaddress", nil, "additional IP `ADDRESS`; may be repeated")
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
		return none, cli.Usagef(cmd, "Please provide either -server, -client, or -cli: %d of them were given", chosen)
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
		return none, cli.Usagef(cmd, "-dc %q cannot be part of a name in a certificate: use letters, digits and -", o.datacenter)
	case o.node != "" && role == certgen.CLI:
		return none, cli.Usagef(cmd, "-node is for certificates of agents, with -server or -client")
	case o.node != "" && !dnsNamePattern().MatchString(o.node), role == certgen.Client && strings.Contains(o.node, "*"):
		return none, cli.Usagef(cmd, "-node %q cannot be part of a name in a certificate", o.node)
	}
	out := certgen.Options{Role: role, Datacenter: dc, Domain: domain, Node: o.node, Validity: time.Duration(o.days) * day}
	for _, name := range o.dnsNames {
		if name = strings.TrimSuffix(strings.TrimSpace(name), "."); !dnsNamePattern().MatchString(name) {
			return none, cli.Usagef(cmd, "-additional-dnsname %q is not a DNS name", name)
		}
		matchesServer := strings.HasPrefix(strings.ToLower(name), "server.") || strings.EqualFold(name, "*."+dc+"."+domain)
		if role != certgen.Server && matchesServer {
			return none, cli.Usagef(cmd, "-additional-dnsname %q identifies a server: a certificate created with -%s must not contain it", name, role)
		}
		out.DNSNames = append(out.DNSNames, name)
	}
	for _, text := range o.addresses {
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
	caFile := strings.ReplaceAll(o.ca, domainPlaceholder, req.Domain)
	caKeyFile := strings.ReplaceAll(o.key, domainPlaceholder, req.Domain)
	ca, err := loadCA(caFile, caKeyFile)
	if err != nil {
		return err
	}
	if notAfter := time.Now().Add(req.Validity); notAfter.After(ca.Cert.NotAfter) {
		fmt.Fprintf(o.f.Streams.Err, "==> WARNING: %s is valid until %s only: this certificate becomes invalid at that time, too\n",
			caFile, ca.Cert.NotAfter.Format(time.DateOnly))
	}
	certFile, keyFile, err := nextUnusedFileNames(fmt.Sprintf("%s-%s-%s", req.Datacenter, req.Role, req.Domain))
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("create a certificate for a %s, valid for %d days and signed by %s, in %s and %s", req.Role, o.days, caFile, certFile, keyFile); !ok {
		return err
	}
	return o.issueAndSave(ca, req, certFile, keyFile, fmt.Sprintf("==> Using %s and %s", caFile, caKeyFile))
}

// issueAndSave creates and saves the certificate, and reports the CA that signed it.
func (o *certOptions) issueAndSave(ca *certgen.CA, req certgen.Options, certFile, keyFile, caMessage string) error {
	if req.Role == certgen.Server {
		if err := o.change.Printf(`==> WARNING: a server's certificate allows its owner to join the cluster as a
    server and read all its data. Install it on servers only, and protect its
    key like that of the authority.`); err != nil {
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
		return nil, cli.Failf("the authority's certificate cannot be read: %w. Create one with `ctl tls ca create`, or give its file with -ca", err)
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, cli.Failf("the authority's key cannot be read: %w. Give its file with -key", err)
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
	return "", "", cli.Failf("this directory already contains %d certificates %s-*.pem: use another directory", maxFiles, prefix)
}
