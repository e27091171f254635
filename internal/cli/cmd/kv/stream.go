package kv

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
)

// entry is a key with its value and, if it has a TTL, its end.
type entry struct {
	api.KVPair
	// Expires is a time in milliseconds of Unix time, or 0.
	Expires int64 `json:",omitempty"`
}

// expires returns the time at which the key is deleted, or "".
func (e *entry) expires() string {
	if e.Expires == 0 {
		return ""
	}
	return time.UnixMilli(e.Expires).UTC().Format(time.RFC3339)
}

// read requests keys with a blocking query. It is no error if there are none.
func read(conn *cli.Conn, q *api.QueryOptions, key string, query url.Values) ([]*entry, *api.QueryMeta, error) {
	if q.WaitIndex > 0 {
		query.Set("index", strconv.FormatUint(q.WaitIndex, 10))
	}
	if q.WaitTime > 0 {
		query.Set("wait", q.WaitTime.String())
	}
	resp, err := conn.Ask(q.Context(), "/v1/kv/"+key, query)
	if err != nil {
		return nil, nil, cli.Failf("Error querying Consul agent: %w", err)
	}
	defer resp.Body.Close()
	var list []*entry
	switch resp.StatusCode {
	case http.StatusOK:
		err = json.NewDecoder(resp.Body).Decode(&list)
	case http.StatusNotFound:
	default:
		err = agentconn.ErrorOf(resp)
	}
	if err != nil {
		return nil, nil, cli.Failf("Error querying Consul agent: %w", err)
	}
	index, _ := strconv.ParseUint(resp.Header.Get("X-Consul-Index"), 10, 64) // 0 is no valid index
	return list, &api.QueryMeta{LastIndex: index}, nil
}

// stream requests all keys that begin with prefix and passes them to each one at a time as they
// arrive, so that memory use does not depend on their number. It is no error if there are none. An
// error of each ends the stream and is returned. bar shows the progress.
//
// Many keys arrive as several pages. A key that exists all the time is passed exactly once, but pages differ
// in time: keys that change meanwhile may have an old or a new value.
func stream(ctx context.Context, conn *cli.Conn, prefix string, bar *cli.Bar, each func(*entry) error) error {
	return pages(ctx, conn, prefix, url.Values{"recurse": {""}}, bar, each)
}

// streamNames is stream for names, truncated after the first separator that follows the prefix.
func streamNames(ctx context.Context, conn *cli.Conn, prefix, separator string, each func(string) error) error {
	query := url.Values{"keys": {""}}
	if separator != "" {
		query.Set("separator", separator)
	}
	return pages(ctx, conn, prefix, query, nil, func(name *string) error { return each(*name) })
}

// pageKeys is the number of keys of a page. It is the highest that servers allow.
const pageKeys = "10000"

// pages requests a list page by page. Agents of Consul do not know pages, and send everything as the first one.
func pages[T any](ctx context.Context, conn *cli.Conn, prefix string, query url.Values, bar *cli.Bar, each func(*T) error) error {
	query.Set("limit", pageKeys)
	for n := 0; ; {
		resp, err := conn.Get(ctx, "/v1/kv/"+prefix, query)
		if err != nil {
			if agentconn.IsNotFound(err) {
				return nil
			}
			return cli.Failf("Error querying Consul agent: %w", err)
		}
		err = decodePage(ctx, resp.Body, &n, bar, each)
		_ = resp.Body.Close() // read to its end, or given up
		next := resp.Header.Get("X-Ctl-Next")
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

// decodePage passes the elements of a JSON array to each, and adds their number to n.
func decodePage[T any](ctx context.Context, body io.Reader, n *int, bar *cli.Bar, each func(*T) error) error {
	dec := json.NewDecoder(&counted{body, bar})
	switch first, err := dec.Token(); {
	case err != nil:
		return cli.Failf("Error querying Consul agent: read keys: %w", err)
	case first == nil: // null
		return nil
	case first != json.Delim('['):
		return cli.Failf("Error querying Consul agent: the response is not a list of keys")
	}
	for ; dec.More(); *n++ {
		var row T
		if err := dec.Decode(&row); err != nil {
			return broken(*n, err)
		}
		bar.Add(1, 0)
		if err := each(&row); err != nil {
			return err
		}
		if *n%1024 == 0 && ctx.Err() != nil {
			return broken(*n+1, ctx.Err())
		}
	}
	if _, err := dec.Token(); err != nil {
		return broken(*n, err)
	}
	return nil
}

// counted counts the data read for a bar.
type counted struct {
	r   io.Reader
	bar *cli.Bar
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.bar.Add(0, int64(n))
	return n, err
}

func broken(n int, err error) error {
	return fmt.Errorf("Error querying Consul agent: the response ended after %d keys: %w", n, err) //nolint:staticcheck // begins as Consul's text does
}
