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

	authorityLife = 10 * 365 * 24 * time.Hour
	// certificateLife is the longest validity that browsers of Apple accept.
	certificateLife = 825 * 24 * time.Hour
	// clockDifference is how far the clock of a machine may be behind that of the operator's.
	clockDifference = time.Hour
)

// The files of a cluster's directory. Names of files with a secret contain "secret" or end with "-key.pem".
const (
	clusterFile      = "cluster.json"
	readmeFile       = "README.md"
	installFile      = "install.sh"
	authorityFile    = "authority.pem"
	authorityKeyFile = "secret/authority-key.pem"
	managementFile   = "secret/management.token"
)

// machineDir returns the directory of a machine.
func machineDir(name string) string { return "machines/" + name }

// The scripts. scripts/packaging/ctl.service is the same unit; a test compares them.
var (
	//go:embed install.sh
	installAll []byte
	//go:embed machine.sh
	installOne []byte
	//go:embed ctl.service
	unit []byte
	//go:embed README.txt
	readmeText string
)

func readme(c *cluster) []byte {
	return []byte(strings.NewReplacer("{CLUSTER}", c.String(), "{DATACENTER}", c.Datacenter).Replace(readmeText))
}

// keys contains the secrets of a cluster.
type keys struct {
	gossip     string
	management string            // "" for a machine that is added later
	agents     map[string]string // tokens by name of the machine
}

func newKeys(c *cluster) *keys {
	gossip := make([]byte, 32)
	rand.Read(gossip) // never fails: on an error it terminates the process
	k := &keys{gossip: base64.StdEncoding.EncodeToString(gossip), management: uuid.NewString(), agents: map[string]string{}}
	for _, m := range c.Machines {
		k.agents[m.Name] = uuid.NewString()
	}
	return k
}

// settings is the configuration of an agent, without secrets.
type settings struct {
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
	ACL              access            `json:"acl"`
	TLS              struct {
		Defaults    certificates    `json:"defaults"`
		InternalRPC map[string]bool `json:"internal_rpc"`
	} `json:"tls"`
}

type access struct {
	Enabled       bool   `json:"enabled"`
	DefaultPolicy string `json:"default_policy"`
	StoreTokens   bool   `json:"enable_token_persistence"`
}

type certificates struct {
	CAFile         string `json:"ca_file"`
	CertFile       string `json:"cert_file"`
	KeyFile        string `json:"key_file"`
	VerifyOutgoing bool   `json:"verify_outgoing"`
}

// secrets is the part of an agent's configuration that only the agent may read.
type secrets struct {
	Encrypt string `json:"encrypt"`
	ACL     struct {
		Tokens tokens `json:"tokens"`
	} `json:"acl"`
}

type tokens struct {
	InitialManagement string            `json:"initial_management,omitempty"`
	InitialAgents     map[string]string `json:"initial_agents,omitempty"`
	Agent             string            `json:"agent"`
	Services          string            `json:"config_file_service_registration"`
	DNS               string            `json:"dns"`
}

// The files of a machine. Those below ctl.d are copied to /etc/ctl.d.
const (
	settingsFile = "ctl.d/ctl.json" // the name of the package's own file, which it replaces
	secretsFile  = "ctl.d/secret.json"
	caFile       = "ctl.d/tls/authority.pem"
	certFile     = "ctl.d/tls/agent.pem"
	keyFile      = "ctl.d/tls/agent-key.pem"
)

// machineFiles returns the files of a machine.
func (k *keys) machineFiles(c *cluster, m machine, ca *certgen.CA) (files, error) {
	all, err := certificate(ca, c.Datacenter, m)
	if err != nil {
		return nil, err
	}
	if all[settingsFile], err = indented(settingsOf(c, m)); err != nil {
		return nil, err
	}
	var s secrets
	s.Encrypt = k.gossip
	s.ACL.Tokens = tokens{Agent: k.agents[m.Name], Services: k.agents[m.Name], DNS: k.agents[m.Name]}
	if m.Server && k.management != "" {
		s.ACL.Tokens.InitialManagement, s.ACL.Tokens.InitialAgents = k.management, k.agents
	}
	if all[secretsFile], err = indented(s); err != nil {
		return nil, err
	}
	all["host"], all["name"] = []byte(m.Host+"\n"), []byte(m.Name+"\n")
	all[installFile], all["ctl.service"] = installOne, unit
	return all, nil
}

