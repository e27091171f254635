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

// dependentEntriesHint returns an error suffix that names the entries whose use of a resolver's subsets prevents its
// deletion. It returns "" for other errors, or if the entries cannot be read.
func dependentEntriesHint(ctx context.Context, conn *cli.Conn, err error, resolver string) string {
	statusErr, ok := errors.AsType[api.StatusError](err)
	if !ok || !strings.Contains(statusErr.Body, "does not have a subset named") {
		return ""
	}
	var titles []string
	for _, kind := range []string{entry.KindServiceSplitter, entry.KindServiceRouter, entry.KindServiceResolver} {
		var list []map[string]any
		if _, err := conn.QueryJSON("/v1/config/"+kind, conn.QueryOptions(ctx), &list); err != nil {
			return ""
		}
		for _, e := range list {
			name, _ := e["Name"].(string)
			if title := kind + "/" + name; title != resolver && referencesMissingSubset(e, name, statusErr.Body) {
				titles = append(titles, title)
			}
		}
	}
	switch len(titles) {
	case 0:
		return ""
	case 1:
		return "; " + titles[0] + " depends on it; delete that entry first"
	default:
		return "; " + strings.Join(titles, ", ") + " depend on it; delete those entries first"
	}
}

// referencesMissingSubset reports whether value, a fragment of an entry, uses the subset that errorText reports as
// missing. service applies if the fragment names none.
func referencesMissingSubset(value any, service, errorText string) bool {
	switch value := value.(type) {
	case []any:
		return slices.ContainsFunc(value, func(p any) bool { return referencesMissingSubset(p, service, errorText) })
	case map[string]any:
		named, _ := value["Service"].(string)
		subset, _ := value["ServiceSubset"].(string)
		if strings.Contains(errorText, fmt.Sprintf("service %q does not have a subset named %q", cmp.Or(named, service), subset)) {
			return true
		}
		for _, p := range value {
			if referencesMissingSubset(p, service, errorText) {
				return true
			}
		}
	}
	return false
}
