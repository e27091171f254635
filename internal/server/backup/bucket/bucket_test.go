package bucket_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/backup/bucket"
)

// faultyProxy is a TCP proxy that can close connections after some bytes of a request.
type faultyProxy struct {
	net.Listener
	to       string
	cutAfter atomic.Int64 // 0 does not cut
	cuts     atomic.Int64
}

func newFaultyProxy(t *testing.T, to string) *faultyProxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &faultyProxy{Listener: ln, to: to}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return // closed
			}
			running.Go(func() { c.proxyConn(conn) })
		}
	})
	t.Cleanup(func() { _ = ln.Close(); running.Wait() })
	return c
}

func (c *faultyProxy) proxyConn(from net.Conn) {
	defer from.Close()
	to, err := net.Dial("tcp", c.to)
	if err != nil {
		return
	}
	defer to.Close()
	var responses sync.WaitGroup
	responses.Go(func() { _, _ = io.Copy(from, to); _ = from.Close() })
	defer responses.Wait()
	defer to.Close()
	if limit := c.cutAfter.Load(); limit > 0 {
		if n, _ := io.CopyN(to, from, limit); n == limit {
			c.cuts.Add(1)
		}
		return
	}
	_, _ = io.Copy(to, from)
}

// fakeS3 is an S3 server behind a faultyProxy.
type fakeS3 struct {
	backend gofakes3.Backend
	proxy   *faultyProxy
	bucket.S3
}

func newFakeS3(t *testing.T) *fakeS3 {
	t.Helper()
	s := &fakeS3{backend: s3mem.New()}
	if err := s.backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(gofakes3.New(s.backend).Server())
	t.Cleanup(srv.Close)
	s.proxy = newFaultyProxy(t, strings.TrimPrefix(srv.URL, "http://"))
	s.S3 = bucket.S3{Name: "backups", Prefix: "prod", Endpoint: "http://" + s.proxy.Addr().String(), PathStyle: true}
	return s
}

// readAllObjects returns all objects with their contents.
func (s *fakeS3) readAllObjects(t *testing.T) map[string][]byte {
	t.Helper()
	list, err := s.backend.ListBucket("backups", nil, gofakes3.ListBucketPage{})
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for _, o := range list.Contents {
		object, err := s.backend.GetObject("backups", o.Key, nil)
		if err != nil {
			t.Fatal(err)
		}
		if all[o.Key], err = io.ReadAll(object.Contents); err != nil {
			t.Fatal(err)
		}
		_ = object.Contents.Close()
	}
	return all
}

// TestInterruptedUpload saves snapshots to an S3 server while the connections to it break in the middle of the upload.
// No partial snapshot appears, the previous one remains, and the next one is saved once the connections hold.
func TestInterruptedUpload(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "very secret")
	t.Setenv("AWS_MAX_ATTEMPTS", "1") // the scheduler retries, too
	s3 := newFakeS3(t)
	random := make([]byte, 4<<20)
	_, _ = rand.Read(random) // never fails
	var index atomic.Uint64
	save := func(_ context.Context, w io.Writer) error {
		return snapshot.Write(w, snapshot.Meta{Version: 1, Index: index.Add(1)}, func(w io.Writer) error { _, err := w.Write(random); return err })
	}
	s := backup.New(backup.Config{Datacenter: "dc1", Node: "s1", TempDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	s.SetSettings(backup.Settings{Interval: time.Second, Retain: 2, Storage: s3.S3})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	done := make(chan error, 1)
	cluster := func() backup.Cluster { return backup.Cluster{ID: "aaaaaaaa-1111-4111-8111-111111111111"} }
	go func() { done <- s.Run(ctx, cluster, save) }()
	stop := sync.OnceFunc(func() { cancel(); <-done })
	defer stop()
	await := func(what string, ok func(backup.Status) bool) backup.Status {
		t.Helper()
		for {
			now, changed := s.Status()
			if ok(now) {
				return now
			}
			select {
			case <-changed:
			case <-ctx.Done():
				t.Fatalf("%s: not within 5 minutes; the status is %+v", what, now)
			}
		}
	}
	first := await("the first snapshot", func(n backup.Status) bool { return n.Took > 0 })
	s3.proxy.cutAfter.Store(2 << 20)
	broken := await("a cut upload", func(n backup.Status) bool { return n.Err != nil && s3.proxy.cuts.Load() > 1 })
	if text := broken.Err.Error(); !strings.Contains(text, s3.Endpoint) || strings.Contains(text, "secret") {
		t.Errorf("the reason of the failure is %q", text)
	}
	if _, ok := s3.readAllObjects(t)["prod/"+broken.Last.Name]; !ok || broken.Last.Time.Before(first.Last.Time) {
		t.Errorf("the last good snapshot, %+v, is not stored", broken.Last)
	}
	s3.proxy.cutAfter.Store(0)
	await("a snapshot after the failures", func(n backup.Status) bool { return n.Err == nil && n.Last.Index > broken.Last.Index+1 })
	stop()

	all := s3.readAllObjects(t)
	if len(all) == 0 || len(all) > 3 { // one more if it was stopped before it removed the old one
		t.Errorf("%d snapshots are stored, want 2", len(all))
	}
	for name, object := range all {
		var got []byte
		if _, err := snapshot.Read(bytes.NewReader(object), func(r io.Reader) (err error) { got, err = io.ReadAll(r); return err }); err != nil || !bytes.Equal(got, random) {
			t.Errorf("%s, %d bytes: %v", name, len(object), err)
		}
	}
	if left, err := os.ReadDir(s.TempDir); len(left) > 0 || err != nil {
		t.Errorf("the directory for unfinished snapshots contains %v, %v", left, err)
	}
}

// TestServerErrorsAreReported checks that an S3 server's reason for a rejection is reported.
func TestServerErrorsAreReported(t *testing.T) {
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, `<Error><Code>SignatureDoesNotMatch</Code><Message>Check your key.</Message><StringToSign>AWS4</StringToSign></Error>`)
	}))
	defer srv.Close()
	b := bucket.S3{Name: "b", Prefix: "p", Endpoint: srv.URL, PathStyle: true, AccessKeyID: "id", SecretAccessKey: "very secret"}
	if _, err := b.List(t.Context()); err == nil || err.Error() != "s3://b/p: SignatureDoesNotMatch: Check your key." {
		t.Errorf("got %v", err)
	}
}
