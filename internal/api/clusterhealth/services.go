package clusterhealth

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
)

// Services is the state of the services, with the reasons for failures.
type Services struct {
	health.Services
	// Failures contains a failing check of each service without a healthy instance, then all others.
	Failures []Failure
}

// Failure is a critical check.
type Failure struct {
	Node, CheckID, ServiceID string
	// ServiceName is empty for a node check.
	ServiceName, Name, Output string
	// Seconds is how long the check has been critical; 0 means unknown.
	Seconds int64
}

// String returns the reason in a few words, such as "web on n1: refused for 4 min".
func (f Failure) String() string {
	text := cmp.Or(f.ServiceName, f.Name, f.CheckID) + " on " + f.Node + ": " + cmp.Or(health.ShortReason(f.Output), "critical")
	return text + DurationSuffix(time.Duration(f.Seconds)*time.Second)
}

// ReadServices reads and evaluates the state of the services. It uses stale reads, because there may be no leader. gaps
// are those of the whole datacenter.
func ReadServices(ctx context.Context, agent *client.Client, gaps health.Gaps) (*Services, error) {
	var failures []Failure
	if _, err := agent.Get(ctx, "/v1/health/state/critical", staleRead, &failures); err != nil {
		return nil, err
	}
	var down []string
	if len(failures) > 0 {
		unhealthy := client.Options{Stale: true, Query: url.Values{"filter": {"Passing == 0"}}}
		services, _, err := agent.ServiceSummaries(ctx, unhealthy)
		// Consul's agents do not count instances.
		if err != nil && !isNotFound(err) {
			return nil, err
		}
		for _, s := range services {
			counts := health.Service{
				Passing:     s.Passing,
				Warning:     s.Warning,
				Critical:    s.Critical,
				Maintenance: s.Maintenance,
			}
			if counts.IsDown() {
				down = append(down, s.Name)
			}
		}
	}
	checks := make([]health.Check, len(failures))
	for i, f := range failures {
		checks[i] = health.Check{Node: f.Node, CheckID: f.CheckID, ServiceID: f.ServiceID}
	}
	s := &Services{Services: *health.EvaluateServices(slices.Values(checks), gaps.ConfirmDown(down), gaps)}
	if s.Failing > 0 {
		s.Failures = s.filterAndOrderFailures(failures)
		fillFailureDurations(ctx, agent, s.Failures)
	}
	return s, nil
}

// filterAndOrderFailures returns the relevant failures in the order documented for Services.Failures.
func (s *Services) filterAndOrderFailures(all []Failure) []Failure {
	var first, others []Failure
	unexplained := make(map[string]bool, len(s.Down))
	for _, name := range s.Down {
		unexplained[name] = true
	}
	for _, f := range all {
		switch {
		case f.CheckID == api.SerfHealthCheckID || s.IsUnderMaintenance(f.Node, f.ServiceID):
		case unexplained[f.ServiceName]:
			delete(unexplained, f.ServiceName)
			first = append(first, f)
		default:
			others = append(others, f)
		}
	}
	return append(first, others...)
}

// fillFailureDurations sets Failure.Seconds, which remains 0 with Consul agents.
func fillFailureDurations(ctx context.Context, agent *client.Client, failures []Failure) {
	times, err := agent.CriticalChecks(ctx, staleRead)
	if err != nil {
		return
	}
	seconds := make(map[[2]string]int64, len(times))
	for _, t := range times {
		seconds[[2]string{t.Node, t.CheckID}] = t.Seconds
	}
	for i, f := range failures {
		failures[i].Seconds = seconds[[2]string{f.Node, f.CheckID}]
	}
}

// InMaintenance reports whether the node is in maintenance mode. It is false if s is nil.
func (s *Services) InMaintenance(node string) bool {
	return s != nil && slices.Contains(s.Maintenance, node)
}

const maxListedFailures = 3

// FailureSummaries formats the first few failures, followed by the number of remaining ones.
func (s *Services) FailureSummaries() []string {
	var list []string
	for _, f := range s.Failures[:min(len(s.Failures), maxListedFailures)] {
		list = append(list, f.String())
	}
	if more := len(s.Failures) - maxListedFailures; more > 0 {
		list = append(list, fmt.Sprintf("and %d more", more))
	}
	return list
}
