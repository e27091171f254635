package autojoin

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

// kubeconfig has the fields of a kubeconfig file that are needed to connect to a server.
type kubeconfig struct {
	Current  string `yaml:"current-context"`
	Contexts []struct {
		Name    string `yaml:"name"`
		Context struct {
			Cluster string `yaml:"cluster"`
			User    string `yaml:"user"`
		} `yaml:"context"`
	} `yaml:"contexts"`
	Clusters []struct {
		Name    string      `yaml:"name"`
		Cluster kubeCluster `yaml:"cluster"`
	} `yaml:"clusters"`
	Users []struct {
		Name string   `yaml:"name"`
		User kubeUser `yaml:"user"`
	} `yaml:"users"`
}

type kubeCluster struct {
	Server     string `yaml:"server"`
	CA         string `yaml:"certificate-authority"`
	CAData     string `yaml:"certificate-authority-data"`
	Insecure   bool   `yaml:"insecure-skip-tls-verify"`
	ServerName string `yaml:"tls-server-name"`
	Proxy      string `yaml:"proxy-url"`
}

type kubeUser struct {
	Token     string `yaml:"token"`
	TokenFile string `yaml:"tokenFile"`
	Cert      string `yaml:"client-certificate"`
	CertData  string `yaml:"client-certificate-data"`
	Key       string `yaml:"client-key"`
	KeyData   string `yaml:"client-key-data"`
	Username  string `yaml:"username"`
	Password  string `yaml:"password"`
	// The fields below are not supported.
	Exec         any    `yaml:"exec"`
	AuthProvider any    `yaml:"auth-provider"`
	As           string `yaml:"as"`
}

// findAPIServer returns the API server from the first of: the given kubeconfig file, the in-cluster configuration, or
// the first existing file in KUBECONFIG or the home directory. Files are read on every call, because their tokens are
// rotated.
func (k k8sProvider) findAPIServer(kubeconfigPath string) (*apiServer, error) {
	if kubeconfigPath != "" {
		return loadKubeconfig(kubeconfigPath)
	}
	inCluster, inClusterErr := k.inClusterAPIServer()
	if inClusterErr == nil {
		return inCluster, nil
	}
	candidates := filepath.SplitList(os.Getenv("KUBECONFIG"))
	if home, err := os.UserHomeDir(); err == nil && len(candidates) == 0 {
		candidates = []string{filepath.Join(home, ".kube", "config")}
	}
	for _, path := range candidates {
		if _, err := os.Stat(path); err == nil {
			return loadKubeconfig(path)
		}
	}
	return nil, inClusterErr
}

func loadKubeconfig(path string) (*apiServer, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("kubeconfig: %w", err)
	}
	s, err := parseKubeconfig(text, filepath.Dir(path))
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	return s, nil
}

// inClusterAPIServer returns the API server of the cluster in which this agent runs as a pod, with the pod's service
// account.
func (k k8sProvider) inClusterAPIServer() (*apiServer, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" {
		return nil, errNoKubernetes
	}
	token, err := os.ReadFile(filepath.Join(k.serviceAccountDir, "token"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the pod's service account token: %w", err)
	}
	tlsConf, err := kubeCluster{CA: "ca.crt"}.tlsConfig(kubeUser{}, k.serviceAccountDir)
	if err != nil {
		return nil, err
	}
	return &apiServer{
		url:    "https://" + net.JoinHostPort(host, cmp.Or(port, "443")),
		client: newHTTPClient(tlsConf),
		token:  strings.TrimSpace(string(token)),
	}, nil
}

// parseKubeconfig returns the server and the user of the current context. Relative paths in the file
// are relative to dir.
func parseKubeconfig(text []byte, dir string) (*apiServer, error) {
	var c kubeconfig
	if err := yaml.Unmarshal(text, &c); err != nil {
		return nil, errors.New("not a valid kubeconfig YAML file") // the library's error may contain a secret
	}
	cluster, user, err := c.currentContext()
	if err != nil {
		return nil, err
	}
	if user.Exec != nil || user.AuthProvider != nil || user.As != "" {
		return nil, errors.New("authentication plugins and impersonation are not supported; use a kubeconfig user with a " +
			"token or client certificate, or use provider=exec command=\"kubectl get pods --selector app=consul " +
			"--output jsonpath={.items[*].status.podIP}\"")
	}
	if user.TokenFile != "" {
		token, err := os.ReadFile(resolvePath(dir, user.TokenFile))
		if err != nil {
			return nil, fmt.Errorf("tokenFile: %w", err)
		}
		user.Token = strings.TrimSpace(string(token))
	}
	tlsConf, err := cluster.tlsConfig(user, dir)
	if err != nil {
		return nil, err
	}
	s := &apiServer{
		url:      strings.TrimSuffix(cluster.Server, "/"),
		client:   newHTTPClient(tlsConf),
		token:    user.Token,
		user:     user.Username,
		password: user.Password,
	}
	if cluster.Proxy != "" {
		proxy, err := url.Parse(cluster.Proxy)
		if err != nil {
			return nil, errors.New("proxy-url is not a valid URL")
		}
		s.client.Transport.(*http.Transport).Proxy = http.ProxyURL(proxy)
	}
	return s, nil
}

func (c *kubeconfig) currentContext() (cluster kubeCluster, user kubeUser, err error) {
	for _, x := range c.Contexts {
		if x.Name != c.Current {
			continue
		}
		for _, u := range c.Users {
			if u.Name == x.Context.User {
				user = u.User
			}
		}
		for _, cl := range c.Clusters {
			if cl.Name == x.Context.Cluster && cl.Cluster.Server != "" {
				return cl.Cluster, user, nil
			}
		}
		return cluster, user, fmt.Errorf("context %q does not refer to a cluster with a server address", c.Current)
	}
	return cluster, user, fmt.Errorf("context %q not found; set current-context to an existing context", c.Current)
}

// tlsConfig returns the TLS configuration for connections to the cluster.
func (c kubeCluster) tlsConfig(u kubeUser, dir string) (*tls.Config, error) {
	tlsConf := &tls.Config{ServerName: c.ServerName, InsecureSkipVerify: c.Insecure} // set by the kubeconfig file
	caPEM, err := readInlineOrFile(c.CAData, c.CA, dir)
	if err != nil {
		return nil, fmt.Errorf("certificate-authority: %w", err)
	}
	if caPEM != nil {
		tlsConf.RootCAs = x509.NewCertPool()
		if !tlsConf.RootCAs.AppendCertsFromPEM(caPEM) {
			return nil, errors.New("no certificates found in certificate-authority")
		}
	}
	cert, err := readInlineOrFile(u.CertData, u.Cert, dir)
	if err != nil {
		return nil, fmt.Errorf("client-certificate: %w", err)
	}
	key, err := readInlineOrFile(u.KeyData, u.Key, dir)
	if err != nil {
		return nil, fmt.Errorf("client-key: %w", err)
	}
	if cert != nil || key != nil {
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("client-certificate: %w", err)
		}
		tlsConf.Certificates = []tls.Certificate{pair}
	}
	return tlsConf, nil
}

// readInlineOrFile returns the base64-decoded data, or else the file's content; nil if both are empty.
func readInlineOrFile(base64Data, file, dir string) ([]byte, error) {
	if base64Data != "" {
		return base64.StdEncoding.DecodeString(base64Data)
	}
	if file == "" {
		return nil, nil
	}
	return os.ReadFile(resolvePath(dir, file))
}

func resolvePath(dir, file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(dir, file)
}
