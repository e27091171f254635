package consensus

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// full is a transport whose pipelines accept no message and block until they are closed, as if
// their reader had ended.
type full struct{ Transport }

type fullPipeline struct {
	raft.AppendPipeline
	closed chan struct{}
}

func (full) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return fullPipeline{closed: make(chan struct{})}, nil
}

func (p fullPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	<-p.closed
	return nil, raft.ErrPipelineShutdown
}

func (p fullPipeline) Close() error { close(p.closed); return nil }

func TestAPipelineWithoutReaderEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate(full{}, nil, func() bool { return false }, slog.New(slog.DiscardHandler))
		p, err := g.AppendEntriesPipeline("b", "b:8300")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := p.AppendEntries(&raft.AppendEntriesRequest{}, nil); !errors.Is(err, raft.ErrPipelineShutdown) || time.Since(began) != pipelineTime {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
