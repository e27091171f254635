package manifest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"sync"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestConcurrentUpdatesAreNotLost has several clients add their own items to the same objects concurrently. A client
// whose write is rejected rereads the object. In the end, the object must contain every item.
func TestConcurrentUpdatesAreNotLost(t *testing.T) {
	t.Parallel()
	agent := startAgent(t)
	const clients, rounds = 4, 8
	// Each function adds an item to a spec.
	list := func(field, itemField string) func(spec map[string]any, item string) {
		return func(spec map[string]any, item string) {
			old, _ := spec[field].([]any)
			spec[field] = append(old, map[string]any{itemField: item})
		}
	}
	entry := func(field string) func(spec map[string]any, item string) {
		return func(spec map[string]any, item string) {
			old, _ := spec[field].(map[string]any)
			if old == nil {
				old = map[string]any{}
			}
			old[item] = "x"
			spec[field] = old
		}
	}
	text := func(field string) func(spec map[string]any, item string) {
		return func(spec map[string]any, item string) {
			old, _ := spec[field].(string)
			spec[field] = old + " " + item
		}
	}
	for _, c := range []struct {
		kind, spec string
		add        func(spec map[string]any, item string)
	}{
		{"key", `{}`, text("Value")},
		{"service-defaults", `{"Protocol":"http"}`, entry("Meta")},
		{"policy", `{}`, text("Description")},
		{"role", `{}`, list("ServiceIdentities", "ServiceName")},
		{"prepared-query", `{"Service":{"Service":"web"}}`, text("Token")},
		{"external-node", `{"Address":"10.0.0.1"}`, list("Services", "Service")},
	} {
		t.Run(c.kind, func(t *testing.T) {
			t.Parallel()
			k := manifest.FindKind(c.kind)
			add := func(item string) error {
				have, err := k.Read(t.Context(), agent, []string{"shared"})
				if err != nil {
					return err
				}
				spec := map[string]any{}
				old := json.RawMessage(c.spec)
				var existing *manifest.Document
				if len(have) > 0 {
					existing, old = &have[0], have[0].Spec
				}
				if err := json.Unmarshal(old, &spec); err != nil {
					return err
				}
				c.add(spec, item)
				changed, err := json.Marshal(spec)
				if err != nil {
					return err
				}
				want := manifest.Document{Kind: c.kind, Name: "shared"}
				if want.Spec, err = k.Canonicalize(want.Name, changed); err != nil {
					return err
				}
				return k.Write(t.Context(), agent, want, existing)
			}
			var wg sync.WaitGroup
			for client := range clients {
				wg.Go(func() {
					for round := range rounds {
						err := add(fmt.Sprintf("c%dr%d", client, round))
						for failure.Is(err, failure.Conflict) {
							err = add(fmt.Sprintf("c%dr%d", client, round))
						}
						if err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			have, err := k.Read(t.Context(), agent, []string{"shared"})
			if err != nil || len(have) != 1 {
				t.Fatalf("%d objects, error %v", len(have), err)
			}
			for client := range clients {
				for round := range rounds {
					if item := fmt.Sprintf("c%dr%d", client, round); !regexp.MustCompile(`\b` + item + `\b`).Match(have[0].Spec) {
						t.Errorf("the part %s was lost", item)
					}
				}
			}
		})
	}
}

// TestConcurrentApply has two clients concurrently apply files with shared objects and the same label.
func TestConcurrentApply(t *testing.T) {
	t.Parallel()
	agent := startAgent(t)
	var wg sync.WaitGroup
	const objects = 40
	for _, client := range []string{"a", "b"} {
		var text string
		for i := range objects {
			text += fmt.Sprintf(`{"kind":"key","name":"%s/%d"}{"kind":"key","name":"both/%d","spec":{"Value":"same"}}`, client, i, i)
		}
		want := parseManifest(t, client+".json", text)
		wg.Go(func() {
			if _, err := manifest.Relabel(t.Context(), agent, "shop", want, nil); err != nil {
				t.Error(err)
			}
			have, err := manifest.Read(t.Context(), agent, want)
			if err != nil {
				t.Error(err)
				return
			}
			err = manifest.Apply(t.Context(), agent, manifest.Plan(want, have), func(c manifest.Change, err error) {
				if err != nil {
					t.Errorf("%s: %v", c.Document().Title(), err)
				}
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	labeled, _, err := manifest.ListLabeled(t.Context(), agent, "shop")
	if have := agent.listDocuments(t); err != nil || len(labeled) != 3*objects || len(have) != 3*objects {
		t.Errorf("%d objects with the label and %d in total, error %v; want %d", len(labeled), len(have), err, 3*objects)
	}
}
