package agentconn

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"
)

// newHTTPTransport returns a transport with the TLS settings.
func (s *resolvedSettings) newHTTPTransport() (*http.Transport, error) {
	verify, err := s.getBool("http-ssl-verify")
	if err != nil {
		return nil, err
	}
	conf, err := s.loadTLSConfig(!verify)
	if err != nil {
		return nil, fmt.Errorf("TLS settings: %w", err)
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig = conf
	// With HTTP/2 the reason of a failed handshake is lost. A command sends only a few requests,
	// one after the other, and does not need it.
	t.ForceAttemptHTTP2 = false
	t.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
	return t, nil
}

// loadTLSConfig reads the files of the TLS settings. insecure disables the verification of the agent.
func (s *resolvedSettings) loadTLSConfig(insecure bool) (*tls.Config, error) {
	conf, err := api.SetupTLSConfig(&api.TLSConfig{
		Address:            s.getString("tls-server-name"),
		CAFile:             s.getString("ca-file"),
		CAPath:             s.getString("ca-path"),
		CertFile:           s.getString("client-cert"),
		KeyFile:            s.getString("client-key"),
		InsecureSkipVerify: insecure,
	})
	if err != nil {
		var files []string
		for _, name := range []string{"ca-file", "ca-path", "client-cert", "client-key"} {
			file, source := s.getString(name), s.describeSource(name)
			switch {
			case file == "":
			case source == "--"+name:
				files = append(files, source+" "+file)
			default:
				files = append(files, name+" "+file+" from "+source)
			}
		}
		return nil, fmt.Errorf("%w (%s)", err, strings.Join(files, ", "))
	}
	if len(conf.Certificates) > 0 {
		// By default Go sends no certificate if it expects the agent to reject it, and the agent
		// then reports a missing certificate instead of the real reason.
		cert := conf.Certificates[0]
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	return conf, nil
}
