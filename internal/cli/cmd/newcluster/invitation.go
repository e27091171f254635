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
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/google/uuid"
)

// An invitation lets a machine read its files from the cluster once. They are in a key, encrypted: readers of keys and snapshots
// do not learn the machine's secrets, because only the invitation can decrypt them. The machine recognises the servers by the
// hash of the authority's certificate.
type invitation struct {
	fixed
	machine string
	urls    []string // of the servers
}

// fixed is the part of an invitation that always has the same length.
type fixed struct {
	ID        uuid.UUID
	Key       [16]byte // of AES
	Authority [sha256.Size]byte
}

const (
	// invitationLife is how long an invitation is valid.
	invitationLife = "1h"
	// invitationKeys is the prefix of the keys. The servers know it.
	invitationKeys = "/v1/kv/ctl/invitations/"
)

// id returns the end of the key's name.
func (i *invitation) id() string { return i.machine + "." + i.ID.String() }

// String encodes the invitation as one word, with a checksum.
func (i *invitation) String() string {
	var b bytes.Buffer
	_ = binary.Write(&b, binary.BigEndian, &i.fixed) // a buffer never fails
	b.WriteString(i.machine + " " + strings.Join(i.urls, " "))
	_ = binary.Write(&b, binary.BigEndian, crc32.ChecksumIEEE(b.Bytes()))
	return base64.RawURLEncoding.EncodeToString(b.Bytes())
}

func parseInvitation(text string) (*invitation, error) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(text))
	end := len(b) - crc32.Size
	if err != nil || end < binary.Size(fixed{}) || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]) {
		return nil, cli.Failf("The invitation is damaged or incomplete: copy the whole word after -join that `ctl init -add` has printed")
	}
	i := &invitation{}
	n, err := binary.Decode(b, binary.BigEndian, &i.fixed)
	if err != nil {
		return nil, err
	}
	words := strings.Fields(string(b[n:end]))
	if len(words) < 2 {
		return nil, cli.Failf("The invitation contains no server: create another one with `ctl init -add`")
	}
	i.machine, i.urls = words[0], words[1:]
	return i, nil
}

func (i *invitation) cipher() (cipher.AEAD, error) {
	block, err := aes.NewCipher(i.Key[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// invite stores the files of a machine in the cluster, and returns the invitation to read them. Earlier invitations of the machine
// end.
func (a *api) invite(ctx context.Context, urls []string, authority *x509.Certificate, machine, dir string) (*invitation, error) {
	i := &invitation{machine: machine, urls: urls}
	i.ID, i.Authority = uuid.New(), sha256.Sum256(authority.Raw)
	rand.Read(i.Key[:]) // never fails: on an error it terminates the process
	all, err := read(dir)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(all)
	if err != nil {
		return nil, err
	}
	seal, err := i.cipher()
	if err != nil {
		return nil, err
	}
	err = a.call(ctx, http.MethodDelete, invitationKeys+machine+".?recurse", nil, nil)
	if err == nil {
		err = a.call(ctx, http.MethodPut, invitationKeys+i.id()+"?ttl="+invitationLife, seal.Seal(nil, nil, content, nil), nil)
	}
	if err != nil {
		return nil, cli.Failf("Error storing the invitation: %w", err)
	}
	return i, nil
}

// accept reads the files of the machine, which ends the invitation, and writes them into an empty directory.
func (i *invitation) accept(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil { // before the invitation is used
		return err
	}
	a, err := connect(ctx, i.urls, pinned(i.Authority), "")
	if err != nil {
		return err
	}
	var content []byte
	if err := a.call(ctx, http.MethodPost, "/v1/ctl/invitation/"+i.id(), nil, &content); refusedWith(err, http.StatusNotFound) {
		return cli.Failf("The invitation of %s has been used, or has expired. Create another one with `ctl init -add`. If you do not know who used it, delete the token \"Agent %[1]s\" and rotate the gossip key first", i.machine)
	} else if err != nil {
		return cli.Failf("Error reading the files of %s: %w", i.machine, err)
	}
	open, err := i.cipher()
	if err != nil {
		return err
	}
	if content, err = open.Open(nil, nil, content, nil); err != nil {
		return cli.Failf("The cluster has other files for %s than those of the invitation: create another one with `ctl init -add`", i.machine)
	}
	all := files{}
	if err := json.Unmarshal(content, &all); err != nil {
		return err
	}
	if err := all.write(dir); err != nil {
		return cli.Failf("The files of %s could not be written: %w. Create another invitation with `ctl init -add`", i.machine, err)
	}
	return nil
}

// joinCluster installs the agent of this machine, or writes its files into a directory.
func (o *options) joinCluster(ctx context.Context, args []string) error {
	word, err := o.f.ReadData(o.join)
	if err != nil {
		return err
	}
	i, err := parseInvitation(string(word))
	if err != nil {
		return err
	}
	if len(args) > 0 {
		return o.saveInvited(ctx, i, args[0])
	}
	if ok, err := o.change.Begin("install the agent of %s on this machine", i.machine); !ok {
		return err
	}
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return cli.Failf("Only root can install the agent, on Linux. Nothing was done: run the command as root, or give a directory for the files")
	}
	dir, err := os.MkdirTemp("", "ctl-join-") // mode 0700
	if err != nil {
		return err
	}
	if err := i.accept(ctx, dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "sh", filepath.Join(dir, installFile))
	cmd.Env = append(os.Environ(), "CTL="+program)
	cmd.Stdout, cmd.Stderr = o.f.Streams.Err, o.f.Streams.Err
	if err := cmd.Run(); err != nil {
		return cli.Failf("The installation has failed: %w. The files of %s stay in %s: correct the cause, and run %s", err, i.machine, dir, filepath.Join(dir, installFile))
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return o.change.Made(i.machine, "This machine is %s of the cluster.", i.machine)
}

// saveInvited writes the files of an invitation into a directory.
func (o *options) saveInvited(ctx context.Context, i *invitation, dir string) error {
	if empty, err := isEmpty(dir); err != nil {
		return err
	} else if !empty {
		return cli.Failf("%s is not empty. Nothing was done: give another directory", dir)
	}
	if ok, err := o.change.Begin("write the files of %s into %s", i.machine, dir); !ok {
		return err
	}
	if err := i.accept(ctx, dir); err != nil {
		return err
	}
	return o.change.Made(dir, "The files of %s are in %s. Install them as root: %s", i.machine, dir, scriptIn(dir))
}
