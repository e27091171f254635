package config

import (
	"cmp"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
)

// TLS configures this agent's certificates, and the requirements for its peers' certificates. Settings missing from a
// block are inherited from defaults.
type TLS struct {
	// Defaults for the other blocks.
	Defaults TLSDefaults `key:"defaults"`
	// RPCs and Raft between agents, on ports.server.
	InternalRPC TLSInternalRPC `key:"internal_rpc"`
	// The HTTP API on ports.https.
	HTTPS TLSHTTPS `key:"https"`
	// Proxies on ports.grpc_tls. If nothing is set here, they inherit the files and restrictions of https.
	GRPC TLSGRPC `key:"grpc"`
}

// TLSDefaults holds the defaults for the other tls blocks.
type TLSDefaults struct {
	// File with the CA certificates to trust, in PEM format. Changes are loaded automatically.
	CAFile string `key:"ca_file" reload:"yes" debug:"TLS.Defaults.CAFile"`
	// Directory with such files, in addition to ca_file.
	CAPath string `key:"ca_path" reload:"yes" debug:"TLS.Defaults.CAPath"`
	// File with this agent's certificate and its chain, in PEM format. Changes are loaded
	// automatically.
	CertFile string `key:"cert_file" reload:"yes" debug:"TLS.Defaults.CertFile"`
	// File with the private key of that certificate.
	KeyFile string `key:"key_file" reload:"yes" debug:"TLS.Defaults.KeyFile"`
	// Minimum TLS version: TLSv1_0, TLSv1_1, TLSv1_2 or TLSv1_3. TLS_AUTO is the default.
	MinVersion string `key:"tls_min_version" default:"TLSv1_2" debug:"TLS.Defaults.TLSMinVersion"`
	// Cipher suites for TLS 1.2 and older, separated by commas. Those of TLS 1.3 cannot be
	// selected.
	CipherSuites string `key:"tls_cipher_suites" debug:"TLS.Defaults.CipherSuites"`
	// Reject clients without a certificate issued by these CAs.
	VerifyIncoming bool `key:"verify_incoming" default:"false" debug:"TLS.Defaults.VerifyIncoming"`
	// Connect to servers over TLS, and verify that their certificates are issued by these CAs. Otherwise connections to
	// them are unencrypted.
	VerifyOutgoing bool `key:"verify_outgoing" default:"false" debug:"TLS.Defaults.VerifyOutgoing"`
	// Also require that a server's certificate is valid for server.<datacenter>.<domain>; implies verify_outgoing. With
	// verify_incoming, only agents with such a certificate can take part in consensus.
	VerifyServerHostname bool `key:"verify_server_hostname" default:"false" debug:"TLS.Defaults.VerifyServerHostname"`
}

// TLSInternalRPC is TLS between agents.
type TLSInternalRPC struct {
	// As in defaults.
	CAFile string `key:"ca_file" derived:"tls.defaults.ca_file" reload:"yes" debug:"TLS.InternalRPC.CAFile"`
	// As in defaults.
	CAPath string `key:"ca_path" derived:"tls.defaults.ca_path" reload:"yes" debug:"TLS.InternalRPC.CAPath"`
	// As in defaults.
	CertFile string `key:"cert_file" derived:"tls.defaults.cert_file" reload:"yes" debug:"TLS.InternalRPC.CertFile"`
	// As in defaults.
	KeyFile string `key:"key_file" derived:"tls.defaults.key_file" reload:"yes" debug:"TLS.InternalRPC.KeyFile"`
	// As in defaults.
	MinVersion string `key:"tls_min_version" derived:"tls.defaults.tls_min_version" debug:"TLS.InternalRPC.TLSMinVersion"`
	// As in defaults.
	CipherSuites string `key:"tls_cipher_suites" derived:"tls.defaults.tls_cipher_suites" debug:"TLS.InternalRPC.CipherSuites"`
	// As in defaults. A server with this setting rejects unencrypted connections.
	VerifyIncoming bool `key:"verify_incoming" derived:"tls.defaults.verify_incoming" debug:"TLS.InternalRPC.VerifyIncoming"`
	// As in defaults.
	VerifyOutgoing bool `key:"verify_outgoing" derived:"tls.defaults.verify_outgoing" debug:"TLS.InternalRPC.VerifyOutgoing"`
	// As in defaults.
	VerifyServerHostname bool `key:"verify_server_hostname" derived:"tls.defaults.verify_server_hostname" debug:"TLS.InternalRPC.VerifyServerHostname"`
}

