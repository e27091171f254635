package differential

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// engine runs sequences on two clusters and collects the differences that no rule accepts.
type engine struct {
	t        *testing.T
	clusters [2]*cluster
	rules    []*rule

	compared int
	statuses map[string]map[int]int // counts by route and Consul's status
	findings map[string]*finding    // by signature
	timeouts int                    // of request.eventually
}

// finding is a group of differences with the same signature.
type finding struct {
	difference
	requests []*request // a sequence whose last request shows the difference
	count    int
}

// runs numbers the runs of sequences, for {{run}}.
var runs int

func newEngine(t *testing.T, consul, ctl *cluster, rules []*rule) *engine {
	return &engine{
		t:        t,
		clusters: [2]*cluster{consul, ctl},
		rules:    rules,
		statuses: map[string]map[int]int{},
		findings: map[string]*finding{},
	}
}

// explore runs random sequences until it has compared n more requests.
func (e *engine) explore(seed uint64, n int, generators []func(*generator)) {
	random := rand.New(rand.NewPCG(seed, 0))
	for goal := e.compared + n; e.compared < goal; {
		for _, s := range e.run(generateSequence(random, generators)) {
			e.record(s)
		}
	}
}

// step is the outcome of the last of its requests.
type step struct {
	requests []*request
	skipped  bool // Consul did not get the request
	status   int  // Consul's
	matched  []*rule
	unlisted []difference
	diverged bool // the states may differ from here on
}

func (e *engine) record(s step) {
	for _, r := range s.matched {
		r.matches++
	}
	if s.skipped {
		return
	}
	last := s.requests[len(s.requests)-1]
	e.compared++
	if e.statuses[last.route] == nil {
		e.statuses[last.route] = map[int]int{}
	}
	e.statuses[last.route][s.status]++
	for _, d := range s.unlisted {
		f := e.findings[signature(last, d)]
		if f == nil {
			f = &finding{}
			e.findings[signature(last, d)] = f
		}
		if f.count++; f.requests == nil || len(s.requests) < len(f.requests) {
			f.difference, f.requests = d, s.requests
		}
	}
}

var particulars = regexp.MustCompile(`\\?"[^"]*"|'[^']*'|<\w+>|[\w-]*\d[\w-]*`)

// signature is the same for differences that probably have the same cause.
func signature(r *request, d difference) string {
	outline := func(value string) string {
		if _, what, ok := strings.Cut(value, `"What":"`); ok {
			value = what
		} else if strings.HasPrefix(value, `"`) && strings.Contains(value, " ") {
			value = value[1:] // a message
		}
		switch {
		case value == "" || value == `""` || value == "[]" || value == "{}":
			return value
		case strings.ContainsAny(value[:1], `[{"`):
			return value[:1] + "…"
		}
		return truncate(particulars.ReplaceAllString(strings.ReplaceAll(value, "rpc error making call: ", ""), "_"), 60)
	}
	return strings.Join(strings.Fields(fmt.Sprintf("%s %s %s: %s vs %s", r.route, d.status, d.field, outline(d.consul), outline(d.ctl))), " ")
}

// run sends the requests to both clusters until their states diverge, and then resets the clusters.
func (e *engine) run(requests []*request) []step {
	runs++
	var values [2]variables
	for side, c := range e.clusters {
		values[side] = variables{
			"run":    strconv.Itoa(runs),
			"server": c.agents[serverName].Spec.Bind,
			"client": c.agents[clientName].Spec.Bind,
		}
	}
	var steps []step
	comparer := newComparer()
	for i, r := range requests {
		s := e.runStep(requests[:i+1], values, comparer)
		for delay := time.Millisecond; r.retries && len(s.unlisted) > 0; delay *= 2 {
			// After a timeout the test has failed anyway, so each one halves the next.
			if delay > max(4*time.Second>>e.timeouts, 16*time.Millisecond) {
				e.timeouts++
				break
			}
			<-time.After(delay)
			s = e.runStep(requests[:i+1], values, comparer)
		}
		if steps = append(steps, s); s.diverged {
			break
		}
	}
	for _, c := range e.clusters {
		c.reset(e.t, requests[:len(steps)])
	}
	return steps
}

