package xds

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// emptySource is a Source that publishes no resources, as for a client without permissions.
type emptySource struct{}

func (emptySource) WatchResources(ctx context.Context, _ *Client, _ *watchable.Value[Resources]) error {
	<-ctx.Done()
	return nil
}

// TestClientWithoutResources sends requests as fast as the server reads them. It must not store them, nor write them to
// the log.
func TestClientWithoutResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		s := New(Config{Source: emptySource{}, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		ctx, cancel := context.WithCancel(t.Context())
		received := 0
		receive := func() (Node, *request, error) {
			if received++; received > 100 {
				return Node{}, nil, io.EOF
			}
			return Node{ID: "x"}, &request{typ: Clusters, subscribe: []string{"a"}, nackReason: "a reason"}, nil
		}
		done := make(chan error, 1)
		go func() {
			done <- s.serveStream(ctx, newStreamState(true), receive, func(*response) error { return nil })
		}()
		synctest.Wait()
		if received > 2 {
			t.Errorf("the server has read %d requests, want the first and one that waits", received)
		}
		cancel()
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		s.streams.Wait()
		if logged.Len() > 0 {
			t.Errorf("the log contains %s", &logged)
		}
	})
}

// sourceFunc adapts a function to a Source.
type sourceFunc func(ctx context.Context, out *watchable.Value[Resources]) error

func (f sourceFunc) WatchResources(ctx context.Context, _ *Client, out *watchable.Value[Resources]) error {
	return f(ctx, out)
}

// TestClientThatDoesNotRead changes the resources of a client whose connection is full, until its token is deleted.
func TestClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deleted := make(chan struct{})
		s := New(Config{Source: sourceFunc(func(_ context.Context, out *watchable.Value[Resources]) error {
			for i := range 1000 {
				r := Resources{}
				r.Add(Clusters, &Resource{Name: "a", Version: strconv.Itoa(i)})
				out.Set(r)
				time.Sleep(time.Second)
			}
			<-deleted
			return failure.New(failure.PermissionDenied, failure.TextACLNotFound)
		})})
		stream, end := context.WithCancel(t.Context())
		defer s.streams.Wait()
		defer end() // as gRPC does after serveStream returns
		first := true
		receive := func() (Node, *request, error) {
			if !first {
				<-stream.Done()
				return Node{}, nil, stream.Err()
			}
			first = false
			return Node{ID: "x"}, &request{typ: Clusters}, nil
		}
		sent := 0
		send := func(*response) error {
			sent++
			<-stream.Done()
			return stream.Err()
		}
		done := make(chan error, 1)
		go func() { done <- s.serveStream(stream, newStreamState(true), receive, send) }()
		time.Sleep(time.Hour)
		synctest.Wait()
		if sent != 1 {
			t.Errorf("%d messages wait for the client, want 1", sent)
		}
		close(deleted)
		synctest.Wait()
		select {
		case err := <-done:
			if status.Code(err) != codes.Unauthenticated {
				t.Errorf("the stream ended with %v, want that its token is unknown", err)
			}
		default:
			t.Error("the stream of a deleted token remains open")
		}
	})
}
