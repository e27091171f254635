package gossip_test

import (
	"bytes"
	"compress/lzw"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// encodeMessage returns a message of memberlist from its type and pairs of field names and values.
func encodeMessage(typ byte, fields ...any) []byte {
	b := msgp.AppendMapHeader([]byte{typ}, uint32(len(fields)/2))
	for _, f := range fields {
		b, _ = msgp.AppendIntf(b, f) // only basic types are passed
	}
	return b
}

func wrapCompressed(b []byte) []byte {
	var out bytes.Buffer
	w := lzw.NewWriter(&out, lzw.LSB, 8)
	_, _ = w.Write(b) // writing to memory cannot fail
	_ = w.Close()
	return encodeMessage(9, "Algo", 0, "Buf", out.Bytes())
}

func wrapChecksummed(b []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{12}, crc32.ChecksumIEEE(b)), b...)
}

func wrapCompound(part []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{7, 1}, uint16(len(part))), part...)
}

// hostileSender sends messages to the real sockets of a pool.
type hostileSender struct {
	*testing.T
	pool *gossip.Pool
	addr string
	gcm  cipher.AEAD // nil without encryption
}

func newHostileSender(t *testing.T, key string, verify bool) hostileSender {
	conf := gossip.DefaultConfig(gossip.LAN)
	conf.NodeName, conf.Identity.Datacenter, conf.Identity.ID = "a", "dc1", "a"
	conf.BindAddr, conf.BindPort, conf.EncryptKey, conf.VerifyIncoming = "127.0.0.1", 0, key, verify
	p, err := gossip.New(conf)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- p.Run(ctx, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-done:
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); <-done })
	s := hostileSender{T: t, pool: p, addr: "127.0.0.1:" + portString(p.LocalMember())}
	if key != "" {
		raw, _ := base64.StdEncoding.DecodeString(key) // the pool has accepted the key
		block, _ := aes.NewCipher(raw)
		s.gcm, _ = cipher.NewGCM(block)
	}
	return s
}

func (s hostileSender) encryptPacket(version byte, b []byte) []byte {
	if s.gcm == nil {
		return b
	}
	return s.gcm.Seal(append([]byte{version}, make([]byte, 12)...), make([]byte, 12), b, nil)
}

func (s hostileSender) encryptStream(version byte, b []byte) []byte {
	if s.gcm == nil {
		return b
	}
	header := binary.BigEndian.AppendUint32([]byte{10}, uint32(len(b)+29))
	return s.gcm.Seal(slices.Concat(header, []byte{version}, make([]byte, 12)), make([]byte, 12), b, header)
}

func (s hostileSender) dial(network string) net.Conn {
	conn, err := net.Dial(network, s.addr)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	return conn
}

// respondsToStream reports whether the pool sends anything before it closes the stream.
func (s hostileSender) respondsToStream(b []byte) bool {
	conn := s.dial("tcp")
	_, _ = conn.Write(b) // the pool may close the stream early
	_ = conn.(*net.TCPConn).CloseWrite()
	n, _ := io.Copy(io.Discard, conn)
	return n > 0
}

// respondsToPacket reports whether the pool responds to b. It handles packets in order, so a ping marks the end.
func (s hostileSender) respondsToPacket(b []byte) bool {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		s.Fatal(err)
	}
	defer conn.Close()
	marker, buf := s.dial("udp"), make([]byte, 2048)
	if _, err := conn.WriteTo(b, marker.RemoteAddr()); err != nil {
		s.Fatal(err)
	}
	_, _ = marker.Write(s.encryptPacket(1, encodeMessage(0, "SeqNo", 1))) // a failure shows in the read
	if _, err := marker.Read(buf); err != nil {
		s.Fatalf("the pool no longer responds: %v", err)
	}
	if _, err := conn.WriteTo([]byte("end"), conn.LocalAddr()); err != nil { // arrives after a response to b
		s.Fatal(err)
	}
	n, _, err := conn.ReadFrom(buf)
	return err == nil && string(buf[:n]) != "end"
}

