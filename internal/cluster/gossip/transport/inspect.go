package transport

import (
	"bytes"
	"compress/lzw"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/tinylib/msgp/msgp"
)

// The first byte of memberlist's messages.
const (
	typePing       = 0
	typeAck        = 2
	typeState      = 6
	typeCompound   = 7
	typeUser       = 8
	typeCompressed = 9
	typeEncrypted  = 10
	typeChecksum   = 12
	typeError      = 13
)

const (
	// An encrypted message has a version, a nonce, the ciphertext and a tag.
	nonceEnd, tagBytes = 1 + 12, 16
	// maxPacketBytes limits a decompressed packet and each string in a stream. Agents send packets of 1,400 bytes.
	maxPacketBytes = 64 << 10
	// maxStreamBytes limits a stream, also after decompression. The state of a pool has about 400 bytes per member.
	maxStreamBytes = 16 << 20
	// maxMembers and maxValues limit what a stream is decoded to: one byte can become a struct. maxValues applies to
	// each member and to Serf's part of the state, which has up to three values per member and five per user event.
	maxMembers, maxValues = 1 << 16, 1 << 18
	maxDepth              = 16
	// maxLargeStreams limits the inbound streams above maxPacketBytes that are processed at once. Others wait for
	// largeWait, memberlist's timeout of a stream.
	maxLargeStreams = 2
	largeWait       = 10 * time.Second
)

var errMalformed = errors.New("gossip message is malformed or too large")

// inspector rejects the messages that make memberlist or Serf panic, recurse or allocate without a useful bound. They
// decode in goroutines of their own, where a panic cannot be recovered. Messages that they reject safely are passed on,
// because their errors explain mismatched keys to the operator.
type inspector struct {
	keyring        *memberlist.Keyring // nil without encryption
	verifyIncoming bool
}

func (in inspector) requiresEncryption() bool { return in.keyring != nil && in.verifyIncoming }

// decrypt returns the plaintext of b, or nil if no key fits.
func (in inspector) decrypt(b, header []byte) ([]byte, error) {
	if in.keyring == nil || len(b) < nonceEnd+tagBytes || b[0] > 1 {
		return nil, nil
	}
	for _, key := range in.keyring.GetKeys() {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil {
			return nil, err
		}
		plain, err := gcm.Open(nil, b[1:nonceEnd], b[nonceEnd:], header)
		if err != nil {
			continue
		}
		// memberlist does not check the padding of version 0, which Serf never sends. The version is not authenticated,
		// so anybody could change it in a recorded message.
		if b[0] == 0 || len(plain) == 0 {
			return nil, errMalformed
		}
		return plain, nil
	}
	return nil, nil
}

// scrambleAuthTag keeps memberlist from decrypting an uninspected message with a key that is installed in the meantime.
func scrambleAuthTag(b []byte) {
	if len(b) >= nonceEnd+tagBytes {
		_, _ = rand.Read(b[len(b)-tagBytes:]) // never fails
	}
}

// checkPacket accepts the nesting that agents send: encryption, checksum, compression and a compound message, each at
// most once and in this order. It may modify a packet that cannot be decrypted.
func (in inspector) checkPacket(b []byte) error {
	plain, err := in.decrypt(b, nil)
	switch {
	case err != nil:
		return err
	case plain != nil:
		b = plain
	case in.requiresEncryption():
		scrambleAuthTag(b)
		return nil
	}
	if len(b) >= 5 && b[0] == typeChecksum {
		b = b[5:]
	}
	if hasType(b, typeCompressed) {
		content, err := newDecompressingReader(msgp.NewReaderSize(bytes.NewReader(b[1:]), 64))
		if err != nil {
			return err
		}
		if b, err = io.ReadAll(io.LimitReader(content, maxPacketBytes+1)); err != nil {
			return err
		}
		if len(b) > maxPacketBytes || hasType(b, typeCompressed) {
			return errMalformed
		}
	}
	if hasType(b, typeCompound) {
		return validateCompoundMessage(b[1:])
	}
	return nil
}

func hasType(b []byte, typ byte) bool { return len(b) > 0 && b[0] == typ }

// validateCompoundMessage checks a count, as many 16-bit lengths, and the parts.
func validateCompoundMessage(b []byte) error {
	if len(b) == 0 || len(b) < 1+2*int(b[0]) {
		return errMalformed
	}
	lengths, parts := b[1:1+2*int(b[0])], b[1+2*int(b[0]):]
	for ; len(lengths) > 0; lengths = lengths[2:] {
		n := int(binary.BigEndian.Uint16(lengths))
		if n > len(parts) || hasType(parts[:n], typeCompound) || hasType(parts[:n], typeCompressed) {
			return errMalformed
		}
		parts = parts[n:]
	}
	return nil
}

