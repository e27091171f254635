package tenants

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/e2e/auditlog"
)

var (
	requestsFlag = flag.Int("requests", 20_000, "number of generated requests")
	seedFlag     = flag.Uint64("seed", 1, "seed of the generator; 0 selects a random one")
	episodeFlag  = flag.Int("episode", 0, "number of the first episode")
	binaryFlag   = flag.String("binary", "", "ctl binary to test; the default is built from the tree")
)

const (
	// clusterEpisodes is the number of episodes per cluster. It bounds the cached queries and the history, which no
	// reset deletes. The -parallel flag sets how many clusters run at once.
	clusterEpisodes = 20
	// episodeSize bounds the number of objects that the attacker accumulates.
	episodeSize = 1000
	// batchSize is the number of requests between two comparisons of the state. With more, a later request is more
	// likely to undo a forbidden change; with fewer, the comparisons take most of the time.
	batchSize = 200
	// replayDelay lets background work, such as an alias check, finish before the read that shows its result.
	replayDelay = 200 * time.Millisecond
)

// results collects what the clusters of a run observe.
type results struct {
	mu       sync.Mutex
	outcomes map[string]int  // number of requests
	seen     map[string]bool // by caller and effect
	findings atomic.Int64
}

func newResults() *results { return &results{outcomes: map[string]int{}, seen: map[string]bool{}} }

// recordOutcome records the outcome of a request.
func (res *results) recordOutcome(r request, got response) {
	outcome := "malformed or conflicting"
	switch {
	case got.status == http.StatusForbidden || bytes.Contains(got.body, []byte("Permission denied")):
		outcome = "denied"
	case got.ok() && r.method == "GET":
		outcome = "accepted reads"
	case got.ok():
		outcome = "accepted writes"
	case got.status == http.StatusNotFound:
		outcome = "not found"
	}
	res.mu.Lock()
	defer res.mu.Unlock()
	res.outcomes[outcome]++
}

// markSeen records an effect and reports whether it is new.
func (res *results) markSeen(who caller, v violation) bool {
	res.mu.Lock()
	defer res.mu.Unlock()
	key := who.name + " " + v.effect
	isNew := !res.seen[key]
	res.seen[key] = true
	return isNew
}

// runEpisode sends the requests of an episode and reports each new violation.
func (c *cluster) runEpisode(seed uint64, episode int, res *results) {
	who := callers[episode%len(callers)]
	g := generator{c.corpus.forCaller(who), rand.New(rand.NewPCG(seed, uint64(episode)))}
	subscriber := generator{c.corpus, rand.New(rand.NewPCG(seed, ^uint64(episode)))}
	subscriptions := make([]*streamapi.SubscribeRequest, episodeSubscriptions)
	for i := range subscriptions {
		subscriptions[i] = subscriber.nextSubscription(who.token)
	}
	unsubscribe := c.subscribe(who, subscriptions) // before the reset, which deletes and creates the victim's services
	defer func() {
		for _, v := range unsubscribe() {
			res.findings.Add(1)
			c.t.Errorf("%s %s\n\tevidence: %s\n\trepeat with -seed=%d -episode=%d", who.name, v.effect, v.detail, seed, episode)
		}
	}()
	c.reset()
	var history []request // the writes since the reset, and the current request
	for i := 1; i <= episodeSize; i++ {
		r := g.nextRequest()
		got := c.send(who.token, r)
		res.recordOutcome(r, got)
		r.accepted = got.ok()
		history = append(history, r)
		found, dirty := c.checkResponse(who, r, got), false
		if i%batchSize == 0 {
			changes := c.checkState(who)
			found, dirty = append(found, changes...), len(changes) > 0
		}
		for _, v := range found {
			if res.markSeen(who, v) {
				c.t.Errorf("%s\n\trepeat with -seed=%d -episode=%d -requests=%d",
					c.describeViolation(who, history, v, res), seed, episode, episodeSize)
				res.findings.Add(1)
				dirty = true
			}
		}
		if dirty {
			c.reset()
			history = nil
		} else if r.method == "GET" {
			history = history[:len(history)-1]
		}
	}
}

// replay resets the objects and sends requests. It returns their violations, or nil if effect is not among them.
func (c *cluster) replay(who caller, requests []request, effect string) (found []violation) {
	c.reset()
	for i, r := range requests {
		if i > 0 && i == len(requests)-1 && r.method == "GET" {
			<-time.After(replayDelay)
		}
		found = append(found, c.checkResponse(who, r, c.send(who.token, r))...)
	}
	found = append(found, c.checkState(who)...)
	if !slices.ContainsFunc(found, func(v violation) bool { return v.effect == effect }) {
		return nil
	}
	return found
}

func filterRequests(requests []request, keep func(request) bool) []request {
	return slices.DeleteFunc(slices.Clone(requests), func(r request) bool { return !keep(r) })
}

// minimize returns the requests that cause an effect, and their violations. These are nil if no replay has the effect.
func (c *cluster) minimize(who caller, requests []request, effect string) (_ []request, found []violation) {
	reduceTo := func(fewer []request) bool {
		still := c.replay(who, fewer, effect)
		if still != nil {
			requests, found = fewer, still
		}
		return still != nil
	}
	earlier, last := requests[:len(requests)-1], requests[len(requests)-1]
	accepted := filterRequests(earlier, func(r request) bool { return r.accepted })
	namingVictim := filterRequests(accepted, func(r request) bool {
		return strings.Contains(strings.ToLower(r.target+r.body), "victim")
	})
	guesses := [][]request{{last}, append(namingVictim, last), append(accepted, last), requests}
	if !slices.ContainsFunc(guesses, reduceTo) {
		return nil, nil
	}
	for size := len(requests); size > 1; { // remove ever smaller parts
		size = (min(size, len(requests)) + 1) / 2
		for start := 0; start < len(requests) && size < len(requests); {
			if !reduceTo(slices.Concat(requests[:start], requests[min(start+size, len(requests)):])) {
				start += size
			}
		}
	}
	return requests, found
}

