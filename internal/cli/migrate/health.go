package migrate

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// health copies the states of the checks of external nodes that a program performs, such as consul-esm. Documents do not
// contain them, so that these services would be critical in the new cluster until the program checks them there.
type health struct {
	from, to manifest.Agent

	mu sync.Mutex
	// copied has the last state of each check that was copied. A state that did not change is not copied again, because a
	// program may check the node in the new cluster, too.
	copied map[string]string
}

// stateJSON is a check in responses and requests.
type stateJSON struct {
	Node, CheckID, Name, Notes, Status, Output, ServiceID string

	Definition json.RawMessage `json:",omitempty"`
}

func (s *stateJSON) id() string { return s.Node + " " + s.CheckID }

// defined reports whether a program performs the check.
func (s *stateJSON) defined() bool {
	var definition map[string]any
	return json.Unmarshal(s.Definition, &definition) == nil && len(definition) > 0
}

func (h *health) copy(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	source, err := externalChecks(ctx, h.from)
	if err != nil || len(source) == 0 {
		return err
	}
	target, err := externalChecks(ctx, h.to)
	if err != nil {
		return err
	}
	if h.copied == nil {
		h.copied = map[string]string{}
	}
	group, asked := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for id, there := range source {
		here, exists := target[id]
		if !exists || h.copied[id] == there.Status {
			continue
		}
		h.copied[id] = there.Status
		if here.Status == there.Status {
			continue
		}
		here.Status, here.Output = there.Status, there.Output
		group.Go(func() error {
			_, err := request(asked, h.to, http.MethodPut, "/v1/catalog/register", nil, map[string]any{"Node": here.Node, "SkipNodeUpdate": true, "Check": here}, nil)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		h.copied = nil // some were not copied
		return err
	}
	return nil
}

// externalChecks returns the checks with a definition on nodes without an agent.
func externalChecks(ctx context.Context, a manifest.Agent) (map[string]*stateJSON, error) {
	var all []*stateJSON
	if _, err := get(ctx, a, "/v1/health/state/any", nil, &all); err != nil {
		return nil, err
	}
	members := map[string]bool{}
	for _, s := range all {
		if s.CheckID == serfHealth {
			members[s.Node] = true
		}
	}
	found := map[string]*stateJSON{}
	for _, s := range all {
		if !members[s.Node] && s.defined() {
			found[s.id()] = s
		}
	}
	return found, nil
}
