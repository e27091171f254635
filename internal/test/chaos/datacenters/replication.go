package datacenters

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// The invariants for state owned by the primary datacenter, which is the first one.
const (
	InvariantReplicasConverge = "the copies in all datacenters become equal to the primary one in time"
	InvariantWritten          = "an acknowledged change of shared state is there"
	InvariantReadYourWrites   = "a datacenter answers a change of shared state only when its own copy contains it"
)

// managementToken is the secret of the token used for ACL management and replication.
const managementToken = "6d5b1a5e-5f0c-4a39-9a0e-8f8a4b1c7d21"

// primarySettings returns the settings that enable replication between the datacenters. Requests without a token have
// all permissions except for ACLs.
func primarySettings() map[string]any {
	return map[string]any{
		"primary_datacenter": dcName(0),
		"acl": map[string]any{
			"enabled": true, "default_policy": "allow", "enable_token_replication": true,
			"tokens": map[string]any{"initial_management": managementToken, "replication": managementToken, "agent": managementToken},
		},
	}
}

// object is an object replicated between datacenters.
type object struct {
	kind, name string // kind is "policy" or a config entry kind
}

const (
	kindServiceDefaults = "service-defaults"
	kindPolicy          = "policy"
)

// replicatedWriter sequentially changes replicated state through the agents of one datacenter.
type replicatedWriter struct {
	router dcRouter // the writer's local datacenter
	rand   *rand.Rand
	seq    int
	ids    map[object]string // policy IDs
	// generation is included in config entry names. A change with an unknown outcome may still take effect later, so
	// that object is not changed again.
	generation [5]int

	mu sync.Mutex
	// possible holds the values that an object may have now, where "" is a missing object. After an acknowledged change
	// there is only one.
	possible map[object][]string
}

func newReplicatedWriter(router dcRouter, seed uint64) *replicatedWriter {
	return &replicatedWriter{router: router, rand: rand.New(rand.NewPCG(seed, uint64(router.dc))), ids: map[object]string{}, possible: map[object][]string{}}
}

// request sends a request with the management token to an agent in the writer's datacenter.
func (s *replicatedWriter) request(ctx context.Context, agent int, method, path, body string) (workload.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	return s.router.clusters[s.router.dc].Request(ctx, agent, method, path+"?token="+managementToken, body)
}

// run changes objects until stop is closed.
func (s *replicatedWriter) run(ctx context.Context, stop <-chan struct{}) {
	for {
		s.changeRandomObject(ctx, s.rand.IntN(s.router.clusters[0].Len()))
		if backoff.SleepUntilSignal(ctx, stop, 200*time.Millisecond) || ctx.Err() != nil {
			return
		}
	}
}

// changeRandomObject writes or deletes an object through an agent. It returns the object, its new value and whether the
// change was acknowledged.
func (s *replicatedWriter) changeRandomObject(ctx context.Context, agent int) (o object, value string, done bool) {
	s.seq++
	value = fmt.Sprintf("%s.%d", dcName(s.router.dc), s.seq)
	slot := s.rand.IntN(len(s.generation))
	o = object{kindServiceDefaults, fmt.Sprintf("%s-%d-%d", dcName(s.router.dc), slot, s.generation[slot])}
	method, path, body := http.MethodPut, "/v1/config", fmt.Sprintf(`{"Kind":%q,"Name":%q,"Meta":{"value":%q}}`, o.kind, o.name, value)
	known := slices.Collect(maps.Keys(s.ids))
	switch n := s.rand.IntN(10); {
	case n < 2:
		method, path, body, value = http.MethodDelete, "/v1/config/"+o.kind+"/"+o.name, "", ""
	case n < 5:
		o = object{kindPolicy, strings.ReplaceAll(value, ".", "-")}
		path, body = "/v1/acl/policy", fmt.Sprintf(`{"Name":%q,"Description":%q}`, o.name, value)
	case n < 7 && len(known) > 0:
		o = known[s.rand.IntN(len(known))]
		method, path, body, value = http.MethodDelete, "/v1/acl/policy/"+s.ids[o], "", ""
		delete(s.ids, o)
	}
	a, err := s.request(ctx, agent, method, path, body)
	done = err == nil && a.Status == http.StatusOK
	s.mu.Lock()
	defer s.mu.Unlock()
	if !done {
		if o.kind == kindServiceDefaults {
			s.generation[slot]++
		}
		before := s.possible[o]
		if len(before) == 0 {
			before = []string{""}
		}
		s.possible[o] = append(slices.Clone(before), value)
		return o, value, false
	}
	s.possible[o] = []string{value}
	var created struct{ ID string }
	if o.kind == kindPolicy && value != "" && json.Unmarshal(a.Body, &created) == nil {
		s.ids[o] = created.ID
	}
	return o, value, true
}

