package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// ReadKeys reads keys, sorted by name. Keys that do not exist are omitted.
func (c *Client) ReadKeys(ctx context.Context, r source.KeyRange) ([]source.Key, error) {
	if r.Recurse && (r.NamesOnly || r.Limit > 0) {
		names, err := c.listKeyNames(ctx, r)
		if err != nil || r.NamesOnly {
			return names, err
		}
	}
	q := url.Values{}
	if r.Recurse {
		q.Set("recurse", "")
	}
	var entries []*KVEntry
	if _, err := c.Get(ctx, KeyPath(r.Key), q, &entries); err != nil && source.KindOf(err) != source.Missing {
		return nil, err
	}
	out := make([]source.Key, len(entries))
	for i, e := range entries {
		out[i] = e.ToRow()
	}
	return out, nil
}

func (c *Client) listKeyNames(ctx context.Context, r source.KeyRange) ([]source.Key, error) {
	var names []string
	if _, err := c.Get(ctx, KeyPath(r.Key), url.Values{"keys": {""}}, &names); err != nil && source.KindOf(err) != source.Missing {
		return nil, err
	}
	if n := len(names); r.Limit > 0 && n > r.Limit {
		return nil, &source.Problem{Kind: source.Rejected, Text: fmt.Sprintf("%d keys have the prefix %q, more than the limit of %d", n, r.Key, r.Limit),
			Hint: "use `ctl kv cp`, `ctl kv mv` or `ctl kv export` instead", At: c.Now()}
	}
	out := make([]source.Key, len(names))
	for i, n := range names {
		out[i] = source.Key{Key: n, Found: true}
	}
	return out, nil
}

// writeKeys executes the steps in order.
func (c *Client) writeKeys(ctx context.Context, a source.WriteKeys) (string, error) {
	for i, s := range a.Steps {
		if err := c.applyKeyStep(ctx, s); err != nil {
			return "", withCompletedSteps(err, i, len(a.Steps))
		}
	}
	return a.SuccessText, nil
}

func (c *Client) applyKeyStep(ctx context.Context, s source.KeyStep) error {
	if s.To != "" {
		q := casParams(false, s.Index)
		if s.Flags != 0 {
			q.Set("flags", strconv.FormatUint(s.Flags, 10))
		}
		if _, err := c.putOrDeleteKey(ctx, http.MethodPut, s.To, q, s.Value, ""); err != nil {
			return err
		}
	}
	if s.Delete == "" {
		return nil
	}
	_, err := c.putOrDeleteKey(ctx, http.MethodDelete, s.Delete, casParams(false, s.DeleteIndex), nil, "")
	return err
}

// withCompletedSteps adds the number of completed steps to an error.
func withCompletedSteps(err error, done, total int) error {
	suffix := fmt.Sprintf(" (%d of %d keys done; repeat the action to continue)", done, total)
	switch e := err.(type) { //nolint:errorlint // these are putOrDeleteKey's own, not wrapped
	case *source.Conflict:
		p := *e.Problem
		p.Text += suffix
		return &source.Conflict{Key: e.Key, Problem: &p}
	case *source.Problem:
		p := *e
		p.Text += suffix
		return &p
	}
	return fmt.Errorf("%w%s", err, suffix)
}

// deleteTreeIfCountMatches deletes all keys with a prefix, provided their count still matches the one the operator
// confirmed.
func (c *Client) deleteTreeIfCountMatches(ctx context.Context, a source.DeleteTree) (string, error) {
	if a.Prefix == "" {
		return "", &source.Problem{Kind: source.Rejected, Text: "cannot delete an empty prefix: it matches all keys", Hint: "to delete all keys, use `ctl kv delete -recurse`", At: c.Now()}
	}
	if a.Count == 0 {
		return c.putOrDeleteKey(ctx, http.MethodDelete, a.Prefix, url.Values{"recurse": {""}}, nil, "all keys under "+a.Prefix+" deleted")
	}
	current, err := c.listKeyNames(ctx, source.KeyRange{Key: a.Prefix})
	if err != nil {
		return "", err
	}
	if len(current) != a.Count {
		return "", &source.Problem{Kind: source.Conflicted, Text: fmt.Sprintf("expected %s under %s but found %s; nothing was deleted", formatKeyCount(a.Count), a.Prefix, formatKeyCount(len(current))),
			Hint: "repeat the action to confirm the new count", At: c.Now()}
	}
	return c.putOrDeleteKey(ctx, http.MethodDelete, a.Prefix, url.Values{"recurse": {""}}, nil, fmt.Sprintf("%s under %s deleted", formatKeyCount(a.Count), a.Prefix))
}

func formatKeyCount(n int) string {
	if n == 1 {
		return "1 key"
	}
	return strconv.Itoa(n) + " keys"
}
