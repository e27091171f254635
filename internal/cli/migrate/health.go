package migrate

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// healthCopier copies the statuses of external node checks that a monitor such as consul-esm runs. Documents do not
// contain them, so these services would otherwise be critical in the new cluster until the monitor checks them there.
type healthCopier struct {
	from, to manifest.Agent

	mu sync.Mutex
	// copied holds the last copied status of each check. An unchanged status is not copied again, because a monitor may
	// be checking the node in the new cluster too.
	copied map[string]string
}

// checkJSON is a check in responses and requests.
type checkJSON struct {
	Node, CheckID, Name, Notes, Status, Output, ServiceID string

	Definition json.RawMessage `json:",omitempty"`
}

func (s *checkJSON) nodeAndCheckID() string { return s.Node + " " + s.CheckID }

// hasDefinition reports whether an external monitor runs the check.
func (s *checkJSON) hasDefinition() bool {
	var definition map[string]any
	return json.Unmarshal(s.Definition, &definition) == nil && len(definition) > 0
}

func (h *healthCopier) copyExternalCheckStatuses(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	source, err := listExternalChecks(ctx, h.from)
	if err != nil || len(source) == 0 {
		return err
	}
	target, err := listExternalChecks(ctx, h.to)
	if err != nil {
		return err
	}
	if h.copied == nil {
		h.copied = map[string]string{}
	}
	group, reqCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for id, src := range source {
		dst, exists := target[id]
		if !exists || h.copied[id] == src.Status {
			continue
		}
		h.copied[id] = src.Status
		if dst.Status == src.Status {
			continue
		}
		dst.Status, dst.Output = src.Status, src.Output
		group.Go(func() error {
			_, err := sendJSON(reqCtx, h.to, http.MethodPut, "/v1/catalog/register", nil, map[string]any{"Node": dst.Node, "SkipNodeUpdate": true, "Check": dst}, nil)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		h.copied = nil // some were not copied
		return err
	}
	return nil
}

// listExternalChecks returns the checks with a definition on nodes without an agent.
func listExternalChecks(ctx context.Context, a manifest.Agent) (map[string]*checkJSON, error) {
	var all []*checkJSON
	if _, err := getJSON(ctx, a, "/v1/health/state/any", nil, &all); err != nil {
		return nil, err
	}
	members := map[string]bool{}
	for _, s := range all {
		if s.CheckID == api.SerfHealthCheckID {
			members[s.Node] = true
		}
	}
	found := map[string]*checkJSON{}
	for _, s := range all {
		if !members[s.Node] && s.hasDefinition() {
			found[s.nodeAndCheckID()] = s
		}
	}
	return found, nil
}
