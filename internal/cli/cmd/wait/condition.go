package wait

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

// condition is a condition to wait for. queryAndEvaluate performs one query with q. It returns whether the condition is
// true, a description of the state, and the index to block on; 0 means that the endpoint has no index.
type condition interface {
	fmt.Stringer
	queryAndEvaluate(client *api.Client, q *api.QueryOptions) (satisfied bool, state string, index uint64, err error)
}

const servicePrefix = "service/"

func parseCondition(args []string) (condition, error) {
	if len(args) == 0 {
		return nil, fmt.Errorf("missing condition: use leader, members=N, service/NAME or kv KEY")
	}
	if len(args) == 1 {
		args = splitQuotedCondition(args[0])
	}
	first, rest := args[0], args[1:]
	maxArgs := 1 // number of arguments that the condition takes
	var c condition
	var err error
	switch {
	case first == "leader":
		c = leaderCondition{}
	case strings.HasPrefix(first, "members"):
		var n countConstraint
		n, err = parseCountConstraint(first, "members")
		c = membersCondition{n}
	case strings.HasPrefix(first, servicePrefix):
		maxArgs = 2
		c, err = parseServiceCondition(strings.TrimPrefix(first, servicePrefix), rest)
	case first == "kv":
		maxArgs = 2
		c, err = parseKVCondition(rest)
	case looksLikeKVCondition(first):
		c, err = parseKVCondition(args[:1])
	default:
		return nil, fmt.Errorf("unknown condition %q: use leader, members=N, service/NAME or kv KEY", first)
	}
	if err != nil {
		return nil, err
	}
	if len(args) > maxArgs {
		return nil, fmt.Errorf("unexpected %q after %s: specify only one condition", args[maxArgs], c)
	}
	return c, nil
}

// looksLikeKVCondition reports whether s is KEY=VALUE. Words that are similar to the other conditions are not
// treated as keys, because waiting for a key that is never written would last until the timeout.
func looksLikeKVCondition(s string) bool {
	name, _, ok := strings.Cut(s, "=")
	like := func(word string) bool { return strings.HasPrefix(strings.ToLower(name), word) }
	return ok && name != "" && !like("member") && !like("leader") && !like("service") && !strings.ContainsAny(name, "<> ")
}

// splitQuotedCondition splits a two-word condition that was given as one argument, which happens easily because ">"
// must be quoted anyway. A service name may contain spaces, so only "passing" terminates it.
func splitQuotedCondition(condition string) []string {
	switch {
	case strings.HasPrefix(condition, servicePrefix) && strings.Contains(condition, " passing"):
		i := strings.LastIndex(condition, " passing")
		return []string{condition[:i], condition[i+1:]}
	case strings.HasPrefix(condition, "kv "):
		return []string{"kv", strings.TrimPrefix(condition, "kv ")}
	}
	return []string{condition}
}

// countConstraint is an exact or a minimum number.
type countConstraint struct {
	n       int
	atLeast bool
}

// parseCountConstraint parses NAME=N and NAME>=N.
func parseCountConstraint(text, name string) (countConstraint, error) {
	rest, ok := strings.CutPrefix(text, name)
	rest, atLeast := strings.CutPrefix(rest, ">")
	rest, equal := strings.CutPrefix(rest, "=")
	n, err := strconv.Atoi(rest)
	if !ok || !equal || err != nil || n < 0 {
		return countConstraint{}, fmt.Errorf("invalid condition %q: use %s=N or %s>=N, where N is 0 or more", text, name, name)
	}
	return countConstraint{n, atLeast}, nil
}

func (a countConstraint) isSatisfiedBy(n int) bool { return n == a.n || a.atLeast && n > a.n }

func (a countConstraint) String() string {
	if a.atLeast {
		return fmt.Sprintf(">=%d", a.n)
	}
	return fmt.Sprintf("=%d", a.n)
}

type leaderCondition struct{}

func (leaderCondition) String() string { return "leader" }

func (leaderCondition) queryAndEvaluate(client *api.Client, q *api.QueryOptions) (bool, string, uint64, error) {
	address, err := client.Status().LeaderWithQueryOptions(q)
	if err != nil {
		return false, "", 0, err
	}
	if address == "" {
		return false, "no leader", 0, nil
	}
	return true, address, 0, nil
}

