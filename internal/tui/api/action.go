package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// ExecuteAction sends an action's requests and returns a description of the result. agent is the agent that c is
// connected to; nodeClient is used for actions that only a node's own agent can execute.
func ExecuteAction(ctx context.Context, c *Client, agent source.Agent, nodeClient NodeClientFunc, a source.Action) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*source.ActionTimeout(a))
	defer cancel()
	switch a := a.(type) {
	case source.MaintainNode:
		note, err := c.setMaintenance(ctx, agent, nodeClient, a.Node, "", a.Enable, a.Reason)
		return "node " + a.Node + " is " + describeMaintenance(a.Enable, a.Reason) + note, err
	case source.MaintainService:
		note, err := c.setMaintenance(ctx, agent, nodeClient, a.Node, a.ID, a.Enable, a.Reason)
		return "service " + a.ID + " on " + a.Node + " is " + describeMaintenance(a.Enable, a.Reason) + note, err
	case source.DeregisterService:
		if a.Local {
			return sendPut(ctx, c, "/v1/agent/service/deregister/"+url.PathEscape(a.ID), nil, "service "+a.ID+" deregistered")
		}
		return deregisterFromCatalog(ctx, c, map[string]string{"Node": a.Node, "ServiceID": a.ID}, "service "+a.ID+" on "+a.Node+" deregistered")
	case source.DeregisterNode:
		return deregisterFromCatalog(ctx, c, map[string]string{"Node": a.Node}, "node "+a.Node+" deregistered")
	case source.PutKey:
		q := casParams(a.Unconditional, a.Index)
		if a.Flags != 0 {
			q.Set("flags", strconv.FormatUint(a.Flags, 10))
		}
		return c.putOrDeleteKey(ctx, http.MethodPut, a.Key, q, a.Value, "key "+a.Key+" saved")
	case source.DeleteKey:
		return c.putOrDeleteKey(ctx, http.MethodDelete, a.Key, casParams(a.Unconditional, a.Index), nil, "key "+a.Key+" deleted")
	case source.DeleteTree:
		return c.deleteTreeIfCountMatches(ctx, a)
	case source.WriteKeys:
		return c.writeKeys(ctx, a)
	case source.ForceLeave:
		q := url.Values{}
		if a.Prune {
			q.Set("prune", "1")
		}
		return sendPut(ctx, c, "/v1/agent/force-leave/"+url.PathEscape(a.Member), q, "member "+a.Member+" marked as left")
	case source.Join:
		q := url.Values{}
		if a.WAN {
			q.Set("wan", "1")
		}
		return sendPut(ctx, c, "/v1/agent/join/"+url.PathEscape(a.Address), q, "joined "+a.Address)
	case source.TransferLeader:
		q := url.Values{}
		if a.ID != "" {
			q.Set("id", a.ID)
		}
		_, err := c.requestText(ctx, http.MethodPost, "/v1/operator/raft/transfer-leader", q, nil)
		return "leadership transferred to " + cmp.Or(a.Name, a.ID, "another server"), err
	case source.RemovePeer:
		_, err := c.requestText(ctx, http.MethodDelete, "/v1/operator/raft/peer", url.Values{"id": {a.ID}}, nil)
		return "server " + cmp.Or(a.Name, a.ID) + " removed from Raft", err
	case source.DestroySession:
		return sendPut(ctx, c, "/v1/session/destroy/"+url.PathEscape(a.ID), nil, "session "+a.ID+" destroyed")
	case source.ReleaseLock:
		return c.releaseLock(ctx, a)
	case source.SetLimit:
		return c.setLimit(ctx, a)
	case source.LiftLimit:
		return c.liftLimit(ctx, a)
	default:
		return "", &source.Problem{Kind: source.Rejected, Text: fmt.Sprintf("unsupported action %T", a), At: c.Now()}
	}
}

func describeMaintenance(enabled bool, reason string) string {
	switch {
	case !enabled:
		return "out of maintenance"
	case reason != "":
		return "in maintenance: " + reason
	}
	return "in maintenance"
}

func casParams(unconditional bool, modifyIndex uint64) url.Values {
	if unconditional {
		return url.Values{}
	}
	return url.Values{"cas": {strconv.FormatUint(modifyIndex, 10)}}
}

func sendPut(ctx context.Context, c *Client, path string, q url.Values, successText string) (string, error) {
	_, err := c.requestText(ctx, http.MethodPut, path, q, nil)
	return successText, err
}

func deregisterFromCatalog(ctx context.Context, c *Client, fields map[string]string, successText string) (string, error) {
	if c.dc != "" {
		fields["Datacenter"] = c.dc
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return "", err
	}
	_, err = c.requestText(ctx, http.MethodPut, "/v1/catalog/deregister", nil, body)
	return successText, err
}

// KeyPath returns the path of a key.
func KeyPath(key string) string { return client.EscapePath("/v1/kv/" + key) }

// putOrDeleteKey writes or deletes a key. A response of false means that the check-and-set failed.
func (c *Client) putOrDeleteKey(ctx context.Context, method, key string, q url.Values, value []byte, successText string) (string, error) {
	text, err := c.requestText(ctx, method, KeyPath(key), q, value)
	if err != nil {
		return "", err
	}
	if text != "false" {
		return successText, nil
	}
	conflict := &source.Conflict{Key: source.Key{Key: key}, Problem: &source.Problem{
		Kind: source.Conflicted, Text: fmt.Sprintf("key %s was modified since it was read", key),
		Hint: "review the current value and try again", At: c.Now(),
	}}
	var current []*KVEntry
	if _, err := c.Get(ctx, KeyPath(key), nil, &current); err != nil && source.KindOf(err) != source.Missing {
		return "", err
	}
	if len(current) > 0 {
		conflict.Key = current[0].ToRow()
	}
	return "", conflict
}
