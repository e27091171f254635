package watcher_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

// streamingAgent is an agent whose change stream consists of lines.
type streamingAgent struct{ lines []byte }

// RoundTrip implements http.RoundTripper.
func (s *streamingAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	reply := func(code int, body io.Reader) (*http.Response, error) {
		return &http.Response{StatusCode: code, Status: http.StatusText(code), Header: http.Header{}, Body: io.NopCloser(body), Request: r}, nil
	}
	switch r.URL.Path {
	case "/v1/ctl/stream":
		return reply(http.StatusOK, io.MultiReader(bytes.NewReader(s.lines), blockingBody{r.Context()}))
	case "/v1/agent/self":
		return reply(http.StatusOK, strings.NewReader(`{"Config":{"NodeName":"n1","Server":true}}`))
	}
	return reply(http.StatusNotFound, strings.NewReader("Invalid URL path: not a recognized HTTP API endpoint\n"))
}

// blockingBody is a response body that blocks until its request is canceled.
type blockingBody struct{ ctx context.Context }

// Read implements io.Reader.
func (s blockingBody) Read([]byte) (int, error) {
	<-s.ctx.Done()
	return 0, s.ctx.Err()
}

// BenchmarkStream reads 5,000 services and 20,000 changes of them.
func BenchmarkStream(b *testing.B) {
	const services, changes = 5000, 20_000
	var lines bytes.Buffer
	put := func(i, critical int) {
		fmt.Fprintf(&lines, `{"type":"put","topic":"services","key":"service-%05d","index":%d,"row":{"Name":"service-%05d","Kind":"","Tags":["v1"],"Instances":3,"Passing":%d,"Warning":0,"Critical":%d}}`+"\n",
			i%services, i, i%services, 3-critical, critical)
	}
	// The nodes are never complete, so that changes are not combined for the screen.
	lines.WriteString(`{"type":"reset","topic":"nodes"}` + "\n" + `{"type":"reset","topic":"services"}` + "\n")
	for i := range services {
		put(i, 0)
	}
	lines.WriteString(`{"type":"ready","topic":"services"}` + "\n" + `{"type":"at","position":"a.1"}` + "\n")
	for i := range changes {
		put(i, 1+i/services%2)
	}
	lines.WriteString(`{"type":"del","topic":"services","key":"service-00000"}` + "\n")
	b.ReportAllocs()
	for b.Loop() {
		s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: &streamingAgent{lines.Bytes()}}}}})
		if err != nil {
			b.Fatal(err)
		}
		s.SetInterest(source.Interest{Sections: source.SectionServices | source.SectionNodes})
		ctx, stop := context.WithCancel(context.Background())
		var run sync.WaitGroup
		run.Go(func() { _ = s.Run(ctx) })
		for st := s.Current(); st.Services.Phase != source.Ready || len(st.Services.Rows) != services-1; st = s.Current() {
			<-s.Changed()
		}
		stop()
		run.Wait()
	}
}
