package search

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

func names(b *Best) []string {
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
		Problems: source.Problems{Rows: []*source.Check{{Node: "n", ID: "a", Name: "web answers", Status: source.Critical}}},
	}
	found := &Found{Keys: []string{"app/web/port"}, Checks: []*source.Check{{Node: "n", ID: "a", Name: "web answers"}, {Node: "n", ID: "b", Name: "disk of web"}}}
	b := New("web", 20)
	b.AddState(s, found)
	want := []string{"service web", "service web-front", "node web-1", "check web answers", "service my-web", "check disk of web", "key app/web/port", "service cobweb", "service worker-eb"}
	if got := names(b); !slices.Equal(got, want) {
		t.Errorf("web finds %q\nwant %q", got, want)
	}
	few := New("web", 3)
	few.AddState(s, found)
	if got := names(few); !slices.Equal(got, want[:3]) || few.Total != len(want) {
		t.Errorf("the best three of %d are %q, want %q of %d", few.Total, got, want[:3], len(want))
	}
	byAddress := New("10.0.0", 3)
	byAddress.AddState(s, &Found{})
	if got := names(byAddress); !slices.Equal(got, []string{"node web-1"}) {
		t.Errorf("an address finds %q, want its node", got)
	}
}

func TestAsk(t *testing.T) {
	feed := tuitest.NewFeed(tuitest.LiveState())
	var keys []source.Key
	for i := range maxFound + 5 {
		keys = append(keys, source.Key{Key: fmt.Sprintf("app/%04d/port", i)})
	}
	keys = append(keys, source.Key{Key: "port"})
	feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) { return keys, nil }
	f, err := Ask(context.Background(), feed, "port")
	if err != nil || len(f.Keys) != maxFound || f.Keys[0] != "port" {
		t.Fatalf("found %d keys, %v; want %d with the best first", len(f.Keys), err, maxFound)
	}
	if f.Contains("port 0001") {
		t.Error("an incomplete result was narrowed")
	}
	f, err = Ask(context.Background(), feed, "0001")
	if err != nil || !slices.Equal(f.Keys, []string{"app/0001/port"}) {
		t.Errorf("found %q, %v", f.Keys, err)
	}
	if !f.Contains("0001 port") || f.Contains("000") {
		t.Error("a complete result contains those of longer texts only")
	}
	feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) { return nil, errors.New("permission denied") }
	f, err = Ask(context.Background(), feed, "web")
	if err == nil || f == nil || len(f.Checks) == 0 || f.Complete {
		t.Errorf("without the permission for keys: %+v, %v; want the checks and the error", f, err)
	}
}

// BenchmarkBest measures the search in 50,000 names, which happens for each typed letter.
func BenchmarkBest(b *testing.B) {
	s := tuitest.StateWithServices(50_000)
	for _, text := range []string{"s", "service-04", "04999", "sv9"} {
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				New(text, 100).AddState(s, &Found{})
			}
		})
	}
}
