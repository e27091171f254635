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

// The promises for state that belongs to the primary datacenter, which is the first one.
const (
	PromiseCopy    = "the copies in all datacenters become equal to the primary one in time"
	PromiseWritten = "an acknowledged change of shared state is there"
	PromiseOwnCopy = "a datacenter answers a change of shared state only when its own copy contains it"
)

// management is the secret of the token for access control, and for copying.
const management = "6d5b1a5e-5f0c-4a39-9a0e-8f8a4b1c7d21"

// primarySettings are the settings by which the datacenters share state. Requests without a token have all
// rights except those for access control.
func primarySettings() map[string]any {
	return map[string]any{
		"primary_datacenter": name(0),
		"acl": map[string]any{
			"enabled": true, "default_policy": "allow", "enable_token_replication": true,
			"tokens": map[string]any{"initial_management": management, "replication": management, "agent": management},
		},
	}
}

// object is an object that datacenters share.
type object struct {
	kind, name string // kind is "policy", or that of a configuration entry
}

const (
	entries = "service-defaults"
	policy  = "policy"
)

// sharer changes shared state through the agents of one datacenter, one change after the other.
type sharer struct {
	to   reach // the sharer's own datacenter
	rand *rand.Rand
	seq  int
	ids  map[object]string // of policies
	// generation is part of the names of configuration entries. A change of unknown outcome may still take effect
	// later, so that the object is not changed again.
	generation [5]int

	mu sync.Mutex
	// possible has the values that an object may have now, where "" is a missing object. After an
	// acknowledged change it is one.
	possible map[object][]string
}

func newSharer(to reach, seed uint64) *sharer {
	return &sharer{to: to, rand: rand.New(rand.NewPCG(seed, uint64(to.dc))), ids: map[object]string{}, possible: map[object][]string{}}
}

// ask sends a request to an agent of the sharer's datacenter, with the token for access control.
func (s *sharer) ask(ctx context.Context, agent int, method, path, body string) (workload.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	return s.to.clusters[s.to.dc].Ask(ctx, agent, method, path+"?token="+management, body)
}

// run changes objects until stop is closed.
func (s *sharer) run(ctx context.Context, stop <-chan struct{}) {
	for {
		s.change(ctx, s.rand.IntN(s.to.clusters[0].Len()))
		if backoff.SleepUntilSignal(ctx, stop, 200*time.Millisecond) || ctx.Err() != nil {
			return
		}
	}
}

// change writes or deletes an object through an agent. It returns the object, its new value and whether the
// change was acknowledged.
func (s *sharer) change(ctx context.Context, agent int) (o object, value string, done bool) {
	s.seq++
	value = fmt.Sprintf("%s.%d", name(s.to.dc), s.seq)
	slot := s.rand.IntN(len(s.generation))
	o = object{entries, fmt.Sprintf("%s-%d-%d", name(s.to.dc), slot, s.generation[slot])}
	method, path, body := http.MethodPut, "/v1/config", fmt.Sprintf(`{"Kind":%q,"Name":%q,"Meta":{"value":%q}}`, o.kind, o.name, value)
	known := slices.Collect(maps.Keys(s.ids))
	switch n := s.rand.IntN(10); {
	case n < 2:
		method, path, body, value = http.MethodDelete, "/v1/config/"+o.kind+"/"+o.name, "", ""
	case n < 5:
		o = object{policy, strings.ReplaceAll(value, ".", "-")}
		path, body = "/v1/acl/policy", fmt.Sprintf(`{"Name":%q,"Description":%q}`, o.name, value)
	case n < 7 && len(known) > 0:
		o = known[s.rand.IntN(len(known))]
		method, path, body, value = http.MethodDelete, "/v1/acl/policy/"+s.ids[o], "", ""
		delete(s.ids, o)
	}
	a, err := s.ask(ctx, agent, method, path, body)
	done = err == nil && a.Status == http.StatusOK
	s.mu.Lock()
	defer s.mu.Unlock()
	if !done {
		if o.kind == entries {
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
	if o.kind == policy && value != "" && json.Unmarshal(a.Body, &created) == nil {
		s.ids[o] = created.ID
	}
	return o, value, true
}

// list returns the values of all shared objects, as an agent of a datacenter reads them there.
func (s *sharer) list(ctx context.Context, agent int) (map[object]string, error) {
	out := map[object]string{}
	for kind, path := range map[string]string{entries: "/v1/config/" + entries, policy: "/v1/acl/policies"} {
		a, err := s.ask(ctx, agent, http.MethodGet, path, "")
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

// checkOwn changes an object through each agent without a fault, and checks that the agent reads the new value
// at once.
func (s *sharer) checkOwn(ctx context.Context) []workload.Violation {
	for agent := range s.to.clusters[0].Len() {
		o, value, done := s.change(ctx, agent)
		if !done {
			continue // an election, for example
		}
		got, err := s.list(ctx, agent)
		if err == nil && got[o] != value {
			return []workload.Violation{{Promise: PromiseOwnCopy, Detail: fmt.Sprintf(
				"%s, agent %d: %s %s is %q after the change to %q", name(s.to.dc), agent, o.kind, o.name, got[o], value)}}
		}
	}
	return nil
}

// differences describes the objects of a primary datacenter whose values are not possible after the changes.
func (s *sharer) differences(primary map[object]string) (bad []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for o, possible := range s.possible {
		if !slices.Contains(possible, primary[o]) {
			bad = append(bad, fmt.Sprintf("%s %s is %q, not one of %q", o.kind, o.name, primary[o], possible))
		}
	}
	return bad
}

// checkCopies waits until all datacenters have the state of the primary one, and compares that with the
// acknowledged changes. Then clients read their own changes. No sharer may run.
func (r *run) checkCopies(ctx context.Context) {
	until := time.Now().Add(r.RecoverBound)
	for {
		err := r.compareCopies(ctx)
		if err == nil || ctx.Err() != nil {
			break
		}
		if time.Now().After(until) {
			r.violate(workload.Violation{Promise: PromiseCopy, Detail: fmt.Sprintf("after %v: %v", r.RecoverBound, err)})
			return
		}
		backoff.Sleep(ctx, 100*time.Millisecond)
	}
	primary, err := r.dcs[0].sharer.list(ctx, 0)
	if err != nil {
		return // the copies were equal a moment ago
	}
	for _, dc := range r.dcs {
		for _, difference := range dc.sharer.differences(primary) {
			r.violate(workload.Violation{Promise: PromiseWritten, Detail: difference})
		}
		// While a copy cannot be updated, changes are answered without it.
		r.violate(dc.sharer.checkOwn(ctx)...)
	}
}

// compareCopies returns an error that names a difference between the primary datacenter and another one.
func (r *run) compareCopies(ctx context.Context) error {
	primary, err := r.dcs[0].sharer.list(ctx, 0)
	if err != nil {
		return err
	}
	for _, dc := range r.dcs[1:] {
		for agent := range dc.cluster.Len() {
			got, err := dc.sharer.list(ctx, agent)
			if err != nil {
				return err
			}
			for _, objects := range []map[object]string{primary, got} {
				for o := range objects {
					if got[o] != primary[o] {
						return fmt.Errorf("%s, agent %d: %s %s is %q, in %s %q", name(dc.reach.dc), agent, o.kind, o.name, got[o], name(0), primary[o])
					}
				}
			}
		}
	}
	return nil
}
