// Package snapshotapi serves /v1/snapshot, which saves a datacenter's state to an archive and restores it.
//
// The agent that receives the request exchanges the archive with a server in chunks, forwarded like any other request,
// so that it works from every agent and for every datacenter:
//
//	save:    begin, read..., until a chunk is empty
//	restore: begin, write..., finish, until the restore has finished
//
// The leader also saves snapshots on a schedule; see package backup.
//
// No agent keeps a whole archive in memory. A server that restores one stores it in a file first, and validates all of
// it before anything changes.
//
// Source: the public documentation of the snapshot HTTP API.
package snapshotapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config contains what the endpoint needs to know about its agent.
type Config struct {
	// LocalAPI is the local agent's HTTP API.
	LocalAPI client.Transport
	// Dir is the directory for archives that are being restored; empty means the system's temporary directory.
	Dir string
	// Describe fills in the Raft fields of an archive's metadata.
	Describe func(*snapshot.Meta)
	// Recovery returns the generation of this server's last recovery from raft/peers.json, or 0.
	Recovery func() uint64
	// Schedule saves snapshots while this server is the leader.
	Schedule *backup.Scheduler
}

type snapshotAPI struct {
	endpoint.Deps
	Config
	localClient *client.Client
	transfers   transferSet
}

// New returns the snapshot endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	if d.Logger != nil {
		d.Logger = d.Logger.With(logging.KeyComponent, "agent.snapshots")
	}
	a := &snapshotAPI{Deps: d, Config: c, localClient: client.New(c.LocalAPI)}
	return endpoint.Endpoint{Routes: a.routes(), Tasks: []leader.Task{
		{Name: "abandoned restore cleanup", Run: a.discardAbandonedRestores},
		{Name: "recovery", Run: a.raiseIndexesAfterRecovery},
		{Name: "scheduled snapshots", Run: a.runScheduledSnapshots},
	}}
}

// The internal routes.
const (
	savePath    = "/v1/internal/snapshot/save"
	restorePath = "/v1/internal/snapshot/restore"
)

// chunkBytes is the size of a chunk.
const chunkBytes = 1 << 20

func (a *snapshotAPI) routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/snapshot", Where: httpapi.Local, Handle: a.handleDownloadSnapshot},
		{Method: http.MethodPut, Pattern: "/v1/snapshot", Where: httpapi.Local, Handle: a.handleRestoreSnapshot, StreamBody: true},
		{Method: http.MethodGet, Pattern: schedulePath, Where: httpapi.Leader, Handle: a.handleGetScheduleStatus},
		{Method: http.MethodPut, Pattern: savePath, Where: httpapi.Leader, WhereOf: leaderUnlessStaleAllowed, Internal: true, ClientAgents: true, Handle: a.handleBeginDownload},
		{Method: http.MethodGet, Pattern: savePath + "/{id}", Where: httpapi.Leader, WhereOf: leaderUnlessStaleAllowed, Internal: true, ClientAgents: true, Handle: a.handleReadChunk},
		{Method: http.MethodPut, Pattern: restorePath, Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.handleBeginUpload},
		{Method: http.MethodPut, Pattern: restorePath + "/{id}", Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.handleWriteChunk, RawBody: true, MaxBody: 2 * chunkBytes},
		{Method: http.MethodPut, Pattern: restorePath + "/{id}/finish", Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.handleStartOrPollRestore},
	}
}

// leaderUnlessStaleAllowed returns where a snapshot is taken: on any server if the client accepts stale state,
// otherwise on the leader.
func leaderUnlessStaleAllowed(r *httpapi.Request) httpapi.Placement {
	if r.Has("any") {
		return httpapi.Server
	}
	return httpapi.Leader
}

// beginResponse is the response to the first request of a save or restore.
type beginResponse struct {
	ID          string
	Index       uint64
	KnownLeader bool
	LastContact time.Duration
}

