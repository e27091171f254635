package proxycfg

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/api/client"
)

type unreachableAgent struct{}

func (unreachableAgent) Do(context.Context, string, string, url.Values, []byte) (int, http.Header, []byte, error) {
	return 0, nil, nil, errors.New("no agent")
}

// TestWakeWithoutAChange wakes a Watcher for a change that it has already processed. A complete update would process
// all upstreams.
func TestWakeWithoutAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(Config{API: client.New(unreachableAgent{}), ID: "web-proxy"})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- w.Run(ctx) }()
		synctest.Wait()
		before := w.round
		w.wake()
		synctest.Wait()
		if w.round != before {
			t.Errorf("%d complete updates without a change", w.round-before)
		}
		w.RequestService("api")
		synctest.Wait()
		if w.round != before+1 {
			t.Errorf("%d complete updates after a change, want 1", w.round-before)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
