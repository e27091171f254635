package tui

import (
	"context"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

// TestCompareKeys compares a prefix with another one, and with the same one in another context.
func TestCompareKeys(t *testing.T) {
	k := func(name, value string) source.Key { return source.Key{Key: name, Found: true, Value: []byte(value)} }
	d := newDriver(t, tuitest.LiveState(), "kv/app/")
	d.feed.OnReadKeys = func(r source.KeyRange) ([]source.Key, error) {
		if r.Key == "old/" {
			return []source.Key{k("old/a", "1"), k("old/url", "host: db1\nport: 5432\n"), k("old/z", "gone")}, nil
		}
		return []source.Key{k("app/a", "1"), k("app/key", "\xff"), k("app/url", "host: db2\nport: 5432\n")}, nil
	}
	d.press("=")
	d.replaceInput("app/")
	d.assertShows("Enter a different name")
	d.replaceInput("@nowhere")
	d.assertShows("Unknown context: nowhere.")
	d.replaceInput("old/")
	d.assertShows("3 of 4 keys changed from app/ (-) to old/ (+)", "app/url", "  -host: db2", "  +host: db1", "   port: 5432",
		"only in app/: app/key", "binary values: 1 vs. 0 bytes", "only in old/: old/z", "  +gone")
	d.press("C")
	d.assertShows("ctl kv diff -values app/ old/")
	d.press("esc")

	var requested source.KeyRange
	d.c.ReadKeys = func(_ context.Context, r source.KeyRange) ([]source.Key, error) {
		requested = r
		return []source.Key{k("app/a", "1"), k("app/key", "\xff"), k("app/url", "host: db2\nport: 5433\n")}, nil
	}
	d.press("=")
	d.replaceInput("@test")
	d.assertShows("1 of 3 keys changed from app/ (-) to @test app/ (+)", "  -port: 5432", "  +port: 5433")
	if requested.Context != "test" || requested.Key != "app/" || !requested.Recurse {
		t.Errorf("read %+v", requested)
	}
	d.press("C")
	d.assertShows("ctl kv diff -values -against-context=test app/ app/")
}
