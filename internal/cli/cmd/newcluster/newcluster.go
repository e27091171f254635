// Package newcluster implements `ctl init`. It writes the files of a secure cluster, one directory per host:
// configuration, certificates, the gossip key, tokens, and scripts that install them and start the agents.
//
// The directory belongs to the operator. It also contains the CA key, which no host has, and which is used to add hosts
// later. Invariants: only that directory is written, apart from -join, which installs an agent on the local host; a
// file with a secret is readable only by its owner; the directory is complete or does not exist.
package newcluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
	"github.com/google/uuid"
	"github.com/spf13/cobra"
)

type initOptions struct {
	f                *cli.Factory
	change           *cli.Change
	servers, clients []string
	datacenter       string
	add, renew       bool
	prometheus       bool
	join             string
}

// NewCommand returns `ctl init`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &initOptions{f: f}
	cmd := &cobra.Command{
		Use:   "init [options] [DIR]",
		Short: "Set up a secure cluster or add hosts to it",
		Long: `Generate the files for a secure cluster in a new directory, DIR. Each host gets
its configuration, TLS certificates, the gossip encryption key and ACL tokens.
Traffic between hosts is encrypted and authenticated, and requests without a
token are denied. Run DIR/install.sh to copy the files to the hosts over SSH and
start the agents. See DIR/README.md for a description of each file.

Specify each host as [NAME=][USER@]HOST, for example web=admin@10.0.0.4. HOST is
an IP address or hostname. It must accept SSH connections and be reachable from
the other hosts.

To add hosts to a running cluster, use -add with the cluster's DIR. For each new
host, the command prints an invitation: a single-use code that expires after one
hour. To install the agent without SSH, run "ctl init -join INVITATION" on the
new host.

To monitor the cluster, pass -prometheus. It writes a Prometheus configuration,
alert rules and a read-only token to DIR/prometheus. You can also run it later,
with only the DIR of a running cluster.`,
		Example: `ctl init -servers 10.0.0.1,10.0.0.2,10.0.0.3 -clients web=10.0.0.4 my-cluster
ctl init -add -clients db=10.0.0.5 my-cluster
ctl init -join INVITATION       # on the new host, as root
ctl init -renew my-cluster      # renew the certificates
ctl init -prometheus my-cluster # set up Prometheus for a running cluster`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runInit(cmd, args) },
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&o.servers, "servers", nil, "comma-separated `HOSTS` to run servers on; use one, three or five")
	fl.StringSliceVar(&o.clients, "clients", nil, "comma-separated `HOSTS` to run client agents on")
	fl.StringVar(&o.datacenter, "datacenter", "dc1", "datacenter `NAME` for the new cluster")
	fl.BoolVar(&o.add, "add", false, "add or replace hosts in the cluster defined in DIR")
	fl.StringVar(&o.join, "join", "", "install the agent on this host using an `INVITATION` code from -add (or "+
		"@FILE, or - for stdin); if you pass DIR, write the files to DIR without installing")
	fl.BoolVar(&o.renew, "renew", false, "renew the certificates for all hosts in DIR")
	fl.BoolVar(&o.prometheus, "prometheus", false, "write a Prometheus configuration, alert rules and a token to DIR/prometheus")
	o.change = f.FileChange(cmd)
	return cmd
}