// readValidatedMessage reads and checks the one message that a stream has in each direction, and returns it as it was
// received. It calls onLarge before it inspects more than maxPacketBytes.
func (in inspector) readValidatedMessage(conn io.Reader, onLarge func() error) ([]byte, error) {
	var raw bytes.Buffer
	source := io.TeeReader(io.LimitReader(conn, maxStreamBytes), &raw)
	first := make([]byte, 4096)
	n, err := io.ReadAtLeast(source, first, 1)
	if err != nil {
		return nil, err
	}
	message := io.MultiReader(bytes.NewReader(first[:n]), source)
	if first[0] == typeEncrypted {
		var header [5]byte
		if _, err := io.ReadFull(message, header[:]); err != nil {
			return nil, err
		}
		size := int64(binary.BigEndian.Uint32(header[1:]))
		if size > maxStreamBytes {
			return nil, errMalformed
		}
		if _, err := io.CopyN(io.Discard, message, size); err != nil {
			return nil, err
		}
		sealed := raw.Bytes()[len(header):][:size]
		plain, err := in.decrypt(sealed, header[:])
		if plain == nil {
			scrambleAuthTag(sealed)
			return raw.Bytes(), err
		}
		message = bytes.NewReader(plain)
	} else if in.requiresEncryption() {
		return raw.Bytes(), nil
	}
	if err := validateStreamMessage(message, onLarge, false); err != nil {
		return nil, fmt.Errorf("rejected gossip stream: %w", err)
	}
	return raw.Bytes(), nil
}

// validateStreamMessage checks the plaintext of a stream.
func validateStreamMessage(message io.Reader, onLarge func() error, decompressed bool) error {
	r := msgp.NewReader(&meteredReader{source: io.LimitReader(message, maxStreamBytes), onLarge: onLarge})
	typ, err := r.R.ReadByte()
	if err != nil {
		return err
	}
	switch typ {
	case typeCompressed:
		if decompressed {
			return errMalformed
		}
		content, err := newDecompressingReader(r)
		if err != nil {
			return err
		}
		if err := validateStreamMessage(content, onLarge, true); err != nil {
			return err
		}
		if n, _ := content.Read(make([]byte, 1)); n > 0 { // memberlist also decompresses what follows the message
			return errMalformed
		}
	case typeUser: // Serf sends none over TCP, and handling them concurrently races on the responses of a query
		return errMalformed
	case typeState:
		return validatePushPullState(r)
	case typePing, typeAck, typeError:
		return skipBoundedMsgpackValue(r, maxDepth, new(maxValues))
	}
	return nil
}

// validatePushPullState checks a header, the members that it announces, and Serf's part of the state.
func validatePushPullState(r *msgp.Reader) error {
	var members, serfBytes int
	err := forEachMapField(r, func(name string) (err error) {
		switch name {
		case "Nodes":
			members, err = r.ReadInt()
		case "UserStateLen":
			serfBytes, err = r.ReadInt()
		case "Join":
			_, err = r.ReadBool()
		default:
			err = errMalformed
		}
		return err
	})
	if err != nil {
		return err
	}
	if members < 0 || members > maxMembers || serfBytes < 0 {
		return errMalformed
	}
	for range members {
		if err := skipBoundedMsgpackValue(r, maxDepth, new(maxValues)); err != nil {
			return err
		}
	}
	if serfBytes == 0 {
		return nil
	}
	rest := &io.LimitedReader{R: r, N: int64(serfBytes)}
	state := msgp.NewReader(rest)
	if _, err := state.R.ReadByte(); err != nil { // the type
		return err
	}
	if err := skipBoundedMsgpackValue(state, maxDepth, new(maxValues)); err != nil {
		return err
	}
	if rest.N > 0 {
		return errMalformed
	}
	return nil
}

