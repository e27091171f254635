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
	// Default settings for the other tls blocks.
	Defaults TLSDefaults `key:"defaults"`
	// TLS settings for RPC and Raft traffic on ports.server.
	InternalRPC TLSInternalRPC `key:"internal_rpc"`
	// TLS settings for the HTTPS API on ports.https.
	HTTPS TLSHTTPS `key:"https"`
	// TLS settings for proxy connections on ports.grpc_tls. If this block is empty, the files and restrictions from
	// tls.https apply.
	GRPC TLSGRPC `key:"grpc"`
}

// TLSDefaults holds the defaults for the other tls blocks.
type TLSDefaults struct {
	// Path to a PEM file of trusted CA certificates. Reloaded automatically when it changes.
	CAFile string `key:"ca_file" reload:"yes" debug:"TLS.Defaults.CAFile"`
	// Path to a directory of PEM-encoded CA certificates to trust in addition to ca_file. Includes subdirectories.
	CAPath string `key:"ca_path" reload:"yes" debug:"TLS.Defaults.CAPath"`
	// Path to a PEM file with the agent's certificate chain. Reloaded automatically when it changes.
	CertFile string `key:"cert_file" reload:"yes" debug:"TLS.Defaults.CertFile"`
	// Path to the private key for cert_file.
	KeyFile string `key:"key_file" reload:"yes" debug:"TLS.Defaults.KeyFile"`
	// Minimum TLS version: TLSv1_0, TLSv1_1, TLSv1_2 or TLSv1_3. TLS_AUTO selects the default.
	MinVersion string `key:"tls_min_version" default:"TLSv1_2" debug:"TLS.Defaults.TLSMinVersion"`
	// Comma-separated list of cipher suites for TLS 1.2 and earlier. TLS 1.3 cipher suites are not configurable.
	CipherSuites string `key:"tls_cipher_suites" debug:"TLS.Defaults.CipherSuites"`
	// Key exchange groups to allow, as a list or separated by commas: X25519MLKEM768 (TLS 1.3 only), X25519, P-256,
	// P-384 and P-521. If unset, all of them are allowed.
	ECDHCurves string `key:"tls_ecdh_curves" list:"yes" debug:"TLS.Defaults.ECDHCurves"`
	// Require incoming connections to present a client certificate signed by a trusted CA.
	VerifyIncoming bool `key:"verify_incoming" default:"false" debug:"TLS.Defaults.VerifyIncoming"`
	// Use TLS for connections to servers, and verify that their certificates are signed by a trusted CA. If disabled,
	// these connections are unencrypted.
	VerifyOutgoing bool `key:"verify_outgoing" default:"false" debug:"TLS.Defaults.VerifyOutgoing"`
	// Require server certificates to be valid for server.<datacenter>.<domain>. Implies verify_outgoing. If
	// verify_incoming is also enabled, only agents with a server certificate can take part in Raft.
	VerifyServerHostname bool `key:"verify_server_hostname" default:"false" debug:"TLS.Defaults.VerifyServerHostname"`
}

