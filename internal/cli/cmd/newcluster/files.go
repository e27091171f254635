package newcluster

import (
	"crypto/rand"
	_ "embed"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/google/uuid"
)

const (
	domain    = "consul" // of certificates
	httpsPort = 8501

	caValidity = 10 * 365 * 24 * time.Hour
	// certValidity is the longest validity that Apple's browsers accept.
	certValidity = 825 * 24 * time.Hour
	// maxClockSkew is how far a host's clock may be behind the operator's.
	maxClockSkew = time.Hour
)

// The files in a cluster's directory. Names of files with a secret contain "secret" or end with "-key.pem".
const (
	clusterFile         = "cluster.json"
	readmeFile          = "README.md"
	installFile         = "install.sh"
	caCertFile          = "authority.pem"
	caKeyFile           = "secret/authority-key.pem"
	managementTokenFile = "secret/management.token"
)

func hostDir(name string) string { return "machines/" + name }

// Embedded files. scripts/packaging/ctl.service is the same unit; a test compares them.
var (
	//go:embed install.sh
	clusterInstallScript []byte
	//go:embed host.sh
	hostInstallScript []byte
	//go:embed ctl.service
	systemdUnit []byte
	//go:embed README.txt
	readmeText string
)

func renderReadme(c *clusterSpec) []byte {
	return []byte(strings.NewReplacer("{CLUSTER}", c.String(), "{DATACENTER}", c.Datacenter).Replace(readmeText))
}

type clusterSecrets struct {
	gossipKey       string
	managementToken string            // "" for a host that is added later
	prometheusToken string            // "" without -prometheus, and for a host that is added later
	agentTokens     map[string]string // by host name
}

func generateClusterSecrets(c *clusterSpec) *clusterSecrets {
	gossip := make([]byte, 32)
	rand.Read(gossip) // never fails: it terminates the process on error
	k := &clusterSecrets{gossipKey: base64.StdEncoding.EncodeToString(gossip), managementToken: uuid.NewString(), agentTokens: map[string]string{}}
	for _, m := range c.Hosts {
		k.agentTokens[m.Name] = uuid.NewString()
	}
	return k
}

// agentConfig is the configuration of an agent, without secrets.
type agentConfig struct {
	Datacenter       string            `json:"datacenter"`
	NodeName         string            `json:"node_name"`
	DataDir          string            `json:"data_dir"`
	BindAddr         string            `json:"bind_addr"`
	Server           bool              `json:"server"`
	BootstrapExpect  int               `json:"bootstrap_expect,omitempty"`
	Autopilot        map[string]int    `json:"autopilot,omitempty"`
	RetryJoin        []string          `json:"retry_join"`
	RejoinAfterLeave bool              `json:"rejoin_after_leave"`
	Ports            map[string]int    `json:"ports"`
	Addresses        map[string]string `json:"addresses"`
	UI               map[string]bool   `json:"ui_config"`
	ACL              aclConfig         `json:"acl"`
	TLS              struct {
		Defaults    tlsDefaults     `json:"defaults"`
		InternalRPC map[string]bool `json:"internal_rpc"`
	} `json:"tls"`
}

type aclConfig struct {
	Enabled       bool   `json:"enabled"`
	DefaultPolicy string `json:"default_policy"`
	StoreTokens   bool   `json:"enable_token_persistence"`
}

type tlsDefaults struct {
	CAFile         string `json:"ca_file"`
	CertFile       string `json:"cert_file"`
	KeyFile        string `json:"key_file"`
	VerifyOutgoing bool   `json:"verify_outgoing"`
}

// agentSecretConfig is the part of an agent's configuration that only the agent may read.
type agentSecretConfig struct {
	Encrypt string `json:"encrypt"`
	ACL     struct {
		Tokens aclTokens `json:"tokens"`
	} `json:"acl"`
}

type aclTokens struct {
	InitialManagement string            `json:"initial_management,omitempty"`
	InitialAgents     map[string]string `json:"initial_agents,omitempty"`
	InitialPrometheus string            `json:"initial_prometheus,omitempty"`
	Agent             string            `json:"agent"`
	Services          string            `json:"config_file_service_registration"`
	DNS               string            `json:"dns"`
}