// skipBoundedMsgpackValue skips a MessagePack value, and subtracts the values that it contains from budget. It rejects
// extensions: agents send none, and the libraries' decoder has no depth limit for them.
func skipBoundedMsgpackValue(r *msgp.Reader, depthLeft int, valuesLeft *int) error {
	typ, err := r.NextType()
	if err != nil {
		return err
	}
	if *valuesLeft--; *valuesLeft < 0 || depthLeft == 0 {
		return errMalformed
	}
	var n uint32
	var children uint64
	switch typ {
	case msgp.NilType, msgp.BoolType, msgp.IntType, msgp.UintType, msgp.Float32Type, msgp.Float64Type:
		return r.Skip()
	case msgp.StrType, msgp.BinType:
		size, err := readStringLength(r, maxPacketBytes)
		if err == nil {
			_, err = r.R.Skip(size)
		}
		return err
	case msgp.ArrayType:
		n, err = r.ReadArrayHeader()
		children = uint64(n)
	case msgp.MapType:
		n, err = r.ReadMapHeader()
		children = 2 * uint64(n)
	default:
		return errMalformed
	}
	for ; err == nil && children > 0; children-- {
		err = skipBoundedMsgpackValue(r, depthLeft-1, valuesLeft)
	}
	return err
}

// newDecompressingReader reads a compressed message and returns a reader of its content.
func newDecompressingReader(r *msgp.Reader) (io.Reader, error) {
	var compressed []byte
	err := forEachMapField(r, func(name string) (err error) {
		switch name {
		case "Algo":
			_, err = r.ReadInt()
		case "Buf":
			compressed, err = readBytes(r, maxStreamBytes)
		default:
			err = errMalformed
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return lzw.NewReader(bytes.NewReader(compressed), lzw.LSB, 8), nil
}

// forEachMapField reads a map. readValue reads the value of each field.
func forEachMapField(r *msgp.Reader, readValue func(name string) error) error {
	n, err := r.ReadMapHeader()
	for ; err == nil && n > 0; n-- {
		var name []byte
		if name, err = readBytes(r, maxPacketBytes); err == nil {
			err = readValue(string(name))
		}
	}
	return err
}

// readBytes reads a string. It allocates no memory for the size that the message announces.
func readBytes(r *msgp.Reader, limit uint32) ([]byte, error) {
	size, err := readStringLength(r, limit)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(r, int64(size)))
	if err == nil && len(b) < size {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

// readStringLength reads the header of a string or of binary data.
func readStringLength(r *msgp.Reader, limit uint32) (int, error) {
	typ, err := r.NextType()
	if err != nil {
		return 0, err
	}
	readHeader := r.ReadStringHeader
	if typ == msgp.BinType {
		readHeader = r.ReadBytesHeader
	}
	size, err := readHeader()
	if size > limit {
		return 0, errMalformed
	}
	return int(size), err
}

// meteredReader calls onLarge before each read that follows the first maxPacketBytes.
type meteredReader struct {
	source  io.Reader
	read    int
	onLarge func() error
}

// Read implements io.Reader.
func (m *meteredReader) Read(p []byte) (int, error) {
	if m.read > maxPacketBytes {
		if err := m.onLarge(); err != nil {
			return 0, err
		}
	}
	n, err := m.source.Read(p)
	m.read += n
	return n, err
}

// inspectedConn is a stream from which only an accepted message can be read.
type inspectedConn struct {
	net.Conn
	message func() (*bytes.Buffer, error) // reads it at the first call
	slots   chan struct{}                 // of large streams; nil is no limit
	held    chan struct{}                 // size 1; full while this stream has a slot
}

func (in inspector) newInspectedConn(conn net.Conn, largeStreamSlots chan struct{}) net.Conn {
	c := &inspectedConn{Conn: conn, slots: largeStreamSlots, held: make(chan struct{}, 1)}
	c.message = sync.OnceValues(func() (*bytes.Buffer, error) {
		b, err := in.readValidatedMessage(conn, sync.OnceValue(c.acquireLargeStreamSlot))
		return bytes.NewBuffer(b), err
	})
	return c
}

func (c *inspectedConn) acquireLargeStreamSlot() error {
	if c.slots == nil {
		return nil
	}
	select {
	case c.slots <- struct{}{}:
		c.held <- struct{}{}
		return nil
	case <-time.After(largeWait):
		return errors.New("too many concurrent large gossip streams")
	}
}

// Read implements net.Conn.
func (c *inspectedConn) Read(p []byte) (int, error) {
	message, err := c.message()
	if err != nil {
		return 0, err
	}
	return message.Read(p)
}

// Close implements net.Conn.
func (c *inspectedConn) Close() error {
	select {
	case <-c.held:
		<-c.slots
	default:
	}
	return c.Conn.Close()
}