func (o *initOptions) runInit(cmd *cobra.Command, args []string) error {
	hasHosts := len(o.servers)+len(o.clients) > 0
	modes := 0
	for _, on := range []bool{o.add, o.renew, o.join != ""} {
		if on {
			modes++
		}
	}
	switch {
	case modes > 1:
		return cli.Usagef(cmd, "-add, -join and -renew cannot be used together")
	case o.prometheus && modes > 0:
		return cli.Usagef(cmd, "-prometheus cannot be used with -add, -join or -renew; run `ctl init -prometheus DIR` separately")
	case len(args) > 1:
		return cli.Usagef(cmd, "too many arguments; specify one directory, and pass hosts as comma-separated lists to -servers and -clients")
	case o.join != "" && hasHosts:
		return cli.Usagef(cmd, "-join cannot be used with -servers or -clients; the invitation identifies the host")
	case o.join != "":
		return o.installFromInvitation(cmd.Context(), args)
	case len(args) == 0:
		return cli.Usagef(cmd, "missing DIR argument; specify the directory for the cluster files")
	case o.renew && hasHosts:
		return cli.Usagef(cmd, "-renew applies to all hosts in the directory; remove -servers and -clients")
	case o.renew:
		return o.renewCertificates(args[0])
	case o.add && !hasHosts:
		return cli.Usagef(cmd, "-add requires -clients or -servers")
	case o.prometheus && !hasHosts && !cmd.Flags().Changed("datacenter"):
		return o.addPrometheusToRunningCluster(cmd.Context(), args[0])
	case o.add && cmd.Flags().Changed("datacenter"):
		return cli.Usagef(cmd, "-datacenter cannot be used with -add; it applies only to new clusters")
	case o.add:
		return o.addHostsToRunningCluster(cmd.Context(), args[0])
	case len(o.servers) == 0:
		return cli.Usagef(cmd, "a cluster requires at least one server; pass one address, or three separated by commas, to -servers")
	case !datacenterNamePattern().MatchString(o.datacenter):
		return cli.Usagef(cmd, "-datacenter %q is not valid in a certificate name; use only lowercase letters, digits and hyphens", o.datacenter)
	default:
		return o.createClusterDir(cmd.Context(), args[0])
	}
}

func (o *initOptions) createClusterDir(ctx context.Context, dir string) error {
	if empty, err := isMissingOrEmptyDir(dir); err != nil {
		return err
	} else if !empty && o.prometheus {
		return cli.Failf("%s is not empty. Nothing was written; to set up Prometheus for an existing cluster, omit -servers and -clients", dir)
	} else if !empty {
		return cli.Failf("%s is not empty. Nothing was written; choose a different directory, or use -add to add hosts to an existing cluster", dir)
	}
	c := &clusterSpec{Datacenter: o.datacenter}
	if err := o.addHostsFromFlags(ctx, c); err != nil {
		return err
	}
	if n := len(o.servers); n%2 == 0 {
		fmt.Fprintf(o.f.Streams.Err, "Warning: %d servers have the same failure tolerance as %d. Use one, three or five.\n", n, n-1)
	}
	if ok, err := o.change.Begin("create the files for %s in %s", c, dir); !ok {
		return err
	}
	ca, err := certgen.NewCA(certgen.CAOptions{
		Domain: domain, CommonName: "ctl " + c.Datacenter + " " + uuid.NewString()[:8], NotBefore: time.Now().Add(-maxClockSkew), Validity: caValidity,
	})
	if err != nil {
		return err
	}
	k := generateClusterSecrets(c)
	all := fileSet{caCertFile: ca.CertPEM, caKeyFile: ca.KeyPEM, managementTokenFile: []byte(k.managementToken + "\n"), installFile: clusterInstallScript}
	all[readmeFile], all[".gitignore"] = renderReadme(c), []byte("*secret*\n*-key.pem\n")
	if o.prometheus {
		k.prometheusToken = uuid.NewString()
		files, err := generatePrometheusFiles(c, ca, k.prometheusToken)
		if err != nil {
			return err
		}
		maps.Copy(all, files)
	}
	for _, m := range c.Hosts {
		hostFiles, err := k.generateHostFiles(c, m, ca)
		if err != nil {
			return err
		}
		all.addSubdir(hostDir(m.Name), hostFiles)
	}
	if all[clusterFile], err = c.marshalIndented(); err != nil {
		return err
	}
	if err := all.writeToEmptyDir(dir); err != nil {
		return err
	}
	if err := o.change.Record(dir, "Created %s with the files for %s. The certificates are valid until %s.", dir, c, time.Now().Add(certValidity).Format(time.DateOnly)); err != nil {
		return err
	}
	fmt.Fprint(o.f.Streams.Err, formatNextSteps(dir, c))
	if o.prometheus {
		fmt.Fprint(o.f.Streams.Err, formatPrometheusSteps(dir))
	}
	return nil
}

