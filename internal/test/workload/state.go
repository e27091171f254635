package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// statePaths are the paths that together return all rows of a server's state and their indexes.
var statePaths = []string{
	"/v1/kv/?recurse&stale",
	"/v1/session/list?stale",
	"/v1/catalog/nodes?stale",
	"/v1/health/state/any?stale",
	"/v1/coordinate/nodes?stale",
	"/v1/connect/ca/roots?stale",
	"/v1/operator/autopilot/configuration?stale",
}

// CompareStates reads the whole state of each server by stale reads, and returns a description
// of the differences to the first server, or "". The state must not change meanwhile.
func CompareStates(ctx context.Context, c Cluster, servers []int) string {
	var first []string
	for n, i := range servers {
		rows, err := readStateRows(ctx, c, i)
		if err != nil {
			return fmt.Sprintf("server %d: %v", i, err)
		}
		if n == 0 {
			first = rows
			continue
		}
		if d := diffRows(first, rows); d != "" {
			return fmt.Sprintf("server %d and server %d: %s", servers[0], i, d)
		}
	}
	return ""
}

func readStateRows(ctx context.Context, c Cluster, i int) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var rows []string
	for _, path := range statePaths {
		a, err := c.Request(ctx, i, http.MethodGet, path, "")
		if err != nil {
			return nil, err
		}
		if a.Status != http.StatusOK && a.Status != http.StatusNotFound {
			return nil, fmt.Errorf("%s: status %d: %s", path, a.Status, a.Body)
		}
		rows = append(rows, path+" index "+a.Header.Get("X-Consul-Index"))
		var list []json.RawMessage
		if json.Unmarshal(a.Body, &list) != nil {
			list = []json.RawMessage{a.Body} // an object, or an empty body
		}
		for _, row := range list {
			rows = append(rows, path+" "+string(row))
		}
	}
	slices.Sort(rows)
	return rows, nil
}

// diffRows describes the first few rows that only one of two sorted lists has, or returns "".
func diffRows(a, b []string) string {
	var only []string
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0] < b[0]:
			only = append(only, "only the first has "+a[0])
			a = a[1:]
		case len(a) == 0 || b[0] < a[0]:
			only = append(only, "only the second has "+b[0])
			b = b[1:]
		default:
			a, b = a[1:], b[1:]
		}
	}
	if len(only) == 0 {
		return ""
	}
	return fmt.Sprintf("%d rows differ: %s", len(only), strings.Join(only[:min(4, len(only))], "; "))
}
