package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

func matchNames(b *Ranker) []string {
	var out []string
	for _, m := range b.Matches {
		out = append(out, m.Kind.String()+" "+m.Name)
	}
	return out
}

func TestBestMatchesFirst(t *testing.T) {
	s := &source.State{
		Services: source.Services{Rows: []*source.Service{{Name: "cobweb"}, {Name: "my-web"}, {Name: "web"}, {Name: "web-front"}, {Name: "worker-eb"}}},
		Nodes:    source.Nodes{Rows: []*source.Node{{Name: "web-1", Address: "10.0.0.1"}}},
		Problems: source.Problems{Rows: []*source.Check{{Node: "n", ID: "a", Name: "web answers", Status: api.Critical}}},
	}
	found := &ServerResults{Keys: []string{"app/web/port"}, Checks: []*source.Check{{Node: "n", ID: "a", Name: "web answers"}, {Node: "n", ID: "b", Name: "disk of web"}}}
	b := NewRanker("web", 20)
	b.AddState(s, found)
	want := []string{"service web", "service web-front", "node web-1", "check web answers", "service my-web", "check disk of web", "key app/web/port", "service cobweb", "service worker-eb"}
	if got := matchNames(b); !slices.Equal(got, want) {
		t.Errorf("web finds %q\nwant %q", got, want)
	}
	few := NewRanker("web", 3)
	few.AddState(s, found)
	if got := matchNames(few); !slices.Equal(got, want[:3]) || few.Total != len(want) {
		t.Errorf("the best three of %d are %q, want %q of %d", few.Total, got, want[:3], len(want))
	}
	byAddress := NewRanker("10.0.0", 3)
	byAddress.AddState(s, &ServerResults{})
	if got := matchNames(byAddress); !slices.Equal(got, []string{"node web-1"}) {
		t.Errorf("an address finds %q, want its node", got)
	}
}

func TestQueryServers(t *testing.T) {
	feed := tuitest.NewFeed(tuitest.LiveState())
	var keys []source.Key
	for i := range maxServerResults + 5 {
		keys = append(keys, source.Key{Key: fmt.Sprintf("app/%04d/port", i)})
	}
	keys = append(keys, source.Key{Key: "port"})
	feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) { return keys, nil }
	f, err := QueryServers(context.Background(), feed, "port")
	if err != nil || len(f.Keys) != maxServerResults || f.Keys[0] != "port" {
		t.Fatalf("found %d keys, %v; want %d with the best first", len(f.Keys), err, maxServerResults)
	}
	if f.Covers("port 0001") {
		t.Error("an incomplete result was narrowed")
	}
	f, err = QueryServers(context.Background(), feed, "0001")
	if err != nil || !slices.Equal(f.Keys, []string{"app/0001/port"}) {
		t.Errorf("found %q, %v", f.Keys, err)
	}
	if !f.Covers("0001 port") || f.Covers("000") {
		t.Error("a complete result contains those of longer texts only")
	}
	feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) { return nil, errors.New("permission denied") }
	f, err = QueryServers(context.Background(), feed, "web")
	if err == nil || f == nil || len(f.Checks) == 0 || f.Complete {
		t.Errorf("without the permission for keys: %+v, %v; want the checks and the error", f, err)
	}
}

// BenchmarkRanker measures a search of 50,000 names, which runs on every keystroke.
func BenchmarkRanker(b *testing.B) {
	s := tuitest.StateWithServices(50_000)
	for _, text := range []string{"s", "service-04", "04999", "sv9"} {
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				NewRanker(text, 100).AddState(s, &ServerResults{})
			}
		})
	}
}