// TLSInternalRPC is TLS between agents.
type TLSInternalRPC struct {
	// Overrides tls.defaults.ca_file for RPC and Raft.
	CAFile string `key:"ca_file" derived:"tls.defaults.ca_file" reload:"yes" debug:"TLS.InternalRPC.CAFile"`
	// Overrides tls.defaults.ca_path for RPC and Raft.
	CAPath string `key:"ca_path" derived:"tls.defaults.ca_path" reload:"yes" debug:"TLS.InternalRPC.CAPath"`
	// Overrides tls.defaults.cert_file for RPC and Raft.
	CertFile string `key:"cert_file" derived:"tls.defaults.cert_file" reload:"yes" debug:"TLS.InternalRPC.CertFile"`
	// Overrides tls.defaults.key_file for RPC and Raft.
	KeyFile string `key:"key_file" derived:"tls.defaults.key_file" reload:"yes" debug:"TLS.InternalRPC.KeyFile"`
	// Overrides tls.defaults.tls_min_version for RPC and Raft.
	MinVersion string `key:"tls_min_version" derived:"tls.defaults.tls_min_version" debug:"TLS.InternalRPC.TLSMinVersion"`
	// Overrides tls.defaults.tls_cipher_suites for RPC and Raft.
	CipherSuites string `key:"tls_cipher_suites" derived:"tls.defaults.tls_cipher_suites" debug:"TLS.InternalRPC.CipherSuites"`
	// Overrides tls.defaults.tls_ecdh_curves for RPC and Raft.
	ECDHCurves string `key:"tls_ecdh_curves" list:"yes" derived:"tls.defaults.tls_ecdh_curves" debug:"TLS.InternalRPC.ECDHCurves"`
	// Overrides tls.defaults.verify_incoming for RPC and Raft. If enabled, servers reject unencrypted connections.
	VerifyIncoming bool `key:"verify_incoming" derived:"tls.defaults.verify_incoming" debug:"TLS.InternalRPC.VerifyIncoming"`
	// Overrides tls.defaults.verify_outgoing for RPC and Raft.
	VerifyOutgoing bool `key:"verify_outgoing" derived:"tls.defaults.verify_outgoing" debug:"TLS.InternalRPC.VerifyOutgoing"`
	// Overrides tls.defaults.verify_server_hostname for RPC and Raft.
	VerifyServerHostname bool `key:"verify_server_hostname" derived:"tls.defaults.verify_server_hostname" debug:"TLS.InternalRPC.VerifyServerHostname"`
}

// TLSHTTPS is TLS on the HTTP API.
type TLSHTTPS struct {
	// Overrides tls.defaults.ca_file for the HTTPS API.
	CAFile string `key:"ca_file" derived:"tls.defaults.ca_file" reload:"yes" debug:"TLS.HTTPS.CAFile"`
	// Overrides tls.defaults.ca_path for the HTTPS API.
	CAPath string `key:"ca_path" derived:"tls.defaults.ca_path" reload:"yes" debug:"TLS.HTTPS.CAPath"`
	// Overrides tls.defaults.cert_file for the HTTPS API.
	CertFile string `key:"cert_file" derived:"tls.defaults.cert_file" reload:"yes" debug:"TLS.HTTPS.CertFile"`
	// Overrides tls.defaults.key_file for the HTTPS API.
	KeyFile string `key:"key_file" derived:"tls.defaults.key_file" reload:"yes" debug:"TLS.HTTPS.KeyFile"`
	// Overrides tls.defaults.tls_min_version for the HTTPS API.
	MinVersion string `key:"tls_min_version" derived:"tls.defaults.tls_min_version" debug:"TLS.HTTPS.TLSMinVersion"`
	// Overrides tls.defaults.tls_cipher_suites for the HTTPS API.
	CipherSuites string `key:"tls_cipher_suites" derived:"tls.defaults.tls_cipher_suites" debug:"TLS.HTTPS.CipherSuites"`
	// Overrides tls.defaults.tls_ecdh_curves for the HTTPS API.
	ECDHCurves string `key:"tls_ecdh_curves" list:"yes" derived:"tls.defaults.tls_ecdh_curves" debug:"TLS.HTTPS.ECDHCurves"`
	// Overrides tls.defaults.verify_incoming for the HTTPS API. If enabled, API clients must present a certificate.
	VerifyIncoming bool `key:"verify_incoming" derived:"tls.defaults.verify_incoming" debug:"TLS.HTTPS.VerifyIncoming"`
	// Has no effect: the agent does not connect to the HTTP API of other agents.
	VerifyOutgoing bool `key:"verify_outgoing" derived:"tls.defaults.verify_outgoing" debug:"TLS.HTTPS.VerifyOutgoing"`
}

