package definitions

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/schema"
)

// ServiceRequest returns the body of the HTTP request that registers a service from a file. As in Consul, the same
// fields have slightly different meanings in the two formats.
func ServiceRequest(from schema.Definition) (body []byte, warnings []config.Warning, err error) {
	var service map[string]any
	d := json.NewDecoder(bytes.NewReader([]byte(from.JSON)))
	d.UseNumber()
	if err := d.Decode(&service); err != nil {
		return nil, nil, err
	}
	for s := service; s != nil; {
		if kind, _ := s["kind"].(string); !local.IsProxyKind(kind) {
			if kind != "" && kind != api.KindTypical {
				text := fmt.Sprintf("unknown kind %q; treating it as a regular service", kind)
				warnings = append(warnings, config.Warning{Where: from.At, Key: keyService, Text: text})
			}
			delete(s, "kind")
		}
		if weights, ok := s["weights"].(map[string]any); ok { // in a request, an omitted weight is 0
			for _, status := range []string{api.Passing, api.Warning} {
				if weights[status] == nil {
					weights[status] = 1
				}
			}
		}
		check, _ := s["check"].(map[string]any)
		if list, ok := s["checks"].([]any); ok && len(check) > 0 { // the order determines the default IDs
			s["checks"] = append(list, check)
			delete(s, "check")
		}
		connect, _ := s["connect"].(map[string]any)
		s, _ = connect["sidecar_service"].(map[string]any)
	}
	body, err = json.Marshal(service)
	return body, warnings, err
}