// TLSHTTPS is TLS on the HTTP API.
type TLSHTTPS struct {
	// As in defaults.
	CAFile string `key:"ca_file" derived:"tls.defaults.ca_file" reload:"yes" debug:"TLS.HTTPS.CAFile"`
	// As in defaults.
	CAPath string `key:"ca_path" derived:"tls.defaults.ca_path" reload:"yes" debug:"TLS.HTTPS.CAPath"`
	// As in defaults.
	CertFile string `key:"cert_file" derived:"tls.defaults.cert_file" reload:"yes" debug:"TLS.HTTPS.CertFile"`
	// As in defaults.
	KeyFile string `key:"key_file" derived:"tls.defaults.key_file" reload:"yes" debug:"TLS.HTTPS.KeyFile"`
	// As in defaults.
	MinVersion string `key:"tls_min_version" derived:"tls.defaults.tls_min_version" debug:"TLS.HTTPS.TLSMinVersion"`
	// As in defaults.
	CipherSuites string `key:"tls_cipher_suites" derived:"tls.defaults.tls_cipher_suites" debug:"TLS.HTTPS.CipherSuites"`
	// As in defaults: clients of the API need a certificate, too.
	VerifyIncoming bool `key:"verify_incoming" derived:"tls.defaults.verify_incoming" debug:"TLS.HTTPS.VerifyIncoming"`
	// Accepted without effect: this agent does not connect to other HTTP APIs.
	VerifyOutgoing bool `key:"verify_outgoing" derived:"tls.defaults.verify_outgoing" debug:"TLS.HTTPS.VerifyOutgoing"`
}

// TLSGRPC is TLS for proxies. Peered clusters, which share the port, always use mTLS with mesh certificates.
type TLSGRPC struct {
	// As in defaults.
	CAFile string `key:"ca_file" derived:"tls.defaults.ca_file" reload:"yes" debug:"TLS.GRPC.CAFile"`
	// As in defaults.
	CAPath string `key:"ca_path" derived:"tls.defaults.ca_path" reload:"yes" debug:"TLS.GRPC.CAPath"`
	// As in defaults.
	CertFile string `key:"cert_file" derived:"tls.defaults.cert_file" reload:"yes" debug:"TLS.GRPC.CertFile"`
	// As in defaults.
	KeyFile string `key:"key_file" derived:"tls.defaults.key_file" reload:"yes" debug:"TLS.GRPC.KeyFile"`
	// As in defaults.
	MinVersion string `key:"tls_min_version" derived:"tls.defaults.tls_min_version" debug:"TLS.GRPC.TLSMinVersion"`
	// As in defaults.
	CipherSuites string `key:"tls_cipher_suites" derived:"tls.defaults.tls_cipher_suites" debug:"TLS.GRPC.CipherSuites"`
	// As in defaults: proxies need a client certificate. Unless it is set here, it is also on if it is on for https.
	VerifyIncoming bool `key:"verify_incoming" derived:"tls.defaults.verify_incoming" debug:"TLS.GRPC.VerifyIncoming"`
	// Use the certificate from auto_encrypt. An agent without cert_file does that in any case.
	UseAutoCert bool `key:"use_auto_cert" default:"false" debug:"TLS.GRPC.UseAutoCert"`
}

