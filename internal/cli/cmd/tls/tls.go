// Package tls implements the commands that create and inspect agent certificates. They do not connect to an agent,
// except that inspect can show the certificates that a port presents.
//
// Invariants: an existing file is never overwritten; a private key is readable only by its owner and is never printed.
// File names and flags match Consul's command.
package tls

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/spf13/cobra"
)

const day = 24 * time.Hour

// NewCommand returns `ctl tls` with its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("tls", "Create and inspect TLS certificates", `ctl tls ca create
ctl tls cert create -server -dc dc1
ctl tls inspect -ca-file consul-agent-ca.pem 10.0.0.1:8300`,
		cli.Group("ca", "Create a certificate authority (CA)", `ctl tls ca create
ctl tls ca create -domain example -days 3650`, newCACreateCommand(f)),
		cli.Group("cert", "Create certificates", `ctl tls cert create -server -dc dc1
ctl tls cert create -client
ctl tls cert create -cli`, newCertCreateCommand(f)),
		newInspectCommand(f),
	)
}

type caOptions struct {
	change                      *cli.Change
	days                        int
	domain, commonName, cluster string
	constrain                   bool
	constraints                 []string
}

func newCACreateCommand(f *cli.Factory) *cobra.Command {
	o := &caOptions{}
	cmd := &cobra.Command{
		Use:   "create [options]",
		Short: "Create a CA in the current directory",
		Long: `Create a certificate authority (CA) for a cluster's agents. The command writes
two files to the current directory: the CA certificate, DOMAIN-agent-ca.pem,
and its private key, DOMAIN-agent-ca-key.pem. Agents need only the certificate,
not the key. The key can sign certificates for new servers, so do not store it
on cluster hosts.`,
		Example: `ctl tls ca create
ctl tls ca create -domain example -days 3650 -name-constraint`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runCACreate(cmd) },
	}
	fl := cmd.Flags()
	fl.IntVar(&o.days, "days", 1825, "number of `DAYS` the CA is valid")
	fl.StringVar(&o.domain, "domain", "consul", "cluster `DOMAIN`, as configured on the agents")
	fl.StringVar(&o.commonName, "common-name", "", "common `NAME` of the CA (default: Consul Agent CA followed by the serial number)")
	fl.StringVar(&o.cluster, "cluster-id", "", "cluster `ID` to embed in the certificate as a SPIFFE URI")
	fl.BoolVar(&o.constrain, "name-constraint", false, "allow the CA to sign certificates only for localhost and the cluster domain")
	fl.StringArrayVar(&o.constraints, "additional-name-constraint", nil, "with -name-constraint: additional `DOMAIN` the CA can sign "+
		"for; can be repeated")
	o.change = f.FileChange(cmd)
	return cmd
}

func (o *caOptions) runCACreate(cmd *cobra.Command) error {
	o.days = cmp.Or(o.days, 365) // as in Consul
	if o.days < 0 {
		return cli.Usagef(cmd, "-days must be a positive number, not %d", o.days)
	}
	domain, err := parseDomainFlag(cmd, o.domain)
	if err != nil {
		return err
	}
	if len(o.constraints) > 0 && !o.constrain {
		cli.Warnf(cmd, "-additional-name-constraint has no effect without -name-constraint")
	}
	var allowed []string
	if o.constrain {
		allowed = append([]string{domain, "localhost"}, o.constraints...)
	}
	certFile, keyFile := o.domain+"-agent-ca.pem", o.domain+"-agent-ca-key.pem"
	if err := checkFilesAbsent(certFile, keyFile); err != nil {
		return err
	}
	if ok, err := o.change.Begin("create a CA for the domain %s, valid for %s, in %s and %s",
		domain, cli.Pluralize(o.days, "day", "days"), certFile, keyFile); !ok {
		return err
	}
	ca, err := certgen.NewCA(certgen.CAOptions{
		Domain: domain, CommonName: o.commonName, ClusterID: o.cluster, NameConstraints: allowed, Validity: time.Duration(o.days) * day,
	})
	if err != nil {
		return err
	}
	return saveCertAndKey(o.change, certFile, ca.CertPEM, keyFile, ca.KeyPEM)
}

// parseDomainFlag normalizes and validates the value of -domain.
func parseDomainFlag(cmd *cobra.Command, text string) (string, error) {
	domain := certgen.NormalizeDomain(text)
	if domain == "" || strings.ContainsAny(domain, "/\\ \t\n*") || strings.HasPrefix(domain, ".") {
		return "", cli.Usagef(cmd, "-domain %q is not a valid domain name", text)
	}
	return domain, nil
}

// checkFilesAbsent fails if one of the files exists.
func checkFilesAbsent(files ...string) error {
	for _, name := range files {
		if _, err := os.Lstat(name); err == nil {
			return cli.Failf("%s already exists. Nothing was written; move the file or use a different directory", name)
		}
	}
	return nil
}

// saveCertAndKey writes a certificate and its key, or neither of them.
func saveCertAndKey(change *cli.Change, certFile string, cert []byte, keyFile string, key []byte) error {
	if err := writeNewFile(certFile, cert, 0o644); err != nil {
		return err
	}
	if err := writeNewFile(keyFile, key, 0o600); err != nil {
		return errors.Join(err, os.Remove(certFile))
	}
	for _, name := range []string{certFile, keyFile} {
		if err := change.Record(name, "==> Saved %s", name); err != nil {
			return err
		}
	}
	return nil
}

// writeNewFile creates a file; it never replaces an existing one.
func writeNewFile(name string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	switch {
	case errors.Is(err, fs.ErrExist):
		return cli.Failf("%s already exists. Nothing was written", name)
	case err != nil:
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Chmod(mode) // independent of the umask
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", name, err), os.Remove(name))
	}
	return nil
}