// TLSGRPC is TLS for proxies. Peered clusters, which share the port, always use mTLS with mesh certificates.
type TLSGRPC struct {
	// Overrides tls.defaults.ca_file for gRPC.
	CAFile string `key:"ca_file" derived:"tls.defaults.ca_file" reload:"yes" debug:"TLS.GRPC.CAFile"`
	// Overrides tls.defaults.ca_path for gRPC.
	CAPath string `key:"ca_path" derived:"tls.defaults.ca_path" reload:"yes" debug:"TLS.GRPC.CAPath"`
	// Overrides tls.defaults.cert_file for gRPC.
	CertFile string `key:"cert_file" derived:"tls.defaults.cert_file" reload:"yes" debug:"TLS.GRPC.CertFile"`
	// Overrides tls.defaults.key_file for gRPC.
	KeyFile string `key:"key_file" derived:"tls.defaults.key_file" reload:"yes" debug:"TLS.GRPC.KeyFile"`
	// Overrides tls.defaults.tls_min_version for gRPC.
	MinVersion string `key:"tls_min_version" derived:"tls.defaults.tls_min_version" debug:"TLS.GRPC.TLSMinVersion"`
	// Overrides tls.defaults.tls_cipher_suites for gRPC.
	CipherSuites string `key:"tls_cipher_suites" derived:"tls.defaults.tls_cipher_suites" debug:"TLS.GRPC.CipherSuites"`
	// Overrides tls.defaults.tls_ecdh_curves for gRPC.
	ECDHCurves string `key:"tls_ecdh_curves" list:"yes" derived:"tls.defaults.tls_ecdh_curves" debug:"TLS.GRPC.ECDHCurves"`
	// Overrides tls.defaults.verify_incoming for gRPC. If enabled, proxies must present a client certificate. If you
	// leave this unset, enabling tls.https.verify_incoming also enables verification for gRPC.
	VerifyIncoming bool `key:"verify_incoming" derived:"tls.defaults.verify_incoming" debug:"TLS.GRPC.VerifyIncoming"`
	// Use the auto_encrypt certificate for gRPC. If cert_file is unset, the agent uses the auto_encrypt certificate
	// regardless of this setting.
	UseAutoCert bool `key:"use_auto_cert" default:"false" debug:"TLS.GRPC.UseAutoCert"`
}

