package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// SessionsPath returns the path of the visible sessions, or "".
func SessionsPath(in source.Interest) string {
	switch {
	case in.Sections&source.SectionSessions != 0:
		return "/v1/session/list"
	case in.Session != "":
		return "/v1/session/info/" + url.PathEscape(in.Session)
	}
	return ""
}

// releaseLock unlocks a key. An unlock also writes the value, so it fails if the key has changed since it was read.
func (c *Client) releaseLock(ctx context.Context, a source.ReleaseLock) (string, error) {
	var current []*KVEntry
	if _, err := c.Get(ctx, KeyPath(a.Key), nil, &current); err != nil && source.KindOf(err) != source.Missing {
		return "", err
	}
	if len(current) == 0 || current[0].Session != a.Session {
		return "", &source.Problem{Kind: source.Conflicted, Text: "the session no longer holds the lock on " + a.Key, At: c.Now()}
	}
	type operation struct {
		Verb, Key, Session string
		Value              []byte
		Flags, Index       uint64
	}
	e := current[0]
	body, err := json.Marshal([]map[string]operation{
		{"KV": {Verb: "check-index", Key: e.Key, Index: e.ModifyIndex}},
		{"KV": {Verb: "unlock", Key: e.Key, Session: a.Session, Value: e.Value, Flags: e.Flags}},
	})
	if err != nil {
		return "", err
	}
	if _, err = c.requestText(ctx, http.MethodPut, "/v1/txn", nil, body); err != nil {
		p := source.AsProblem(err, c.Now())
		if p.HTTP == http.StatusConflict {
			p.Kind, p.Text, p.Hint = source.Conflicted, "key "+a.Key+" was modified concurrently", "try again"
		}
		return "", p
	}
	return "key " + a.Key + " unlocked", nil
}
