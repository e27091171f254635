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

// Directory is the absolute path of a directory for the files of the programs of one service. Only its owner can use them.
type Directory string

// Names of the files.
const (
	// certificateFile contains the certificate and its private key. In one file, they are replaced at the same moment.
	certificateFile = "certificate.pem"
	rootsFile       = "roots.pem"
	bootstrapFile   = "bootstrap.json"
	socketFile      = "xds.sock"
)

// refresh is the time after which programs read changed certificates. It must be much less than the time between the renewal
// of a certificate and its end, and limits how long a program trusts a root that was removed.
const refresh = 10 * time.Second

// maxSocketPath is the length of the longest path of a unix socket, on all systems.
const maxSocketPath = 103

// Bootstrap returns the path of the file that the environment variable GRPC_XDS_BOOTSTRAP must contain.
func (d Directory) Bootstrap() string { return d.path(bootstrapFile) }

func (d Directory) path(name string) string { return filepath.Join(string(d), name) }

// Listen creates the directory if necessary, and the socket at which programs request resources. It fails if another
// process uses the directory, or if other users can change it.
func (d Directory) Listen() (net.Listener, error) {
	path := d.path(socketFile)
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("the path %s has %d characters, and that of a socket at most %d: choose a directory with a shorter path", path, len(path), maxSocketPath)
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	info, err := os.Stat(string(d))
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o022 != 0 {
		return nil, fmt.Errorf("other users could replace the certificates in %s: choose a directory that only you can change, or run chmod go-w on it", d)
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

// Write writes the certificates of a snapshot, and the bootstrap of the programs. Each file is replaced as a whole, and roots
// before the certificates that they verify.
func (d Directory) Write(s *proxycfg.Snapshot) error {
	id, err := spiffe.Parse(s.Leaf.URI)
	if err != nil {
		return err
	}
	bootstrap, err := json.MarshalIndent(d.bootstrap(id), "", "  ")
	if err != nil {
		return err
	}
	return errors.Join(
		d.replace(rootsFile, []byte(s.Roots.PEM)),
		d.replace(certificateFile, []byte(s.Leaf.CertPEM+"\n"+s.Leaf.KeyPEM)),
		d.replace(bootstrapFile, append(bootstrap, '\n')),
	)
}

// replace replaces a file in one step, unless it has these contents already.
func (d Directory) replace(name string, contents []byte) error {
	path := d.path(name)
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

// bootstrap returns the configuration with which a program starts.
func (d Directory) bootstrap(id spiffe.ID) object {
	return object{
		"xds_servers": []object{{
			"server_uri": "unix:" + d.path(socketFile),
			// The permissions of the socket decide who may use it. Old versions of gRPC do not know any other way.
			"channel_creds":   []object{{"type": "insecure"}},
			"server_features": []string{"xds_v3"},
		}},
		// Without a locality, programs in JavaScript get no answer.
		"node": object{"id": id.Name, "cluster": id.Name, "locality": object{"region": id.Datacenter}},
		"certificate_providers": object{CertificateProvider: object{
			"plugin_name": "file_watcher",
			"config": object{
				"certificate_file":    d.path(certificateFile),
				"private_key_file":    d.path(certificateFile),
				"ca_certificate_file": d.path(rootsFile),
				"refresh_interval":    fmt.Sprintf("%ds", refresh/time.Second),
			},
		}},
		"server_listener_resource_name_template": ServerListener,
	}
}
