package newcluster

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/google/uuid"
)

// An invitation lets a host fetch its files from the cluster once. They are stored encrypted in a KV key: readers of
// the KV store and of snapshots do not learn the host's secrets, because only the invitation can decrypt them. The host
// recognizes the servers by the hash of the CA certificate.
type invitation struct {
	invitationHeader
	hostName string
	urls     []string // of the servers
}

// invitationHeader is the fixed-length part of an invitation.
type invitationHeader struct {
	ID     uuid.UUID
	Key    [16]byte // AES key
	CAHash [sha256.Size]byte
}

const (
	invitationTTL = "1h"
	// invitationKVPath is the API path of the invitations' KV prefix. The servers know this prefix.
	invitationKVPath = "/v1/kv/ctl/invitations/"
)

// kvKeySuffix returns the last segment of the invitation's KV key.
func (i *invitation) kvKeySuffix() string { return i.hostName + "." + i.ID.String() }

// String encodes the invitation as one word, with a checksum.
func (i *invitation) String() string {
	var b bytes.Buffer
	_ = binary.Write(&b, binary.BigEndian, &i.invitationHeader) // a buffer never fails
	b.WriteString(i.hostName + " " + strings.Join(i.urls, " "))
	_ = binary.Write(&b, binary.BigEndian, crc32.ChecksumIEEE(b.Bytes()))
	return base64.RawURLEncoding.EncodeToString(b.Bytes())
}

func parseInvitation(text string) (*invitation, error) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(text))
	end := len(b) - crc32.Size
	if err != nil || end < binary.Size(invitationHeader{}) || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, cli.Failf("The invitation is invalid or truncated. Copy the entire -join value printed by `ctl init -add`")
	}
	i := &invitation{}
	n, err := binary.Decode(b, binary.BigEndian, &i.invitationHeader)
	if err != nil {
		return nil, err
	}
	words := strings.Fields(string(b[n:end]))
	if len(words) < 2 {
		return nil, cli.Failf("The invitation contains no server address. Create a new one with `ctl init -add`")
	}
	i.hostName, i.urls = words[0], words[1:]
	return i, nil
}

func (i *invitation) newAEAD() (cipher.AEAD, error) {
	block, err := aes.NewCipher(i.Key[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// createInvitation stores a host's files in the cluster, and returns the invitation to read them. It revokes the host's
// previous invitations.
func (a *apiClient) createInvitation(ctx context.Context, urls []string, caCert *x509.Certificate, hostName, dir string) (*invitation, error) {
	i := &invitation{hostName: hostName, urls: urls}
	i.ID, i.CAHash = uuid.New(), sha256.Sum256(caCert.Raw)
	rand.Read(i.Key[:]) // never fails: it terminates the process on error
	all, err := readFileSet(dir)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	aead, err := i.newAEAD()
	if err != nil {
		return nil, err
	}
	recurse := client.Options{Query: url.Values{"recurse": {""}}}
	_, err = a.Do(ctx, http.MethodDelete, invitationKVPath+hostName+".", recurse, nil, nil)
	if err == nil {
		expiring := client.Options{Query: url.Values{"ttl": {invitationTTL}}}
		_, err = a.Put(ctx, invitationKVPath+i.kvKeySuffix(), expiring, aead.Seal(nil, nil, content, nil), nil)
	}
	if err != nil {
		return nil, cli.Failf("Error storing the invitation: %w", err)
	}
	return i, nil
}

// redeemAndWriteFiles fetches the host's files, which consumes the invitation, and writes them into an empty directory.
func (i *invitation) redeemAndWriteFiles(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil { // before the invitation is used
		return err
	}
	a, err := connectToAnyServer(ctx, i.urls, pinnedCATLSConfig(i.CAHash), "")
	if err != nil {
		return err
	}
	content, err := a.RedeemInvitation(ctx, i.kvKeySuffix())
	if client.StatusCode(err) == http.StatusNotFound {
		return cli.Failf("The invitation for %s has been used or has expired. Create a new one with `ctl init -add`. If you "+
			"do not know who used it, first delete the token \"Agent %[1]s\" and rotate the gossip encryption key", i.hostName)
	} else if err != nil {
		return cli.Failf("Error fetching the files for %s: %w", i.hostName, err)
	}
	aead, err := i.newAEAD()
	if err != nil {
		return err
	}
	if content, err = aead.Open(nil, nil, content, nil); err != nil {
		return cli.Failf("The invitation does not match: the cluster has other files stored for %s. Create a new invitation "+
			"with `ctl init -add`", i.hostName)
	}
	all := fileSet{}
	if err := json.Unmarshal(content, &all); err != nil {
		return err
	}
	if err := all.writeToEmptyDir(dir); err != nil {
		return cli.Failf("Error writing the files for %s: %w. Create a new invitation with `ctl init -add`", i.hostName, err)
	}
	return nil
}

// installFromInvitation installs the agent on this host, or writes its files into a directory.
func (o *initOptions) installFromInvitation(ctx context.Context, args []string) error {
	encoded, err := o.f.ReadData(o.join)
	if err != nil {
		return err
	}
	i, err := parseInvitation(string(encoded))
	if err != nil {
		return err
	}
	if len(args) > 0 {
		return o.saveInvitationFiles(ctx, i, args[0])
	}
	if ok, err := o.change.Begin("install agent %s on this host", i.hostName); !ok {
		return err
	}
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return cli.Failf("Installing the agent requires root on Linux. Nothing was changed. Run the command as root, or " +
			"specify a directory to write the files to")
	}
	dir, err := os.MkdirTemp("", "ctl-join-") // mode 0700
	if err != nil {
		return err
	}
	if err := i.redeemAndWriteFiles(ctx, dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	binaryPath, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "sh", filepath.Join(dir, installFile))
	cmd.Env = append(os.Environ(), "CTL="+binaryPath)
	cmd.Stdout, cmd.Stderr = o.f.Streams.Err, o.f.Streams.Err
	if err := cmd.Run(); err != nil {
		return cli.Failf("Installation failed: %w. The files for %s are still in %s. Fix the problem, then run %s", err, i.hostName, dir, filepath.Join(dir, installFile))
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return o.change.Record(i.hostName, "Installed this host as cluster node %s.", i.hostName)
}

// saveInvitationFiles writes the files of an invitation into a directory.
func (o *initOptions) saveInvitationFiles(ctx context.Context, i *invitation, dir string) error {
	if empty, err := isMissingOrEmptyDir(dir); err != nil {
		return err
	} else if !empty {
		return cli.Failf("%s is not empty. Nothing was written; choose a different directory", dir)
	}
	if ok, err := o.change.Begin("write the files for %s to %s", i.hostName, dir); !ok {
		return err
	}
	if err := i.redeemAndWriteFiles(ctx, dir); err != nil {
		return err
	}
	return o.change.Record(dir, "Wrote the files for %s to %s. To install them, run as root: %s", i.hostName, dir, quotedInstallScriptPath(dir))
}