// describeViolation describes a violation and the requests that caused it.
func (c *cluster) describeViolation(who caller, history []request, v violation, res *results) string {
	var requests []request
	var found []violation
	if strings.Contains(v.effect, " coordinate") && !strings.HasPrefix(v.effect, "read") {
		// Coordinates are written every 5 s, so a replay would see the effects of earlier replays.
		requests = filterRequests(history, func(r request) bool { return r.accepted && r.op.path == coordinateUpdate })
	} else {
		requests, found = c.minimize(who, history, v.effect)
	}
	report := who.name + " " + v.effect
	if found == nil {
		report, found = report+" (not confirmed by a replay)", []violation{v}
	}
	for _, r := range requests {
		report += "\n\trequest " + r.String()
	}
	for _, other := range found {
		if other.effect == v.effect && other.detail != "" {
			report += "\n\tevidence: " + other.detail
		} else if res.markSeen(who, other) {
			report += "\n\talso " + other.effect
		}
	}
	return report
}

func TestPermissions(t *testing.T) {
	t.Setenv(auditlog.Dir, "") // the debug log and the audit log would take most of the time
	binary, seed := *binaryFlag, *seedFlag
	if binary == "" {
		var err error
		if binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	if seed == 0 {
		seed = rand.Uint64()
	}
	corpus, res, start := loadCorpus(t), newResults(), time.Now()
	var alloc agentproc.Allocator
	end := *episodeFlag + (*requestsFlag+episodeSize-1)/episodeSize
	t.Run("episodes", func(t *testing.T) {
		for first := *episodeFlag; first < end; first += clusterEpisodes {
			t.Run(fmt.Sprint(first), func(t *testing.T) {
				t.Parallel()
				c := startCluster(t, binary, alloc.Loopback(len(agentNames)), corpus)
				c.testOracle()
				for episode := first; episode < min(end, first+clusterEpisodes); episode++ {
					c.runEpisode(seed, episode, res)
				}
			})
		}
	})
	total, summary := 0, ""
	for _, outcome := range sortedKeys(res.outcomes) {
		total += res.outcomes[outcome]
		summary += fmt.Sprintf(", %d %s", res.outcomes[outcome], outcome)
	}
	t.Logf("seed %d: %d findings in %d requests to %d operations in %v%s",
		seed, res.findings.Load(), total, len(corpus.operations), time.Since(start).Round(time.Second), summary)
	if accepted := res.outcomes["accepted writes"]; total >= len(callers)*episodeSize && accepted < total/20 {
		t.Errorf("accepted writes = %d of %d requests, want 5%%: mutations do not reach the handlers", accepted, total)
	}
}

// testReportOracle verifies that each report has names to leak: it reads them with the management token.
func (c *cluster) testReportOracle() {
	for target, wants := range map[string][]string{
		"/v1/ctl/limits":         {"read a token", "read canary-", "read Node"},
		"/v1/ctl/top?by=token":   {"read a token", "read canary-"},
		"/v1/ctl/top?by=node":    {"read Node"},
		"/v1/ctl/top?by=address": {"read Address"},
		"/v1/ctl/top?by=key":     {"read KeyPrefix"},
		"/v1/ctl/top?by=service": {"read Service"},
		"/v1/ctl/metrics/health": {"read canary-", "read member", "read node", "read service_name"},
	} {
		path, _, _ := strings.Cut(target, "?")
		r := request{method: "GET", target: target, op: &operation{method: "GET", path: path}}
		found := c.checkResponse(victim, r, c.send(managementToken, r))
		for _, want := range wants {
			if !slices.ContainsFunc(found, func(v violation) bool { return strings.HasPrefix(v.effect, want) }) {
				c.t.Errorf("%s with the management token: the oracle reports no effect %q, only %v", target, want, found)
			}
		}
	}
}

// testOracle verifies that the oracle can fail. It sends the seeds with the victim's names and the victim's token,
// which is what an attacker could do if no permission were checked.
func (c *cluster) testOracle() {
	c.reset()
	c.testSubscriptionOracle()
	c.testReportOracle()
	var effects []string
	seeds := slices.CompactFunc(slices.Clone(c.corpus.seeds), func(a, b seed) bool { return reflect.DeepEqual(a, b) })
	g := generator{c.corpus, rand.New(rand.NewPCG(0, 0))}
	for _, reads := range []bool{true, false} {
		for _, s := range seeds {
			if (s.op.method == "GET") == reads && !s.op.isDelayed() {
				input := cloneValue(s.input, strings.NewReplacer("attacker", "victim").Replace).(object)
				r := g.encodeRequest(s.op, input)
				for _, v := range c.checkResponse(victim, r, c.send(victim.token, r)) {
					effects = append(effects, v.effect)
				}
			}
		}
	}
	for _, v := range c.checkState(victim) {
		effects = append(effects, v.effect)
	}
	all := strings.Join(effects, "\n")
	for _, want := range []string{
		"read canary-", "read a value", "read a session ID", "read a coordinate", "read a private key", "read a token",
		"d node ", "d service ", "d check ", "d agent service ", "d agent check ", "d key ", "d session ", "d query ",
		"d service-resolver ", "d service-intentions ",
	} {
		if !strings.Contains(all, want) {
			c.t.Errorf("with the victim's token, the oracle reports no effect with %q, only:\n%s", want, all)
		}
	}
}
