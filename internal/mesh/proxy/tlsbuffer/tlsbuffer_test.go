package tlsbuffer

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// TestRelease checks that this version of Go has the buffers, and that a connection works without them.
func TestRelease(t *testing.T) {
	t.Parallel()
	a, err := certgen.NewCA(certgen.CAOptions{Domain: "x", Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := a.IssueURI("spiffe://x", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	one, other := net.Pipe()
	defer one.Close()
	defer other.Close()
	from := tls.Server(one, &tls.Config{Certificates: []tls.Certificate{*certificate}})
	to := tls.Client(other, &tls.Config{InsecureSkipVerify: true})
	sent := bytes.Repeat([]byte("0123456789"), 10000)
	go func() {
		for range 2 {
			_, _ = from.Write(sent) // the reader notices a failure
		}
	}()
	got := make([]byte, len(sent))
	for range 2 {
		if _, err := io.ReadFull(to, got); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("received other data than was sent: %v", err)
		}
		if len(offsets) != 2 || at(to, offsets[0]).Cap() == 0 {
			t.Fatal("a tls.Conn of this version of Go has no buffer rawInput: find out where it keeps received data")
		}
		Release(to)
		if n := at(to, offsets[0]).Cap(); n != 0 {
			t.Errorf("the connection keeps a buffer of %d bytes", n)
		}
	}
}