// A host's files. Those under ctl.d are copied to /etc/ctl.d.
const (
	configFile  = "ctl.d/ctl.json" // replaces the distribution package's file of the same name
	secretsFile = "ctl.d/secret.json"
	caFile      = "ctl.d/tls/authority.pem"
	certFile    = "ctl.d/tls/agent.pem"
	keyFile     = "ctl.d/tls/agent-key.pem"
)

func (k *clusterSecrets) generateHostFiles(c *clusterSpec, m hostSpec, ca *certgen.CA) (fileSet, error) {
	all, err := issueHostCertificate(ca, c.Datacenter, m)
	if err != nil {
		return nil, err
	}
	if all[configFile], err = marshalIndentedJSON(buildAgentConfig(c, m)); err != nil {
		return nil, err
	}
	var s agentSecretConfig
	s.Encrypt = k.gossipKey
	s.ACL.Tokens = aclTokens{Agent: k.agentTokens[m.Name], Services: k.agentTokens[m.Name], DNS: k.agentTokens[m.Name]}
	if m.Server && k.managementToken != "" {
		s.ACL.Tokens.InitialManagement, s.ACL.Tokens.InitialAgents = k.managementToken, k.agentTokens
		s.ACL.Tokens.InitialPrometheus = k.prometheusToken
	}
	if all[secretsFile], err = marshalIndentedJSON(s); err != nil {
		return nil, err
	}
	all["host"], all["name"] = []byte(m.Host+"\n"), []byte(m.Name+"\n")
	all[installFile], all["ctl.service"] = hostInstallScript, systemdUnit
	return all, nil
}

func buildAgentConfig(c *clusterSpec, m hostSpec) agentConfig {
	s := agentConfig{
		Datacenter: c.Datacenter, NodeName: m.Name, DataDir: "/var/lib/ctl", BindAddr: m.Address.String(), Server: m.Server,
		RetryJoin: c.serverAddresses(), RejoinAfterLeave: true,
		Ports: map[string]int{"https": httpsPort},
		// Local applications use HTTP at 127.0.0.1:8500.
		Addresses: map[string]string{"https": m.Address.String()},
		UI:        map[string]bool{"enabled": true},
		ACL:       aclConfig{Enabled: true, DefaultPolicy: "deny", StoreTokens: true},
	}
	if m.Server {
		s.BootstrapExpect = len(s.RetryJoin)
		if s.BootstrapExpect > 2 { // all remain voters while one of them is down
			s.Autopilot = map[string]int{"min_quorum": s.BootstrapExpect}
		}
	}
	etcPath := func(file string) string { return "/etc/" + file }
	s.TLS.Defaults = tlsDefaults{CAFile: etcPath(caFile), CertFile: etcPath(certFile), KeyFile: etcPath(keyFile), VerifyOutgoing: true}
	s.TLS.InternalRPC = map[string]bool{"verify_incoming": true, "verify_server_hostname": true}
	return s
}

// issueHostCertificate returns the files of a new certificate for a host. The CA certificate is appended to the host's
// own, so that an invited host can check its hash.
func issueHostCertificate(ca *certgen.CA, datacenter string, m hostSpec) (fileSet, error) {
	o := certgen.Options{
		Role: certgen.Client, Datacenter: datacenter, Domain: domain, Node: m.Name,
		DNSNames: []string{m.Name}, IPs: []net.IP{m.Address.AsSlice()},
		NotBefore: time.Now().Add(-maxClockSkew), Validity: min(certValidity, time.Until(ca.Cert.NotAfter)),
	}
	if m.Server {
		o.Role = certgen.Server
	}
	host := m.Host[strings.Index(m.Host, "@")+1:]
	if net.ParseIP(host) == nil && host != m.Name && (m.Server || certgen.ValidateClientHostname(host) == nil) {
		o.DNSNames = append(o.DNSNames, host)
	}
	cert, key, err := ca.Issue(o)
	if err != nil {
		return nil, fmt.Errorf("issue certificate for %s: %w", m.Name, err)
	}
	return fileSet{caFile: ca.CertPEM, certFile: slices.Concat(cert, ca.CertPEM), keyFile: key}, nil
}