// TLSConfig returns the agent's TLS settings. tlsconf.New reads the files.
func (r *Runtime) TLSConfig(log *slog.Logger) tlsconf.Config {
	rpc, https, grpc := r.TLS.InternalRPC, r.TLS.HTTPS, r.TLS.GRPC
	return tlsconf.Config{
		InternalRPC: tlsconf.Settings{
			CAFile: rpc.CAFile, CAPath: rpc.CAPath, CertFile: rpc.CertFile, KeyFile: rpc.KeyFile, MinVersion: rpc.MinVersion, CipherSuites: rpc.CipherSuites,
			VerifyIncoming: rpc.VerifyIncoming, VerifyOutgoing: rpc.VerifyOutgoing, VerifyServerHostname: rpc.VerifyServerHostname,
		},
		HTTPS: tlsconf.Settings{
			CAFile: https.CAFile, CAPath: https.CAPath, CertFile: https.CertFile, KeyFile: https.KeyFile, MinVersion: https.MinVersion, CipherSuites: https.CipherSuites,
			VerifyIncoming: https.VerifyIncoming, VerifyOutgoing: https.VerifyOutgoing,
		},
		GRPC: tlsconf.Settings{
			CAFile:         grpc.CAFile,
			CAPath:         grpc.CAPath,
			CertFile:       grpc.CertFile,
			KeyFile:        grpc.KeyFile,
			MinVersion:     grpc.MinVersion,
			CipherSuites:   grpc.CipherSuites,
			VerifyIncoming: grpc.VerifyIncoming,
		},
		ServesGRPC:  len(r.GRPCTLS) > 0 && r.HasGRPCCertificate(),
		AutoEncrypt: r.AutoEncrypt.TLS, SignsCerts: r.AutoEncrypt.AllowTLS,
		ServesHTTPS: len(r.HTTPS) > 0, Server: r.Server, Datacenter: r.Datacenter, Domain: r.Domain,
		HandshakeTimeout: r.Limits.RPCHandshakeTimeout, Logger: log,
	}
}

// AutoEncrypt configures the certificates that client agents receive from the servers.
type AutoEncrypt struct {
	// Request this client's certificate from the servers. It is used for connections to them and,
	// without cert_file, for HTTPS. Requires ca_file, which verifies the servers; implies
	// verify_outgoing.
	TLS bool `key:"tls" default:"false" debug:"AutoEncryptTLS"`
	// Issue certificates for client agents, signed by the cluster's CA, and accept them. Everyone who can reach
	// ports.server can get one. Servers only.
	AllowTLS bool `key:"allow_tls" default:"false" debug:"AutoEncryptAllowTLS"`
	// Additional DNS names in this client's certificate.
	DNSSAN []string `key:"dns_san" debug:"AutoEncryptDNSSAN"`
	// Additional addresses in this client's certificate.
	IPSAN []string `key:"ip_san" debug:"AutoEncryptIPSAN"`
}

// validateAutoEncrypt validates the settings for automatic certificates.
func (v validator) validateAutoEncrypt() {
	a := v.c.AutoEncrypt
	switch {
	case a.TLS && v.c.Server:
		v.addProblem([]string{"auto_encrypt.tls", "server"}, "remove it; servers have their own certificates (tls.defaults.cert_file) and issue those of clients with auto_encrypt.allow_tls", "only client agents get their certificate from the servers")
	case a.AllowTLS && !v.c.Server:
		v.addProblem([]string{"auto_encrypt.allow_tls", "server"}, "remove it; a client requests a certificate with auto_encrypt.tls", "only servers issue certificates")
	case a.AllowTLS && !v.c.Connect.Enabled:
		v.addProblem([]string{"auto_encrypt.allow_tls", "connect.enabled"}, "set connect.enabled to true", "there is no certificate authority without connect")
	}
	for _, text := range a.IPSAN {
		if net.ParseIP(text) == nil {
			v.addProblem([]string{"auto_encrypt.ip_san"}, "write one such as 10.0.0.7", "%q is not an IP address", text)
		}
	}
	for _, name := range a.DNSSAN {
		if err := certgen.ValidateClientHostname(name); err != nil {
			v.addProblem([]string{"auto_encrypt.dns_san"}, "use host names of this client", "%s; the servers would not issue a certificate for it", err.Error())
		}
	}
	rpc := v.c.TLS.InternalRPC
	if a.AllowTLS && v.c.Server && rpc.CertFile == "" && rpc.KeyFile == "" {
		v.addWarning("auto_encrypt.allow_tls", "this server has no certificate, so it issues none: set tls.internal_rpc.cert_file and key_file, or those of tls.defaults")
		v.c.AutoEncrypt.AllowTLS = false
		return
	}
	if a.AllowTLS && v.c.Server && !rpc.VerifyIncoming {
		v.addWarning("auto_encrypt.allow_tls", "certificates are issued, but not required: tls.internal_rpc.verify_incoming is off")
	}
}

