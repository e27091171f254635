package consensus

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// blockedTransport has pipelines that accept no message and block until they are closed, as if their reader had exited.
type blockedTransport struct{ Transport }

type blockedPipeline struct {
	raft.AppendPipeline
	closed chan struct{}
}

func (blockedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return blockedPipeline{closed: make(chan struct{})}, nil
}

func (p blockedPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	<-p.closed
	return nil, raft.ErrPipelineShutdown
}

func (p blockedPipeline) Close() error { close(p.closed); return nil }

func TestPipelineWithoutReaderIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuardedTransport(blockedTransport{}, nil, func() bool { return false }, slog.New(slog.DiscardHandler))
		p, err := g.AppendEntriesPipeline("b", "b:8300")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, nil); !errors.Is(err, raft.ErrPipelineShutdown) || time.Since(began) != pipelineSendTimeout {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