type membersCondition struct{ countConstraint }

func (m membersCondition) String() string { return "members" + m.countConstraint.String() }

// statusAlive is the status of a running member, as numbered by Serf.
const statusAlive = 1

func (m membersCondition) queryAndEvaluate(client *api.Client, q *api.QueryOptions) (bool, string, uint64, error) {
	list, err := clusterhealth.ListMembers(client, q)
	if err != nil {
		return false, "", 0, err
	}
	var names []string
	for _, one := range list {
		if one.Status == statusAlive {
			names = append(names, one.Name)
		}
	}
	slices.Sort(names)
	return m.isSatisfiedBy(len(names)), formatCountWithNames(len(names), "alive", names), 0, nil
}

type serviceCondition struct {
	name string
	countConstraint
	delay time.Duration // before the next query
}

func parseServiceCondition(name string, rest []string) (condition, error) {
	if name == "" {
		return nil, fmt.Errorf("missing service name: use service/NAME")
	}
	s := &serviceCondition{name: name, countConstraint: countConstraint{1, true}}
	var err error
	if len(rest) > 0 {
		s.countConstraint, err = parseCountConstraint(rest[0], "passing")
	}
	return s, err
}

func (s *serviceCondition) String() string {
	return fmt.Sprintf("service/%s passing%s", s.name, s.countConstraint)
}

func (s *serviceCondition) queryAndEvaluate(client *api.Client, q *api.QueryOptions) (bool, string, uint64, error) {
	backoff.Sleep(q.Context(), s.delay)
	instances, meta, err := client.Health().Service(s.name, "", false, q)
	if err != nil {
		return false, "", 0, err
	}
	s.delay = cli.RereadDelay(len(instances))
	var ids []string
	for _, i := range instances {
		if i.Checks.AggregatedStatus() == api.HealthPassing {
			ids = append(ids, i.Service.ID+" on "+i.Node.Node)
		}
	}
	slices.Sort(ids)
	state := fmt.Sprintf("%s, of %d registered", formatCountWithNames(len(ids), "passing", ids), len(instances))
	return s.isSatisfiedBy(len(ids)), state, meta.LastIndex, nil
}

// maxNames is the maximum number of names in a description.
const maxNames = 5

// formatCountWithNames returns a text such as "2 alive (a, b)".
func formatCountWithNames(n int, label string, names []string) string {
	switch {
	case n == 0:
		return "0 " + label
	case n > maxNames:
		return fmt.Sprintf("%d %s (%s and %d more)", n, label, strings.Join(names[:maxNames], ", "), n-maxNames)
	default:
		return fmt.Sprintf("%d %s (%s)", n, label, strings.Join(names, ", "))
	}
}

type kvCondition struct {
	name     string
	value    string
	anyValue bool // any value is accepted
}

func parseKVCondition(rest []string) (condition, error) {
	if len(rest) == 0 {
		return nil, fmt.Errorf("missing key: use kv KEY or kv KEY=VALUE")
	}
	name, value, given := strings.Cut(rest[0], "=")
	if name = strings.TrimPrefix(name, "/"); name == "" {
		return nil, fmt.Errorf("missing key in %q: use kv KEY or kv KEY=VALUE", rest[0])
	}
	return kvCondition{name, value, !given}, nil
}

func (k kvCondition) String() string {
	if k.anyValue {
		return "kv " + k.name
	}
	return fmt.Sprintf("kv %s=%s", k.name, k.value)
}

func (k kvCondition) queryAndEvaluate(client *api.Client, q *api.QueryOptions) (bool, string, uint64, error) {
	pair, meta, err := client.KV().Get(k.name, q)
	switch {
	case err != nil:
		return false, "", 0, err
	case pair == nil:
		return false, "the key does not exist", meta.LastIndex, nil
	case k.anyValue:
		return true, "exists", meta.LastIndex, nil
	case string(pair.Value) == k.value:
		return true, "the value matches", meta.LastIndex, nil
	default:
		// The value is omitted: it may be a secret, and this text may be logged.
		size := cli.Pluralize(len(pair.Value), "byte", "bytes")
		return false, fmt.Sprintf("the key has a different value (%s)", size), meta.LastIndex, nil
	}
}
