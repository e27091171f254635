package pages

import (
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// rewriteStrings replaces each string in the exported fields, lists and map values below v.
func rewriteStrings(v reflect.Value, rewrite func(string) string) {
	switch v.Kind() {
	case reflect.String:
		if v.CanSet() {
			v.SetString(rewrite(v.String()))
		}
	case reflect.Pointer:
		rewriteStrings(v.Elem(), rewrite)
	case reflect.Slice:
		for i := range v.Len() {
			rewriteStrings(v.Index(i), rewrite)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				rewriteStrings(v.Field(i), rewrite)
			}
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			value := reflect.New(v.Type().Elem()).Elem()
			value.Set(v.MapIndex(key))
			rewriteStrings(value, rewrite)
			v.SetMapIndex(key, value)
		}
	default:
	}
}

// Names, tags and check output come from anyone who can register a service.
func TestHostileDataNeitherReachesTheTerminalNorBreaksTheLayout(t *testing.T) {
	t.Parallel()
	const hostile = "\x1b]52;c;eA==\a\x1b[2J\r\n\u009b日本"
	for seed := range byte(8) {
		// Each round changes another half of the strings, so that statuses and references also stay intact.
		rewrite := func(s string) string {
			if s == "" || strings.HasSuffix(s, hostile) || crc32.ChecksumIEEE([]byte(s))>>(seed/2)&1 == uint32(seed%2) {
				return s
			}
			return s + hostile
		}
		env := pagetest.NewEnv(tuitest.ACLEnabledState())
		rewriteStrings(reflect.ValueOf(env.State), rewrite)
		web, node := rewrite("web"), rewrite("client-2")
		instance := "services/" + web + "/" + node + "/" + rewrite("web-3")
		subpages := []string{
			"services/" + web,
			instance,
			"nodes/" + node,
			"peerings/east",
			"peerings/east/billing",
			"search/e",
		}
		for _, path := range append(ScreenNames(), subpages...) {
			p, err := Open(path)
			if err != nil {
				t.Fatal(err)
			}
			p.Update(env)
			grid, _, _ := p.Grid()
			grid.EnsureSelection()
			for step := range 6 {
				width, height := []int{60, 100, 180}[step%3], 30
				for _, line := range p.View(env, width, height) {
					if ui.Width(line) > width || strings.ContainsFunc(line, unicode.IsControl) {
						t.Fatalf("seed %d, %q at width %d: line %q of width %d",
							seed, path, width, line, ui.Width(line))
					}
				}
				p.Do(env, ui.Down)
			}
		}
	}
}

func TestOpenNormalizesPaths(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{
		"SVC":                 "services",
		"services web":        "services/web",
		"  services  web ":    "services/web",
		"services/web/":       "services/web",
		"services/web/n1/a/b": "services/web/n1/a/b",
		"nodes/a b":           "nodes/a b",
		"raft/x":              "",
		"/services":           "",
		"":                    "",
	} {
		p, err := Open(path)
		got := ""
		if err == nil {
			got = p.Path()
		}
		if got != want {
			t.Errorf("Open(%q) has the path %q, %v; want %q", path, got, err, want)
		}
	}
}

func TestEachNameOpensItsOwnScreen(t *testing.T) {
	t.Parallel()
	for _, s := range Screens() {
		for _, name := range append(s.Aliases, s.Name) {
			if p, err := Open(name); err != nil || strings.TrimSuffix(p.Path(), "/") != s.Name {
				t.Errorf("Open(%q) = %T, %v; want the screen %s", name, p, err, s.Name)
			}
		}
	}
}

func TestSortWorstFirstIsStableAndKeepsItsInput(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var rows []*int
		ranks := make([]int, random.IntN(20))
		for i := range ranks {
			ranks[i] = random.IntN(6)
			rows = append(rows, &ranks[i])
		}
		input, want := slices.Clone(rows), slices.Clone(rows)
		slices.SortStableFunc(want, func(a, b *int) int { return *a - *b })
		got := sortWorstFirst(rows, func(rank *int) int { return *rank })
		if sorted, kept := slices.Equal(got, want), slices.Equal(rows, input); !sorted || !kept {
			t.Fatalf("ranks %v: sorted stably = %t, input unchanged = %t; want both", ranks, sorted, kept)
		}
	}
}
