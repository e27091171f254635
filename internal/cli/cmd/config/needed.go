package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
)

// neededBy returns the end of the error message for a resolver that cannot be deleted because other entries use its
// subsets. It names these entries. It returns "" for other errors, or if the entries cannot be read.
func neededBy(ctx context.Context, conn *cli.Conn, err error, resolver string) string {
	refusal, ok := errors.AsType[api.StatusError](err)
	if !ok || !strings.Contains(refusal.Body, "does not have a subset named") {
		return ""
	}
	var titles []string
	for _, kind := range []string{entry.KindServiceSplitter, entry.KindServiceRouter, entry.KindServiceResolver} {
		var list []map[string]any
		if _, err := conn.QueryJSON("/v1/config/"+kind, conn.Query(ctx), &list); err != nil {
			return ""
		}
		for _, e := range list {
			name, _ := e["Name"].(string)
			if title := kind + "/" + name; title != resolver && usesMissing(e, name, refusal.Body) {
				titles = append(titles, title)
			}
		}
	}
	switch len(titles) {
	case 0:
		return ""
	case 1:
		return "; " + titles[0] + " needs it: delete it first"
	default:
		return "; " + strings.Join(titles, ", ") + " need it: delete them first"
	}
}

// usesMissing reports whether a part of an entry uses the subset whose absence the agent's text reports. The service is
// that of the entry if the part has none.
func usesMissing(part any, service, text string) bool {
	switch part := part.(type) {
	case []any:
		return slices.ContainsFunc(part, func(p any) bool { return usesMissing(p, service, text) })
	case map[string]any:
		named, _ := part["Service"].(string)
		subset, _ := part["ServiceSubset"].(string)
		if strings.Contains(text, fmt.Sprintf("service %q does not have a subset named %q", cmp.Or(named, service), subset)) {
			return true
		}
		for _, p := range part {
			if usesMissing(p, service, text) {
				return true
			}
		}
	}
	return false
}