// listObjects returns the values of all replicated objects, as an agent reads them in its datacenter.
func (s *replicatedWriter) listObjects(ctx context.Context, agent int) (map[object]string, error) {
	out := map[object]string{}
	for kind, path := range map[string]string{kindServiceDefaults: "/v1/config/" + kindServiceDefaults, kindPolicy: "/v1/acl/policies"} {
		a, err := s.request(ctx, agent, http.MethodGet, path, "")
		if err != nil {
			return nil, err
		}
		if a.Status != http.StatusOK {
			return nil, fmt.Errorf("%s: status %d: %.200s", path, a.Status, a.Body)
		}
		var rows []struct {
			Name, Description string
			Meta              map[string]string
		}
		if err := json.Unmarshal(a.Body, &rows); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		for _, row := range rows {
			out[object{kind, row.Name}] = row.Meta["value"] + row.Description
		}
	}
	return out, nil
}

// checkReadYourWrites changes an object through each agent without a fault, and checks that the agent reads the new
// value at once.
func (s *replicatedWriter) checkReadYourWrites(ctx context.Context) []workload.Violation {
	for agent := range s.router.clusters[0].Len() {
		o, value, done := s.changeRandomObject(ctx, agent)
		if !done {
			continue // an election, for example
		}
		got, err := s.listObjects(ctx, agent)
		if err == nil && got[o] != value {
			return []workload.Violation{{Invariant: InvariantReadYourWrites, Detail: fmt.Sprintf(
				"%s, agent %d: %s %s is %q after the change to %q", dcName(s.router.dc), agent, o.kind, o.name, got[o], value)}}
		}
	}
	return nil
}

// findUnexpectedValues describes the objects in the primary datacenter whose values the changes cannot explain.
func (s *replicatedWriter) findUnexpectedValues(primary map[object]string) (diffs []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for o, possible := range s.possible {
		if !slices.Contains(possible, primary[o]) {
			diffs = append(diffs, fmt.Sprintf("%s %s is %q, not one of %q", o.kind, o.name, primary[o], possible))
		}
	}
	return diffs
}

// checkReplication waits until all datacenters have the primary's state, and compares that with the acknowledged
// changes. Then it checks that clients read their own writes. No writer may be running.
func (r *runner) checkReplication(ctx context.Context) {
	until := time.Now().Add(r.RecoverBound)
	for {
		err := r.compareReplicas(ctx)
		if err == nil || ctx.Err() != nil {
			break
		}
		if time.Now().After(until) {
			r.addViolations(workload.Violation{Invariant: InvariantReplicasConverge, Detail: fmt.Sprintf("after %v: %v", r.RecoverBound, err)})
			return
		}
		backoff.Sleep(ctx, 100*time.Millisecond)
	}
	primary, err := r.dcs[0].writer.listObjects(ctx, 0)
	if err != nil {
		return // the replicas were equal a moment ago
	}
	for _, dc := range r.dcs {
		for _, difference := range dc.writer.findUnexpectedValues(primary) {
			r.addViolations(workload.Violation{Invariant: InvariantWritten, Detail: difference})
		}
		// While a replica cannot be updated, changes are acknowledged without waiting for it.
		r.addViolations(dc.writer.checkReadYourWrites(ctx)...)
	}
}

// compareReplicas returns an error that names a difference between the primary datacenter and another one.
func (r *runner) compareReplicas(ctx context.Context) error {
	primary, err := r.dcs[0].writer.listObjects(ctx, 0)
	if err != nil {
		return err
	}
	for _, dc := range r.dcs[1:] {
		for agent := range dc.cluster.Len() {
			got, err := dc.writer.listObjects(ctx, agent)
			if err != nil {
				return err
			}
			for _, objects := range []map[object]string{primary, got} {
				for o := range objects {
					if got[o] != primary[o] {
						return fmt.Errorf("%s, agent %d: %s %s is %q, in %s %q", dcName(dc.router.dc), agent, o.kind, o.name, got[o], dcName(0), primary[o])
					}
				}
			}
		}
	}
	return nil
}
