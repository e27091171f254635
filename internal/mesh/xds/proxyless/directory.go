package proxyless

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// Directory is the absolute path of the directory that holds the files for one service's applications. Only its owner
// can use them.
type Directory string

// Names of the files.
const (
	// certificateFile holds both the certificate and its private key, so that they are replaced atomically.
	certificateFile = "certificate.pem"
	rootsFile       = "roots.pem"
	bootstrapFile   = "bootstrap.json"
	socketFile      = "xds.sock"
)

// certRefreshInterval is how often applications reload certificates. It must be much shorter than the time between a
// certificate's renewal and its expiry, and it limits how long a removed root stays trusted.
const certRefreshInterval = 10 * time.Second

// maxSocketPath is the longest unix socket path that all platforms support.
const maxSocketPath = 103

// BootstrapPath returns the path of the file that the environment variable GRPC_XDS_BOOTSTRAP must contain.
func (d Directory) BootstrapPath() string { return d.filePath(bootstrapFile) }

func (d Directory) filePath(name string) string { return filepath.Join(string(d), name) }

// Listen creates the directory if necessary, and the xDS socket in it. It fails if another process is using the
// directory, or if other users can write to it.
func (d Directory) Listen() (net.Listener, error) {
	path := d.filePath(socketFile)
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("socket path %s is too long (%d characters, the limit is %d); choose a directory with a shorter path", path, len(path), maxSocketPath)
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	info, err := os.Stat(string(d))
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o022 != 0 {
		return nil, fmt.Errorf("%s is writable by other users, who could replace the certificates; run chmod go-w on it, or "+
			"choose a directory that only you can write to", d)
	}
	ln, err := netutil.ListenUnix(path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

// WriteFiles writes a snapshot's certificates and the bootstrap file. Each file is replaced atomically, and the roots
// before the certificates that they verify.
func (d Directory) WriteFiles(s *proxycfg.Snapshot) error {
	id, err := spiffe.Parse(s.Leaf.URI)
	if err != nil {
		return err
	}
	bootstrap, err := json.MarshalIndent(d.bootstrapConfig(id), "", "  ")
	if err != nil {
		return err
	}
	return errors.Join(
		d.replaceFileIfChanged(rootsFile, []byte(s.Roots.PEM)),
		d.replaceFileIfChanged(certificateFile, []byte(s.Leaf.CertPEM+"\n"+s.Leaf.KeyPEM)),
		d.replaceFileIfChanged(bootstrapFile, append(bootstrap, '\n')),
	)
}

// replaceFileIfChanged replaces a file, unless it already has these contents.
func (d Directory) replaceFileIfChanged(name string, contents []byte) error {
	path := d.filePath(name)
	if old, err := os.ReadFile(path); err == nil && string(old) == string(contents) {
		return nil
	}
	f, err := os.CreateTemp(string(d), name+".*") // readable only for its owner
	if err != nil {
		return err
	}
	_, err = f.Write(contents)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error is the reason
	}
	return err
}

// object is a JSON object.
type object map[string]any

// bootstrapConfig returns the gRPC xDS bootstrap configuration.
func (d Directory) bootstrapConfig(id spiffe.ID) object {
	return object{
		"xds_servers": []object{{
			"server_uri": "unix:" + d.filePath(socketFile),
			// The socket's file permissions control access. Old gRPC versions support nothing else.
			"channel_creds":   []object{{"type": "insecure"}},
			"server_features": []string{"xds_v3"},
		}},
		// Without a locality, JavaScript clients get no response.
		"node": object{"id": id.Name, "cluster": id.Name, "locality": object{"region": id.Datacenter}},
		"certificate_providers": object{CertificateProvider: object{
			"plugin_name": "file_watcher",
			"config": object{
				"certificate_file":    d.filePath(certificateFile),
				"private_key_file":    d.filePath(certificateFile),
				"ca_certificate_file": d.filePath(rootsFile),
				"refresh_interval":    fmt.Sprintf("%ds", certRefreshInterval/time.Second),
			},
		}},
		"server_listener_resource_name_template": ServerListener,
	}
}