func (a *snapshotAPI) handleDownloadSnapshot(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx) // to the internal routes
	o := client.Options{Token: r.Options.Token, Datacenter: r.Options.Datacenter, Query: url.Values{}}
	if r.Has("stale") {
		o.Query.Set("any", "")
	}
	var b beginResponse
	if _, err := a.localClient.Put(ctx, savePath, o, nil, &b); err != nil {
		return nil, stripStatusFromError(err)
	}
	header := http.Header{
		api.IndexHeader: {strconv.FormatUint(b.Index, 10)}, api.KnownLeaderHeader: {strconv.FormatBool(b.KnownLeader)},
		api.LastContactHeader: {strconv.FormatInt(b.LastContact.Milliseconds(), 10)},
	}
	return &httpapi.Response{Header: header, ContentType: httpapi.GzipType, Stream: func(ctx context.Context, w io.Writer) error {
		for offset := 0; ; {
			o.Query.Set("offset", strconv.Itoa(offset))
			resp, err := a.localClient.Get(ctx, savePath+"/"+b.ID, o, nil)
			if err != nil || len(resp.Body) == 0 {
				return err
			}
			if _, err := w.Write(resp.Body); err != nil {
				return err
			}
			offset += len(resp.Body)
		}
	}}, nil
}

func (a *snapshotAPI) handleRestoreSnapshot(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx) // to the internal routes
	o := client.Options{Token: r.Options.Token, Datacenter: r.Options.Datacenter, Query: url.Values{}}
	var b beginResponse
	if _, err := a.localClient.Put(ctx, restorePath, o, nil, &b); err != nil {
		return nil, wrapPreRestoreError(err)
	}
	path, chunk := restorePath+"/"+b.ID, make([]byte, chunkBytes)
	for offset, more := 0, true; more; {
		n, err := io.ReadFull(r.Reader, chunk)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			more = false
		case err != nil:
			return nil, failure.Newf(failure.BadRequest, "the snapshot archive is incomplete (received %d bytes): %w; nothing was changed", offset+n, err)
		}
		o.Query.Set("offset", strconv.Itoa(offset))
		if _, err := a.localClient.Put(ctx, path, o, json.RawMessage(chunk[:n]), nil); err != nil {
			return nil, wrapPreRestoreError(err)
		}
		offset += n
	}
	o.Query.Del("offset")
	for {
		var done bool
		_, err := a.localClient.Put(ctx, path+"/finish", o, nil, &done)
		if failure.Is(err, failure.OutcomeUnknown) {
			return nil, failure.Newf(failure.OutcomeUnknown, "the result is unknown because the leader failed during the "+
				"restore. The snapshot was either fully restored or not at all; run the restore again: %w", stripStatusFromError(err))
		}
		if err != nil || done {
			return &httpapi.Response{}, stripStatusFromError(err)
		}
	}
}

// wrapPreRestoreError returns the error for a request that failed before the restore began.
func wrapPreRestoreError(err error) error {
	if failure.Is(err, failure.OutcomeUnknown) {
		return failure.Newf(failure.Unavailable, "the leader failed before the restore started and nothing was changed; run "+
			"the restore again: %w", stripStatusFromError(err))
	}
	return stripStatusFromError(err)
}

// stripStatusFromError removes the status from an error's text, because the response has its own. The text for a
// rejected archive matches Consul's.
func stripStatusFromError(err error) error {
	if s := (*client.StatusError)(nil); errors.As(err, &s) {
		return failure.New(failure.KindOf(err), s.Text)
	}
	return err
}

// parseOffsetParam returns the position of a chunk.
func parseOffsetParam(r *httpapi.Request) (int64, error) {
	n, err := strconv.ParseInt(r.Query.Get("offset"), 10, 64)
	if err != nil {
		return 0, failure.Wrap(failure.BadRequest, fmt.Errorf("offset: %w", err))
	}
	return n, nil
}
