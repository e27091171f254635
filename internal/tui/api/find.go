package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// FindKeys calls found with the name of every key, in order, until it returns false. It does not
// keep the names, because there may be millions.
func (c *Client) FindKeys(ctx context.Context, found func(name string) bool) error {
	return streamJSONArray(ctx, c, KeyPath(""), url.Values{"keys": {""}}, func(name *string) bool { return found(*name) })
}

// FindChecks calls found with every check whose name, id or service contains a word, ignoring case,
// until it returns false.
func (c *Client) FindChecks(ctx context.Context, word string, found func(*source.Check) bool) error {
	pattern := strconv.Quote("(?i)" + regexp.QuoteMeta(word))
	filter := "Name matches " + pattern + " or CheckID matches " + pattern + " or ServiceName matches " + pattern
	return streamJSONArray(ctx, c, "/v1/health/state/any", url.Values{"filter": {filter}, "stale": {""}}, func(j *Check) bool { return found(j.ToRow()) })
}

// streamJSONArray reads a JSON array and calls found with each element until it returns false.
func streamJSONArray[T any](ctx context.Context, c *Client, path string, query url.Values, found func(*T) bool) error {
	resp, err := c.Request(ctx, http.MethodGet, path, query, nil)
	if source.KindOf(err) == source.Missing {
		return nil // there are none
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	d := json.NewDecoder(resp.Body)
	if _, err = d.Token(); err == nil { // "["
		for d.More() {
			var v T
			if err = d.Decode(&v); err != nil || !found(&v) {
				break
			}
		}
	}
	if err != nil {
		return &source.Problem{Kind: source.Other, Text: fmt.Sprintf("GET %s: %v", path, err), At: c.Now()}
	}
	return nil
}
