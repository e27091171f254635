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

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// silent is a Source that makes no resources, as for a client without rights.
type silent struct{}

func (silent) Follow(ctx context.Context, _ *Client, _ *watchable.Value[Resources]) error {
	<-ctx.Done()
	return nil
}

// TestClientWithoutResources sends requests as fast as the server reads them. It must not store them, nor write them to the log.
func TestClientWithoutResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		s := New(Config{Source: silent{}, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		ctx, cancel := context.WithCancel(t.Context())
		received := 0
		receive := func() (*core.Node, *request, error) {
			if received++; received > 100 {
				return nil, nil, io.EOF
			}
			return &core.Node{Id: "x"}, &request{typ: Clusters, subscribe: []string{"a"}, refused: "a reason"}, nil
		}
		ended := make(chan error, 1)
		go func() { ended <- s.talk(ctx, newDialog(true), receive, func(*response) error { return nil }) }()
		synctest.Wait()
		if received > 2 {
			t.Errorf("the server has read %d requests, want the first and one that waits", received)
		}
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		s.streams.Wait()
		if logged.Len() > 0 {
			t.Errorf("the log contains %s", &logged)
		}
	})
}

// follower is a Source for one client.
type follower func(ctx context.Context, to *watchable.Value[Resources]) error

func (f follower) Follow(ctx context.Context, _ *Client, to *watchable.Value[Resources]) error {
	return f(ctx, to)
}

// TestClientThatDoesNotRead changes the resources of a client whose connection is full, until its token is deleted.
func TestClientThatDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deleted := make(chan struct{})
		s := New(Config{Source: follower(func(_ context.Context, to *watchable.Value[Resources]) error {
			for i := range 1000 {
				r := Resources{}
				r.Add(Clusters, &Resource{Name: "a", Version: strconv.Itoa(i)})
				to.Set(r)
				time.Sleep(time.Second)
			}
			<-deleted
			return failure.New(failure.PermissionDenied, failure.TextACLNotFound)
		})})
		stream, end := context.WithCancel(t.Context())
		defer s.streams.Wait()
		defer end() // as gRPC does after talk has returned
		first := true
		receive := func() (*core.Node, *request, error) {
			if !first {
				<-stream.Done()
				return nil, nil, stream.Err()
			}
			first = false
			return &core.Node{Id: "x"}, &request{typ: Clusters}, nil
		}
		sent := 0
		send := func(*response) error {
			sent++
			<-stream.Done()
			return stream.Err()
		}
		ended := make(chan error, 1)
		go func() { ended <- s.talk(stream, newDialog(true), receive, send) }()
		time.Sleep(time.Hour)
		synctest.Wait()
		if sent != 1 {
			t.Errorf("%d messages wait for the client, want 1", sent)
		}
		close(deleted)
		synctest.Wait()
		select {
		case err := <-ended:
			if status.Code(err) != codes.Unauthenticated {
				t.Errorf("the stream ended with %v, want that its token is unknown", err)
			}
		default:
			t.Error("the stream of a deleted token remains open")
		}
	})
}
