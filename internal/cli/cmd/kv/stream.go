package kv

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	consulapi "github.com/hashicorp/consul/api"
)

// entry is a KV pair with its expiry time, if it has a TTL.
type entry struct {
	consulapi.KVPair
	// Expires is a Unix time in milliseconds, or 0.
	Expires int64 `json:",omitempty"`
}

// formatExpiry returns the time at which the key expires, or "".
func (e *entry) formatExpiry() string {
	if e.Expires == 0 {
		return ""
	}
	return time.UnixMilli(e.Expires).UTC().Format(time.RFC3339)
}

// kvAPIPath returns the percent-encoded path of a key.
func kvAPIPath(key string) string { return client.EscapePath("/v1/kv/" + key) }

// fetchEntries reads keys with a blocking query. An empty result is not an error.
func fetchEntries(conn *cli.Conn, q *consulapi.QueryOptions, key string, query url.Values) ([]*entry, *consulapi.QueryMeta, error) {
	var list []*entry
	resp, err := conn.API().Get(q.Context(), kvAPIPath(key), agentconn.ReadOptions(q, query), &list)
	if err != nil && !agentconn.IsNotFound(err) {
		return nil, nil, cli.Failf("Error querying Consul agent: %w", err)
	}
	return list, &consulapi.QueryMeta{LastIndex: resp.Index}, nil
}

// streamEntries calls fn for each key that begins with prefix as it arrives, so that memory use is constant. An empty
// result is not an error. An error from fn stops the stream and is returned. bar shows the progress.
//
// Large results are paginated. A key that exists throughout is passed exactly once, but the pages are not one snapshot:
// keys that change meanwhile may have the old or the new value.
func streamEntries(ctx context.Context, conn *cli.Conn, prefix string, bar *cli.Bar, fn func(*entry) error) error {
	return streamPages(ctx, conn, prefix, url.Values{"recurse": {""}}, bar, fn)
}

// streamKeyNames is like streamEntries for names, truncated after the first separator that follows the prefix.
func streamKeyNames(ctx context.Context, conn *cli.Conn, prefix, separator string, fn func(string) error) error {
	query := url.Values{"keys": {""}}
	if separator != "" {
		query.Set("separator", separator)
	}
	return streamPages(ctx, conn, prefix, query, nil, func(name *string) error { return fn(*name) })
}

// pageSize is the number of keys per page, the maximum that servers allow.
const pageSize = "10000"

// streamPages requests a list page by page. Consul agents do not paginate and send everything in the first page.
func streamPages[T any](ctx context.Context, conn *cli.Conn, prefix string, query url.Values, bar *cli.Bar, fn func(*T) error) error {
	query.Set("limit", pageSize)
	for n := 0; ; {
		resp, err := conn.API().Open(ctx, http.MethodGet, kvAPIPath(prefix), query, nil)
		if err != nil {
			if agentconn.IsNotFound(err) {
				return nil
			}
			return cli.Failf("Error querying Consul agent: %w", err)
		}
		err = decodePage(ctx, resp.Body, &n, bar, fn)
		_ = resp.Body.Close() // fully read or abandoned
		next := resp.Header.Get(api.NextHeader)
		if err != nil || next == "" {
			return err
		}
		after, err := url.QueryUnescape(next)
		if err != nil {
			return cli.Failf("Error querying Consul agent: next page %q: %w", next, err)
		}
		query.Set("after", after)
	}
}

// decodePage calls fn for each element of a JSON array, and adds their number to decodedCount.
func decodePage[T any](ctx context.Context, body io.Reader, decodedCount *int, bar *cli.Bar, fn func(*T) error) error {
	dec := json.NewDecoder(&progressReader{body, bar})
	switch first, err := dec.Token(); {
	case err != nil:
		return cli.Failf("Error querying Consul agent: read keys: %w", err)
	case first == nil: // null
		return nil
	case first != json.Delim('['):
		return cli.Failf("Error querying Consul agent: the response is not a list of keys")
	}
	for ; dec.More(); *decodedCount++ {
		var row T
		if err := dec.Decode(&row); err != nil {
			return truncatedResponseError(*decodedCount, err)
		}
		bar.Add(1, 0)
		if err := fn(&row); err != nil {
			return err
		}
		if *decodedCount%1024 == 0 && ctx.Err() != nil {
			return truncatedResponseError(*decodedCount+1, ctx.Err())
		}
	}
	if _, err := dec.Token(); err != nil {
		return truncatedResponseError(*decodedCount, err)
	}
	return nil
}

// progressReader adds the bytes read to a progress bar.
type progressReader struct {
	r   io.Reader
	bar *cli.Bar
}

func (c *progressReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.bar.Add(0, int64(n))
	return n, err
}

func truncatedResponseError(keysRead int, err error) error {
	keys := cli.Pluralize(keysRead, "key", "keys")
	return fmt.Errorf("Error querying Consul agent: the response ended after %s: %w", keys, err) //nolint:staticcheck // begins as Consul's text does
}