// TLSConfig returns the agent's TLS settings. tlsconf.New reads the files.
func (r *Runtime) TLSConfig(log *slog.Logger) tlsconf.Config {
	rpc, https, grpc := r.TLS.InternalRPC, r.TLS.HTTPS, r.TLS.GRPC
	return tlsconf.Config{
		InternalRPC: tlsconf.Settings{
			CAFile: rpc.CAFile, CAPath: rpc.CAPath, CertFile: rpc.CertFile, KeyFile: rpc.KeyFile, MinVersion: rpc.MinVersion, CipherSuites: rpc.CipherSuites,
			VerifyIncoming: rpc.VerifyIncoming, VerifyOutgoing: rpc.VerifyOutgoing, VerifyServerHostname: rpc.VerifyServerHostname,
			ECDHCurves: rpc.ECDHCurves,
		},
		HTTPS: tlsconf.Settings{
			CAFile: https.CAFile, CAPath: https.CAPath, CertFile: https.CertFile, KeyFile: https.KeyFile, MinVersion: https.MinVersion, CipherSuites: https.CipherSuites,
			VerifyIncoming: https.VerifyIncoming, VerifyOutgoing: https.VerifyOutgoing, ECDHCurves: https.ECDHCurves,
		},
		GRPC: tlsconf.Settings{
			CAFile:         grpc.CAFile,
			CAPath:         grpc.CAPath,
			CertFile:       grpc.CertFile,
			KeyFile:        grpc.KeyFile,
			MinVersion:     grpc.MinVersion,
			CipherSuites:   grpc.CipherSuites,
			ECDHCurves:     grpc.ECDHCurves,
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
	// Request a certificate for this client agent from the servers. The agent uses the certificate to connect to
	// servers. If cert_file is unset, the agent also serves HTTPS with it. You must set ca_file so that the agent can
	// verify the servers. Implies verify_outgoing.
	TLS bool `key:"tls" default:"false" debug:"AutoEncryptTLS"`
	// Use the cluster's built-in CA to issue certificates to client agents, and trust the certificates it issues.
	// Anyone who can reach ports.server can obtain a certificate. Servers only.
	AllowTLS bool `key:"allow_tls" default:"false" debug:"AutoEncryptAllowTLS"`
	// Additional DNS names (SANs) to include in the client agent's certificate.
	DNSSAN []string `key:"dns_san" debug:"AutoEncryptDNSSAN"`
	// Additional IP addresses (SANs) to include in the client agent's certificate.
	IPSAN []string `key:"ip_san" debug:"AutoEncryptIPSAN"`
}

// validateAutoEncrypt validates the settings for automatic certificates.
func (v validator) validateAutoEncrypt() {
	a := v.c.AutoEncrypt
	switch {
	case a.TLS && v.c.Server:
		v.addProblem([]string{"auto_encrypt.tls", "server"}, "remove it; servers load their certificate from "+
			"tls.defaults.cert_file and issue client certificates with auto_encrypt.allow_tls", "only client agents can request a certificate from the servers")
	case a.AllowTLS && !v.c.Server:
		v.addProblem([]string{"auto_encrypt.allow_tls", "server"}, "use auto_encrypt.tls on client agents instead", "only servers can issue certificates")
	}
	v.c.AutoEncrypt.IPSAN = slices.DeleteFunc(a.IPSAN, func(text string) bool {
		invalid := net.ParseIP(text) == nil
		if invalid {
			v.addWarning("auto_encrypt.ip_san", "ignoring %q because it is not an IP address", text)
		}
		return invalid
	})
	for _, name := range a.DNSSAN {
		if err := certgen.ValidateClientHostname(name); err != nil && a.TLS {
			v.addProblem([]string{"auto_encrypt.dns_san"}, "use this client agent's own hostnames", "%s, so the servers would reject the certificate request", err.Error())
		}
	}
	rpc := v.c.TLS.InternalRPC
	if a.AllowTLS && v.c.Server && rpc.CertFile == "" && rpc.KeyFile == "" {
		v.addWarning("auto_encrypt.allow_tls", "this server cannot issue certificates because it has no certificate of its "+
			"own; set cert_file and key_file in tls.internal_rpc or tls.defaults")
		v.c.AutoEncrypt.AllowTLS = false
		return
	}
	if a.AllowTLS && v.c.Server && !rpc.VerifyIncoming {
		v.addWarning("auto_encrypt.allow_tls", "servers issue client certificates but do not require them, because "+
			"tls.internal_rpc.verify_incoming is disabled")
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
		grpc.ECDHCurves = cmp.Or(grpc.ECDHCurves, https.ECDHCurves)
	}
}

// validateTLS performs the checks that do not need the certificate files.
func (v validator) validateTLS() {
	t := v.c.TLS
	for _, b := range []struct{ name, version, suites, curves string }{
		{"tls.defaults", t.Defaults.MinVersion, t.Defaults.CipherSuites, t.Defaults.ECDHCurves},
		{"tls.internal_rpc", t.InternalRPC.MinVersion, t.InternalRPC.CipherSuites, t.InternalRPC.ECDHCurves},
		{"tls.https", t.HTTPS.MinVersion, t.HTTPS.CipherSuites, t.HTTPS.ECDHCurves},
		{"tls.grpc", t.GRPC.MinVersion, t.GRPC.CipherSuites, t.GRPC.ECDHCurves},
	} {
		inherited := func(key string) bool { return b.name != "tls.defaults" && !v.c.isExplicitlySet(b.name+"."+key) }
		if _, err := tlsconf.ParseVersion(b.version); err != nil && !inherited("tls_min_version") {
			v.addProblem([]string{b.name + ".tls_min_version"}, "use a supported version", "%s", err.Error())
		}
		if _, err := tlsconf.ParseCurves(b.curves); err != nil && !inherited("tls_ecdh_curves") {
			v.addProblem([]string{b.name + ".tls_ecdh_curves"}, "use only supported groups", "%s", err.Error())
		}
		_, err := tlsconf.ParseCipherSuites(b.suites)
		switch {
		case inherited("tls_cipher_suites"):
		case err != nil:
			v.addProblem([]string{b.name + ".tls_cipher_suites"}, "use only supported cipher suites", "%s", err.Error())
		case b.suites != "" && b.version == "TLSv1_3":
			v.addProblem([]string{b.name + ".tls_cipher_suites", b.name + ".tls_min_version"}, "remove tls_cipher_suites", "cipher suites are not configurable when the minimum version is TLS 1.3")
		}
	}
	rpc := v.c.TLS.InternalRPC
	if v.c.Server && rpc.VerifyIncoming && !rpc.VerifyServerHostname {
		v.out.Warn(v.originOfSetting("tls.internal_rpc.verify_incoming"), "tls.internal_rpc.verify_server_hostname", "any agent with a certificate can act as a server, because "+
			"verify_incoming is enabled without verify_server_hostname")
	}
}
