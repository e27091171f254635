package differential

import (
	"flag"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var (
	consulFlag   = flag.String("consul", "", "compare with this Consul `binary` instead of a second ctl cluster")
	ctlFlag      = flag.String("ctl", "", "test this ctl `binary` instead of building one")
	seedsFlag    = flag.String("seeds", "1", "comma-separated `seeds`")
	requestsFlag = flag.Int("requests", 3000, "`number` of requests to compare, for all seeds together")
	areaFlag     = flag.String("area", "", "comma-separated `areas` to generate requests for (default all)")
	shrinkFlag   = flag.Int("shrink", 100, "maximum `number` of runs to shrink each difference")
	showFlag     = flag.String("show", "", "shrink and print only the differences whose heading matches this `regexp`")
)

func TestDifferential(t *testing.T) {
	ctl := ctlBinary(t)
	// Some rules accept differences in timing, which two ctl clusters have too.
	reference, rules := ctl, readRules(t)
	if *consulFlag != "" {
		reference = lookPath(t, *consulFlag)
	}
	show, err := regexp.Compile(*showFlag)
	if err != nil {
		t.Fatal(err)
	}
	generators := selectGenerators(t)
	e := newEngine(t, startCluster(t, reference), startCluster(t, ctl), rules)
	seeds := strings.Split(*seedsFlag, ",")
	for _, text := range seeds {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("-seeds: %v", err)
		}
		e.explore(seed, *requestsFlag/len(seeds), generators)
	}
	for _, heading := range sortedKeys(e.findings) {
		f := e.findings[heading]
		if !show.MatchString(heading) {
			t.Errorf("%s (%d times)", heading, f.count)
			continue
		}
		if *shrinkFlag == 0 {
			f.requests = f.requests[len(f.requests)-1:]
		} else if !e.shrink(f, *shrinkFlag) {
			heading += ", not reproducible"
		}
		t.Errorf("%s (%d times)\n%sConsul: %s\nctl:    %s", heading, f.count, formatCurl(f.requests), truncate(f.consul, 1000), truncate(f.ctl, 1000))
	}
	t.Log("\n" + e.formatCounts())
}

func ctlBinary(t *testing.T) string {
	t.Helper()
	if *ctlFlag != "" {
		return lookPath(t, *ctlFlag)
	}
	binary, err := agentproc.Build(t.Context(), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

func lookPath(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func selectGenerators(t *testing.T) []func(*generator) {
	t.Helper()
	names := sortedKeys(areas)
	if *areaFlag != "" {
		names = strings.Split(*areaFlag, ",")
	}
	var generators []func(*generator)
	for _, name := range names {
		if areas[name] == nil {
			t.Fatalf("unknown area %q; the areas are %s", name, strings.Join(sortedKeys(areas), ", "))
		}
		generators = append(generators, areas[name])
	}
	return generators
}

// faultyProxy passes requests on, but drops the flags of KV writes and the index header of key lists.
type faultyProxy struct{ next http.RoundTripper }

func (p faultyProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.RawQuery = strings.ReplaceAll(r.URL.RawQuery, "flags=42", "flags=0")
	resp, err := p.next.RoundTrip(r)
	if err == nil && r.URL.Query().Has("keys") {
		resp.Header.Del("X-Consul-Index")
	}
	return resp, err
}

func TestFaultsAreFoundAndShrunk(t *testing.T) {
	binary := ctlBinary(t)
	good, faulty := startCluster(t, binary), startCluster(t, binary)
	faulty.transport = faultyProxy{faulty.transport}
	const headerRow = `| Key lists | Index | No index <!-- diff: route=[?&]keys field=header.X-Consul-Index ctl=absent --> |`
	for _, page := range []string{"", headerRow} {
		rules, err := parseRules(page)
		if err != nil {
			t.Fatal(err)
		}
		e := newEngine(t, good, faulty, rules)
		e.explore(1, 1500, []func(*generator){generateKV})
		shortest := map[string]int{}
		for _, f := range e.findings {
			if e.shrink(f, 200) && (shortest[f.field] == 0 || len(f.requests) < shortest[f.field]) {
				shortest[f.field] = len(f.requests)
			}
		}
		want := map[string]int{"[].Flags": 2, "header.X-Consul-Index": 1} // a write and a read; only a read
		if page == headerRow {
			delete(want, "header.X-Consul-Index")
		}
		if fmt.Sprint(shortest) != fmt.Sprint(want) {
			t.Errorf("with the page %q, the shortest sequences by field have the lengths %v, want %v", page, shortest, want)
		}
	}
}