// inheritTLSDefaults fills unset values in the tls blocks from tls.defaults.
func (c *Config) inheritTLSDefaults() {
	for _, block := range []string{"tls.internal_rpc.", "tls.https.", "tls.grpc."} {
		for _, k := range Schema().Keys() {
			name, ok := strings.CutPrefix(k.Path, block)
			if from := Schema().Key("tls.defaults." + name); ok && k.HasField() && from != nil && !c.isExplicitlySet(k.Path) {
				k.Set(c, from.Get(c))
			}
		}
	}
	c.inheritGRPCTLSFromHTTPS()
}

// inheritGRPCTLSFromHTTPS keeps configurations working that were written when proxies got the settings of tls.https.
func (c *Config) inheritGRPCTLSFromHTTPS() {
	grpc, https := &c.TLS.GRPC, c.TLS.HTTPS
	if !c.isExplicitlySet("tls.grpc.verify_incoming") {
		grpc.VerifyIncoming = grpc.VerifyIncoming || https.VerifyIncoming
	}
	unused := !slices.ContainsFunc(Schema().Keys(), func(k *schema.Key) bool {
		return strings.HasPrefix(k.Path, "tls.grpc.") && c.isExplicitlySet(k.Path)
	})
	if unused || grpc.CertFile == "" && grpc.KeyFile == "" && !grpc.UseAutoCert {
		grpc.CertFile, grpc.KeyFile = https.CertFile, https.KeyFile
	}
	if unused || grpc.CAFile == "" && grpc.CAPath == "" {
		grpc.CAFile, grpc.CAPath = https.CAFile, https.CAPath
	}
	if unused {
		grpc.MinVersion = max(grpc.MinVersion, https.MinVersion) // the names sort in version order
		grpc.CipherSuites = cmp.Or(grpc.CipherSuites, https.CipherSuites)
	}
}

// validateTLS performs the checks that do not need the certificate files.
func (v validator) validateTLS() {
	for _, b := range []struct{ name, version, suites string }{
		{"tls.defaults", v.c.TLS.Defaults.MinVersion, v.c.TLS.Defaults.CipherSuites},
		{"tls.internal_rpc", v.c.TLS.InternalRPC.MinVersion, v.c.TLS.InternalRPC.CipherSuites},
		{"tls.https", v.c.TLS.HTTPS.MinVersion, v.c.TLS.HTTPS.CipherSuites},
		{"tls.grpc", v.c.TLS.GRPC.MinVersion, v.c.TLS.GRPC.CipherSuites},
	} {
		inherited := func(key string) bool { return b.name != "tls.defaults" && !v.c.isExplicitlySet(b.name+"."+key) }
		if _, err := tlsconf.ParseVersion(b.version); err != nil && !inherited("tls_min_version") {
			v.addProblem([]string{b.name + ".tls_min_version"}, "correct it", "%s", err.Error())
		}
		_, err := tlsconf.ParseCipherSuites(b.suites)
		switch {
		case inherited("tls_cipher_suites"):
		case err != nil:
			v.addProblem([]string{b.name + ".tls_cipher_suites"}, "correct it", "%s", err.Error())
		case b.suites != "" && b.version == "TLSv1_3":
			v.addProblem([]string{b.name + ".tls_cipher_suites", b.name + ".tls_min_version"}, "remove it", "cipher suites cannot be selected for TLS 1.3, which is the minimum version")
		}
	}
	rpc := v.c.TLS.InternalRPC
	if v.c.Server && rpc.VerifyIncoming && !rpc.VerifyServerHostname {
		v.out.Warn(v.originOfSetting("tls.internal_rpc.verify_incoming"), "tls.internal_rpc.verify_server_hostname", "verify_incoming is on, but verify_server_hostname is not: every agent with a certificate can act as a server")
	}
}