// formatNextSteps returns the commands to run after creating a cluster.
func formatNextSteps(dir string, c *clusterSpec) string {
	abs, err := filepath.Abs(dir)
	if err != nil {
		abs = dir
	}
	ctl := selfShellCommand()
	var addresses strings.Builder
	for _, url := range c.serverURLs() {
		addresses.WriteString(" -http-addr " + shellquote.Quote(url))
	}
	return fmt.Sprintf(`
Next, install and start the agents over SSH, then add a context for the cluster:

  %s
  %s context add %s%s -ca-file %s -token-file %s
  %s context use %s
  %s wait -timeout 2m "members>=%d"
  %s doctor -all
`, installCommand(abs),
		ctl, c.Datacenter, &addresses, shellquote.Quote(filepath.Join(abs, caCertFile)), shellquote.Quote(filepath.Join(abs, managementTokenFile)),
		ctl, c.Datacenter,
		ctl, len(c.Hosts),
		ctl)
}

// selfShellCommand returns the shell word that runs this binary: "ctl" if PATH resolves to it, otherwise its path.
func selfShellCommand() string {
	self, err := os.Executable()
	if err != nil {
		return "ctl"
	}
	if found, err := exec.LookPath("ctl"); err == nil {
		this, _ := os.Stat(self) // nil matches no file
		other, _ := os.Stat(found)
		if os.SameFile(this, other) {
			return "ctl"
		}
	}
	return shellquote.Quote(self)
}

// quotedInstallScriptPath returns the path of dir's install script as a shell command. A shell does not search the
// working directory for it.
func quotedInstallScriptPath(dir string) string {
	path := filepath.Join(dir, installFile)
	if path == installFile {
		path = "./" + path
	}
	return shellquote.Quote(path)
}

// installCommand returns the command that installs dir's files. It copies this binary to hosts that lack it.
func installCommand(dir string) string {
	command := quotedInstallScriptPath(dir)
	if ctl := selfShellCommand(); ctl != "ctl" {
		command = "CTL=" + ctl + " " + command
	}
	return command
}

func (o *initOptions) addHostsFromFlags(ctx context.Context, c *clusterSpec) error {
	if err := c.addOrReplaceHosts(ctx, "-servers", o.servers, true); err != nil {
		return err
	}
	return c.addOrReplaceHosts(ctx, "-clients", o.clients, false)
}

func loadClusterDir(dir string) (*clusterSpec, *certgen.CA, error) {
	c, err := readClusterSpec(filepath.Join(dir, clusterFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, cli.Failf("%s is not a cluster directory: %w. Create one with `ctl init -servers`", dir, err)
	}
	if err != nil {
		return nil, nil, err
	}
	certFile, keyFile := filepath.Join(dir, caCertFile), filepath.Join(dir, caKeyFile)
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return nil, nil, err
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, nil, err
	}
	ca, err := certgen.LoadCA(certFile, cert, keyFile, key)
	return c, ca, err
}

// renewCertificates replaces the certificates in a directory.
func (o *initOptions) renewCertificates(dir string) error {
	c, ca, err := loadClusterDir(dir)
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("create new certificates for %s in %s", c, dir); !ok {
		return err
	}
	for _, m := range c.Hosts {
		hostFiles, err := issueHostCertificate(ca, c.Datacenter, m)
		if err != nil {
			return err
		}
		if err := hostFiles.writeFilesToDir(filepath.Join(dir, hostDir(m.Name))); err != nil {
			return err
		}
		if err := o.change.Record(m.Name, "Renewed the certificate for %s.", m.Name); err != nil {
			return err
		}
	}
	fmt.Fprintf(o.f.Streams.Err, "\nTo install the new certificates without interrupting connections, run: %s\n", installCommand(dir))
	return nil
}

