package main

import (
	"bytes"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// The agent's user has the same IDs as in Consul's image, so that existing volume settings keep working. cmd/entrypoint
// has them, too.
const (
	userID  = 100
	groupID = 1000
)

// imageFiles returns the image's files. There is no shell and no other binary.
func imageFiles(dir, licenses string) ([]file, error) {
	binaries := map[string][]byte{}
	for _, name := range []string{"ctl", "entrypoint"} {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		binaries[name] = b
	}
	list := []file{
		{name: "bin", target: "usr/bin"}, // scripts and health checks may name /bin/consul
		{name: "consul/", mode: 0o755},
		{name: "consul/config/", mode: 0o755, uid: userID, gid: groupID},
		{name: "consul/data/", mode: 0o755, uid: userID, gid: groupID},
		{name: "etc/", mode: 0o755},
		{name: "etc/ctl.d", target: "../consul/config"}, // the directory that the OS packages use
		{name: "etc/group", mode: 0o644, content: fmt.Appendf(nil, "root:x:0:\nctl:x:%d:\n", groupID)},
		{name: "etc/passwd", mode: 0o644, content: fmt.Appendf(nil, "root:x:0:0::/:/sbin/nologin\nctl:x:%d:%d::/consul/data:/sbin/nologin\n", userID, groupID)},
		{name: "etc/ssl/", mode: 0o755},
		{name: "etc/ssl/certs/", mode: 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: rootCertificates()},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
		{name: "usr/bin/", mode: 0o755},
		{name: "usr/bin/consul", target: "ctl"},
		{name: "usr/bin/ctl", mode: 0o755, content: binaries["ctl"]},
		{name: "usr/bin/entrypoint", mode: 0o755, content: binaries["entrypoint"], xattrs: map[string]string{"security.capability": netBindCapability()}},
		{name: "usr/share/", mode: 0o755},
		{name: "usr/share/doc/", mode: 0o755},
		{name: "usr/share/doc/ctl/", mode: 0o755},
	}
	for _, name := range []string{"LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"} {
		b, err := os.ReadFile(filepath.Join(licenses, name))
		if err != nil {
			return nil, err
		}
		list = append(list, file{name: "usr/share/doc/ctl/" + name, mode: 0o644, content: b})
	}
	return append(list,
		file{name: "var/", mode: 0o755},
		file{name: "var/lib/", mode: 0o755},
		file{name: "var/lib/ctl", target: "../../consul/data"}), nil
}

// rootCertificates returns the public root CA certificates, for HTTPS checks and cloud provider APIs. As in Linux
// distributions, a CA that is distrusted for new certificates stays until the old ones expire.
func rootCertificates() []byte {
	var out bytes.Buffer
	for root := range bundle.Roots() {
		out.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}))
	}
	return out.Bytes()
}

// netBindCapability returns the file capability that lets a non-root binary pass on CAP_NET_BIND_SERVICE, to listen on
// ports below 1024. The binary also starts if the container is denied it. The format is struct vfs_cap_data, revision
// 2, in linux/capability.h.
func netBindCapability() string {
	const revision2, netBindService = 0x02000000, 10
	var out []byte
	for _, word := range []uint32{revision2, 1 << netBindService, 0, 0, 0} { // permitted, inheritable; twice, for 64 capabilities
		out = binary.LittleEndian.AppendUint32(out, word)
	}
	return string(out)
}