// joinResponder makes the pool join an address that responds with b.
func (s hostileSender) joinResponder(b []byte) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = conn.Write(b)
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	_, err = s.pool.Join(s.Context(), []string{l.Addr().String()})
	return err
}

func TestHostileMessagesAreDropped(t *testing.T) {
	ping := encodeMessage(0, "SeqNo", 7)
	state := func(members int, rest []byte, serf ...byte) []byte {
		return slices.Concat(encodeMessage(6, "Nodes", members, "UserStateLen", len(serf), "Join", false), rest, serf)
	}
	events := func(n int) []byte {
		list := msgp.AppendArrayHeader([]byte("\x02\x81\xa6Events"), uint32(n))
		return wrapCompressed(state(0, nil, append(list, bytes.Repeat([]byte{0x80}, n)...)...))
	}
	type testCase struct {
		name     string
		message  []byte
		accepted bool
	}
	packets := []testCase{
		{"a compressed compound message", wrapCompressed(wrapCompound(ping)), true},
		{"nested compound messages", wrapCompound(wrapCompound(ping)), false},
		{"nested compression", wrapCompressed(wrapCompressed(ping)), false},
		{"nested compression behind a checksum", wrapChecksummed(wrapCompressed(wrapCompressed(ping))), false},
		{"compression in a compound message", wrapCompound(wrapCompressed(ping)), false},
		{"a decompression bomb", wrapCompressed(slices.Concat(ping, make([]byte, 1<<20))), false},
		{"empty compressed content", wrapCompressed(nil), false},
		{"an empty compound message", []byte{7}, false},
		{"a truncated compound message", []byte{7, 1, 0, 9}, false},
		{"an empty user message", []byte{8}, false},
		{"short versions", encodeMessage(4, "Node", "x", "Addr", []byte{1}, "Vsn", []byte{1, 5, 2}), false},
	}
	streams := []testCase{
		{"a ping", ping, true},
		{"a large state", events(100_000), true},
		{"a second large state", events(100_000), true},
		{"a third large state, which needs a released slot", events(100_000), true},
		{"an empty message", nil, false},
		{"empty compressed content", wrapCompressed(nil), false},
		{"too many events", events(1 << 20), false},
		{"too many members", wrapCompressed(state(1<<17, bytes.Repeat([]byte{0x80}, 1<<17))), false},
		{"a decompression bomb", wrapCompressed(slices.Concat(ping, make([]byte, 1<<20))), false},
		{"nested extensions", wrapCompressed(append([]byte("\x00\x81\xa1z"), bytes.Repeat([]byte{0xc7, 0, 9}, 2<<20)...)), false},
		{"a user message", append(encodeMessage(8, "UserMsgLen", 1), 0), false},
	}
	for _, mode := range []struct {
		name, key string
		verify    bool
	}{{"encrypted", redKey, true}, {"encryption is optional", redKey, false}, {"not encrypted", "", true}} {
		t.Run(mode.name, func(t *testing.T) {
			s := newHostileSender(t, mode.key, mode.verify)
			for _, c := range packets {
				if got := s.respondsToPacket(s.encryptPacket(1, c.message)); got != c.accepted {
					t.Errorf("packet with %s: response %t, want %t", c.name, got, c.accepted)
				}
			}
			for _, c := range streams {
				if got := s.respondsToStream(s.encryptStream(1, c.message)); got != c.accepted {
					t.Errorf("stream with %s: response %t, want %t", c.name, got, c.accepted)
				}
			}
			if mode.key == "" {
				return
			}
			badPadding := bytes.Repeat([]byte{0xff}, 16)
			if s.respondsToPacket(s.encryptPacket(0, badPadding)) || s.respondsToStream(s.encryptStream(0, badPadding)) {
				t.Error("got a response to a message with invalid padding")
			}
			for _, response := range [][]byte{s.encryptStream(1, nil), s.encryptStream(0, badPadding)} {
				if err := s.joinResponder(response); err == nil || !strings.Contains(err.Error(), "malformed") {
					t.Errorf("join with a malformed response: got %v", err)
				}
			}
		})
	}
}