func settingsOf(c *cluster, m machine) settings {
	s := settings{
		Datacenter: c.Datacenter, NodeName: m.Name, DataDir: "/var/lib/ctl", BindAddr: m.Address.String(), Server: m.Server,
		RetryJoin: c.addresses(), RejoinAfterLeave: true,
		Ports: map[string]int{"https": httpsPort},
		// Programs on the machine use HTTP at 127.0.0.1:8500.
		Addresses: map[string]string{"https": m.Address.String()},
		UI:        map[string]bool{"enabled": true},
		ACL:       access{Enabled: true, DefaultPolicy: "deny", StoreTokens: true},
	}
	if m.Server {
		s.BootstrapExpect = len(s.RetryJoin)
		if s.BootstrapExpect > 2 { // all keep their votes while one of them fails
			s.Autopilot = map[string]int{"min_quorum": s.BootstrapExpect}
		}
	}
	at := func(file string) string { return "/etc/" + file }
	s.TLS.Defaults = certificates{CAFile: at(caFile), CertFile: at(certFile), KeyFile: at(keyFile), VerifyOutgoing: true}
	s.TLS.InternalRPC = map[string]bool{"verify_incoming": true, "verify_server_hostname": true}
	return s
}

// certificate returns the files of a new certificate for a machine. The authority's certificate follows the machine's own,
// so that a machine that is invited can compare it.
func certificate(ca *certgen.CA, datacenter string, m machine) (files, error) {
	o := certgen.Options{
		Role: certgen.Client, Datacenter: datacenter, Domain: domain, Node: m.Name,
		DNSNames: []string{m.Name}, IPs: []net.IP{m.Address.AsSlice()},
		NotBefore: time.Now().Add(-clockDifference), Validity: min(certificateLife, time.Until(ca.Cert.NotAfter)),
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
		return nil, fmt.Errorf("certificate of %s: %w", m.Name, err)
	}
	return files{caFile: ca.CertPEM, certFile: slices.Concat(cert, ca.CertPEM), keyFile: key}, nil
}

// files contains files by path below a directory, with slashes.
type files map[string][]byte

// below adds the files of a subdirectory.
func (f files) below(dir string, of files) {
	for name, data := range of {
		f[path.Join(dir, name)] = data
	}
}

// mode returns the permissions of a file.
func mode(name string) fs.FileMode {
	switch {
	case strings.HasSuffix(name, ".sh"):
		return 0o755
	case strings.Contains(name, "secret"), strings.HasSuffix(name, "-key.pem"):
		return 0o600
	default:
		return 0o644
	}
}

// unfinished begins the names of files and directories that are being written.
const unfinished = ".new-"

// isEmpty reports whether a directory does not exist or is empty, apart from what an interrupted write has left.
func isEmpty(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), unfinished) }), err
}

// write writes all files or none into a directory that is empty or does not exist.
func (f files) write(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return err
	}
	left, err := filepath.Glob(filepath.Join(dir, unfinished+"*"))
	if err != nil {
		return err
	}
	for _, name := range left {
		if err := os.RemoveAll(name); err != nil {
			return err
		}
	}
	complete, err := os.MkdirTemp(dir, unfinished) // mode 0700
	if err != nil {
		return err
	}
	if err := f.replace(complete); err != nil {
		return errors.Join(err, os.RemoveAll(complete))
	}
	for _, name := range f.top() {
		if err := os.Rename(filepath.Join(complete, name), filepath.Join(dir, name)); err != nil {
			return errors.Join(err, os.RemoveAll(complete))
		}
	}
	return os.Remove(complete)
}

// top returns the files and directories at the top, directories first: of two commands that write into the same directory at
// once, the second one fails with its first directory.
func (f files) top() []string {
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

// checkNames returns an error if a name is not a clean path below the directory. The author of an invitation chooses
// the names.
func (f files) checkNames() error {
	for name := range f {
		if _, err := filepath.Localize(name); err != nil || name == "." || strings.ContainsFunc(name, unicode.IsControl) {
			return fmt.Errorf("the file name %q is not a path inside the directory", name)
		}
	}
	return nil
}

// replace writes files into a directory, and never outside of it, not even through a symbolic link. Each file is
// complete or unchanged.
func (f files) replace(dir string) error {
	if err := f.checkNames(); err != nil {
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
	tempName := path.Join(path.Dir(name), unfinished+rand.Text())
	temp, err := root.OpenFile(tempName, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = temp.Write(data)
	err = errors.Join(err, temp.Chmod(mode(name)), temp.Sync(), temp.Close())
	if err == nil {
		err = root.Rename(tempName, name)
	}
	if err != nil {
		return errors.Join(err, root.Remove(tempName))
	}
	return nil
}

// read returns all files of a directory.
func read(dir string) (files, error) {
	all := files{}
	root := os.DirFS(dir)
	return all, fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			all[name], err = fs.ReadFile(root, name)
		}
		return err
	})
}