// fileSet maps slash-separated relative paths to file contents.
type fileSet map[string][]byte

// addSubdir adds subFiles under dir.
func (f fileSet) addSubdir(dir string, subFiles fileSet) {
	for name, data := range subFiles {
		f[path.Join(dir, name)] = data
	}
}

func fileModeFor(name string) fs.FileMode {
	switch {
	case strings.HasSuffix(name, ".sh"):
		return 0o755
	case strings.Contains(name, "secret"), strings.HasSuffix(name, "-key.pem"):
		return 0o600
	default:
		return 0o644
	}
}

// tempPrefix marks files and directories that are still being written.
const tempPrefix = ".new-"

// isMissingOrEmptyDir reports whether a directory is missing or empty, ignoring leftovers of an interrupted write.
func isMissingOrEmptyDir(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), tempPrefix) }), err
}

// writeToEmptyDir writes all files or none into a directory that is empty or does not exist.
func (f fileSet) writeToEmptyDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return err
	}
	leftovers, err := filepath.Glob(filepath.Join(dir, tempPrefix+"*"))
	if err != nil {
		return err
	}
	for _, name := range leftovers {
		if err := os.RemoveAll(name); err != nil {
			return err
		}
	}
	tempDir, err := os.MkdirTemp(dir, tempPrefix) // mode 0700
	if err != nil {
		return err
	}
	if err := f.writeFilesToDir(tempDir); err != nil {
		return errors.Join(err, os.RemoveAll(tempDir))
	}
	for _, name := range f.topLevelNames() {
		if err := os.Rename(filepath.Join(tempDir, name), filepath.Join(dir, name)); err != nil {
			return errors.Join(err, os.RemoveAll(tempDir))
		}
	}
	return os.Remove(tempDir)
}

// topLevelNames returns the top-level entries, directories first: if two commands write into the same directory
// concurrently, the second one fails on its first directory.
func (f fileSet) topLevelNames() []string {
	var dirs, plain []string
	for name := range f {
		if top, _, isDir := strings.Cut(name, "/"); !isDir {
			plain = append(plain, top)
		} else if !slices.Contains(dirs, top) {
			dirs = append(dirs, top)
		}
	}
	slices.Sort(dirs)
	slices.Sort(plain)
	return append(dirs, plain...)
}

// validatePaths returns an error if a name is not a clean path inside the directory. The author of an invitation
// chooses the names.
func (f fileSet) validatePaths() error {
	for name := range f {
		if _, err := filepath.Localize(name); err != nil || name == "." || strings.ContainsFunc(name, unicode.IsControl) {
			return fmt.Errorf("file name %q is not a path inside the directory", name)
		}
	}
	return nil
}

// writeFilesToDir writes the files into a directory, and never outside it, not even through a symlink. Each file is
// replaced atomically.
func (f fileSet) writeFilesToDir(dir string) error {
	if err := f.validatePaths(); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for name, data := range f {
		if err := replaceFile(root, name, data); err != nil {
			return fmt.Errorf("write %s: %w", filepath.Join(dir, name), err)
		}
	}
	return nil
}

// replaceFile atomically replaces one file below root.
func replaceFile(root *os.Root, name string, data []byte) error {
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	tempName := path.Join(path.Dir(name), tempPrefix+rand.Text())
	temp, err := root.OpenFile(tempName, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = temp.Write(data)
	err = errors.Join(err, temp.Chmod(fileModeFor(name)), temp.Sync(), temp.Close())
	if err == nil {
		err = root.Rename(tempName, name)
	}
	if err != nil {
		return errors.Join(err, root.Remove(tempName))
	}
	return nil
}

// readFileSet reads all files under dir.
func readFileSet(dir string) (fileSet, error) {
	all := fileSet{}
	root := os.DirFS(dir)
	return all, fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			all[name], err = fs.ReadFile(root, name)
		}
		return err
	})
}