func (e *engine) runStep(requests []*request, values [2]variables, comparer *comparer) step {
	r, s := requests[len(requests)-1], step{requests: requests}
	ctl := e.send(ctlSide, requests, values[ctlSide])
	if ctl.status >= 400 {
		rejection := difference{status: fmt.Sprint("200/", ctl.status), field: fieldStatus, ctl: ctl.body}
		for _, listed := range e.rules {
			if listed.then == "skip" && listed.accepts(requests, rejection) {
				s.skipped, s.matched = true, []*rule{listed}
				return s
			}
		}
	}
	consul := e.send(consulSide, requests, values[consulSide])
	s.status, s.diverged = consul.status, r.isWrite() && consul.succeeded() != ctl.succeeded()
	for _, d := range comparer.compare(r, consul, ctl) {
		if i := slices.IndexFunc(e.rules, func(rule *rule) bool { return rule.accepts(requests, d) }); i >= 0 {
			s.matched = append(s.matched, e.rules[i])
			s.diverged = s.diverged || e.rules[i].then == "stop"
		} else {
			s.unlisted = append(s.unlisted, d)
			s.diverged = s.diverged || r.isWrite() && d.field == fieldBody // such as true and false
		}
	}
	if r.saveAs != "" && consul.succeeded() && ctl.succeeded() {
		values[consulSide][r.saveAs], _ = decodeJSON(consul.body)
		values[ctlSide][r.saveAs], _ = decodeJSON(ctl.body)
	}
	return s
}

// send sends the last of the requests to one side. The response has placeholders instead of the agents' addresses.
func (e *engine) send(side int, requests []*request, values variables) response {
	c := e.clusters[side]
	resp := c.send(values.fill(requests[len(requests)-1]))
	if resp.status == 0 {
		if log := c.crashReport(); log != "" {
			e.t.Fatalf("%s crashed:\n%s\n%s", c.agents[serverName].Spec.Binary, log, formatCurl(requests))
		}
	}
	resp.body = strings.ReplaceAll(resp.body, c.agents[serverName].Spec.Bind, "{{server}}")
	resp.body = strings.ReplaceAll(resp.body, c.agents[clientName].Spec.Bind, "{{client}}")
	return resp
}

// formatCounts returns how often each route returned each status, and how often each rule matched.
func (e *engine) formatCounts() string {
	var b strings.Builder
	succeeded := 0
	for _, route := range sortedKeys(e.statuses) {
		fmt.Fprintf(&b, "%-52s %s\n", route, strings.Trim(fmt.Sprint(e.statuses[route]), "map[]"))
		succeeded += e.statuses[route][200]
	}
	for _, r := range e.rules {
		fmt.Fprintf(&b, "%6d matches of the rule in line %d: %s\n", r.matches, r.line, truncate(r.row, 70))
	}
	fmt.Fprintf(&b, "compared %d requests, %d with status 200; %d kinds of unlisted differences", e.compared, succeeded, len(e.findings))
	return b.String()
}

func truncate(text string, n int) string {
	if text = strings.TrimSpace(text); len(text) > n {
		return strings.ToValidUTF8(text[:n], "") + "…"
	}
	return text
}

// formatCurl returns the requests as shell commands, in which $s1 and $c1 are the agents' HTTP addresses.
func formatCurl(requests []*request) string {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	var b strings.Builder
	for _, r := range requests {
		fmt.Fprintf(&b, "curl -X %s $%s%s", r.method, r.agent, quote(r.path))
		if strings.Contains(r.path, "/.") {
			b.WriteString(" --path-as-is")
		}
		if r.token != anonymous {
			b.WriteString(" -H " + quote("X-Consul-Token: "+secretID(r.token)))
		}
		if r.header != "" {
			b.WriteString(" -H " + quote(r.header))
		}
		if r.body != "" {
			b.WriteString(" --data-binary " + quote(truncate(r.body, 4000)))
		}
		if secretID(r.token) != r.token {
			b.WriteString(" # token " + r.token)
		}
		if r.saveAs != "" {
			b.WriteString(" # saved as " + r.saveAs)
		}
		b.WriteString("\n")
	}
	return b.String()
}