// connectWithManagementToken returns a client that uses the management token in dir, which it verifies.
func connectWithManagementToken(ctx context.Context, dir string, serverURLs []string, ca *certgen.CA) (*apiClient, error) {
	tokenFile := filepath.Join(dir, managementTokenFile)
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return nil, err
	}
	server, err := connectToAnyServer(ctx, serverURLs, pinnedCATLSConfig(sha256.Sum256(ca.Cert.Raw), ca.Cert), strings.TrimSpace(string(token)))
	if err != nil {
		return nil, err
	}
	_, err = server.Get(ctx, "/v1/acl/token/self", client.Options{}, nil)
	if client.StatusCode(err) == http.StatusForbidden {
		return nil, cli.Failf("The cluster rejected the token in %s: %w. Write the SecretID of a management token to that file", tokenFile, err)
	}
	return server, err
}

// addHostsToRunningCluster adds hosts to a running cluster, or replaces existing ones.
func (o *initOptions) addHostsToRunningCluster(ctx context.Context, dir string) error {
	c, ca, err := loadClusterDir(dir)
	if err != nil {
		return err
	}
	serverURLs := c.serverURLs() // new servers are not running yet
	if err := o.addHostsFromFlags(ctx, c); err != nil {
		return err
	}
	var added []hostSpec
	for _, m := range c.Hosts {
		if m.added {
			added = append(added, m)
		}
	}
	if ok, err := o.change.Begin("add %s to the cluster defined in %s", &clusterSpec{Hosts: added}, dir); !ok {
		return err
	}
	server, err := connectWithManagementToken(ctx, dir, serverURLs, ca)
	if err != nil {
		return err
	}
	k := &clusterSecrets{agentTokens: map[string]string{}}
	if k.gossipKey, err = server.fetchGossipKey(ctx); err != nil {
		return err
	}
	for _, m := range added {
		if k.agentTokens[m.Name], err = server.ensureAgentToken(ctx, c.Datacenter, m.Name); err != nil {
			return err
		}
		hostFiles, err := k.generateHostFiles(c, m, ca)
		if err != nil {
			return err
		}
		if err := hostFiles.writeFilesToDir(filepath.Join(dir, hostDir(m.Name))); err != nil {
			return err
		}
	}
	list, err := c.marshalIndented()
	if err != nil {
		return err
	}
	if err := (fileSet{clusterFile: list, readmeFile: renderReadme(c)}).writeFilesToDir(dir); err != nil {
		return err
	}
	if err := o.updatePrometheusTargets(dir, c); err != nil {
		return err
	}
	for _, m := range added {
		invitation, err := server.createInvitation(ctx, serverURLs, ca.Cert, m.Name, filepath.Join(dir, hostDir(m.Name)))
		if err != nil {
			return err
		}
		err = o.change.Record(m.Name, `Created the files for %s. Install them over SSH:
  %s %s
or run this as root on %s within one hour:
  ctl init -join %s`, m.Name, installCommand(dir), m.Name, m.Name, invitation)
		if err != nil {
			return err
		}
	}
	return nil
}

// String describes the hosts: "3 servers and 1 client".
func (c *clusterSpec) String() string {
	servers := 0
	for _, m := range c.Hosts {
		if m.Server {
			servers++
		}
	}
	parts := []string{cli.Pluralize(servers, "server", "servers"), cli.Pluralize(len(c.Hosts)-servers, "client", "clients")}
	parts = slices.DeleteFunc(parts, func(p string) bool { return strings.HasPrefix(p, "0 ") })
	return strings.Join(parts, " and ")
}
