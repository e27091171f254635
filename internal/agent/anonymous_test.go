package agent

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const managementToken = "00000000-0000-0000-0000-00000000aaaa"

// startDefaultDenyAgent runs an agent with a default-deny policy in this process and returns its HTTP address.
func startDefaultDenyAgent(t *testing.T, name, ip, settings string) string {
	t.Helper()
	text := fmt.Appendf(nil, `{"node_name": %q, "bind_addr": %q, "client_addr": %[2]q, "data_dir": %q, "ports": {"dns": -1},
		"acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": %[4]q, "agent": %[4]q}}, %s}`,
		name, ip, t.TempDir(), managementToken, settings)
	conf, _, err := config.Load(config.Input{Sources: []hclfile.File{{Name: "test.json", Data: text}}})
	if err != nil {
		t.Fatal(err)
	}
	rt, _, err := conf.Resolve(config.LocalHost())
	if err != nil {
		t.Fatal(err)
	}
	logs, err := logging.Open(logging.Config{Console: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	a, err := New(Config{Runtime: rt, Logs: logs})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- a.Run(context.WithoutCancel(t.Context())) }()
	t.Cleanup(func() {
		a.Stop()
		<-done
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	addr := net.JoinHostPort(ip, "8500")
	for sendRawRequest(addr, rawRequest("PUT", "/v1/kv/ready", "X-Consul-Token: "+managementToken+"\r\n", "")) != http.StatusOK {
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			t.Fatalf("%s accepts no write", name)
		}
	}
	return addr
}

func rawRequest(method, target, header, body string) []byte {
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n%s\r\n%s", method, target, len(body), header, body)
}

// sendRawRequest sends a request and returns the status, or 0. It allocates little, because it shares the heap with the
// agents.
func sendRawRequest(addr string, request []byte) int {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return 0
	}
	defer c.Close()
	_, _ = c.Write(request) // the agent may respond before it has read everything
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

// measureAllocatedBytes returns the bytes that this process allocates during f.
func measureAllocatedBytes(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// repeatToSize repeats text until the result has about size bytes. A %x in text is replaced by a counter.
func repeatToSize(size int, text string) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		b.WriteString(strings.Replace(text, "%x", fmt.Sprintf("%x", i), 1))
	}
	return b.String()
}

// hostileRequests returns requests for a route that are cheap to send and expensive to process, by name.
func hostileRequests(route httpapi.Route) map[string][]byte {
	wildcard := regexp.MustCompile(`{.*}`)
	value := map[string]string{"{state}": "any", "{key...}": "", "{entry}": "service-defaults"}
	path := wildcard.ReplaceAllStringFunc(route.Pattern, func(name string) string {
		if v, ok := value[name]; ok {
			return v
		}
		return "x"
	})
	all := map[string][]byte{}
	add := func(name, path, query, header, body string) {
		all[name] = rawRequest(route.Method, path+"?for=1ms&topic=members&"+query, header, body)
	}
	add("plain", path, "recurse&pretty", "", "")
	add("compressed", path, "keys&cached", "Accept-Encoding: gzip\r\n", "")
	add("topics", path, "topics=checks,nodes,services,service:x,kv:", "", "")
	add("empty topics", path, "topics="+repeatToSize(50_000, ","), "", "")
	add("long name", wildcard.ReplaceAllLiteralString(route.Pattern, repeatToSize(60_000, `%22`)), "", "", "")
	add("many parameters", path, repeatToSize(4_000, "tag=%x&"), "", "")
	const nested, repeats = `((((((((((((a == b))))))))))))`, `Node matches "(aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa){1000}"`
	if route.Method == http.MethodGet {
		for name, filter := range map[string]string{
			"nested": nested, "repeating": repeats, "flat": repeatToSize(90, "a==b or ") + "a==b", "negated": repeatToSize(90, "not ") + "a==b",
			"Unicode": `Node matches "` + repeatToSize(80, `\\pL`) + `"`,
		} {
			add(name+" filter", path, "filter="+url.QueryEscape(filter), "", "")
		}
		return all
	}
	for _, size := range []int{80, 4_000, 60_000} {
		objects := "[" + repeatToSize(size, "{},") + "{}]"
		for name, body := range map[string]string{
			"list":    objects,
			"checks":  `{"Name": "x", "Node": "x", "Address": "x", "Checks": ` + objects + `}`,
			"routes":  `{"Kind": "service-router", "Name": "x", "Routes": ` + objects + `}`,
			"map":     `{"Name": "x", "Kind": "service-defaults", "Meta": {` + repeatToSize(size, `"%x":"",`) + `"":""}}`,
			"name":    `{"Name": "` + repeatToSize(size, "\x7f") + `", "AuthMethod": "x"}`,
			"unknown": `{"Name": "x", "Kind": "service-defaults", ` + repeatToSize(size-60, `"%x":0,`) + `"":0}`,
			"nesting": repeatToSize(size, `[`),
		} {
			add(fmt.Sprint(name, " of ", size, " bytes"), path, "", "", body)
		}
	}
	add("long datacenter", path, "dc=dc1", "", `{"Datacenter": "`+repeatToSize(60_000, "\x7f")+`"}`)
	add("subset filter", path, "", "", `{"Kind": "service-resolver", "Name": "x", "Subsets": {"a": {"Filter": "`+nested+`"}}}`)
	add("template", path, "", "", `{"Name": "x", "Service": {"Service": "x"}, "Template": {"Type": "name_prefix_match", "Regexp": "(`+repeatToSize(50, "a")+`){1000}"}}`)
	add("route regexp", path, "", "", `{"Kind": "service-router", "Name": "x", "Routes": [{"Match": {"HTTP": {"PathRegex": "(`+repeatToSize(50, "a")+`){1000}"}}}]}`)
	return all
}

// TestAnonymousRequestsAllocateLittle sends hostile requests without a token to every route of a server and a client
// agent. It must not run in parallel with other tests.
func TestAnonymousRequestsAllocateLittle(t *testing.T) {
	ips := new(agentproc.Allocator).Loopback(2)
	server := startDefaultDenyAgent(t, "server", ips[0], `"server": true, "bootstrap_expect": 1`)
	client := startDefaultDenyAgent(t, "client", ips[1], `"retry_join": ["`+ips[0]+`"]`)
	// The cost must not depend on the size of the state either.
	for batch := range 100 {
		var ops []string
		for i := range 30 {
			id := batch*30 + i
			ops = append(ops, fmt.Sprintf(`{"Node": {"Verb": "set", "Node": {"Node": "n%d", "Address": "192.0.2.1"}}},
				{"Service": {"Verb": "set", "Node": "n%[1]d", "Service": {"ID": "x", "Service": %q}}},
				{"Check": {"Verb": "set", "Check": {"Node": "n%[1]d", "CheckID": "c", "ServiceID": "x"}}},
				{"KV": {"Verb": "set", "Key": "k%[1]d"}}`, id, []string{"x", fmt.Sprint("s", id)}[id%2]))
		}
		request := rawRequest("PUT", "/v1/txn", "X-Consul-Token: "+managementToken+"\r\n", "["+strings.Join(ops, ",")+"]")
		if status := sendRawRequest(server, request); status != http.StatusOK {
			t.Fatalf("fill the state: status %d", status)
		}
	}
	for path, body := range map[string]string{
		"PUT /v1/config": `{"Kind": "service-intentions", "Name": "x", "Sources": [` + repeatToSize(60_000, `{"Name": "s%x", "Action": "deny"},`) + `{"Name": "x", "Action": "deny"}]}`,
		"POST /v1/query": `{"Name": "x", "Service": {"Service": "x"}}`,
	} {
		method, path, _ := strings.Cut(path, " ")
		if status := sendRawRequest(server, rawRequest(method, path, "X-Consul-Token: "+managementToken+"\r\n", body)); status != http.StatusOK {
			t.Fatalf("%s %s: status %d", method, path, status)
		}
	}
	// Both agents share the heap, so the limit for one applies to their sum.
	check := func(name string, request []byte) {
		limit, lowest, status := 20*len(request)+256<<10, 0, 0
		// The agents also work in the background, and with the race detector sync.Pool drops a quarter of its items.
		for try := range 20 {
			if n := measureAllocatedBytes(func() { status = sendRawRequest(client, request) }); try == 0 || n < lowest {
				lowest = n
			}
			if lowest <= limit && status != 0 {
				return
			}
		}
		t.Errorf("%s (%d bytes, status %d): %d KiB were allocated, want at most %d KiB", name, len(request), status, lowest>>10, limit>>10)
	}
	for _, route := range Routes() {
		if route.Internal {
			continue
		}
		requests := hostileRequests(route)
		for _, name := range slices.Sorted(maps.Keys(requests)) {
			check(route.Method+" "+route.Pattern+": "+name, requests[name])
		}
	}
	for _, size := range []int{10_000, 200_000, 1_000_000} {
		check(fmt.Sprint("headers of ", size, " bytes"), rawRequest("GET", "/v1/kv/x", repeatToSize(size, "%x:\n"), ""))
	}

	// Allocated bytes are an upper bound for the growth of the heap.
	body := `{"Name": "x", "Checks": [` + repeatToSize(1_000_000, "{},") + `{}]}`
	for _, addr := range []string{server, client} {
		for _, path := range []string{"/v1/agent/service/register", "/v1/catalog/register"} {
			request := rawRequest("PUT", path, "", body)
			n := measureAllocatedBytes(func() {
				var senders sync.WaitGroup
				for range 64 {
					senders.Go(func() {
						if status := sendRawRequest(addr, request); status != http.StatusForbidden {
							t.Errorf("PUT %s: got status %d, want 403", path, status)
						}
					})
				}
				senders.Wait()
			})
			t.Logf("64 requests of 1 MB to %s%s: %d MiB", addr, path, n>>20)
			if n > 256<<20 {
				t.Errorf("64 requests of 1 MB to %s: %d MiB were allocated, want at most 256 MiB", path, n>>20)
			}
		}
	}
}
